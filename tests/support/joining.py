"""Add stations to a running group: in this process, in a thread, or in a child process that may be killed."""

from __future__ import annotations

import subprocess
import threading
import time
from functools import partial
from pathlib import Path
from typing import Any

from examples.support.cluster import Station
from examples.support.commands import station_command
from examples.support.ports import free_port
from roamcast.middleware.errors import Error
from roamcast.mss_station.setup.init import fill
from roamcast.mss_station.setup.join import NewStation, Rejoin, join
from roamcast.mss_station.system.control import ask
from roamcast.mss_station.system.files import StationConfig
from tests.support.dying import die_at
from tests.support.forking import ForkedProcess
from tests.support.harness import Bench
from tests.support.waiting import TIMEOUT_S

MINUTE_US = 60_000_000


def invite(group: Any, at: str = "s1", valid_us: int = 60 * MINUTE_US) -> str:
    """Return an invitation token from the running station `at`."""
    answer = ask(group.path(at), {"command": "invite", "valid": valid_us})
    assert answer["ok"], answer
    return str(answer["token"])


class JoiningStation:
    """A station `name` that joins an in-process group. `progress` collects the progress messages."""

    def __init__(self, group: Any, name: str, folder: str = "") -> None:
        self.name = name
        self.path: Path = group.path(folder or name)
        self.hosts = f"tcp://127.0.0.1:{free_port()}"
        self.stations = f"tcp://127.0.0.1:{free_port()}"
        self.progress: list[str] = []
        self.error: Error | None = None
        self.config: StationConfig | None = None
        self._thread: threading.Thread | None = None

    def options(self) -> list[str]:
        """Return the options of ``mss-station join`` that follow the directory and the token."""
        return ["--id", self.name, "--hosts", self.hosts, "--stations", self.stations]

    def join(self, token: str, rejoin: bool = False) -> JoiningStation:
        """Join in this thread. A failure is stored in `error`."""
        who = Rejoin() if rejoin else NewStation(self.name, self.hosts, self.stations)
        wall = time.time_ns() // 1_000
        try:
            self.config = join(
                self.path,
                token,
                who,
                fill=partial(fill, self.path, wall=wall),
                wall=wall,
                progress=self.progress.append,
                timeout_s=TIMEOUT_S,
            )
        except Error as error:
            self.error = error
        return self

    def begin(self, token: str) -> JoiningStation:
        """Start to join in another thread."""
        self._thread = threading.Thread(target=self.join, args=(token,))
        self._thread.start()
        return self

    def done(self) -> StationConfig:
        """Wait until the join has succeeded, and return the station's configuration."""
        if self._thread is not None:
            self._thread.join(TIMEOUT_S)
            assert not self._thread.is_alive(), self.progress
        assert self.error is None and self.config is not None, self.error
        return self.config

    def die(self, token: str, stage: str) -> None:
        """Run ``mss-station join`` in a process that is killed at `stage` (see dying.py)."""
        command = ["mss-station", "join", str(self.path), "-", *self.options()]
        process = ForkedProcess(command, stdin=subprocess.PIPE, stderr=subprocess.PIPE, prepare=partial(die_at, stage))
        with process.stdin as pipe:
            pipe.write(token.encode())
        with process.stderr as errors:
            try:
                assert process.wait(TIMEOUT_S) == -9, errors.read().decode()
            finally:
                process.kill()


def add_station(bench: Bench, slot: int) -> Station:
    """Return a further station that has no directory yet. The bench starts and stops it with the others."""
    station = Station(bench.cluster.directory, slot)
    bench.cluster.stations.append(station)
    return station


def join_group(station: Station, sponsor: Station) -> str:
    """Invite `station` at `sponsor`, run ``mss-station join`` to its end, and return the spent token."""
    token = station_command("invite", sponsor.directory).strip()
    station.join(token)
    assert station.has_joined(TIMEOUT_S), station.output()
    return token
