"""Subscriptions written directly into a station's state, because making a million of them would take an hour."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from roamcast.middleware.model.host_state import HostState, Sub
from roamcast.middleware.model.writes import Write
from roamcast.middleware.station.core import StationCore


def subscribe(core: StationCore, host: int, topics: Iterable[int]) -> Write:
    """Subscribe a new host to the topics with these numbers. Return the write, which every station needs."""
    station = core.station
    home = host >> 32
    state = station.registry.states.get(host) or HostState(host, home=home, since=station.wall)
    return station.registry.put(replace(state, subs=dict.fromkeys(topics, Sub(home, 1, 0))))
