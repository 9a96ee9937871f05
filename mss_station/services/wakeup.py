"""Push wake-up: decide when the backend is told that messages wait for an absent host (docs/applications/wakeup.md).

Nothing here is stored. After a start, the station reports all its hosts with waiting messages again, so a crash may
repeat a report and never loses one.

A host without a session counts as absent only after a delay, because it may just be moving to another station. Presence
events cause no report, because waking a host changes its presence, and hosts could keep waking each other.
"""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from roamcast.middleware.model.effects import Notice
from roamcast.middleware.station.absence import Absence
from roamcast.middleware.station.absence_watch import AbsenceWatch
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.services.waiting import WaitingHosts
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.metrics import Metrics

if TYPE_CHECKING:
    from roamcast.mss_station.net.webhook import WebhookSender


@dataclass(frozen=True, slots=True)
class Report:
    """The last report about a host."""

    name: str
    at: int
    """The monotonic time."""
    upto: int
    """The last log position that it covered."""
    contact: Hashable
    is_direct: bool


def next_report(absence: Absence, last: Report | None, now: int, interval: int) -> Report | None:
    """Return the report that is due about a host, or None.

    New messages are reported at once if the host has been in contact since the last report, or if they are direct and
    that report was not. Otherwise they wait for `interval`. Messages are reported a second time only if the host has
    been in contact and left them unacknowledged, and then after `interval`, so a failing app is not woken in a loop.
    """
    after = 0
    if last is not None:
        has_returned, has_waited = absence.contact != last.contact, now - last.at >= interval
        after = 0 if has_returned and has_waited else last.upto
        if not (has_returned or has_waited) and (last.is_direct or not absence.has_direct(after)):
            return None
    if not absence.has_messages(after):
        return None
    return Report(absence.name, now, absence.upto, absence.contact, absence.has_direct(after))


class Wakeups:
    """The service that passes the hosts to wake to the webhook. The core's `AbsenceWatch` names the candidates.

    Args:
        interval: The microseconds between two reports about a host that stays absent.
    """

    def __init__(
        self, *, engine: Engine, waiting: WaitingHosts, sender: WebhookSender, interval: int, metrics: Metrics
    ) -> None:
        self._engine = engine
        self._waiting = waiting
        self._sender = sender
        self._interval = interval
        self._metrics = metrics
        self._reports: dict[int, Report] = {}
        self._found: dict[int, Report] = {}
        """The reports of the current round, which share a request."""
        self._logged_problem: str | None = None
        engine.on_first_tick(self._start)
        engine.after_timers(self._examine_candidates)
        engine.loop.every_second(self._report_outcomes)

    @property
    def problem(self) -> str | None:
        """The reason why the last request failed, or None."""
        return self._sender.problem

    def status(self) -> Json:
        """Return the `wakeup` section of the station status."""
        sender = self._sender
        return {"reported": sender.reported, "queued": sender.queued, "problem": sender.problem}

    def _start(self) -> None:
        self._found = {}
        self._engine.core.watch_absences().report()

    def _examine_candidates(self) -> None:
        watch = self._engine.core.watch_absences()
        while watch.found:
            self._examine(watch, watch.found.popleft())
        if self._found and not watch.is_in_round:
            found, self._found = self._found, {}
            self._engine.after_commit(partial(self._send, found))

    def _examine(self, watch: AbsenceWatch, host: int) -> None:
        if (absence := self._waiting.absence(host)) is None:
            return
        now, last = watch.station.now, self._reports.get(host)
        if (report := next_report(absence, last, now, self._interval)) is not None:
            last = self._found[host] = report
        elif absence.is_undecided:
            watch.look_again(host, now)
        if last is not None and now < last.at + self._interval:
            watch.look_again(host, last.at + self._interval)

    def _send(self, found: dict[int, Report], committed: bool) -> None:
        if committed:
            self._reports.update(found)
            self._sender.add({report.name: report.is_direct for report in found.values()})
            if len(self._reports) > len(known := self._engine.core.absences().hosts()):  # some have been forgotten
                self._reports = {host: report for host, report in self._reports.items() if host in known}

    def _report_outcomes(self) -> None:
        """Copy the sender's counts to the metrics, and log when requests start or cease to fail."""
        metrics, sender = self._metrics, self._sender
        for name, total in (("wakeups", sender.reported), ("wakeup_requests_failed", sender.failures)):
            metrics.count(name, total - metrics.counters.get(name, 0))
        problem = sender.problem
        if problem is not None and self._logged_problem is None:
            metrics.notice(Notice("alarm", "wakeup_failed", {"text": problem}))
        elif problem is None and self._logged_problem is not None:
            metrics.notice(Notice("warning", "wakeup_works_again", {}))
        self._logged_problem = problem
