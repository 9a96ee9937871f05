"""The decoded contents of a segment, which the reader returns and the encoder can resume from."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from importlib.metadata import version
from typing import Final

from roamcast.middleware.model.delivery_log import ACK, ACK_COUNT, EVENTS
from roamcast.transport.segment.columns import (
    Block,
    Columns,
    join,
)
from roamcast.transport.segment.format import (
    SegmentHeader,
    SegmentTrailer,
    columns_of,
)

CLOSED: Final = "closed"
"""The segment has a trailer, and its chain and signature are valid."""
OPEN: Final = "open"
"""All blocks are intact, and there is no trailer."""
TORN: Final = "torn"
"""The last block is incomplete, as after a crash."""
DAMAGED: Final = "damaged"
"""A block is invalid in a way that an interrupted write cannot explain."""
FORGED: Final = "forged"
"""The signature is invalid, or a required one is missing."""
UNSIGNED: Final = "unsigned"
"""The segment has a trailer and a valid chain, and names no signing key."""


def _release(software: str) -> tuple[int, ...]:
    return tuple(map(int, re.findall(r"[0-9]+", software)[:3]))


@dataclass(slots=True)
class Segment:
    """The valid part of a segment file, and the file's status."""

    header: SegmentHeader
    status: str = OPEN
    """CLOSED, OPEN, TORN, DAMAGED, FORGED or UNSIGNED."""
    reason: str = ""
    """The problem, if the status is TORN, DAMAGED or FORGED. For the first two, it begins with the block's offset."""
    whole_bytes: int = 0
    """Size of the magic bytes and the valid blocks. For an intact file this is its size."""
    blocks: int = 0
    """The number of valid data blocks."""
    events: int = 0
    raw_bytes: int = 0
    """Decompressed size of the valid data blocks."""
    end: bytes = b""
    """The chain hash after the last valid data block, or after the header."""
    trailer: SegmentTrailer | None = None
    _data: list[Block] = field(default_factory=list, repr=False)

    @property
    def names(self) -> set[str]:
        """The names of the events that occur, including those that this release does not know."""
        return {event for block in self._data for event in block}

    @property
    def skipped(self) -> set[str]:
        """The events that this release does not know, and the unknown columns of the others as EVENT.COLUMN."""
        return (self.names - EVENTS.keys()) | {
            f"{event}.{name}"
            for block in self._data
            for event in block.keys() & EVENTS.keys()
            for name, values in block[event].items()
            if values is None
        }

    def departure(self) -> str:
        """Return how the events differ from those that the header's release writes, or an empty string.

        Only a later release can have an unknown event. In any other, it may be a known one under a wrong name. Every
        column is as old as its event, except for the count of an `ack`.
        """
        unknown = self.names - EVENTS.keys()
        if unknown and _release(self.header.software) <= _release(version("roamcast")):
            return f"its release has no event {min(unknown)!a}"
        shapes = {(event, tuple(block[event])) for block in self._data for event in block.keys() - unknown}
        has_counts = self.header.revision or self.header.software == "roamcast 0.6.0"
        for event, names in sorted(shapes):
            lacking = columns_of(event).keys() - names
            if lacking and (has_counts or (event, lacking) != (ACK, set(ACK_COUNT))):
                return f"the event {event} lacks {', '.join(sorted(lacking))}"
        return ""

    def columns(self, event: str) -> Columns:
        """Return an event's columns by name, each an array of 64-bit numbers or a list of text.

        The result is empty if the event is unknown or does not occur. A list column NAME comes as two arrays: NAME_len
        has the length of each row's list, and NAME all their numbers. A column that some block lacks is None. Each call
        builds new arrays, which `numpy.asarray` accepts without copying.
        """
        blocks = [block[event] for block in self._data if event in block]
        return join(blocks, event) if blocks and event in EVENTS else {}
