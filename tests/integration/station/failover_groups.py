"""A group with failover on, and a host that attaches to it with resume tokens."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

from roamcast.middleware.model.host_frames import VERSION_1_3, Ack, Welcome

MakeGroup = Callable[[int], Any]
Until = Callable[..., Any]


def failover_group(make_group: MakeGroup, until: Until, stations: int, **settings: str) -> tuple[Any, Path]:
    """Return a running group with failover on, and the credential of the host ann, which is enrolled at s1."""
    group = make_group(stations)
    ann = group.enrol("ann")
    for name, value in {"failover": "on", **settings}.items():
        group.configure(name.replace("_", "-"), value)
    running = [group.start(name) for name in group.names]
    until(lambda: all(each.call(lambda driver: driver.is_linked and driver.settings.failover) for each in running))
    until(lambda: all(group.knows(name, "ann") for name in group.names))
    return group, ann


def attach(group: Any, credential: Path) -> tuple[Any, Welcome]:
    host = group.host(credential, 1)
    welcome = host.attach(version=VERSION_1_3)
    host.send(Ack(1, welcome.at))
    return host, welcome
