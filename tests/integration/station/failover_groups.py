"""A linked group, and a host that attaches to it with a resume token."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

from roamcast.middleware.model.host_frames import Welcome

MakeGroup = Callable[[int], Any]
Until = Callable[..., Any]


def failover_group(make_group: MakeGroup, until: Until, stations: int, **settings: str) -> tuple[Any, Path]:
    """Return a running group, and the credential of the host ann, which is enrolled at s1."""
    group = make_group(stations)
    ann = group.enrol("ann")
    for name, value in settings.items():
        group.configure(name.replace("_", "-"), value)
    running = [group.start(name) for name in group.names]
    until(lambda: all(each.call(lambda driver: driver.is_linked) for each in running))
    until(lambda: all(group.knows(name, "ann") for name in group.names))
    return group, ann


def attach(group: Any, credential: Path) -> tuple[Any, Welcome]:
    host = group.host(credential, 1)
    welcome = host.attach()
    return host, welcome
