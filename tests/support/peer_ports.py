"""A peer port without a station."""

from __future__ import annotations

from typing import Any

from roamcast.middleware.peer_link.core import Links
from roamcast.mss_station.net.live import LivePort
from roamcast.mss_station.net.live_budget import LiveBudget
from roamcast.mss_station.net.peers import PeerPort
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.metrics import Metrics


def make_peer_port(socket: Any, links: Links, metrics: Metrics, **options: Any) -> PeerPort:
    """Return a port that knows no stations, unless `options` override its arguments."""
    arguments = {"slot_of": {}.get, "dismissal_of": {}.get, "remember": lambda slot, seen: None, **options}
    live = LivePort(links, metrics, Clock(), LiveBudget(lambda: 0))
    return PeerPort(socket=socket, links=links, metrics=metrics, live=live, **arguments)
