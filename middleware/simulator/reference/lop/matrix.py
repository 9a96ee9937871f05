"""The claim matrix of a cluster (the paper's AL and PAL), with incrementally maintained column minima.

Unlike `fifo_broadcast.claims`, it is keyed by sparse element numbers, and elements can be added and removed.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping


class Matrix:
    """`rows[i][j]` is the prefix of stream j that element i claims."""

    __slots__ = ("_at_minimum", "cells", "minima", "rows")

    def __init__(self, elements: Iterable[int], start: Mapping[int, int]) -> None:
        self.rows = {i: dict(start) for i in elements}
        self.minima = dict(start)
        self._at_minimum = dict.fromkeys(start, len(self.rows))
        self.cells = 0
        """Number of cells touched so far, as a measure of cost."""

    def merge(self, element: int, stream: int, value: int) -> bool:
        """Raise one cell to `value`, and return whether the minimum of its column has risen."""
        self.cells += 1
        row = self.rows[element]
        old = row[stream]
        if value <= old:
            return False
        row[stream] = value
        if old > self.minima[stream]:
            return False
        self._at_minimum[stream] -= 1
        return not self._at_minimum[stream] and self._count(stream)

    def _count(self, stream: int) -> bool:
        column = [row[stream] for row in self.rows.values()]
        self.cells += len(column)
        before = self.minima[stream]
        least = min(column, default=self.minima[stream])
        self.minima[stream], self._at_minimum[stream] = least, column.count(least)
        return least > before

    def drop(self, element: int) -> list[int]:
        """Remove the row of an element, and return the columns whose minimum has risen."""
        self.rows.pop(element, None)
        return [stream for stream in self.minima if self._count(stream)]

    def add(self, element: int, base: Mapping[int, int]) -> None:
        """Add a row that starts at `base`, and a column of zeros for the element's own stream."""
        for row in self.rows.values():
            row.setdefault(element, 0)
        self.minima.setdefault(element, 0)
        self.rows[element] = {stream: base.get(stream, 0) for stream in self.minima}
        for stream in self.minima:
            self._count(stream)
