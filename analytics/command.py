"""One run of the audit: audit provisional days again, audit the requested days, and publish the results."""

from __future__ import annotations

import logging
import time
import uuid
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from importlib.metadata import version
from pathlib import Path
from typing import Any

from roamcast.analytics.engines.interface import Engine, EngineError, LineWriter, silent
from roamcast.analytics.ingest import keys
from roamcast.analytics.ingest.folders import LogFolder
from roamcast.analytics.model import kept_tables
from roamcast.analytics.model.days import WHOLE, day_after, days_from
from roamcast.analytics.nightly import carried
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.nightly.nights import Night, Source, audit_night, audit_whole
from roamcast.analytics.overview.history import History, group_of
from roamcast.analytics.overview.publish import publish_overview
from roamcast.analytics.report.names import Names
from roamcast.analytics.report.publish import publish, publish_deliveries
from roamcast.analytics.report.remedies import absolute
from roamcast.analytics.report.reopened import ReopenedDay
from roamcast.analytics.report.summary import RunInfo, summary
from roamcast.analytics.report.totals import Totals
from roamcast.analytics.storage.interface import Output, PublishError
from roamcast.analytics.warehouse.partitions import Partitions
from roamcast.analytics.warehouse.replacing import NotRebuildable, check_group, check_replaceable
from roamcast.analytics.warehouse.sources import Sources, is_outdated

_log = logging.getLogger(__name__)

FAILURES = (EngineError, PublishError, ValueError, OSError, MemoryError)
"""The errors that keep an audit from running. Their messages give the cause and a remedy."""


@dataclass(frozen=True, kw_only=True)
class Request:
    """The input of one audit. The fields are the options of `roamcast-audit`."""

    logs: str
    day: str
    last_day: str | None = None
    """The end of a range that begins with `day`."""
    group: str | None = None
    keys: Path | None = None
    deliveries: bool = False
    delivery_rows: bool = True
    metrics: Path | None = None
    tables: str = "all"

    def __post_init__(self) -> None:
        """Raise ValueError for an unknown choice of tables."""
        if self.tables not in kept_tables.CHOICES:
            raise ValueError(f"tables must be one of {', '.join(kept_tables.CHOICES)}, not {self.tables!r}")


