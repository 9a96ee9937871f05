"""The audit's input: verified log segments with their events as columns.

See docs/internals/delivery-log.md. ingest/reading.py makes one `Segment` per file.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

OK, OPEN, TORN, DAMAGED, FORGED, UNSIGNED = "closed", "open", "torn", "damaged", "forged", "unsigned"
"""The statuses of a file. The blocks of a damaged file count up to the damage, and nothing of a forged file counts."""

MALFORMED = "malformed"
"""The status of a file whose events are not those that its release writes. None of them counts."""

FOREIGN = "foreign"
"""The status of a file with neither the name nor the first bytes of a segment."""

JOURNAL_STATUSES = (OK, UNSIGNED, OPEN, TORN)
"""The statuses in which an agent leaves its segments, also if it is killed."""

Columns = Mapping[str, Any]
"""The events of one kind, as an array for each column. A column of text is a list of strings. A column NAME whose
values are lists is two arrays: NAME has all their items, and NAME_len has the length of each list."""


@dataclass(slots=True)
class Segment:
    """One file, with its header, its usable events by kind, and its status."""

    header: Mapping[str, Any]
    events: Mapping[str, Columns]
    status: str = OK
    path: str = ""
    end: bytes = b""
    """The value of the hash chain after the last data block."""
    closed: int = 0
    """The time at which it was closed, in microseconds since 1970, or 0 if it was not."""
    count: int = field(default=0)
    """The number of its events, without those of kinds that only a later release knows."""
    reason: str = ""
    """The fault in the file, and its place."""
    skipped: Sequence[str] = ()
    """Its unknown events, and its unknown columns as EVENT.COLUMN."""

    @property
    def station(self) -> int:
        """The slot of the station that wrote it, or 0 for a journal."""
        return int(self.header.get("slot") or 0) if self.is_station else 0

    @property
    def log(self) -> tuple[int, int]:
        """(slot, generation) of the log to which it belongs."""
        return self.station, int(self.header.get("generation") or 0)

    @property
    def is_station(self) -> bool:
        """Whether a station wrote it. Otherwise it belongs to an agent's journal."""
        return str(self.header.get("writer", "station")) == "station"

    @property
    def readable(self) -> bool:
        """Whether its events may be used at all."""
        return self.status != FORGED and bool(self.header)


@dataclass(slots=True)
class SegmentFile(Segment):
    """The driver's summary of a segment. Its events stay on the engine, so `events` is empty."""

    file: int = 0
    """The value of the column `file` in its events."""
    used: Mapping[str, int] = field(default_factory=dict)
    """The number of events of each kind that this run uses."""
    wall_first: int = 0
    wall_last: int = 0
    """The earliest and the latest time of those events, in microseconds since 1970, or 0 if there are none."""
    restatement_bounds: Sequence[Mapping[str, Any]] = ()
    """The events that begin and end restatements, in order: their columns, with `event`, `row` and `wall`."""


def rows(columns: Columns) -> int:
    """Return the number of events."""
    return len(columns["wall"]) if columns else 0


def without_copies(segments: Iterable[SegmentFile]) -> list[SegmentFile]:
    """Sort segments by writer, generation and seq, and leave out files that are the same segment under another name.

    If two segments have the same number but different hashes, both stay, and the completeness check reports the fork.
    If two files are copies of one segment, the more complete one stays, because a copy may have been truncated.
    """
    best: dict[tuple[Any, ...], SegmentFile] = {}
    by_integrity = [OK, UNSIGNED, OPEN, TORN, DAMAGED, MALFORMED, FORGED]
    for segment in segments:
        header = segment.header
        key: tuple[Any, ...] = (
            str(header.get("writer", "station")),
            segment.station,
            str(header.get("id", "")),
            int(header.get("incarnation") or 0),
            int(header.get("generation") or 0),
            int(header.get("seq") or 0),
            segment.end if segment.status in (OK, UNSIGNED, FORGED) else bytes(header.get("prev") or b""),
            "" if header else segment.path,
        )
        other = best.get(key)
        if other is None or (by_integrity.index(segment.status), -segment.count, segment.path) < (
            by_integrity.index(other.status),
            -other.count,
            other.path,
        ):
            best[key] = segment
    closed = {key[:6] for key, segment in best.items() if segment.status in (OK, UNSIGNED)}
    kept = [k for k, s in best.items() if s.status not in (OPEN, TORN) or k[:6] not in closed]
    return [best[key] for key in sorted(kept)]
