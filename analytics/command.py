"""One run of the audit: audit provisional days again, audit the requested day, and publish the results."""

from __future__ import annotations

import time
import uuid
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from importlib.metadata import version
from pathlib import Path
from typing import Any

from roamcast.analytics.engines.interface import Engine, EngineError, Say, silent
from roamcast.analytics.ingest import keys
from roamcast.analytics.ingest.folders import LogFolder
from roamcast.analytics.model.days import WHOLE
from roamcast.analytics.nightly import carried
from roamcast.analytics.nightly.nights import Night, Source, audit_night, audit_whole
from roamcast.analytics.report.publish import publish, publish_deliveries
from roamcast.analytics.report.summary import About
from roamcast.analytics.storage.interface import Output, PublishError

FAILURES = (EngineError, PublishError, ValueError, OSError, MemoryError)
"""The errors that keep an audit from running. Their messages give the cause and a remedy."""


@dataclass(frozen=True, kw_only=True)
class Request:
    """The subject of an audit. The fields are the options of `roamcast-audit`."""

    logs: str
    day: str
    group: str | None = None
    keys: Path | None = None
    deliveries: bool = False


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

    def __init__(self, engine: Engine, output: Output, request: Request, say: Say = silent) -> None:
        self._output = output
        self._request = request
        folder = LogFolder(engine, request.logs)
        trusted, doubts = keys.load(folder, request.keys)
        self._source = Source(
            engine=engine,
            segments=folder,
            group=request.group,
            keys=trusted,
            doubts=doubts,
            state_before=lambda day: carried.load_before(output, day),
            say=say,
        )

    def run(self, on_reopened: Callable[[str, str], None] = lambda day, verdict: None) -> dict[str, Any]:
        """Return the content of the day's report.json. `on_reopened` gets each earlier day and its new verdict."""
        day = self._request.day
        reopened: list[str] = []
        for earlier in [] if day == WHOLE else carried.provisional_days(self._output, day):
            night, about = self._audit(earlier)
            with closing(night.report.workspace):
                if night.state.text() == carried.load(self._output, earlier).text():
                    break  # no more logs have arrived, so the following days are unchanged too
                self._publish(night, about, [])
            reopened.append(earlier)
            on_reopened(earlier, night.report.verdict)
        night, about = self._audit(day)
        with closing(night.report.workspace):
            return self._publish(night, about, reopened)

    def _audit(self, day: str) -> tuple[Night, About]:
        begun = time.time_ns() // 1_000
        if day == WHOLE:
            night = audit_whole(self._source)
        else:
            night = audit_night(self._source, day, self._source.state_before(day))
        pinned = self._request.keys
        return night, About(
            day=day,
            logs=self._request.logs,
            engine=self._source.engine.description,
            keys=f"by the keys in {pinned}" if pinned else "by the keys beside the uploaded segments",
            group=night.report.loaded.group,
            software=f"roamcast {version('roamcast')}",
            run=uuid.uuid4().hex[:12],
            begun=begun,
            ended=time.time_ns() // 1_000,
        )

    def _publish(self, night: Night, about: About, reopened: list[str]) -> dict[str, Any]:
        if self._request.deliveries:
            publish_deliveries(self._output, night.report, about)
        return publish(self._output, night, about, reopened)
