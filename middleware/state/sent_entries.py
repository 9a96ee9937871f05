"""The record of the entries in a session's frames, from which each `ack` event of the delivery log takes its count.

The audit compares that count with what the station owed. It must therefore come from the frames, and never from the
host's stream, whose faults it is meant to show.
"""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections.abc import Iterable, Sequence

from roamcast.middleware.model.delivery_log import DIGEST_MODULUS, entry_hash
from roamcast.middleware.model.rows import Row, SpoolItem


class SentEntries:
    """The entries that one session has sent and its host has not acknowledged. The host's window bounds them."""

    __slots__ = ("acked", "hashes", "positions")

    def __init__(self, acked: int) -> None:
        self.acked = acked
        """The position at which the next stretch begins."""
        self.positions = array("q")
        self.hashes = array("I")

    def acknowledge(self, cursor: int) -> tuple[int, int, int]:
        """Drop the entries up to position `cursor`, and return the `span`, `count` and `digest` of their stretch."""
        count = bisect_right(self.positions, cursor)
        stretch = cursor - self.acked, count, sum(self.hashes[:count]) % DIGEST_MODULUS
        del self.positions[:count], self.hashes[:count]
        self.acked = cursor
        return stretch

    def rewind(self, position: int) -> None:
        """Drop the entries after `position`, whose frames the channel has refused."""
        kept = bisect_right(self.positions, position)
        del self.positions[kept:], self.hashes[kept:]


def record_frame(entries: Sequence[tuple[int, Row | SpoolItem]], sessions: Iterable[SentEntries]) -> None:
    """Add the entries of one frame to the sessions that share it.

    A retained message is left out. It follows its SUB at the same position, and is not part of the station's order.
    """
    positions, hashes = array("q"), array("I")
    previous = None
    for position, holder in entries:
        if position != previous:
            previous = position
            positions.append(position)
            hashes.append(entry_hash(position, holder.slot, holder.n))
    for sent in sessions:
        sent.positions += positions
        sent.hashes += hashes
