"""Operator actions on hosts: revoking one, erasing it, and letting the stations forget it.

The replicated configuration carries each step to every station after a delay, and again after each start. Forgetting
takes the steps of docs/internals/forgetting.md.
"""

from __future__ import annotations

from functools import partial
from random import Random

from roamcast.middleware.model.settings import MS
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.nodes.host import HostNode
from roamcast.middleware.simulator.nodes.station import StationNode
from roamcast.middleware.simulator.scenarios.stations.deployment import Deployment
from roamcast.middleware.station.core import StationCore
from roamcast.middleware.station.forgetting import LogBarrier

STEP_INTERVAL = 20 * MS
"""Interval at which the pass that forgets a host takes its next step."""
MEMBERS_MIN = 2
"""No host is revoked unless more than this many members remain."""


class Revocations:
    """The revocations of one run."""

    def __init__(self, seed: int, deployment: Deployment) -> None:
        self._deployment = deployment
        self._options = deployment.options
        self._world = deployment.world
        self._group = deployment.group
        self._rng = stream(seed, "revocations")

    def revoke(self, rng: Random) -> None:
        """Revoke a random host, like `mss-station hosts revoke` or `hosts erase`. Its device keeps running."""
        members = [host for host in self._group.hosts if not host.left]
        if len(members) <= MEMBERS_MIN:
            return
        host = rng.choice(members)
        host.revoke()
        erases = rng.random() < self._options.erase
        self._deployment.revoked[host.number] = erases
        for station in self._group.stations.values():
            self._world.after(self._delay(), station.revoke, host.number, erases)
        if rng.random() < self._options.forget:
            self._world.after(rng.randint(0, self._options.duration // 4), self._forget, _Pass(host))

    def _delay(self) -> int:
        return self._rng.randint(0, 10 * self._options.wired_delay)

    def _forget(self, attempt: _Pass) -> None:
        """Take one step at the member with the lowest slot, or delete the host's record if all steps are done."""
        host, stations = attempt.host, [self._group.stations[slot] for slot in self._group.slots]
        if attempt.is_complete:
            self._deployment.trace.note("forgotten", host.name)
            del self._deployment.revoked[host.number]
            self._group.forgotten[host.number] = self._world.now
            for station in self._group.stations.values():
                self._world.after(self._delay(), station.forget, host.number)
            return
        if stations and host.number not in self._deployment.permissions.closed:
            if _has_stored_revocation(stations[0], host):
                stations[0].in_next_tick(partial(self._close, host.number))
        elif stations and all(_has_stored_revocation(each, host) and each.has_closed(host.number) for each in stations):
            stations[0].in_next_tick(partial(attempt.step, self._group.slots))
        self._world.after(STEP_INTERVAL, self._forget, attempt)

    def _close(self, host: int, core: StationCore) -> None:
        if core.unneeded_hosts([host]):
            self._deployment.permissions.close(host)


def _has_stored_revocation(station: StationNode, host: HostNode) -> bool:
    entry = station.disk.state.hosts.get(host.number)
    return entry is not None and entry.gone


class _Pass:
    """The wait until no station needs a revoked host.

    Like the service's pass, it begins again with a new core or new members, or if the host turns out to be needed. The
    entry that ends that need must also be delivered everywhere.
    """

    def __init__(self, host: HostNode) -> None:
        self.host = host
        self.is_complete = False
        self._begun_with: tuple[StationCore, tuple[int, ...]] | None = None
        self._barrier: LogBarrier | None = None

    def step(self, members: tuple[int, ...], core: StationCore) -> None:
        if self._barrier is None or self._begun_with != (core, members):
            self._begun_with = (core, members)
            self._barrier = core.begin_barrier() if core.unneeded_hosts([self.host.number]) else None
        elif self._barrier.has_passed():
            self.is_complete = bool(core.unneeded_hosts([self.host.number]))
            self._barrier = None
