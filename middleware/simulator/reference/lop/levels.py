"""The levels 2 and 3 that each station's entries have reached at one element.

After a takeover, the entries of one station are spread over two streams whose levels advance independently. Levels are
therefore tracked by origin and number, and advance only over a gapless prefix.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable

from roamcast.middleware.simulator.reference.lop.frames import Item
from roamcast.middleware.simulator.reference.lop.table import StreamTable


class Prefix:
    """The length of the gapless prefix of a set of numbers."""

    __slots__ = ("_beyond", "count")

    def __init__(self, count: int = 0) -> None:
        self.count = count
        self._beyond: set[int] = set()

    def mark(self, number: int) -> None:
        """Add `number` to the set."""
        if number != self.count + 1:
            self._beyond.add(number)
            return
        self.count = number
        while self.count + 1 in self._beyond:
            self.count += 1
            self._beyond.remove(self.count)


class Levels:
    """Tracks entries from stored through stable to known stable."""

    def __init__(self, table: StreamTable) -> None:
        self._stored: dict[int, deque[tuple[int, int]]] = {j: deque() for j in table.streams}
        self._stable: dict[int, deque[tuple[int, int]]] = {j: deque() for j in table.streams}
        self._reached: tuple[dict[int, Prefix], dict[int, Prefix]] = ({}, {})
        self._moved: dict[tuple[int, int], int] = {}
        kept: dict[int, set[int]] = {}
        for j, _, item in table.kept():
            self._stored[j].append((item.slot, item.n))
            kept.setdefault(item.slot, set()).add(item.n)
        for origin, stored in table.origins.items():
            open_numbers = kept.get(origin, set())
            first = min(open_numbers, default=stored + 1)
            for reached in self._reached:
                reached[origin] = Prefix(first - 1)
                for n in range(first, stored + 1):
                    if n not in open_numbers:
                        reached[origin].mark(n)

    def add(self, stream: int) -> None:
        """Add a stream."""
        self._stored.setdefault(stream, deque())
        self._stable.setdefault(stream, deque())

    def store(self, stream: int, item: Item) -> None:
        """Record the next stored entry of a stream."""
        self._stored[stream].append((item.slot, item.n))

    def stabilise(self, stream: int, count: int) -> None:
        """Mark the next `count` entries of a stream as stable."""
        moved = [self._stored[stream].popleft() for _ in range(count)]
        self._stable[stream].extend(moved)
        self._mark(0, moved)

    def settle(self, stream: int, count: int) -> None:
        """Mark the next `count` entries of a stream as known stable."""
        self._mark(1, [self._stable[stream].popleft() for _ in range(count)])

    def _mark(self, level: int, names: Iterable[tuple[int, int]]) -> None:
        for origin, n in names:
            prefix = self._reached[level].setdefault(origin, Prefix())
            before = prefix.count
            prefix.mark(n)
            if prefix.count != before:
                self._moved[level + 2, origin] = prefix.count

    def take_moved(self) -> dict[tuple[int, int], int]:
        """Return and clear the levels that have advanced: (level, station) -> entry number."""
        moved, self._moved = self._moved, {}
        return moved

    @property
    def stable(self) -> dict[int, int]:
        """Level 2, by station: the prefix that all stations in all clusters have."""
        return {origin: prefix.count for origin, prefix in self._reached[0].items()}

    @property
    def known_stable(self) -> dict[int, int]:
        """Level 3, by station: the prefix that all of them know to be stable."""
        return {origin: prefix.count for origin, prefix in self._reached[1].items()}
