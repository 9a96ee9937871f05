"""An adversarial LAN that carries opaque packets in virtual time (Saitoh et al., definition 7)."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from random import Random
from typing import Any

from roamcast.middleware.simulator.engine.lan_schedule import UptimeController
from roamcast.middleware.simulator.engine.world import World


@dataclass(frozen=True, slots=True, kw_only=True)
class MediumModel:
    """Parameters of the medium. Probabilities range from 0 to 1."""

    timeout: int
    """The send timeout Tw in microseconds. No send takes longer."""
    slow: bool = False
    """Every send takes Tw."""
    unsure: float = 0.1
    """Probability that a packet is reported as failed although it arrived."""
    orphans: float = 0.5
    """Probability that a packet still arrives after its sender has stopped."""


class Medium:
    """A network in which every send completes within Tw.

    A packet between two nodes that both keep running arrives after 1 to Tw microseconds. A send to a stopped node fails
    after Tw; if the node starts meanwhile, it may succeed or fail. A send may be reported as failed although the packet
    arrived. Packets may overtake each other and may arrive after their sender has stopped.
    """

    def __init__(
        self,
        world: World,
        rng: Random,
        model: MediumModel,
        uptime: UptimeController,
        deliver: Callable[[int, int, Any], bool],
    ) -> None:
        """`deliver(target, source, packet)` passes a packet to a running node; if it returns False, the send fails."""
        self.model = model
        self.sends = 0
        self._world = world
        self._rng = rng
        self._uptime = uptime
        self._deliver = deliver
        self._side: frozenset[int] = frozenset()

    def split(self, side: frozenset[int]) -> None:
        """Partition the nodes in `side` from all others. An empty `side` ends the partition."""
        self._side = side

    def send(self, source: int, target: int, packet: Any, done: Callable[[bool], None]) -> None:
        """Send a packet. `done(arrived)` is called within Tw, unless `source` has stopped or restarted by then."""
        self.sends += 1
        boot = self._uptime.boots[source]
        end = self._world.now + self.model.timeout

        def report(arrived: bool) -> None:
            if self._uptime.is_on(source) and self._uptime.boots[source] == boot:
                done(arrived)

        def arrive() -> None:
            alive = self._uptime.is_on(source) and self._uptime.boots[source] == boot
            orphan = not alive and self._rng.random() >= self.model.orphans
            cut = (source in self._side) != (target in self._side)
            if not (orphan or cut) and self._uptime.is_on(target) and self._deliver(target, source, packet):
                if self._rng.random() < self.model.unsure:
                    self._world.at(end, report, False)
                else:
                    report(True)
            elif not orphan and self._world.now < end and self._rng.random() < 0.5:
                self._world.at(self._rng.randint(self._world.now + 1, end), arrive)
            else:
                self._world.at(end, report, False)

        self._world.after(self._latency(), arrive)

    def _latency(self) -> int:
        timeout = self.model.timeout
        if self.model.slow:
            return timeout
        return self._rng.choice((timeout, self._rng.randint(1, timeout), self._rng.randint(1, max(1, timeout // 10))))
