"""The chat's infrastructure: three local stations, the rooms, and their permissions."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final

from examples.support.commands import CommandFailed, station_command
from roamcast.mss_station.testing import LocalGroup

STATIONS: Final = 3
SETTINGS: Final = {"presence": "on", "presence-grace": "1s"}
ROOMS: Final = ("lobby", "garden", "vault")
INSIDERS: Final = ("bob", "eve")
"""The hosts that may enter the vault."""


def create_group(home: Path, people: list[str]) -> LocalGroup:
    """Return the stations, with the rooms and with `people` enrolled. They are not running yet."""
    group = LocalGroup(STATIONS, hosts=people, settings=SETTINGS, directory=home, proxies=False)
    for room in ROOMS:
        who = INSIDERS if room == "vault" else None
        group.admin.topics.add(room, send=who, receive=who)
    return group


def credential(home: Path, name: str) -> Path:
    """Return the path of a person's credential, enrolling the person if necessary. Raises CommandFailed."""
    file = home / "hosts" / f"{name}.toml"
    if not file.exists():
        station_command("hosts", "enrol", home / "s1", name, "--out", file)
    return file


def change_permissions(home: Path, verb: str, room: str, name: str) -> Iterator[str]:
    """Run ``topics grant`` or ``topics revoke`` (`verb`) for both permissions. Yield the commands and their output."""
    for permission in ("receive", "send"):
        words = ("topics", verb, "s1", room, permission, name)
        yield f"$ mss-station {' '.join(words)}"
        try:
            yield station_command("topics", verb, home / "s1", room, permission, name).splitlines()[0]
        except CommandFailed as error:
            yield str(error).splitlines()[-1]
            return
