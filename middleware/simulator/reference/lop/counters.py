"""The counters with which a sub-gateway decides how far its claims may go (the paper's GAL, GPAL, unm, unp and GRL).

A sub-gateway has one counter for each of three properties of an entry: stored by all (level 2), known by all to be so
(level 3), and stored by all reachable stations (flow control, which guarantees nothing). It numbers the entries of its
own cluster as it forwards them (GSEQ), and the other sub-gateways refer to them by that number.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping

from roamcast.middleware.simulator.reference.lop.levels import Prefix


class RelayCounter:
    """Tracks one property of forwarded and relayed entries at one sub-gateway."""

    def __init__(self) -> None:
        self.through = 0
        """GAL[t][t]: up to this own GSEQ, the property holds at all elements of this cluster, gateways included."""
        self.there: dict[int, Prefix] = {}
        """GAL[t][u]: the GSEQs of sub-gateway u for whose relays the property holds at every station of this cluster.
        """
        self._forwarded: deque[tuple[int, int]] = deque()
        self._open: dict[int, deque[tuple[int, int]]] = {}
        self._relays: dict[int, deque[tuple[int, int, int]]] = {}
        self._held: dict[int, deque[tuple[int, int, int]]] = {}

    def forward(self, gseq: int, source: int, number: int) -> None:
        """Record that the entry `number` of the local stream `source` was forwarded as `gseq`."""
        self._forwarded.append((source, number))
        self._open.setdefault(source, deque()).append((gseq, number))

    def relay(self, stream: int, number: int, home: int, gseq: int) -> None:
        """Record that an entry of another cluster is `number` in the local `stream`. Numbers ascend per stream."""
        self.there.setdefault(home, Prefix())
        for queue in (self._relays, self._held):
            queue.setdefault(stream, deque()).append((number, home, gseq))

    def arrived(self, home: int) -> int:
        """Return GAL[t][u] for the sub-gateway u in the cluster `home`."""
        return self.there[home].count if home in self.there else 0

    def count_home(self, minimum: Callable[[int], int]) -> bool:
        """Advance `through`, and return whether it moved.

        `minimum(stream)` is the prefix that holds at all elements.
        """
        before = self.through
        while self._forwarded and self._forwarded[0][1] <= minimum(self._forwarded[0][0]):
            self._forwarded.popleft()
            self.through += 1
        return self.through > before

    def count_relays(self, minimum: Callable[[int], int]) -> bool:
        """Advance `there`, and return whether it moved. `minimum(stream)` is the prefix that holds at all stations."""
        has_moved = False
        for stream, queue in self._relays.items():
            if not queue:
                continue
            end = minimum(stream)
            while queue and queue[0][0] <= end:
                _, home, gseq = queue.popleft()
                self.there[home].mark(gseq)
                has_moved = True
        return has_moved

    def release(self, beyond: int, through: Mapping[int, int]) -> bool:
        """Stop withholding entries for which the property holds elsewhere, and return whether there were any.

        `beyond` is the own GSEQ up to which it holds in all other clusters. `through` gives, for each other cluster,
        the GSEQ up to which it holds there for that cluster's own entries.
        """
        has_moved = False
        for queue in self._open.values():
            while queue and queue[0][0] <= beyond:
                queue.popleft()
                has_moved = True
        for held in self._held.values():
            while held and held[0][2] <= through[held[0][1]]:
                held.popleft()
                has_moved = True
        return has_moved

    def limit(self, stream: int, stored: int) -> int:
        """Return how far a claim about `stream` may go: up to the first entry that another cluster still lacks."""
        waits = self._open.get(stream)
        if waits:
            stored = min(stored, waits[0][1] - 1)
        held = self._held.get(stream)
        if held:
            stored = min(stored, held[0][0] - 1)
        return stored

    def is_empty(self) -> bool:
        """Return whether no entry is pending."""
        return not any((self._forwarded, *self._open.values(), *self._relays.values(), *self._held.values()))
