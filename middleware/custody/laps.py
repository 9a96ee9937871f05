"""Periodic checks whose work per collection does not grow with the fleet."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable, Iterator

KEYS_PER_COLLECTION = 1_000


class Laps:
    """Visits all keys in turn, `KEYS_PER_COLLECTION` in each collection. Fewer keys are all visited every time."""

    def __init__(self) -> None:
        self._ahead: deque[int] = deque()
        self._left = 0

    @property
    def is_under_way(self) -> bool:
        """Whether the current lap has keys left for the next collection."""
        return bool(self._ahead)

    def visit(self, keys: Collection[int], urgent: Iterable[int]) -> Iterator[int]:
        """Yield this collection's share of `keys`, then those of `urgent` that it did not include."""
        if not self._ahead:
            self._ahead.extend(keys)
        self._left = KEYS_PER_COLLECTION
        visited = set()
        while self._ahead and self._left > 0:
            key = self._ahead.popleft()
            self._left -= 1
            visited.add(key)
            if key in keys:
                yield key
        yield from (key for key in urgent if key not in visited and key in keys)

    def found_work(self) -> None:
        """Extend this collection's share by ten keys, so that work that many keys have in common is not delayed."""
        self._left += 10
