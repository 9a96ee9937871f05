"""A harness in which LOP elements exchange frames under the control of a test."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from roamcast.middleware.model.settings import MS
from roamcast.middleware.simulator.nodes.cluster_element import Entry
from roamcast.middleware.simulator.reference.lop.element import Element
from roamcast.middleware.simulator.reference.lop.frames import Effect, Ended, Frame, Refused, ToAll, ToOne
from roamcast.middleware.simulator.reference.lop.gateway import Gateway
from roamcast.middleware.simulator.reference.lop.settings import ClusterSettings
from roamcast.middleware.simulator.reference.lop.table import Roster, StreamTable
from tests.mutation.harness import use_mutants

Passes = Callable[[int, int, int, Frame], bool]
"""Function of (cluster, sender, target, frame) that returns whether the frame arrives."""


class Group:
    """Stations 1, 2, ... and gateways 11, 12, ... `clusters` lists the members of each cluster."""

    def __init__(
        self, clusters: list[list[int]], standby_of: dict[int, int] | None = None, mutant: str = "", **settings: Any
    ) -> None:
        self.now = 0
        self.settings = ClusterSettings(**settings)
        self.stations: dict[int, Element] = {}
        self.gateways: dict[int, Gateway] = {}
        self.clusters = dict(enumerate(clusters))
        self.ended: list[tuple[int, int]] = []
        self.refused: list[str] = []
        self.passes: Passes = lambda cluster, sender, target, frame: True
        use_mutants({mutant} - {""})
        self._frames: list[tuple[int, int, int, Frame]] = []
        for element in sorted({element for members in clusters for element in members}):
            rosters = [self._roster(cluster, element) for cluster, members in enumerate(clusters) if element in members]
            if element > 10:
                active = (standby_of or {}).get(element)
                self.gateways[element] = Gateway(rosters, self.settings, active)
            else:
                table = StreamTable(rosters[0].members)
                self.stations[element] = Element(rosters[0], self.settings, table)

    def _roster(self, cluster: int, own: int) -> Roster:
        members = self.clusters[cluster]
        return Roster(cluster, own, {i for i in members if i < 10}, {i for i in members if i > 10})

    def part(self, element: int, cluster: int) -> Element:
        """Return the element's core in that cluster."""
        return self.gateways[element].subs[cluster] if element in self.gateways else self.stations[element]

    def has(self, element: int, cluster: int = 0) -> dict[int, int]:
        """Return the highest entry number of each station that the element has."""
        return self.part(element, cluster).table.origins

    def enter(self, station: int, count: int = 1) -> None:
        """Create entries at a station, and send as many as its window allows."""
        core = self.stations[station]
        for _ in range(count):
            n = core.table.streams[station].stored + 1
            core.accept_own(Entry(station, n, f"{station}/{n}"), self.now)
        self.do(station, core.pump(self.now))

    def close(self, at: int, element: int) -> None:
        """Notify the element `at` that `element` has been removed."""
        if at in self.gateways:
            self.do(at, self.gateways[at].close(element, self.now))
        else:
            self.stations[at].close(element, self.now)

    def do(self, element: int, effects: list[Effect]) -> None:
        """Perform effects. Frames wait for `deliver`."""
        for effect in effects:
            match effect:
                case ToAll(cluster, frame):
                    self._frames += [(cluster, element, i, frame) for i in self.clusters[cluster] if i != element]
                case ToOne(cluster, target, frame):
                    self._frames.append((cluster, element, target, frame))
                case Ended(cluster):
                    self.ended.append((element, cluster))
                case Refused(_, _, why):
                    self.refused.append(why)

    def deliver(self) -> None:
        """Deliver all frames in flight, and those that they cause."""
        while self._frames:
            cluster, sender, target, frame = self._frames.pop(0)
            if not self.passes(cluster, sender, target, frame):
                continue
            if target in self.gateways:
                self.do(target, self.gateways[target].receive(cluster, sender, frame, self.now))
            else:
                core = self.stations[target]
                self.do(target, core.receive(sender, frame, self.now) + core.pump(self.now))

    def tick(self, count: int = 1, without: tuple[int, ...] = ()) -> None:
        """Run `count` ticks of all elements except `without`, and deliver all frames after each."""
        for _ in range(count):
            self.now += 20 * MS
            for element, gateway in self.gateways.items():
                if element not in without:
                    self.do(element, gateway.tick(self.now))
            for element, core in self.stations.items():
                if element not in without:
                    self.do(element, core.pump(self.now) + core.tick(self.now))
            self.deliver()


@pytest.fixture
def group() -> type[Group]:
    return Group
