"""Devices that start without a state while one station is out, which may be the one that enrolled them."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

from roamcast.middleware.simulator.nodes.host import HostNode
from roamcast.middleware.simulator.scenarios.stations.deployment import Deployment


class NewDevices:
    """One host that has never attached, and a share `options.new_devices` of the others, which are reinstalled."""

    def __init__(self, rng: Random, deployment: Deployment) -> None:
        self._rng = rng
        self._deployment = deployment
        self._first = len(deployment.group.hosts)
        self._started: list[HostNode] = []

    def enrol(self) -> None:
        """Enrol the new host, before the outage."""
        self._deployment.enrol(self._rng.choice(self._deployment.group.slots), 0)

    def start(self, hosts: Sequence[HostNode]) -> None:
        """Reinstall some of `hosts`, and start them and the new host with a current credential."""
        deployment = self._deployment
        if deployment.options.new_devices:
            reinstalled = [host for host in hosts if self._rng.random() < deployment.options.new_devices]
            for host in reinstalled:
                host.wipe()
            self._started = [*reinstalled, *deployment.group.hosts[self._first :]]
        for host in self._started:
            host.provision(deployment.listed())
            host.start()

    def waiting(self) -> list[str]:
        """Describe the devices that have had no session."""
        return [f"the new device of {host.name} waits" for host in self._started if not host.disk.state.last_epoch]
