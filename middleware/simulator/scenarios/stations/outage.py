"""The outage of one station in a group with failover: it is killed, frozen, cut off from its peers, or stopped."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

from roamcast.middleware.fifo_broadcast.peer_state import STATIONS_FOR_TWO_COPIES
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.model.settings import DAY
from roamcast.middleware.simulator.nodes.host import HostNode
from roamcast.middleware.simulator.nodes.station import StationNode
from roamcast.middleware.simulator.scenarios.stations.deployment import Deployment

SLEEPING = 0.3
"""Probability that a host is suspended before the outage and resumes during it."""


class Outage:
    """One outage, of the kind `options.outage`. It lasts until `end`."""

    def __init__(self, rng: Random, deployment: Deployment) -> None:
        self._rng = rng
        self._deployment = deployment
        self._group = deployment.group
        self._world = deployment.world
        self._sleepers: list[HostNode] = []
        self._victim: StationNode | None = None

    def unprepared(self, hosts: Sequence[HostNode]) -> list[str]:
        """Describe what may still make a host wait: a station without failover or two copies, or a missing token."""
        stations = [self._group.stations[slot] for slot in self._group.slots]
        if not all(station.core is not None and station.core.station.settings.failover for station in stations):
            return ["a station is down or has not turned failover on"]
        if any(station.disk.state.rows for station in stations):
            return ["entries from the fault phase may have only one copy"]
        return [f"{host.name} has no token" for host in hosts if host.offers_token and not host.disk.state.token.acked]

    def is_survivable(self) -> bool:
        """Return whether the group has enough stations and copies to go on without any one station."""
        return len(self._group.slots) >= STATIONS_FOR_TWO_COPIES and self._deployment.options.copies != 1

    def schedule(self, hosts: Sequence[HostNode], duration: int) -> None:
        """Suspend some hosts, and then take a random station out, within `duration`."""
        rng = self._rng
        at = rng.randint(0, duration - 1)
        self._victim = self._group.stations[rng.choice(self._group.slots)]
        self._sleepers = [host for host in hosts if rng.random() < SLEEPING]
        for host in self._sleepers:
            self._world.after(rng.randint(0, at), host.act, AgentCore.suspend)
        self._world.after(at, self._begin, self._victim)

    def _begin(self, victim: StationNode) -> None:
        deployment = self._deployment
        kind = deployment.options.outage
        deployment.trace.note("outage", victim.slot, kind)
        if kind == "freeze":
            victim.frozen_until = self._world.now + DAY
        elif kind == "cut":
            for slot in self._group.slots:
                deployment.wired.partition(victim.slot, slot, self._world.now + DAY)
        elif kind == "stop":
            victim.faults.down_time = (DAY, DAY)
            victim.stop(20 * deployment.options.wired_delay)
        else:
            victim.crash()

    def wake_sleepers(self) -> None:
        """Resume the suspended hosts."""
        for host in self._sleepers:
            host.act(AgentCore.resume)

    def end(self) -> None:
        """Bring the station back."""
        victim = self._victim
        assert victim is not None
        self._deployment.wired.heal()
        victim.faults = self._deployment.station_faults()
        if victim.up:
            victim.thaw()
        else:
            victim.start()
