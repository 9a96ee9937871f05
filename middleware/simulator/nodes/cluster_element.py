"""Drivers for the stations and gateways of the LOP reference protocol, with a bounded input queue."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable
from dataclasses import dataclass
from random import Random
from typing import Protocol

from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.engine.world import Alarm, World
from roamcast.middleware.simulator.reference.lop.element import Element
from roamcast.middleware.simulator.reference.lop.frames import Effect, Ended, Frame, Refused, ToAll, ToOne
from roamcast.middleware.simulator.reference.lop.gateway import Gateway
from roamcast.middleware.simulator.reference.lop.settings import ClusterSettings
from roamcast.middleware.simulator.reference.lop.table import Roster, StreamTable

Place = tuple[int, int]
"""(element, cluster). A gateway has one place in each of its clusters."""


@dataclass(frozen=True, slots=True)
class Entry:
    """A log entry: the `n`-th of the station in `slot`."""

    slot: int
    n: int
    text: str


class Observer(Protocol):
    """The checker, as far as an element reports to it."""

    def accepted_entry(self, place: Place, entry: Entry) -> None:
        """Check that `entry` may be accepted."""

    def reported_level(self, place: Place, level: int, station: int, number: int) -> None:
        """Check that the entries of `station` up to `number` have reached `level`."""


class Environment(Protocol):
    """The network and the checker of a run."""

    @property
    def checker(self) -> Observer:
        """The checker."""

    def broadcast(self, cluster: int, sender: int, frame: Frame) -> None:
        """Send a frame to all other elements of a cluster."""

    def send(self, cluster: int, sender: int, target: int, frame: Frame) -> None:
        """Send a frame to one element."""


class Node(ABC):
    """Base class of stations and gateways. Timers fire up to `late` microseconds late."""

    def __init__(self, world: World, environment: Environment, element: int, rng: Random, late: int) -> None:
        self.element = element
        self.is_up = True
        self.has_ended = False
        self.service = 0
        """Time needed to process one frame; 0 disables the queue."""
        self.queue = 0
        """Capacity of the input queue."""
        self.overruns = 0
        """Number of frames dropped because the queue was full."""
        self._world = world
        self._environment = environment
        self._rng = rng
        self._late = late
        self._waiting = 0
        self._busy_until = 0
        self._boot = 0
        self._alarm = Alarm(world, self._tick)

    @property
    def is_running(self) -> bool:
        """Whether the element is up and has not ended."""
        return self.is_up and not self.has_ended

    def arrive(self, cluster: int, sender: int, frame: Frame) -> None:
        """Queue an incoming frame, or drop it if the queue is full."""
        if not self.service:
            self._process(cluster, sender, frame, self._boot)
            return
        if self._waiting >= self.queue:
            self.overruns += 1
            return
        self._waiting += 1
        self._busy_until = max(self._busy_until, self._world.now) + self.service
        self._world.at(self._busy_until, self._dequeue, cluster, sender, frame, self._boot)

    def _dequeue(self, cluster: int, sender: int, frame: Frame, boot: int) -> None:
        self._waiting -= 1
        self._process(cluster, sender, frame, boot)

    def _process(self, cluster: int, sender: int, frame: Frame, boot: int) -> None:
        if self.is_running and boot == self._boot:
            self._after(self._receive(cluster, sender, frame))

    def _tick(self) -> None:
        if self.is_running:
            self._after(self._expire())

    def stop(self) -> None:
        """Stop the element. Its durable state remains."""
        self.is_up = False
        self._boot += 1
        self._alarm.clear()

    def _after(self, effects: Iterable[Effect]) -> None:
        """Finish a step: report accepted entries, then levels that have advanced, then perform the effects."""
        for element in self.parts():
            place = self.element, element.roster.cluster
            received, element.received = element.received, []
            for _, _, item in received:
                if isinstance(item, Entry):
                    self._environment.checker.accepted_entry(place, item)
        for element in self.parts():
            place = self.element, element.roster.cluster
            for (level, station), number in sorted(element.levels.take_moved().items()):
                self._environment.checker.reported_level(place, level, station, number)
        for effect in effects:
            match effect:
                case ToAll(cluster, frame):
                    self._environment.broadcast(cluster, self.element, frame)
                case ToOne(cluster, target, frame):
                    self._environment.send(cluster, self.element, target, frame)
                case Ended():
                    self.has_ended = True
                    return
                case Refused(cluster, sender, why) if "not of this cluster" not in why:
                    raise Violation("refused", [f"{self.element} refuses {sender} in {cluster}: {why}"])
        self._alarm.set(self._due() + self._rng.randint(0, self._late))

    @abstractmethod
    def parts(self) -> list[Element]:
        """Return the node's elements, one for each of its clusters."""

    @abstractmethod
    def close(self, other: int) -> None:
        """Pass on the operator's notice that the element `other` has ended."""

    @abstractmethod
    def _receive(self, cluster: int, sender: int, frame: Frame) -> list[Effect]:
        """Pass a frame to the core, and return its effects."""

    @abstractmethod
    def _expire(self) -> list[Effect]:
        """Run the core's timers, and return their effects."""

    @abstractmethod
    def _due(self) -> int:
        """Return the core's next deadline."""


