"""The audit's input: verified log segments with their events as columns.

See docs/reference/delivery-log.md. A reader makes one `Segment` per file; ingest joins them. No file is read here.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

OK, OPEN, TORN, DAMAGED, FORGED, UNSIGNED = "closed", "open", "torn", "damaged", "forged", "unsigned"
"""Status of a file. Of a damaged file the blocks before the damage count; of a forged one nothing does."""

FOREIGN = "foreign"
"""Status of a file with neither the name nor the first bytes of a segment."""

JOURNAL_STATUSES = (OK, UNSIGNED, OPEN, TORN)
"""The statuses in which an agent leaves its segments, also if it is killed."""

Columns = Mapping[str, Any]
"""Column -> array; a ragged column NAME is NAME_len (per row) and NAME (flattened); text is a list of text."""


@dataclass(slots=True)
class Segment:
    """One file: its header, its events as far as they hold, and how sound it is."""

    header: Mapping[str, Any]
    events: Mapping[str, Columns]
    status: str = OK
    path: str = ""
    end: bytes = b""
    """Chain behind the last data block."""
    closed: int = 0
    """When it was closed, us; 0: it was not."""
    count: int = field(default=0)
    """Events in it, without those of kinds that only a later release knows."""

    @property
    def station(self) -> int:
        """Slot of the station that wrote it; 0: a journal."""
        return int(self.header.get("slot") or 0) if self.is_station else 0

    @property
    def log(self) -> tuple[int, int]:
        """(slot, generation) of the log to which it belongs."""
        return self.station, int(self.header.get("generation") or 0)

    @property
    def is_station(self) -> bool:
        """Whether a station wrote it (else an agent: it is a journal)."""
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
    """Event -> the number of rows that this run uses."""
    wall_first: int = 0
    wall_last: int = 0
    restatement_bounds: Sequence[Mapping[str, Any]] = ()
    """The events that begin and end restatements, in order: their columns, with `event`, `row` and `wall`."""


def rows(columns: Columns) -> int:
    """The number of events."""
    return len(columns["wall"]) if columns else 0


def without_copies(segments: Iterable[SegmentFile]) -> list[SegmentFile]:
    """Sort segments by writer, generation and seq, and leave out files that are the same segment under another name.

    Two segments of one number that end differently both stay: the check of segments reports the fork. Of two copies
    with one end the sounder one stays (a copy may have been cut).
    """
    best: dict[tuple[Any, ...], SegmentFile] = {}
    by_integrity = [OK, UNSIGNED, OPEN, TORN, DAMAGED, FORGED]
    for segment in segments:
        header = segment.header
        key: tuple[Any, ...] = (
            str(header.get("writer", "station")), segment.station, str(header.get("id", "")),
            int(header.get("incarnation") or 0), int(header.get("generation") or 0), int(header.get("seq") or 0),
            segment.end if segment.status in (OK, UNSIGNED, FORGED) else bytes(header.get("prev") or b""),
            "" if header else segment.path,
        )  # fmt: skip
        other = best.get(key)
        if other is None or (by_integrity.index(segment.status), -segment.count, segment.path) < (
            by_integrity.index(other.status), -other.count, other.path,
        ):  # fmt: skip
            best[key] = segment
    closed = {key[:6] for key, segment in best.items() if segment.status in (OK, UNSIGNED)}
    kept = [k for k, s in best.items() if s.status not in (OPEN, TORN) or k[:6] not in closed]
    return [best[key] for key in sorted(kept)]
