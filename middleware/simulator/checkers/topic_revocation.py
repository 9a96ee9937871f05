"""The checker that a station sends nothing on a topic to a host once it knows that the permission is revoked."""

from __future__ import annotations

from collections.abc import Sequence

from roamcast.middleware.errors import ensure
from roamcast.middleware.model.host_frames import Msg
from roamcast.middleware.model.rows import PRESENCE, SUBSCRIPTION_KINDS
from roamcast.middleware.model.topics import PRESENCE_PREFIX
from roamcast.middleware.simulator.engine.links import HostSide
from roamcast.middleware.station.core import StationCore


def check_permissions(core: StationCore, hosts: Sequence[HostSide], frame: Msg) -> None:
    """Raise InvariantError if `frame` has a topic message that the station's configuration denies to one of `hosts`."""
    named = {item.topic for _, item in frame.entries if item.topic and item.kind not in SUBSCRIPTION_KINDS}
    if not named:
        return
    topics = core.station.topics
    numbers = core.station.numbers
    for host in hosts:
        for name in named:
            presence = name.startswith(PRESENCE_PREFIX)  # the station may not know that host yet
            number = PRESENCE if presence else topics.number(name, numbers)
            allowed = topics.may_receive(number, host.number)
            ensure(allowed, f"a message on {name} goes to {host.name}, which may not receive it")