class StationNode(Node):
    """A station. Its roster and table are durable and survive restarts."""

    def __init__(
        self,
        world: World,
        environment: Environment,
        rng: Random,
        roster: Roster,
        table: StreamTable,
        settings: ClusterSettings,
    ) -> None:
        super().__init__(world, environment, roster.own, rng, settings.claims_tick // 3)
        self.roster = roster
        self.table = table
        self._settings = settings
        self.restarts = -1
        self.start()

    def start(self) -> None:
        """Start a new core on the durable state."""
        self.restarts += 1
        self.is_up = True
        self.core = Element(self.roster, self._settings, self.table)
        self._alarm.set(self._world.now)

    def parts(self) -> list[Element]:
        """Return the station's only element."""
        return [self.core]

    def enter(self, entry: Entry) -> None:
        """Append an entry to the station's own stream."""
        self.core.accept_own(entry, self._world.now)
        self._after(self.core.pump(self._world.now))

    def sponsor(self, joiner: int) -> tuple[Roster, StreamTable]:
        """Add a joining station, and return the roster and table with which it starts."""
        roster = self.roster
        base = self.table.base()
        origins = tuple(self.table.origins.items())
        self.core.add(joiner, False, base, self._world.now)
        copy = Roster(
            roster.cluster, joiner, set(roster.stations), set(roster.gateways), set(roster.closed), dict(roster.added)
        )
        self._after([])
        return copy, StreamTable(copy.members, base, origins)

    def close(self, other: int) -> None:
        """Pass on the operator's notice that the element `other` has ended."""
        self.core.close(other, self._world.now)
        self._after([])

    def _receive(self, cluster: int, sender: int, frame: Frame) -> list[Effect]:
        effects = self.core.receive(sender, frame, self._world.now)
        return effects + self.core.pump(self._world.now)

    def _expire(self) -> list[Effect]:
        return self.core.pump(self._world.now) + self.core.tick(self._world.now)

    def _due(self) -> int:
        return self.core.next_deadline()


class GatewayNode(Node):
    """An active or standby gateway. It has no durable state and never restarts."""

    def __init__(
        self,
        world: World,
        environment: Environment,
        rng: Random,
        rosters: list[Roster],
        active: int | None,
        settings: ClusterSettings,
    ) -> None:
        super().__init__(world, environment, rosters[0].own, rng, settings.claims_tick // 3)
        self.core = Gateway(rosters, settings, active)
        self._alarm.set(self._world.now)

    def parts(self) -> list[Element]:
        """Return the sub-gateways."""
        return list(self.core.subs.values())

    def close(self, other: int) -> None:
        """Pass on the operator's notice that the element `other` has ended."""
        self._after(self.core.close(other, self._world.now))

    def _receive(self, cluster: int, sender: int, frame: Frame) -> list[Effect]:
        return self.core.receive(cluster, sender, frame, self._world.now)

    def _expire(self) -> list[Effect]:
        return self.core.tick(self._world.now)

    def _due(self) -> int:
        return self.core.next_deadline()
