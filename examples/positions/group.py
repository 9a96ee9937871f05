"""The example's stations, and the operator's actions on them: kill, restart, declare lost, and replace."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from examples.positions.streets import MASTS
from examples.positions.vehicle import TOPIC
from examples.support.cluster import Cluster, Station, invite
from examples.support.commands import CommandFailed, station_command

VIEWER: Final = "viewer"
SETTINGS: Final = {
    "copies": "2",  # a stored message survives the loss of any one station
    "attach-interval": "100ms",  # vehicles roam often
    "attach-burst": "100",
}
ACTIONS: Final = ("kill", "start", "declare-lost")


class Refused(Exception):
    """An action is not possible in the current state. The message gives the reason."""


class Mast:
    """The site of a station. `state` is up, down, starting, lost or joining; hosts only choose a station that is up."""

    def __init__(self, number: int, station: Station) -> None:
        self.number = number
        self.station = station
        self.x, self.y = MASTS[number - 1]
        self.state = "starting"
        self.generation = 1
        """The number of stations that have stood here. A lost station is replaced by a new one."""

    @property
    def id(self) -> str:
        """The id of the current station."""
        return self.station.id


class Group:
    """All masts. Every method except `scan` is for the main thread."""

    def __init__(self, home: Path, count: int, report: Callable[[str], None]) -> None:
        self._report = report
        self._cluster = Cluster(home, count, proxies=False)
        self.masts = [Mast(i + 1, station) for i, station in enumerate(self._cluster.stations)]

    def start(self, names: Sequence[str]) -> dict[str, Path]:
        """Set up and start the stations, and return the hosts' credentials. Raises GroupError."""
        for name, value in SETTINGS.items():
            self._cluster.admin.settings.set(name, value)
        self._cluster.admin.topics.add(TOPIC)
        self._cluster.enrol([VIEWER, *names])
        self._cluster.start()
        for mast in self.masts:
            mast.state = "up"
        return self._cluster.credentials

    def scan(self) -> list[tuple[str, int, int]]:
        """Return (id, x, y) of the stations that are up. For any thread."""
        return [(mast.id, mast.x, mast.y) for mast in self.masts if mast.state == "up"]

    def act(self, action: str, number: int) -> None:
        """Perform one of ACTIONS on the station of mast `number`. Raises Refused or CommandFailed."""
        if not 1 <= number <= len(self.masts) or action not in ACTIONS:
            raise Refused("there is no such station")
        mast = self.masts[number - 1]
        if action == "kill":
            self._kill(mast)
        elif action == "declare-lost":
            self._declare_lost(mast)
        elif mast.state == "down":
            mast.station.spawn()
            mast.state = "starting"
            self._report(f"{mast.id} is restarting")
        elif mast.state == "lost":
            self._replace(mast)
        else:
            raise Refused(f"{mast.id} is {mast.state}")

    def poll(self) -> None:
        """Update the states of stations that are starting or joining, or have exited."""
        for mast in self.masts:
            if mast.state == "joining":
                self._poll_join(mast)
            elif mast.state in ("up", "starting") and not mast.station.running:
                mast.state = "down"
                self._report(f"{mast.id} has exited; see {mast.station.log}")
            elif mast.state == "starting" and mast.station.serves():
                mast.state = "up"
                self._report(f"{mast.id} is up")

    def close(self) -> None:
        """End all processes."""
        self._cluster.close()

    def _kill(self, mast: Mast) -> None:
        if mast.state != "up":
            raise Refused(f"{mast.id} is {mast.state}")
        if any(other.state != "up" for other in self.masts if other is not mast):
            raise Refused("another station is not up; kill only one at a time")
        mast.state = "down"
        mast.station.kill()
        self._report(f"{mast.id} was killed with SIGKILL; its hosts continue at other stations")

    def _declare_lost(self, mast: Mast) -> None:
        if mast.state != "down":
            raise Refused(f"{mast.id} is {mast.state}")
        station_command("stations", "retire", self._running().directory, mast.id, "--lost", "--force")
        mast.state = "lost"
        mast.station.retired = True
        self._report(f"{mast.id} was declared lost; the other stations stop keeping messages for it")

    def _replace(self, mast: Mast) -> None:
        """Start to join a new station in the lost one's directory and at its endpoints."""
        token = invite(self._running())
        mast.generation += 1
        name = f"s{mast.number}.{mast.generation}"
        mast.station.join(token, rejoin_as=name)
        mast.state = "joining"
        self._report(f"{name} is joining to replace {mast.id}")

    def _poll_join(self, mast: Mast) -> None:
        try:
            if not mast.station.has_joined():
                return
        except CommandFailed:
            mast.state = "lost"
            self._report(f"the replacement of {mast.id} could not join; see {mast.station.log}")
            return
        mast.station.id = f"s{mast.number}.{mast.generation}"
        mast.station.retired = False
        mast.station.spawn()
        mast.state = "starting"
        self._report(f"{mast.id} has joined")

    def _running(self) -> Station:
        """Return a running station. Raises Refused if there is none."""
        for mast in self.masts:
            if mast.state == "up":
                return mast.station
        raise Refused("no station is running")
