"""Checks that hosts can always reach a station, and that a failed station loses nothing."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from typing import Final
from urllib.parse import urlsplit

from roamcast.mss_station.config import schema
from roamcast.mss_station.config.settings import Plain, read_relay_list
from roamcast.mss_station.doctor.findings import Check, Finding, Group
from roamcast.mss_station.system.markers import STATION_FILE

STATIONS_MIN: Final = 3
"""The smallest group that can lose a station and still store two copies."""


def check_availability(group: Group) -> Iterator[Finding]:
    """Yield the findings on stations, copies and relays."""
    stations = max(1, sum(each.state == schema.ACTIVE for each in group.registry.members()))
    if stations < STATIONS_MIN:
        yield Finding(
            Check.STATIONS,
            f"{_risk(stations, group.values['copies'])} A group needs {STATIONS_MIN} stations to keep two copies while "
            "one is down. Invite each further station, and pass the token to `mss-station join` on its machine.",
            (group.command("invite"),),
        )
    if group.values["copies"] == 1:
        text = "A message is confirmed when one station has it, so it can be lost with that station's disk."
        yield Finding(Check.COPIES, text, (group.set_command("copies", "auto"),))
    yield from _check_durability(group)
    yield from _check_relays(group)


def _risk(stations: int, copies: Plain) -> str:
    """Return what a failure does to a group of one or two stations."""
    if stations == 1:
        return "This group has one station, so its messages are lost with that station's disk."
    if copies == 2:
        return "This group has two stations, so no message is confirmed while one of them is down."
    return "This group has two stations. While one is down, the other confirms messages of which it has the only copy."


def _check_durability(group: Group) -> Iterator[Finding]:
    fix = []
    if group.values["durability"] == "process":
        fix.append(group.set_command("durability", "power"))
    if group.station.durability == "process":
        fix.append(shlex.join(["sed", "-i", "/^[[:space:]]*durability/d", str(group.path / STATION_FILE)]))
    if fix:
        text = "Commits are not synced, so a power loss can lose stored messages. Restart the stations after the fix."
        yield Finding(Check.DURABILITY, text, tuple(fix))


def _check_relays(group: Group) -> Iterator[Finding]:
    urls = [urlsplit(url) for url in read_relay_list(str(group.values["relays"]))]
    if plain := [url.geturl() for url in urls if url.scheme == "ws"]:
        secure = dict.fromkeys(url._replace(scheme="wss").geturl() for url in urls)
        yield Finding(
            Check.PLAIN_RELAY,
            f"Hosts reach {', '.join(plain)} without TLS. Messages are still encrypted, but pages served over HTTPS "
            "and many networks refuse such a connection. First serve the relay with TLS, and then set its new URL.",
            (group.set_command("relays", " ".join(secure)),),
        )
