"""Periodic checks whose work per collection does not grow with the fleet."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable, Iterator

KEYS_PER_COLLECTION = 1_000


class RoundRobinScan:
    """A scan that visits `KEYS_PER_COLLECTION` keys in each collection, and continues there in the next one.

    One pass over all keys is a *lap*. If there are fewer keys than that limit, every collection visits them all.
    """

    def __init__(self) -> None:
        self._remaining: deque[int] = deque()
        """The keys that the current lap has not visited yet."""
        self._budget = 0
        """The number of keys that the current collection may still visit."""

    @property
    def is_under_way(self) -> bool:
        """Whether the current lap has keys left for the next collection."""
        return bool(self._remaining)

    def visit(self, keys: Collection[int], urgent: Iterable[int]) -> Iterator[int]:
        """Yield this collection's share of `keys`, then those of `urgent` that it did not include."""
        if not self._remaining:
            self._remaining.extend(keys)
        self._budget = KEYS_PER_COLLECTION
        visited = set()
        while self._remaining and self._budget > 0:
            key = self._remaining.popleft()
            self._budget -= 1
            visited.add(key)
            if key in keys:
                yield key
        yield from (key for key in urgent if key not in visited and key in keys)

    def found_work(self) -> None:
        """Extend this collection's share by ten keys, so that work that many keys have in common is not delayed."""
        self._budget += 10
