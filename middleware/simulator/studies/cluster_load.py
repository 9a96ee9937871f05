"""A load model for the LOP reference protocol: frames, matrix work and latency under steady traffic.

The model runs the real elements with exact timers, without faults or checkers. One hop takes 1 ms.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import partial
from random import Random

from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.simulator.engine.world import Alarm, World
from roamcast.middleware.simulator.nodes.cluster_element import Entry
from roamcast.middleware.simulator.reference.lop.element import Element
from roamcast.middleware.simulator.reference.lop.frames import Data, Effect, Frame, ToAll, ToOne
from roamcast.middleware.simulator.reference.lop.gateway import Gateway
from roamcast.middleware.simulator.reference.lop.settings import ClusterSettings
from roamcast.middleware.simulator.reference.lop.table import Roster, StreamTable
from roamcast.middleware.simulator.scenarios.clusters.layouts import Layout

HOP = MS
TICK = 4 * HOP
GAP = 20 * HOP
"""Mean time between two entries of a station."""
SETTINGS = ClusterSettings(
    claims_tick=TICK, nack_timeout=3 * TICK, poll_timeout=12 * TICK, heartbeat=3_600 * SECOND, down_after=7_200 * SECOND
)


@dataclass(slots=True)
class Measured:
    """Totals over several runs. Lists hold the value for all stations, then that for all gateways."""

    rows: int = 0
    data: int = 0
    """Number of broadcast DATA frames."""
    claims: int = 0
    """Number of broadcast CLAIMS frames."""
    received: list[int] = field(default_factory=lambda: [0, 0])
    """Number of frames received."""
    cells: list[int] = field(default_factory=lambda: [0, 0])
    """Number of matrix cells touched."""
    elements: list[int] = field(default_factory=lambda: [0, 0])
    """Number of elements multiplied by the number of entries."""
    delays: dict[int, int] = field(default_factory=lambda: {1: 0, 2: 0, 3: 0})
    """By level: the time until the last station reached it, in microseconds, summed over all entries."""

    def mean(self, what: list[int], kind: int) -> float | None:
        """Return the mean per element and entry for stations (`kind` 0) or gateways (1), or None if there are none."""
        return what[kind] / self.elements[kind] if self.elements[kind] else None

    def hops(self, level: int) -> float:
        """Return the mean number of hops until the last station reaches `level`."""
        return self.delays[level] / self.rows / HOP


class LoadModel:
    """One run, which adds its results to `measured`."""

    def __init__(self, layout: Layout, rng: Random, measured: Measured) -> None:
        self._world = World()
        self._measured = measured
        self._layout = layout
        self._rng = rng
        self._missing = 0
        """Number of (entry, station) pairs that have not reached level 3."""
        self._made: dict[tuple[int, int], int] = {}
        self._last: dict[tuple[int, int, int], int] = {}
        """(level, origin, number) -> time at which the last station reached the level."""
        self._reached: dict[tuple[int, int, int], int] = {}
        """(element, level, origin) -> highest entry number at that level."""
        self._members = {c: layout.stations_of(c) + layout.gateways_of(c) for c in range(layout.clusters)}
        self._stations = {
            i: Element(self._roster(c, i), SETTINGS, StreamTable(self._members[c])) for i, c in layout.stations.items()
        }
        self._gateways = {
            i: Gateway([self._roster(c, i) for c in joined], SETTINGS) for i, joined in layout.gateways.items()
        }
        self._alarms = {i: Alarm(self._world, partial(self._tick, i)) for i in (*self._stations, *self._gateways)}

    def _roster(self, cluster: int, own: int) -> Roster:
        return Roster(cluster, own, set(self._layout.stations_of(cluster)), set(self._layout.gateways_of(cluster)))

    def run(self, rows: int) -> None:
        """Send `rows` entries from each station and run until all reach level 3. Start-up traffic is not counted."""
        world = self._world
        rng = self._rng
        quiet = 50 * TICK
        for alarm in self._alarms.values():
            alarm.set(rng.randrange(TICK))
        world.run_until(quiet, 1 << 40)
        measured = self._measured
        before = self._cells()
        for station in self._stations:
            time = quiet
            for _ in range(rows):
                time += 1 + int(rng.expovariate(1 / GAP))
                world.at(time, self._enter, station)
        total = rows * len(self._stations)
        self._missing = total * len(self._stations)
        while self._missing:
            world.run_until(world.now + TICK, 1 << 40)
        after = self._cells()
        for kind, elements in enumerate((len(self._stations), len(self._gateways))):
            measured.cells[kind] += after[kind] - before[kind]
            measured.elements[kind] += total * elements
        measured.rows += total
        for (level, station, n), time in self._last.items():
            measured.delays[level] += time - self._made[station, n]

    def _cells(self) -> tuple[int, int]:
        parts = [sub for gateway in self._gateways.values() for sub in gateway.subs.values()]
        stations, gateways = (
            sum(part.accepted.cells + part.stable_claims.cells for part in some)
            for some in (self._stations.values(), parts)
        )
        return stations, gateways

    def _enter(self, station: int) -> None:
        core = self._stations[station]
        now = self._world.now
        n = core.table.streams[station].stored + 1
        self._made[station, n] = now
        core.accept_own(Entry(station, n, ""), now)
        self._perform(station, core.pump(now))

    def _receive(self, cluster: int, sender: int, target: int, frame: Frame) -> None:
        now = self._world.now
        self._measured.received[target in self._gateways] += bool(self._made)
        if target in self._gateways:
            self._perform(target, self._gateways[target].receive(cluster, sender, frame, now))
        else:
            core = self._stations[target]
            self._perform(target, core.receive(sender, frame, now) + core.pump(now))

    def _tick(self, element: int) -> None:
        now = self._world.now
        if element in self._gateways:
            self._perform(element, self._gateways[element].tick(now))
        else:
            core = self._stations[element]
            self._perform(element, core.pump(now) + core.tick(now))

    def _perform(self, element: int, effects: list[Effect]) -> None:
        world = self._world
        for effect in effects:
            if isinstance(effect, ToAll):
                if self._made:
                    self._measured.data += isinstance(effect.frame, Data)
                    self._measured.claims += not isinstance(effect.frame, Data)
                for target in self._members[effect.cluster]:
                    if target != element:
                        world.after(HOP, self._receive, effect.cluster, element, target, effect.frame)
            elif isinstance(effect, ToOne):
                world.after(HOP, self._receive, effect.cluster, element, effect.element, effect.frame)
        if element in self._gateways:
            self._gateways[element].take_received()
            due = self._gateways[element].next_deadline()
        else:
            self._note(self._stations[element])
            due = self._stations[element].next_deadline()
        self._alarms[element].set(due)

    def _note(self, core: Element) -> None:
        """Record the levels that a station has reached. The last station to reach one determines the delay."""
        received, core.received = core.received, []
        for _, _, item in received:
            self._arrive(1, item.slot, item.n)
        for (level, station), n in core.levels.take_moved().items():
            before = self._reached.get((core.own, level, station), 0)
            self._reached[core.own, level, station] = n
            for number in range(before + 1, n + 1):
                self._arrive(level, station, number)

    def _arrive(self, level: int, station: int, n: int) -> None:
        self._last[level, station, n] = self._world.now
        self._missing -= level == 3