class Audit:
    """One run. The caller holds `output.locked()`.

    Args:
        engine: The engine that runs the checks.
        output: The folder of the reports and states.
        request: The logs, the day and the options.
        say: Receives lines of progress.

    Raises:
        UnsupportedLocation: Nothing serves the URL of the logs.
    """

    def __init__(self, engine: Engine, output: Output, request: Request, progress: LineWriter = silent) -> None:
        self._output = output
        self._request = request
        folder = LogFolder(engine, request.logs)
        trusted, key_findings = keys.load(folder, request.keys)
        self._topics = trusted.topics if trusted else {}
        self._has_published = False
        self._source = Source(
            engine=engine,
            segments=folder,
            group=request.group,
            keys=trusted,
            key_findings=key_findings,
            state_before=lambda day: carried.load_before(output, day),
            progress=progress,
        )

    def run(self, on_reopened: Callable[[str, str], None] = lambda day, verdict: None) -> dict[str, Any]:
        """Return the content of the last day's report.json. `on_reopened` gets each earlier day and its new verdict."""
        return deque(self.reports(on_reopened), maxlen=1)[0]

    def reports(
        self, on_reopened: Callable[[str, str], None], on_kept: LineWriter = _log.warning
    ) -> Iterator[dict[str, Any]]:
        """Audit the requested days in order, and yield the content of each report.json. See `run`.

        `on_kept` gets the reason if a day outside the request is due for another audit, but cannot be rebuilt.
        """
        request = self._request
        if request.day == WHOLE:
            night, about = self._audit(WHOLE, CarriedState())
            with closing(night.report.workspace):
                self._export(night, about)
                content = publish(self._output, night, about, names=self._names(night), tables=request.tables)
            yield content
            return
        history = History(self._output)
        try:
            reopened = self._reopen(history, on_reopened, on_kept)
            for day in days_from(request.day, request.last_day or request.day):
                start = self._start_of(day)
                night, about = self._audit(day, start)
                with closing(night.report.workspace):
                    if self._precedes_everything(history, night):
                        content = self._unpublished(history, night, about)
                    else:
                        content = self._publish(history, night, replace(about, reopened=reopened), start)
                reopened = ()
                yield content
            if not self._has_published:
                return
            self._continue_from(night.state.day, history, on_reopened, on_kept)
        except FAILURES:
            with suppress(*FAILURES):  # a day that was published before the failure may have a violation
                if self._has_published:
                    publish_overview(self._output, History(self._output), request.metrics)
            raise
        publish_overview(self._output, history, request.metrics)

    def _reopen(
        self, history: History, on_reopened: Callable[[str, str], None], on_kept: LineWriter
    ) -> tuple[str, ...]:
        """Audit the provisional days before the request again, and return those that have changed."""
        days: list[str] = []
        still_missing = None
        for day in carried.provisional_days(self._output, self._request.day):
            doubts = carried.load(self._output, day).doubts
            missing = {(each.station, each.first_segment, each.last_segment) for each in doubts if each.is_awaited}
            if missing == still_missing and not is_outdated(self._output, day):
                continue  # nothing has arrived for the previous day, and this one waits for the same segments
            if self._audit_again(history, day, on_reopened, on_kept):
                days.append(day)
            still_missing = None if day in days else missing
        return tuple(days)

    def _continue_from(
        self, day: str, history: History, on_reopened: Callable[[str, str], None], on_kept: LineWriter
    ) -> None:
        """Audit the outdated days after a backfill again. An interrupted run may have updated the first of them."""
        while (day := day_after(day)) in history.days:
            if is_outdated(self._output, day) and not self._audit_again(history, day, on_reopened, on_kept):
                return

    def _start_of(self, day: str) -> CarriedState:
        """Return the state from which a night begins.

        A provisional day that could not be rebuilt does not know the rows that earlier days have gained since. The
        night would count those again, so it counts from midnight.
        """
        start = carried.load_before(self._output, day)
        held = days_from(start.held_since, start.day) if start.held_since else ()
        if any(is_outdated(self._output, each) for each in held):
            return replace(start, counted=replace(start.counted, until=0))
        return start

    def _audit_again(
        self, history: History, day: str, on_reopened: Callable[[str, str], None], on_kept: LineWriter
    ) -> bool:
        """Audit a published day outside the request, and return whether it was replaced."""
        start, previous = self._start_of(day), carried.load(self._output, day)
        night, about = self._audit(day, start)
        with closing(night.report.workspace):
            if night.state.text() == previous.text() and Sources.of(night) == Sources.read(self._output, day):
                return False
            violations = history.days[day].totals.violations if day in history.days else 0
            try:
                self._publish(history, night, about, start, ReopenedDay.of(night, previous, violations))
            except NotRebuildable as error:
                on_kept(str(error))
                return False
        on_reopened(day, night.report.verdict)
        return True

    def _audit(self, day: str, start: CarriedState) -> tuple[Night, RunInfo]:
        begun = time.time_ns() // 1_000
        night = audit_whole(self._source) if day == WHOLE else audit_night(self._source, day, start)
        pinned = self._request.keys
        return night, RunInfo(
            day=day,
            logs=self._request.logs,
            engine=self._source.engine.description,
            keys=f"by the keys in {pinned}" if pinned else "by the keys beside the uploaded segments",
            group=night.report.loaded.group,
            software=f"roamcast {version('roamcast')}",
            run=uuid.uuid4().hex[:12],
            begun=begun,
            ended=time.time_ns() // 1_000,
            out=absolute(self._output.shown("")),
            previous=start.day,
        )

    def _precedes_everything(self, history: History, night: Night) -> bool:
        """Return whether a day lies before the first log and before every audited day, as a mistyped year does.

        Without any log or audited day, nothing shows that the date is wrong. The alerts then need the verdict.
        """
        if "no_logs" not in night.report.findings.column("kind").to_pylist():
            return False
        return night.state.day < min(history.days) if history.days else bool(night.report.loaded.first_later_day)

    def _unpublished(self, history: History, night: Night, about: RunInfo) -> dict[str, Any]:
        """Return the report of a day that is not published, and will therefore not be audited again."""
        self._check_output(history, night)
        return summary(night, about, names=self._names(night)) | {"provisional": False, "published": False}

    def _check_output(self, history: History, night: Night) -> None:
        check_group(self._output, group_of(history.days), night.report.loaded.group or self._request.group or "")
        check_replaceable(self._output, night)

    def _publish(
        self, history: History, night: Night, about: RunInfo, start: CarriedState, again: ReopenedDay | None = None
    ) -> dict[str, Any]:
        """Publish a day that began from the state `start`. With `again`, a later day's report announces it."""
        self._check_output(history, night)
        names, sources = self._names(night), Sources.of(night)

        def write_tables(content: dict[str, Any]) -> None:
            # A run that is killed here leaves partitions of two runs, which need not have had the same start.
            replace(sources, start="").write(self._output, about.day, about.run)
            self._export(night, about)
            partitions = Partitions(self._output, about.day, about.run)
            partitions.write_traffic(night.report, names, with_deliveries=self._request.delivery_rows)
            partitions.write_findings(night.report, names, start)
            partitions.write_daily(Totals.of(content))

        reported = history.reported_by(about.day) if again else history.to_report(about.day)
        history.begin(about.day, again if again and (again.new_violations or about.day < self._request.day) else None)
        content = publish(self._output, night, about, reported, names, write_tables, self._request.tables)
        self._has_published = True
        history.finish(content, has_reported=again is None)
        sources.write(self._output, about.day, about.run)
        return content

    def _export(self, night: Night, about: RunInfo) -> None:
        if self._request.deliveries:
            publish_deliveries(self._output, night.report, about)

    def _names(self, night: Night) -> Names:
        return Names.of(night.report, self._topics.get(night.report.loaded.group))
