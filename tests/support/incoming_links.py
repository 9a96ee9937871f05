"""Slow down or hold what a station receives from its peers.

A peer sends the configuration on its own connection, or on the station's while its own is not open. Both are affected.
"""

from __future__ import annotations

from examples.support.link_profiles import LinkProfile
from roamcast.mss_station.testing import LocalGroup, LocalStation


def throttle(group: LocalGroup, station: LocalStation, round_trip_s: float = 0.0, bits_per_s: int = 0) -> None:
    """Set the round trip to each peer, and the rate from it. The defaults remove both limits."""
    for (source, target), proxy in group.links.of_stations.items():
        if target == station.id:
            proxy.shape(LinkProfile(round_trip_s=round_trip_s, up_bits_per_s=bits_per_s))
        elif source == station.id:
            proxy.shape(LinkProfile(round_trip_s=round_trip_s, down_bits_per_s=bits_per_s))


def hold(group: LocalGroup, station: LocalStation) -> None:
    """Let nothing arrive until `reconnect`, and leave the connections open."""
    for (source, target), proxy in group.links.of_stations.items():
        if station.id in (source, target):
            proxy.blackhole(up=target == station.id, down=source == station.id)


def reconnect(group: LocalGroup, station: LocalStation) -> None:
    """Undo `hold` or `LocalGroup.cut`, without waiting for the stations. A throttle stays."""
    for proxy in group.links.select(station.id, None):
        proxy.heal()
