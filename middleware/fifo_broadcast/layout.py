"""The cluster layout: plain data that is the same at every station (composite clusters in Takamura et al., section 3).

Any two clusters share one active gateway, and optionally standbys for it. Every station outside a station's own
clusters therefore shares a cluster with one of its gateways. See docs/internals/clusters.md.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from functools import cached_property
from hashlib import blake2b
from itertools import combinations

DIGEST_BYTES = 6


@dataclass(frozen=True)
class Layout:
    """The clusters of a group. A layout without clusters is *flat*: all members form one cluster."""

    clusters: tuple[tuple[int, ...], ...] = ()
    """The slots in each cluster. A slot that is not listed belongs to cluster 0."""
    standbys: frozenset[int] = frozenset()
    """The gateways that forward only while those of higher rank are silent."""

    @cached_property
    def _of(self) -> dict[int, tuple[int, ...]]:
        slots = {slot for cluster in self.clusters for slot in cluster}
        return {slot: tuple(k for k, cluster in enumerate(self.clusters) if slot in cluster) for slot in slots}

    def of(self, slot: int) -> tuple[int, ...]:
        """Return the indices of the clusters of `slot`, ascending. The first is its *home* cluster."""
        return self._of.get(slot, (0,))

    def members(self, cluster: int, members: Iterable[int]) -> tuple[int, ...]:
        """Return those of `members` that belong to `cluster`."""
        return tuple(slot for slot in members if cluster in self.of(slot))

    def near(self, slot: int, members: Iterable[int]) -> tuple[int, ...]:
        """Return those of `members` that share a cluster with `slot`, including `slot` itself."""
        own = set(self.of(slot))
        return tuple(other for other in members if not own.isdisjoint(self.of(other)))

    def is_gateway(self, slot: int) -> bool:
        """Return whether `slot` belongs to more than one cluster."""
        return len(self.of(slot)) > 1

    def group(self, one: int, other: int) -> tuple[int, ...]:
        """Return the gateways between two clusters in order of rank: the active one, then the standbys by slot."""
        shared = (slot for slot, clusters in self._of.items() if one in clusters and other in clusters)
        return tuple(sorted(shared, key=lambda slot: (slot in self.standbys, slot)))

    def parted(self, living: Collection[int]) -> bool:
        """Return whether two clusters that have members in `living` have no shared gateway in `living`."""
        inhabited = [k for k in range(len(self.clusters)) if self.members(k, living)]
        return any(not set(self.group(*pair)) & set(living) for pair in combinations(inhabited, 2))

    @cached_property
    def digest(self) -> int:
        """A nonzero 48-bit hash that is equal for equal layouts in any process; 0 for the flat layout."""
        return _digest(self._plain()) if self.clusters else 0

    def mark(self, members: tuple[int, ...]) -> int:
        """Return a hash of the layout together with `members`; 0 for the flat layout."""
        return _digest((*self._plain(), members)) if self.clusters else 0

    def _plain(self) -> tuple[object, ...]:
        return tuple(tuple(sorted(cluster)) for cluster in self.clusters), tuple(sorted(self.standbys))

    def fault(self, name: Callable[[int], str] = str, cluster: Callable[[int], str] = str) -> str | None:
        """Return a message that explains why this layout is invalid, or None if it is valid.

        Args:
            name: formats a slot for the message.
            cluster: formats a cluster index for the message.
        """
        if not self.clusters:
            return "standbys without clusters" if self.standbys else None
        if len(self.clusters) < 2:
            return "there is only one cluster: name two or more, or none"
        for k, slots in enumerate(self.clusters):
            if repeated := [slot for slot in slots if slots.count(slot) > 1]:
                return f"station {name(repeated[0])} is named twice in cluster {cluster(k)}"
        for one, other in combinations(range(len(self.clusters)), 2):
            active = [slot for slot in self.group(one, other) if slot not in self.standbys]
            if len(active) != 1:
                names = " and ".join(name(slot) for slot in active) or "no station"
                both = f"clusters {cluster(one)} and {cluster(other)}"
                return f"{names} in both of {both}: any two share exactly one gateway that is no standby"
        gateways = {self.of(slot) for slot in self._of if self.is_gateway(slot) and slot not in self.standbys}
        for slot in sorted(self.standbys):
            if self.of(slot) not in gateways:
                return f"standby {name(slot)} is not in exactly the clusters of a gateway"
        return None


FLAT = Layout()


def _digest(plain: object) -> int:
    data = blake2b(repr(plain).encode(), digest_size=DIGEST_BYTES).digest()
    return int.from_bytes(data, "big") or 1
