"""The lowest floor of a large audience, recomputed only where hosts have changed."""

from __future__ import annotations

from collections.abc import Callable, Collection, Generator, Iterable
from itertools import zip_longest

from roamcast.middleware.model.rows import Vector

BLOCK_HOSTS = 32
"""The consecutive host numbers that share one cached minimum."""
BLOCK_COST = 64
"""The cost of recomputing a block, in the units of `custody.retention`."""


def lowest(vectors: Iterable[Vector]) -> Vector:
    """Return the componentwise minimum of at least one vector."""
    return tuple(map(min, zip_longest(*vectors, fillvalue=0)))


class FloorCache:
    """The minimum of the floors in each block of hosts, by audience."""

    def __init__(self) -> None:
        self._minima: dict[int, dict[int, Vector]] = {}
        self._previous: dict[int, dict[int, Vector]] = {}
        """The minima of the previous collection. Those that this one does not update are discarded."""
        self._changed: dict[int, None] = {}

    def begin(self, changed_hosts: Iterable[int]) -> None:
        """Start a collection. `changed_hosts` are those whose state or membership has changed since the last one."""
        self._previous, self._minima = self._minima, {}
        self._changed = dict.fromkeys(host // BLOCK_HOSTS for host in changed_hosts)

    def minima(
        self, audience: int, hosts: Collection[int], floors: Callable[[Iterable[int]], list[Vector]]
    ) -> Generator[int, None, Collection[Vector]]:
        """Return vectors whose minimum is that of `floors(hosts)`. Yield the cost of each step."""
        minima = self._previous.pop(audience, None)
        blocks = self._changed if minima is not None else dict.fromkeys(host // BLOCK_HOSTS for host in hosts)
        minima = self._minima[audience] = minima or {}
        for block in blocks:
            numbers = range(block * BLOCK_HOSTS, (block + 1) * BLOCK_HOSTS)
            if found := floors(host for host in numbers if host in hosts):
                minima[block] = lowest(found)
            else:
                minima.pop(block, None)
            yield BLOCK_COST
        return minima.values()
