"""Monitoring of clusters: the forwarding gateways, stations that lag, and clusters without a gateway."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import combinations
from typing import Final

from roamcast.middleware.fifo_broadcast.layout import Layout
from roamcast.middleware.model.effects import Notice
from roamcast.middleware.station.topology import Topology
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.metrics import Metrics

STATION: Final = "station"
GATEWAY: Final = "gateway"
STANDBY: Final = "standby"


@dataclass(frozen=True, slots=True)
class Junction:
    """A set of clusters that the same gateways connect. The status lists these under `joints`."""

    clusters: tuple[int, ...]
    gateways: tuple[int, ...]
    """The slots of the remaining gateways: the primary, then its standbys by rank."""
    forwarder: int
    """The gateway that forwards at present; 0 if there is none, and stations send to each other directly."""


def clusters_by_gateways(layout: Layout, living: tuple[int, ...]) -> dict[tuple[int, ...], tuple[int, ...]]:
    """Group the non-empty clusters by the gateways, among the slots in `living`, that connect them."""
    non_empty = [k for k in range(len(layout.clusters)) if layout.members(k, living)]
    found: dict[tuple[int, ...], set[int]] = {}
    for pair in combinations(non_empty, 2):
        gateways = tuple(slot for slot in layout.group(*pair) if slot in living)
        found.setdefault(gateways, set()).update(pair)
    return {gateways: tuple(sorted(clusters)) for gateways, clusters in found.items()}


class ClusterMonitor:
    """The service that reports on clusters in the status, and logs each change of the forwarding gateway."""

    def __init__(self, *, registry: ConfigRegistry, engine: Engine, metrics: Metrics) -> None:
        self._registry = registry
        self._engine = engine
        self._metrics = metrics
        self._forwarders: dict[tuple[int, ...], int] = {}
        """By clusters: the forwarding gateway at the last poll."""
        self._groups: dict[tuple[int, ...], tuple[int, ...]] = {}
        """The cached result of `clusters_by_gateways` for the arguments in `_groups_of`."""
        self._groups_of: tuple[Layout, tuple[int, ...]] = Layout(), ()
        engine.loop.every_second(self.poll)

    def poll(self) -> None:
        """Log each change of the gateway that forwards to and from this station's clusters."""
        topology = self._topology()
        before, self._forwarders = self._forwarders, {}
        own = set(topology.layout.of(topology.own))
        for junction in self._junctions(topology):
            if own.isdisjoint(junction.clusters):
                continue
            forwarder = self._forwarders[junction.clusters] = junction.forwarder
            if before.get(junction.clusters, forwarder) != forwarder:
                between = ",".join(map(self._cluster, junction.clusters))
                fields = {"clusters": between, "forwards": self._name(forwarder) if forwarder else "nobody"}
                self._metrics.notice(Notice("warning", "gateway_changed", fields))

    def status(self) -> Json | None:
        """Return the `clusters` section of the station status, or None if the group is one flat cluster."""
        topology = self._topology()
        layout = topology.layout
        if not layout.clusters:
            return None
        own = layout.of(topology.own)
        junctions = self._junctions(topology)
        return {
            "own": [self._cluster(k) for k in own],
            "role": STATION if len(own) < 2 else STANDBY if topology.own in layout.standbys else GATEWAY,
            "forwards": any(junction.forwarder == topology.own for junction in junctions),
            "clusters": [self._cluster_status(topology, k) for k in range(len(layout.clusters))],
            "joints": [
                {
                    "clusters": [self._cluster(k) for k in junction.clusters],
                    "gateways": [self._name(slot) for slot in junction.gateways],
                    "standbys": [self._name(slot) for slot in junction.gateways if slot in layout.standbys],
                    "forwards": self._name(junction.forwarder) if junction.forwarder else None,
                }
                for junction in junctions
            ],
            "beyond": [
                {"gateway": self._name(gateway), "rows": lag, "silent": [self._name(slot) for slot in silent]}
                for gateway, lag, silent in topology.gateway_reports()
            ],
            "parted": [[self._cluster(k) for k in each.clusters] for each in junctions if not each.gateways],
        }

    def _cluster_status(self, topology: Topology, k: int) -> Json:
        members = topology.layout.members(k, topology.living)
        return {
            "name": self._cluster(k),
            "stations": [self._name(slot) for slot in members],
            "behind": [
                {"station": self._name(slot), "rows": topology.lag(slot), "live": topology.is_live(slot)}
                for slot in members
                if topology.lag(slot) or not topology.is_live(slot)
            ],
        }

    def _topology(self) -> Topology:
        return self._engine.core.topology(self._engine.clock.now())

    def _junctions(self, topology: Topology) -> list[Junction]:
        if self._groups_of != (topology.layout, topology.living):
            self._groups_of = topology.layout, topology.living
            self._groups = clusters_by_gateways(*self._groups_of)
        return [Junction(clusters, group, topology.forwarder(group)) for group, clusters in self._groups.items()]

    def _cluster(self, k: int) -> str:
        """Return the name of the cluster with index `k`."""
        parts = self._registry.clusters.clusters.parts
        return parts[k][0] if k < len(parts) else f"cluster {k}"

    def _name(self, slot: int) -> str:
        """Return the id of the station in `slot`."""
        return next((record.id for record in self._registry.members() if record.slot == slot), f"slot {slot}")
