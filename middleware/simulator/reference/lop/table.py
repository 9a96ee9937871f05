"""The durable state of an element: the streams and the membership of its cluster."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from roamcast.middleware.simulator.reference.lop.frames import Counts, Item


@dataclass(slots=True)
class Stream:
    """The stored prefix of one stream."""

    floor: int = 0
    """Entries up to this number are known to be stable and have been deleted."""
    stored: int = 0
    items: dict[int, Item] = field(default_factory=dict)
    """The entries above `floor`, by number."""


class StreamTable:
    """All streams of a cluster at one element. They start empty, or at `base` for a joining element."""

    def __init__(self, streams: Iterable[int], base: Counts = (), origins: Counts = ()) -> None:
        start = dict(base)
        self.streams = {j: Stream(start.get(j, 0), start.get(j, 0)) for j in streams}
        self.origins = dict(origins)
        """By station: the highest number among its entries stored here, in any stream."""

    def add(self, stream: int) -> None:
        """Add an empty stream."""
        self.streams.setdefault(stream, Stream())

    def append(self, stream: int, item: Item) -> int:
        """Append an entry to a stream and return its number."""
        kept = self.streams[stream]
        kept.stored += 1
        kept.items[kept.stored] = item
        self.origins[item.slot] = max(item.n, self.origins.get(item.slot, 0))
        return kept.stored

    def collect(self, stream: int, up_to: int) -> None:
        """Delete the entries up to and including `up_to`."""
        kept = self.streams[stream]
        while kept.floor < up_to:
            kept.floor += 1
            del kept.items[kept.floor]

    def span(self, stream: int, first: int, last: int) -> tuple[Item, ...]:
        """Return the stored entries from `first` to `last`, or none if `first` has been deleted."""
        kept = self.streams[stream]
        if first <= kept.floor:
            return ()
        return tuple(kept.items[n] for n in range(first, min(last, kept.stored) + 1))

    def base(self) -> Counts:
        """Return the stored prefixes, at which an element starts that this one sponsors."""
        return tuple((j, kept.stored) for j, kept in sorted(self.streams.items()))

    def kept(self) -> Iterator[tuple[int, int, Item]]:
        """Yield (stream, number, entry) of all stored entries."""
        for j, stream in self.streams.items():
            yield from ((j, n, item) for n, item in stream.items.items())


@dataclass(slots=True)
class Roster:
    """The members of a cluster, as one element knows them. Removed elements stay in it and are listed in `closed`."""

    cluster: int
    own: int
    stations: set[int]
    gateways: set[int]
    closed: set[int] = field(default_factory=set)
    added: dict[int, Counts] = field(default_factory=dict)
    """Added elements, with the prefixes at which their claims start."""

    @property
    def members(self) -> list[int]:
        """All elements, including closed ones."""
        return sorted(self.stations | self.gateways)

    @property
    def living(self) -> list[int]:
        """The elements that are not closed, including this one."""
        return [i for i in self.members if i not in self.closed]

    @property
    def peers(self) -> list[int]:
        """The other elements that are not closed."""
        return [i for i in self.living if i != self.own]

    def add(self, element: int, is_gateway: bool, base: Counts) -> None:
        """Add an element."""
        (self.gateways if is_gateway else self.stations).add(element)
        self.added[element] = base
