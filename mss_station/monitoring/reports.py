"""The reports in which stations tell each other their health.

They travel on the connections for live messages, and pass neither a core nor a tick. So they do not queue behind a
backlog, need no gateway, and still arrive while the store of either station is closed. Times are in microseconds.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from roamcast.middleware.model.health_frames import HealthReport
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.monitoring.health import SYNC_DELAY_MAX, Health, ProblemKind, sync_delay
from roamcast.mss_station.monitoring.snapshot import Snapshot
from roamcast.mss_station.net.peers import PeerPort
from roamcast.mss_station.system.control import Json
from roamcast.transport.limits import PROBLEMS_MAX
from roamcast.transport.plain_text import printable

OUTDATED_AFTER: Final = 4 * SECOND
"""The age at which a report no longer counts, unless it has announced a delay."""


def report_of(snapshot: Snapshot, health: Health) -> HealthReport:
    """Return what a station with this snapshot and verdict says about itself."""
    texts: dict[str, list[str]] = {}
    for problem in health.problems:
        if problem.kind is not ProblemKind.PEER_DOWN:
            texts.setdefault(problem.kind.value, []).append(problem.text)
    counters = dict(snapshot.counters)
    report = HealthReport(
        reason="" if health.reason is None else health.reason.value,
        text="" if health.ready else health.text,
        problems=tuple((kind, "; ".join(each)) for kind, each in texts.items())[:PROBLEMS_MAX],
        unreached=tuple(sorted(peer.slot for peer in snapshot.peers if not peer.is_up)),
        delay=sync_delay(snapshot),
        attached=snapshot.hosts.attached,
        refused=counters.get("messages_refused", 0),
        discarded=counters.get("messages_discarded", 0),
        has_just_discarded=snapshot.has_just_discarded,
        wants_waiting=snapshot.is_watched,
        waiting=dict(snapshot.waiting).get(snapshot.station.slot),
    )
    return _printable(report)


def report_json(report: HealthReport | None) -> Json | None:
    """Return a peer's health for `status --json`, with the keys of `health --json`; None if it is unknown."""
    if report is None:
        return None
    problems = [{"kind": kind, "text": text} for kind, text in report.problems]
    return {"ready": not report.reason, "reason": report.reason or None, "text": report.text, "problems": problems}


def _printable(report: HealthReport) -> HealthReport:
    problems = tuple((printable(kind), printable(text)) for kind, text in report.problems)
    return replace(report, reason=printable(report.reason), text=printable(report.text), problems=problems)


class PeerReports:
    """The reports that have arrived at the port `peers`, as far as they are current."""

    def __init__(self, peers: PeerPort) -> None:
        self._peers = peers
        self._unlinked_at: dict[int, int] = {}
        """By slot: when the peer was first found unlinked. Its process may have ended, so earlier reports are void."""

    def current(self, slot: int, now: int) -> HealthReport | None:
        """Return the latest report of the peer `slot` with its texts escaped; None if it is missing or outdated."""
        if self._peers.links.is_linked(slot):
            self._unlinked_at.pop(slot, None)
        else:
            self._unlinked_at.setdefault(slot, now)
        arrived_at, report = self._peers.live.reports.get(slot, (0, None))
        if report is None or arrived_at < self._unlinked_at.get(slot, 0):
            return None
        return _printable(report) if now - arrived_at < OUTDATED_AFTER + min(report.delay, SYNC_DELAY_MAX) else None
