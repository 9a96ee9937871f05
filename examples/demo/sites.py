"""Split the demo's stations into two sites, which are clusters joined by a gateway and a standby."""

from __future__ import annotations

from collections.abc import Sequence

from examples.support.cluster import Station
from examples.support.commands import station_command

NORTH = "north"
SOUTH = "south"
STATIONS_MIN = 5
"""A gateway, a standby, one more station at each site, and one that joins late."""
HEARTBEAT = "300ms"
DOWN_AFTER = "1500ms"
"""Short timers, so that the standby takes over sooner. The default of `down-after` is 3 s."""


class Sites:
    """The layout: the first station is the gateway, the second the standby, and the others alternate between the sites.

    A station that joins later belongs to the north.
    """

    def __init__(self, stations: Sequence[Station]) -> None:
        self.gateway, self.standby, *others = stations
        self._north = others[::2]
        self._south = others[1::2]

    def set(self) -> None:
        """Write the settings."""
        at = self.gateway.directory
        station_command("config", "set", at, "settings/heartbeat", HEARTBEAT)
        station_command("config", "set", at, "settings/down-after", DOWN_AFTER)
        station_command("config", "set", at, "settings/clusters", self.value())

    def value(self) -> str:
        """Return the value of settings/clusters."""
        both = [self.gateway.id, self.standby.id]
        sides = {NORTH: self._north, SOUTH: self._south}
        parts = [f"{name}: {' '.join([*both, *(one.id for one in side)])}" for name, side in sides.items()]
        return " / ".join([*parts, f"standbys: {self.standby.id}"])

    def describe(self) -> str:
        """Return the layout as a sentence."""
        north, south = (", ".join(one.id for one in side) for side in (self._north, self._south))
        joined = f"{self.gateway.id} is the gateway, {self.standby.id} the standby"
        return f"two sites: {north} in the north, {south} in the south; {joined}"

    def taken_over(self) -> bool:
        """Return whether the standby is forwarding."""
        clusters = (self.standby.status() or {}).get("clusters")
        return clusters is not None and bool(clusters["forwards"])
