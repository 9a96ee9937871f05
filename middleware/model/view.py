"""A station's view of the group: its members, the removed stations, and where their streams end.

The view is durable, and its members and removals only grow. A removed station passes through these stages
(docs/internals/membership.md):

- *closed*: nothing more is accepted from it;
- *final*: the remaining stations agree on the *cut*, the last entry of its stream that they keep;
- *released* (lost stations only): its hosts that have not reattached expire at once.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from roamcast.middleware.model.delivery_log import LOSSY, RETIRED
from roamcast.middleware.model.rows import Vector


@dataclass(slots=True, frozen=True)
class Closing:
    """One station's report on a removed station. CLAIMS repeat it until the removal is final everywhere."""

    slot: int
    """The removed station."""
    successor: int
    """The slot of the successor that has taken over its hosts; 0 if the station is lost."""
    stored: int
    """The highest number of its stream that the reporting station has stored."""
    highest_own: int
    """The highest number of the reporting station's own stream, at or after the closing."""


@dataclass(slots=True, frozen=True)
class Ending:
    """The agreed result of a removal, which is the same at every station."""

    successor: int
    """The slot of the successor; 0 if the station is lost."""
    cut: int
    """The last entry of the removed stream that the group keeps. No station has a later one."""
    floor: Vector
    """A vector that covers everything the removed station's hosts may have sent at other stations before."""


@dataclass(slots=True, frozen=True)
class GroupView:
    """The view as CLAIMS carries it. The tuples hold slots in ascending order; see `View`."""

    members: tuple[int, ...]
    closed: tuple[int, ...] = ()
    final: tuple[int, ...] = ()
    released: tuple[int, ...] = ()
    serving: bool = True
    """True if the sender serves hosts."""
    closings: tuple[Closing, ...] = ()
    """The sender's reports on removals that are not final everywhere."""


@dataclass(slots=True, frozen=True)
class View:
    """The durable view of one station."""

    members: tuple[int, ...]
    """The slots of all current and removed stations, this one included, ascending. Slots are never reused."""
    closed: Mapping[int, int] = field(default_factory=dict)
    """The successor of each removed station, by slot; 0 if the station is lost."""
    final: Mapping[int, Ending] = field(default_factory=dict)
    """The agreed result of each removal that is final, by slot."""
    released: frozenset[int] = frozenset()
    """The lost stations whose hosts the group has stopped waiting for."""
    serving: bool = True
    """True once every station counts this one as a member, so that it may serve hosts."""
    sponsor: int = 0
    """The slot of the station whose snapshot this joining station awaits; 0 once it has the snapshot."""
    retiring: int = 0
    """The slot of the successor (not a flag) while this station retires; otherwise 0."""
    handing_over: bool = False
    """True once this retiring station has stopped serving and transfers its custody records to the successor."""
    restored: int = 0
    """The slot of the last station that continued from an old copy of a store; 0 if there is none. Anything that the
    stations in lower slots did after that copy is lost."""
    lossy: tuple[int, ...] = ()
    """The causes by which an acknowledged entry may have been lost, ascending: the slots of lost stations that may have
    had its only copy, and the ids of runs that may have overwritten it. No station knows whom such entries were meant
    for, so every host is notified of a gap."""
    uncopied: frozenset[int] = frozenset()
    """The members, possibly including this one, that may have delivered an entry which has no second copy yet."""
    joining: frozenset[int] = frozenset()
    """The members that have not been seen to serve hosts since they were added."""

    @property
    def living(self) -> tuple[int, ...]:
        """The members that have not been removed, this station included."""
        return tuple(slot for slot in self.members if slot not in self.closed)

    @property
    def counted(self) -> tuple[int, ...]:
        """The members whose acknowledgements count in the minima: all whose removal is not final."""
        return tuple(slot for slot in self.members if slot not in self.final)

    @property
    def lost(self) -> tuple[int, ...]:
        """The stations whose removal is final and that have no successor."""
        return tuple(slot for slot, ending in self.final.items() if not ending.successor)

    @property
    def removal_events(self) -> list[tuple[str, int]]:
        """The (event, slot) of the delivery log for all that its `closed` events do not show.

        A station that is declared lost just as it retires ends with a successor, and stays `lossy`.
        """
        retired = (slot for slot, successor in sorted(self.closed.items()) if successor and slot not in self.final)
        return [(LOSSY, slot) for slot in self.lossy if slot not in self.lost] + [(RETIRED, slot) for slot in retired]

    def cut_of(self, slot: int, value: int) -> int:
        """Return `value`, a number in the stream `slot`, limited to that stream's cut if it has one."""
        ending = self.final.get(slot)
        return value if ending is None or value <= ending.cut else ending.cut

    def void(self, vector: Sequence[int]) -> Vector:
        """Return `vector` with each component limited to its stream's cut, since entries beyond a cut do not exist."""
        values = tuple(vector)
        if not self.final:
            return values
        return tuple(self.cut_of(slot, value) for slot, value in enumerate(values))

    def is_past(self, slot: int, settled: int) -> bool:
        """Return whether all stations have delivered the stream `slot` up to its cut, so timestamps can omit it."""
        ending = self.final.get(slot)
        return ending is not None and settled >= ending.cut

    def successor_of(self, slot: int) -> int:
        """Follow the successors from `slot` to a station whose removal is not final; return 0 if one is lost."""
        for _ in self.final:
            ending = self.final.get(slot)
            slot = slot if ending is None else ending.successor
        return 0 if slot in self.final else slot
