"""Audits of segments in memory or in a folder, on one shared local engine."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from roamcast.analytics.checks.report import Report
from roamcast.analytics.engines.interface import Engine
from roamcast.analytics.engines.local import LocalEngine
from roamcast.analytics.engines.workspace import ref
from roamcast.analytics.ingest.decoding import SCHEMA, Decoder
from roamcast.analytics.ingest.folders import EVENT_BYTES, LogFolder
from roamcast.analytics.model.evidence import Segment, rows
from roamcast.analytics.model.options import Options, Sizes
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.nightly.nights import Night, Source, audit_night, audit_whole

TINY = Sizes(block_bits=2, bucket_bits=1, live_part=1)
"""Sizes at which even a hand-made history spans many blocks, buckets and parts."""


OPEN_MAX = 12
"""The number of recent reports whose tables can still be read."""

_open: deque[Report] = deque()


@dataclass(frozen=True)
class Segments:
    """A `SegmentSource` of segments that are already decoded."""

    segments: Sequence[Segment]

    def unsettled(self, settled: Mapping[str, int]) -> Sequence[int]:
        """See `SegmentSource`. These segments have no names."""
        return range(len(self.segments))

    def events_in(self, files: Sequence[int]) -> int:
        """See `SegmentSource`."""
        return sum(rows(columns) for file in files for columns in self.segments[file].events.values())

    def decode(self, engine: Engine, name: str, files: Sequence[int], decoder: Decoder) -> None:
        """See `SegmentSource`."""
        sizes = [self.events_in([file]) * EVENT_BYTES for file in files]
        engine.generate(
            name, len(files), lambda i: decoder.of_segment(files[i], self.segments[files[i]]), SCHEMA, sizes
        )


def _remembered(night: Night) -> Night:
    _open.append(night.report)
    if len(_open) > OPEN_MAX:
        _open.popleft().workspace.close()
    return night


@cache
def engine() -> LocalEngine:
    return LocalEngine()


def source(logs: Iterable[Segment] | Path, **fields: Any) -> Source:
    fields = {"engine": engine(), "sizes": TINY, **fields}
    segments = LogFolder(fields["engine"], str(logs)) if isinstance(logs, Path) else Segments(list(logs))
    return Source(segments=segments, **fields)


def run_whole(logs: Iterable[Segment] | Path, options: Options | None = None, **fields: Any) -> Night:
    return _remembered(audit_whole(source(logs, **fields), options))


def audit(logs: Iterable[Segment] | Path, options: Options | None = None, **fields: Any) -> Report:
    return run_whole(logs, options, **fields).report


def run_night(logs: Iterable[Segment] | Path, day: str, carried: CarriedState, **more: Any) -> Night:
    times = {name: more.pop(name) for name in ("margin", "grace") if name in more}
    return _remembered(audit_night(source(logs, **more), day, carried, **times))


def deliveries(report: Report) -> int:
    """Return the number of deliveries that the stations' logs imply."""
    return int(report.workspace.rows(f"SELECT count(*) AS count FROM {ref('claims')}")[0]["count"])
