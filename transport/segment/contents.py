"""The decoded contents of a segment, which the reader returns and the encoder can resume from."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from roamcast.middleware.model.delivery_log import EVENTS
from roamcast.transport.segment.columns import (
    Block,
    Columns,
    join,
)
from roamcast.transport.segment.format import (
    SegmentHeader,
    SegmentTrailer,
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


@dataclass(slots=True)
class Segment:
    """The valid part of a segment file, and the file's status."""

    header: SegmentHeader
    status: str = OPEN
    """CLOSED, OPEN, TORN, DAMAGED, FORGED or UNSIGNED."""
    reason: str = ""
    """The problem, if the status is TORN, DAMAGED or FORGED."""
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

    def columns(self, event: str) -> Columns:
        """Return an event's columns by name, each an array of 64-bit numbers or a list of text.

        The result is empty if the event is unknown or does not occur. A list column NAME comes as two arrays: NAME_len
        has the length of each row's list, and NAME all their numbers. A column that some block lacks is None. Each call
        builds new arrays, which `numpy.asarray` accepts without copying.
        """
        blocks = [block[event] for block in self._data if event in block]
        return join(blocks, event) if blocks and event in EVENTS else {}
