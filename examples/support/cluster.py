"""A `LocalGroup` whose membership changes, and whose stations can be frozen or die at a kill point."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import cast

from examples.support.commands import CommandFailed, station_command
from examples.support.interrupts import shielded
from roamcast.mss_station.system.failpoints import VARIABLE
from roamcast.mss_station.testing import LocalGroup, LocalStation, wait_for
from roamcast.mss_station.testing.local_station import Launch, Process, fork_command
from roamcast.mss_station.testing.waiting import TIMEOUT_S, poll


class Station(LocalStation):
    """A station that can also join a group."""

    def __init__(self, home: Path, slot: int, launch: Launch = fork_command) -> None:
        super().__init__(home, slot)
        self.launch = launch
        self.retired = False
        """Whether the station has left the group, so that `Cluster.start` skips it."""
        self._joining: Process | None = None

    def join(self, token: str, rejoin_as: str = "") -> None:
        """Start ``mss-station join``; see `has_joined`. With `rejoin_as`, replace this lost station under that id."""
        options = ["--id", self.id, "--hosts", self.hosts, "--stations", self.stations]
        if rejoin_as:
            options = ["--id", rejoin_as, "--rejoin"]
        with self.log.open("ab") as log, shielded():
            self._joining = self.launch(["join", str(self.directory), token, *options], log, os.environ)

    def has_joined(self, wait_s: float = 0.0) -> bool:
        """Wait up to `wait_s` and return whether no `join` is running. Raises CommandFailed if the join failed."""
        if (joining := self._joining) is None:
            return True
        if not poll(lambda: joining.poll() is not None, wait_s):
            return False
        self._joining = None
        if code := joining.wait():
            raise CommandFailed(f"{self.id} could not join: exit {code}\n{self.output()[-4000:]}")
        self.write_routes()
        return True

    def spawn(self, **variables: str) -> None:
        """Start the process without waiting for it, and without letting an interrupt leave it without an owner."""
        with shielded():
            super().spawn(**variables)

    def spawn_dying(self, kill_point: str) -> None:
        """Start a process that kills itself at a point such as ``after-commit:3``."""
        self.spawn(**{VARIABLE: kill_point})

    def serves(self) -> bool:
        """Return whether the station is running and accepts hosts."""
        status = self.status()
        return bool(status and status["group"] and status["group"]["serving"])

    def freeze(self) -> None:
        """Suspend the process with SIGSTOP."""
        self.signal(signal.SIGSTOP)

    def thaw(self) -> None:
        """Resume the process with SIGCONT."""
        self.signal(signal.SIGCONT)

    def close(self) -> None:
        """Also end an unfinished join."""
        if self._joining is not None:
            self._joining.send_signal(signal.SIGKILL)
            self._joining.wait()
        super().close()


class Cluster(LocalGroup):
    """A group of `Station` objects.

    Args:
        home: the directory for all files.
        count: the number of founding stations.
        later: the number of stations that can be added with `join`.
        proxies: puts a proxy on every link, also on those of stations that join later.
        launch: starts the stations' processes.
        topics, settings, relay: as for `LocalGroup`.
    """

    stations: list[Station]

    def __init__(
        self,
        home: Path,
        count: int,
        *,
        later: int = 0,
        proxies: bool = True,
        launch: Launch = fork_command,
        topics: Iterable[str] = (),
        settings: Mapping[str, str] | None = None,
        relay: bool = False,
    ) -> None:
        self._planned = [Station(home.absolute(), slot, launch) for slot in range(1, count + later + 1)]
        self.spares = self._planned[count:]
        """The stations that have not joined yet."""
        super().__init__(count, directory=home, proxies=proxies, topics=topics, settings=settings, relay=relay)

    def _plan_stations(self, count: int) -> Sequence[Station]:
        return self._planned

    def _members(self) -> list[Station]:
        return self.members

    @property
    def members(self) -> list[Station]:
        """The stations that are not retired, including those that are joining or down."""
        return [station for station in self.stations if not station.retired]

    def station(self, name: str) -> Station:
        """Return the station with this id."""
        return cast(Station, super().station(name))

    def join(self, sponsor: Station, *invite_options: str) -> Station:
        """Invite the next spare station at `sponsor`, start its join, and return it. `start` runs it afterwards."""
        station = self.spares.pop(0)
        self.stations.append(station)
        station.join(invite(sponsor, *invite_options))
        return station

    def start(self) -> None:
        """Wait for joins to finish, and start all members that are not running."""
        for station in self.members:
            if not station.has_joined(TIMEOUT_S):
                raise CommandFailed(f"{station.id} has not joined in time:\n{station.output()[-4000:]}")
        super().start()

    def wait_serving(self) -> None:
        """Wait until all members accept hosts. Raises GroupError on timeout."""
        for station in self.members:
            wait_for(station.serves, f"{station.id} to accept hosts")


def invite(sponsor: Station, *options: str) -> str:
    """Return a new invitation token from a running station."""
    return station_command("invite", sponsor.directory, *options).strip()
