"""Outages: a station is killed, frozen, cut off from its peers or stopped, or a link fails."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import permutations
from random import Random

from roamcast.middleware.model.delivery_log import ORDER
from roamcast.middleware.model.rows import PRESENCE, Kind
from roamcast.middleware.model.settings import AUTO_COPIES, DAY, SECOND
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.nodes.clustered_station import ClusterStationNode
from roamcast.middleware.simulator.nodes.host import HostNode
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
        self._victim: ClusterStationNode | None = None
        self._begins_after = 0

    def unprepared(self, hosts: Sequence[HostNode]) -> list[str]:
        """Describe what may still make a host wait: a station that is down or keeps one copy, or a missing token."""
        stations = [self._group.stations[slot] for slot in self._group.slots]
        if not all(station.core is not None and not station.core.has_one_copy for station in stations):
            return ["a station is down or keeps one copy"]
        if any(station.disk.state.rows for station in stations):
            return ["entries from the fault phase may have only one copy"]
        granted = filter(self._deployment.gets_token, hosts)
        return [f"{host.name} has no token" for host in granted if not host.disk.state.token.acked]

    def is_survivable(self) -> bool:
        """Return whether the group has enough stations and copies to go on without any one station."""
        options = self._deployment.options
        if len(self._group.slots) == 2:  # both stations of a pair that is cut in two keep their hosts
            return options.copies == AUTO_COPIES and options.outage != "cut"
        return len(self._group.slots) > 2 and options.copies != 1

    def choose_victim(self) -> int:
        """Choose the station and step its clock. Return the time that its hosts need to follow that clock."""
        options = self._deployment.options
        self._begins_after = self._rng.randint(0, options.duration // 2 - 1)
        self._victim = self._group.stations[self._rng.choice(self._group.slots)]
        if not options.outage_lead:
            return 0
        self._victim.step(options.outage_lead)
        for slot, peer in permutations(self._group.slots, 2):
            node = self._group.stations[slot]
            node.configure("peer_clock", peer, self._group.stations[peer].ahead_of(node))
        return 2 * options.agent_settings().ping_idle

    def schedule(self, hosts: Sequence[HostNode]) -> None:
        """Suspend some hosts, and then take the station out, within half the duration of the fault phase."""
        rng = self._rng
        at = self._begins_after
        self._sleepers = [host for host in hosts if rng.random() < SLEEPING]
        for host in self._sleepers:
            self._world.after(rng.randint(0, at), host.act, lambda core: core.suspend())
        self._world.after(at, self._begin, self._victim)

    def _begin(self, victim: ClusterStationNode) -> None:
        deployment = self._deployment
        kind = deployment.options.outage
        deployment.trace.note("outage", victim.slot, kind)
        if deployment.options.outage_revokes or deployment.options.outage_lead:
            self._retain_across(victim)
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

    def _retain_across(self, victim: ClusterStationNode) -> None:
        """Let each host of the station send two retained messages: one now, and one after it has had to move on."""
        deployment = self._deployment
        permissions = deployment.permissions
        attached = () if victim.core is None or not permissions.names else victim.core.station.channels.values()
        numbers = [session.host_id.number for session in attached]
        for host in [host for host in self._group.hosts if host.number in numbers]:
            topic = self._rng.choice(permissions.names)
            if deployment.options.outage_revokes:
                permissions.revoke_in_partition(host.name, topic, victim)
            self._retain(host, topic, f"{host.name}-before")
            self._world.after(self._rng.randint(0, SECOND), self._retain, host, topic, f"{host.name}-after")

    def _retain(self, host: HostNode, topic: str, label: str) -> None:
        known = self._deployment.permissions.known(host.name, topic, "send")
        host.publish(label, "retain", topic, label.encode() + b" ", known)

    def left_online(self) -> list[str]:
        """Describe the hosts that the other stations still report as online at the station that is out."""
        assert self._victim is not None
        out = self._victim.slot
        return [
            f"station {slot} has host {topic & ~PRESENCE} online at station {out}"
            for slot in self._group.slots
            for topic, value in self._group.stations[slot].disk.state.last.items()
            if slot != out and topic >= PRESENCE and value.slot == out and not value.is_offline
        ]

    def wake_sleepers(self) -> None:
        """Resume the suspended hosts."""
        for host in self._sleepers:
            host.act(lambda core: core.resume())

    def end(self) -> None:
        """Bring the station back."""
        victim = self._victim
        assert victim is not None
        self._deployment.wired.heal()
        self._deployment.permissions.end_partition()
        victim.faults = self._deployment.station_faults()
        if victim.up:
            victim.thaw()
        else:
            victim.start()


class DeadLink:
    """The failure of the link between two running stations, from now until `end`. Their hosts must stay online."""

    def __init__(self, rng: Random, deployment: Deployment) -> None:
        self._deployment = deployment
        group = deployment.group
        settings = deployment.options.settings()
        self.duration = 2 * settings.down_after + settings.presence_grace + len(group.slots) * SECOND
        """A time within which every station would have had its turn to publish the hosts of another as offline."""
        self._logged = {slot: len(group.stations[slot].log) for slot in group.slots}
        one, other = rng.sample(group.slots, 2)
        deployment.trace.note("dead link", one, other)
        deployment.wired.partition(one, other, deployment.world.now + DAY)

    def end(self) -> None:
        """Repair the link. Raises Violation if a station has published a host of a running peer as offline."""
        self._deployment.wired.heal()
        for slot, before in self._logged.items():
            online_at: dict[tuple[int, int, int], int] = {}
            for index, (_, logged) in enumerate(self._deployment.group.stations[slot].log):
                if logged.event != ORDER:
                    continue
                _, origin, _, kind, host, incarnation, epoch, *_ = logged.values
                at = online_at.get((host, incarnation, epoch))
                if kind is Kind.ONLINE:
                    online_at[host, incarnation, epoch] = origin
                elif kind is Kind.OFFLINE and index >= before and origin == slot and at != slot and at in self._logged:
                    raise Violation("presence flaps", [f"station {slot} published host {host} of {at} as offline"])
