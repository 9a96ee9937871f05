"""The stations and hosts of a run, as checkers and fault injectors see them."""

from __future__ import annotations

from dataclasses import dataclass, field

from roamcast.middleware.simulator.nodes.clustered_station import ClusterStationNode
from roamcast.middleware.simulator.nodes.mixed_live import LiveHost


@dataclass(slots=True)
class Group:
    """All nodes of a simulated group and the true state of its membership."""

    stations: dict[int, ClusterStationNode] = field(default_factory=dict)
    """All stations by slot, including those that have ended."""
    hosts: list[LiveHost] = field(default_factory=list)
    """Hosts in the order of their enrolment."""
    named: dict[str, LiveHost] = field(default_factory=dict)
    """The same hosts by name."""
    ended: dict[int, int] = field(default_factory=dict)
    """Slot of each station that the configuration lists as ended -> slot of its successor, or 0 if it was lost."""
    lost: list[int] = field(default_factory=list)
    """Slots of the stations that an operator has declared lost."""
    forgotten: dict[int, int] = field(default_factory=dict)
    """Number of each revoked host whose record the configuration has deleted -> the time of the deletion."""

    @property
    def slots(self) -> tuple[int, ...]:
        """Slots of the stations that have not ended."""
        return tuple(slot for slot, node in self.stations.items() if not node.ended and slot not in self.ended)
