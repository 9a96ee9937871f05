"""Read back the journal that an agent has written."""

from __future__ import annotations

from pathlib import Path

from roamcast.middleware.model.delivery_log import GAP, GIVEN, SENT
from roamcast.transport.segment.contents import Segment
from roamcast.transport.segment.reader import read_segment

ORDER = {GIVEN: ("e", "c", "slot", "n", "host32", "number"), SENT: ("number", "e", "c", "addressee"), GAP: ("e", "c")}


def segments(journal: Path) -> list[Segment]:
    contents = [file.read_bytes() for file in sorted(journal.glob("*.rclog"))]
    return [read_segment(content) for content in contents if content]  # one may just have been made


def recorded(journal: Path) -> list[tuple]:
    """Return (event, values) from all segments, in order."""
    rows = []
    for at, segment in enumerate(segments(journal)):
        for event in segment.names:
            columns = segment.columns(event)
            values = [columns[name] for name in ORDER.get(event, ())]
            for i, seq in enumerate(columns["seq"]):
                rows.append(((at, seq), event, *[column[i] for column in values]))
    return [row[1:] for row in sorted(rows)]


def delivery_at(position: int, e: int = 1) -> tuple:
    """Return the event for the message that `StationEnd.deliver` sends at this position."""
    return (GIVEN, e, position, 2, position, 7, position)
