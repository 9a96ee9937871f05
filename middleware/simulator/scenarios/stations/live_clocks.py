"""The stations' comparison of their clocks, and clock faults: a clock is set wrong and later corrected."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.simulator.engine.world import World
from roamcast.middleware.simulator.nodes.group import Group
from roamcast.middleware.simulator.nodes.mixed_live import LiveStationNode

COMPARE_INTERVAL = 100 * MS
"""Interval between clock comparisons, which are exact. It is scaled down like the other timers."""
WRONG_TIME_MAX = 300 * MS
"""Maximum time for which a clock is wrong."""


class LiveClocks:
    """The clocks of all stations. `skew` is the clock difference that the stations tolerate."""

    def __init__(self, world: World, group: Group, skew: int) -> None:
        self._world = world
        self._group = group
        self._skew = skew
        self._wrong: set[LiveStationNode] = set()

    def compare(self, until: int, answers: Callable[[int, int], bool] = lambda slot, peer: True) -> None:
        """Let the stations compare their clocks periodically until the time `until`, with each peer that `answers`."""
        nodes = self._group.stations
        for slot, node in nodes.items():
            for peer, other in nodes.items():
                if peer != slot and node.up and other.up and answers(slot, peer):
                    node.put("peer_clock", peer, other.ahead_of(node))
        if self._world.now < until:
            self._world.after(COMPARE_INTERVAL, self.compare, until, answers)

    def step(self, rng: Random) -> None:
        """Step a random clock by more than the stations tolerate, and schedule its correction."""
        node = rng.choice(list(self._group.stations.values()))
        if node not in self._wrong:
            least = 2 * self._skew + MS
            by = rng.choice((-1, 1)) * rng.choice((least, 10 * least, SECOND, 3_600 * SECOND))
            self._wrong.add(node)
            node.step(by)
            self._world.after(rng.randint(0, WRONG_TIME_MAX), self._set_right, node, by)

    def _set_right(self, node: LiveStationNode, by: int) -> None:
        self._wrong.discard(node)
        node.step(-by)
