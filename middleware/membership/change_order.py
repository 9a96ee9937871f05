"""The order in which a snapshot sends hosts or retained messages: by the log position of their last change."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator

Change = tuple[int, int]
"""(log position, number of the host or topic)."""


class ChangeOrder:
    """A sorted list that serves many parts of a snapshot. It is only a cache, and is sorted again at its end.

    An item that has been yielded is sure to be yielded again only if a later log entry changes it.

    Args:
        numbers: Returns the numbers of all items.
        position: Returns the position of an item's last change, or None if it is gone. A change never lowers it.
    """

    def __init__(self, numbers: Callable[[], Iterable[int]], position: Callable[[int], int | None]) -> None:
        self._numbers = numbers
        self._position = position
        self._start: Change = (0, 0)
        self._sorted: list[Change] = []
        """The changes after `_start` at the time of the last sort."""

    def after(self, cursor: Change) -> Iterator[Change]:
        """Yield the changes after `cursor` in order. If the iterator ends, no item has a later change."""
        known = self._sorted if cursor >= self._start else []
        for index in range(bisect_right(known, cursor), len(known)):
            number = known[index][1]
            position = self._position(number)
            if position is not None and (position, number) <= known[-1]:  # otherwise the next sort has it
                yield known[index]
                cursor = known[index]
        changes = ((at, number) for number in self._numbers() if (at := self._position(number)) is not None)
        self._start, self._sorted = cursor, sorted(change for change in changes if change > cursor)
        yield from self._sorted
        self._sorted = []
