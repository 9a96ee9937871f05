"""The chat's infrastructure: three local stations, the rooms, and their permissions."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final

from examples.support.cluster import Cluster, CommandFailed, station_command

STATIONS: Final = 3
ROOMS: Final = ("lobby", "garden", "vault")
INSIDERS: Final = ("bob", "eve")
"""The hosts that may enter the vault."""


class Group:
    """The stations, set up with the commands that an operator would use."""

    def __init__(self, home: Path) -> None:
        self._cluster = Cluster(home, STATIONS)

    def start(self, people: list[str]) -> None:
        """Create the rooms, enrol `people`, and start the stations. Raises CommandFailed."""
        first = self._cluster.stations[0].directory
        station_command("config", "set", first, "settings/failover", "on")
        station_command("config", "set", first, "settings/presence", "on")
        station_command("config", "set", first, "settings/presence-grace", "1s")
        for room in ROOMS:
            who = ",".join(INSIDERS)
            private = ("--send", who, "--receive", who) if room == "vault" else ()
            station_command("topics", "add", first, room, *private)
        self._cluster.enrol(people)
        self._cluster.start()
        self._cluster.wait_topics(ROOMS)

    def close(self) -> None:
        """Stop the stations."""
        self._cluster.close()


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
