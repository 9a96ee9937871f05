"""The log positions that earlier nights have reached. The next night counts and publishes what lies beyond."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

import pyarrow as pa

from roamcast.analytics.model.backlog import PackedTable

SESSIONS = pa.schema([(name, pa.int64()) for name in ("host", "incarnation", "epoch", "station", "position")])
"""The last counted position of each session whose deliveries the next night can derive again."""

SegmentRange = tuple[int, int, int, int]
"""(slot, generation, first, last) of consecutive segments."""


@dataclass(frozen=True, slots=True)
class CountedPositions:
    """The positions up to which messages and deliveries have rows, and the segments that they came from."""

    entries: Mapping[int, int] = field(default_factory=dict)
    """The last counted entry of each origin."""
    sessions: PackedTable | None = None
    """As `SESSIONS`, if there are any."""
    segments: tuple[SegmentRange, ...] = ()
    """The intact segments that this night has read, or that the nights before it have read and settled."""
    until: int = 0
    """The end of the night's day, or 0 if no positions are known."""

    def plain(self) -> dict[str, Any]:
        """Return the fields as JSON values, without `sessions`."""
        return {"entries": sorted(self.entries.items()), "segments": self.segments, "until": self.until}

    @classmethod
    def parsed(cls, plain: Mapping[str, Any], sessions: PackedTable | None) -> CountedPositions:
        """Undo `plain`. Raises ValueError, KeyError or TypeError."""
        entries = {int(slot): int(n) for slot, n in plain["entries"]}
        return cls(entries, sessions, merge_ranges(plain["segments"]), int(plain["until"]))

    @classmethod
    def before(cls, read_from: Mapping[tuple[int, int], int]) -> CountedPositions:
        """Return what follows from a state of 0.3.0 or earlier, which has only each log's first unsettled segment."""
        return cls(segments=merge_ranges((*log, 1, seq - 1) for log, seq in read_from.items()))

    @property
    def digest(self) -> str:
        """A hash of the values. Unlike that of a Parquet file, it does not depend on the version of its writer."""
        digest = hashlib.sha256(repr(self.plain()).encode())
        for column in self.sessions.file.read().columns if self.sessions else ():
            digest.update(column.to_numpy().tobytes())
        return digest.hexdigest()


def merge_ranges(ranges: Iterable[Iterable[int]]) -> tuple[SegmentRange, ...]:
    """Return the same segments as the fewest ranges, sorted."""
    result: list[SegmentRange] = []
    for slot, generation, first, last in sorted(tuple(map(int, each)) for each in ranges):
        if result and result[-1][:2] == (slot, generation) and first <= result[-1][3] + 1:
            result[-1] = (*result[-1][:3], max(last, result[-1][3]))
        elif first <= last:
            result.append((slot, generation, first, last))
    return tuple(result)


def first_missing(wanted: Iterable[SegmentRange], present: Iterable[SegmentRange]) -> tuple[int, int, int] | None:
    """Return (slot, generation, number) of the first wanted segment that is not present."""
    present = merge_ranges(present)
    for slot, generation, first, last in wanted:
        ends = (each[3] for each in present if each[:2] == (slot, generation) and each[2] <= first <= each[3])
        if (end := next(ends, first - 1)) < last:
            return slot, generation, end + 1
    return None
