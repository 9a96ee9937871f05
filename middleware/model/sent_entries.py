"""The record of the entries in a session's frames, for the delivery log's `ack` and `unacked` events.

The audit compares those events with what the station owed. The driver therefore fills the record from the frames that
it has encoded. Neither the host's stream nor the core's effects may be the source, because it must show their faults.
"""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections.abc import Iterable

from roamcast.middleware.model.delivery_log import DIGEST_MODULUS, NO_COUNT, entry_hash


class SentEntries:
    """The entries that one session has sent and its host has not acknowledged. The host's window bounds them."""

    __slots__ = ("acked", "hashes", "last", "positions")

    def __init__(self, acked: int) -> None:
        self.acked = acked
        """The position at which the next stretch begins."""
        self.last = acked
        """The position that the encoded frames have reached."""
        self.positions = array("q")
        self.hashes = array("I")

    def acknowledge(self, cursor: int) -> tuple[int, int, int]:
        """Drop the entries up to position `cursor`, and return the `span`, `count` and `digest` of their stretch."""
        # A frame that precedes a live message is emitted in the middle of a tick, and encoded at its end. A faulty host
        # that acknowledged it in between would otherwise make the audit accuse the station.
        if cursor > self.last:
            return NO_COUNT
        count = bisect_right(self.positions, cursor)
        stretch = cursor - self.acked, count, sum(self.hashes[:count]) % DIGEST_MODULUS
        del self.positions[:count], self.hashes[:count]
        self.acked = cursor
        return stretch

    def rewind(self, position: int) -> None:
        """Drop the entries after `position`, whose frames the channel has refused."""
        kept = bisect_right(self.positions, position)
        del self.positions[kept:], self.hashes[kept:]
        self.last = min(self.last, position)

    def listed(self) -> list[int]:
        """Return the column `entries` of an `unacked` event."""
        pairs = zip(self.positions, self.hashes, strict=True)
        return [number for position, term in pairs for number in (self.last - position, term)]


def record_frame(sessions: Iterable[SentEntries], last: int, entries: Iterable[tuple[int, int, int]]) -> None:
    """Add an encoded frame, which extends to the position `last`, to the sessions that share it.

    `entries` has its (position, slot, n). A retained message is left out. It follows its SUB at the same position, and
    is not part of the station's order.
    """
    positions, hashes = array("q"), array("I")
    previous = None
    for position, slot, n in entries:
        if position != previous:
            previous = position
            positions.append(position)
            hashes.append(entry_hash(position, slot, n))
    for sent in sessions:
        sent.positions += positions
        sent.hashes += hashes
        sent.last = last
