"""Agreement, without a coordinator, on the end of a removed element's stream, and announcement of added elements.

An element *closes* a removed element as soon as it learns of the removal, and accepts nothing more from it. Each
element reports how much of every closed stream it has, and fetches the rest from the others. The stream has ended at an
element once all living elements have reported and the longest reported prefix is stored there.
"""

from __future__ import annotations

from roamcast.middleware.simulator.reference.lop.frames import Added, Claims, Counts
from roamcast.middleware.simulator.reference.lop.table import Roster, StreamTable


class Closings:
    """The reports of a cluster's elements about closed and added elements."""

    def __init__(self, roster: Roster, table: StreamTable) -> None:
        self._roster = roster
        self._table = table
        self._ends: dict[int, dict[int, int]] = {}
        """Closed element -> living element -> how much of the closed stream that element has."""
        self._counted: dict[int, set[int]] = {}
        """By element: the added elements that it has confirmed."""

    def merge(self, sender: int, claims: Claims) -> None:
        """Record the sender's report on closed and added elements."""
        for element, stored in claims.closed:
            ends = self._ends.setdefault(element, {})
            ends[sender] = max(ends.get(sender, 0), stored)
        self._counted[sender] = set(claims.elements)

    def report(self) -> Counts:
        """Return this element's report. It gives what is stored here, even where a gateway withholds that claim."""
        streams = self._table.streams
        return tuple((element, streams[element].stored) for element in sorted(self._roster.closed))

    def end_of(self, element: int) -> int:
        """Return the end of a closed stream: the longest prefix that a living element has reported."""
        reported = self._ends.get(element, {})
        return max([self._table.streams[element].stored, *(reported.get(i, 0) for i in self._roster.peers)])

    def holders(self, element: int, number: int) -> list[int]:
        """Return the peers that have the entry `number` of a closed stream."""
        reported = self._ends.get(element, {})
        return [i for i in self._roster.peers if reported.get(i, 0) >= number]

    def is_complete(self) -> bool:
        """Return whether all closed streams have ended here."""
        return all(self.has_ended(element) for element in self._roster.closed)

    def has_ended(self, element: int) -> bool:
        """Return whether all living peers have reported on all closed elements, and this stream is complete here."""
        peers = self._roster.peers
        known = all(i in self._ends.get(other, {}) for other in self._roster.closed for i in peers)
        return known and self._table.streams[element].stored >= self.end_of(element)

    def is_everywhere(self, element: int) -> bool:
        """Return whether the stream has ended and all living elements, including gateways, have all of it."""
        reported = self._ends.get(element, {})
        end = self.end_of(element)
        return (
            element in self._roster.closed
            and self.has_ended(element)
            and all(reported.get(i, 0) >= end for i in self._roster.peers)
        )

    def misses(self, peer: int) -> bool:
        """Return whether a report or a confirmation from `peer` is missing."""
        return any(peer not in self._ends.get(element, {}) for element in self._roster.closed) or (
            self._roster.added.keys() - self._counted.get(peer, set()) != set()
        )

    def unconfirmed(self) -> tuple[Added, ...]:
        """Return the added elements that some peer has not confirmed. Every CLAIMS frame announces them."""
        roster = self._roster
        return tuple(
            Added(element, element in roster.gateways, base)
            for element, base in sorted(roster.added.items())
            if any(element not in self._counted.get(i, set()) for i in roster.peers)
        )
