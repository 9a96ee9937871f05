"""One station of a local group: its directory, its endpoints and its process."""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import IO, Any, Final, Protocol

import tomli_w

from roamcast.mss_station.admin.api import Admin
from roamcast.mss_station.cli import main
from roamcast.mss_station.config.profiles import Profile
from roamcast.mss_station.errors import NotNow
from roamcast.mss_station.requests.answers import check_answer
from roamcast.mss_station.setup.init import create_first_store
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.control import ControlError, ask
from roamcast.mss_station.system.files import STATION_FILE, create_station
from roamcast.mss_station.system.ports import ReservedPort
from roamcast.mss_station.testing.fault_proxy import Proxy
from roamcast.mss_station.testing.fork_server import Forked, ForkServer
from roamcast.mss_station.testing.waiting import TIMEOUT_S, GroupError, poll

STOP_S: Final = 10.0
"""The time that `close` gives a station to stop before it is killed."""
OUTPUT_SHOWN: Final = 4_000
PRELOADED: Final = ("roamcast.mss_station.cli.commands", "roamcast.mss_station.cli.run")

_server: Final = ForkServer(*PRELOADED)


class Process(Protocol):
    """The part of `subprocess.Popen` that controls a station's process."""

    pid: int

    def poll(self) -> int | None:
        """Return the exit code, or None while the process runs."""

    def wait(self, timeout: float | None = None) -> int:
        """Wait for the exit code."""

    def send_signal(self, number: int, /) -> None:
        """Send a signal."""


Launch = Callable[[Sequence[str], IO[bytes], Mapping[str, str]], Process]
"""A function that starts `mss-station` with these arguments, this file for its output, and this environment."""


def fork_command(
    arguments: Sequence[str],
    output: IO[bytes],
    environment: Mapping[str, str],
    program: Callable[[list[str]], int] = main,
) -> Forked:
    """Start `mss-station`, or a picklable `program` around it, in a process that ends with this one at the latest."""
    with open(os.devnull, "rb") as nothing:
        streams = (nothing.fileno(), output.fileno(), output.fileno())
        return Forked(_server, partial(program, list(arguments)), streams, environment)


class LocalStation:
    """A station of a `LocalGroup`, which runs `mss-station run` in a process of its own. The group creates it."""

    def __init__(self, home: Path, slot: int, name: str = "") -> None:
        self.id: str = name or f"s{slot}"
        """The station's id: `s1`, `s2` and so on."""
        self.slot = slot
        self.directory: Path = home / self.id
        """The station directory, on which all `mss-station` commands work."""
        self.log = home / f"{self.id}.log"
        self._ports = (ReservedPort(), ReservedPort())
        self.hosts, self.stations = (port.endpoint for port in self._ports)
        self.routes: dict[str, str] = {}
        self.launch: Launch = fork_command
        self.process: Process | None = None
        self.proxies: list[Proxy] = []
        """The proxies in front of the station's ports."""

    @property
    def admin(self) -> Admin:
        """The `Admin` of this station."""
        return Admin(self.directory)

    @property
    def running(self) -> bool:
        """Whether the station's process exists."""
        return self.process is not None and self.process.poll() is None

    def start(self) -> None:
        """Start the station with its store, unless it is running, and wait until it answers.

        Raises:
            GroupError: The station did not start. The message ends with its log.
        """
        if not self.running:
            self.spawn()
        self.wait_ready()

    def stop(self) -> int:
        """Stop the station with SIGTERM, as an operator would. Return its exit code, which is 0 after a clean stop."""
        self._tell_proxies(runs=False)
        self.signal(signal.SIGTERM)
        return self.wait_end()

    def kill(self) -> None:
        """End the station with SIGKILL, as in a crash."""
        self._tell_proxies(runs=False)
        self.signal(signal.SIGKILL)
        self.wait_end()

    def restart(self) -> None:
        """Stop the station if it is running, and start it again. Raises `GroupError` as `start` does."""
        self.stop()
        self.start()

    def output(self) -> str:
        """Return the station's log, over all its starts."""
        return self.log.read_text(errors="replace") if self.log.exists() else ""

    # ---- for `LocalGroup`, and for Roamcast's own tests ----

    def create(self, group: str, profile: Profile | None = None, lowest_agent_version: str | None = None) -> None:
        """Create the directory, as `mss-station init` does."""
        create_station(
            self.directory, id=self.id, slot=self.slot, group=group, hosts=self.hosts, stations=self.stations
        )
        create_first_store(self.directory, Clock().wall(), profile=profile, lowest_agent_version=lowest_agent_version)
        self.write_routes()

    def write_routes(self) -> None:
        """Append `routes`, the proxies in front of the peers, to station.toml."""
        if self.routes:
            with (self.directory / STATION_FILE).open("a") as file:
                file.write("\n" + tomli_w.dumps({"routes": self.routes}))

    def spawn(self, **variables: str) -> None:
        """Start the process with these further environment variables, without waiting for it."""
        environment = {**os.environ, **variables}
        environment.pop("NOTIFY_SOCKET", None)  # if the tests run under systemd, it must not hear from their stations
        with self.log.open("ab") as log:
            self.process = self.launch(["run", str(self.directory)], log, environment)
        self._tell_proxies(runs=True)

    def _tell_proxies(self, runs: bool) -> None:
        for proxy in self.proxies:
            proxy.follow_target(runs)

    def wait_ready(self) -> None:
        """Wait until the control socket answers. Raises GroupError if the process exits or takes too long."""
        if not poll(lambda: not self.running or self.status() is not None) or not self.running:
            raise GroupError(f"{self.id} did not start:\n{self.output()[-OUTPUT_SHOWN:]}")

    def wait_end(self, timeout_s: float = TIMEOUT_S) -> int:
        """Wait for the process to exit. Return its exit code, or the negated number of the signal that killed it."""
        try:
            return 0 if self.process is None else self.process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            raise GroupError(f"{self.id} still runs after {timeout_s:g} s:\n{self.output()[-OUTPUT_SHOWN:]}") from None

    def signal(self, number: int) -> None:
        """Send a signal to the process, if it is running."""
        if self.process is not None:
            self.process.send_signal(number)

    def status(self) -> dict[str, Any] | None:
        """Return the result of `mss-station status --json`, or None if the station does not answer."""
        try:
            status: dict[str, Any] = check_answer(ask(self.directory, {"command": "status"}))["status"]
        except ControlError, NotNow:
            return None
        return status

    def linked_peers(self) -> set[str]:
        """Return the ids of the peers that have answered on the station's own connections to them."""
        return {link["id"] for link in (self.status() or {"links": []})["links"] if link["linked"]}

    def close(self) -> None:
        """Stop the process even if it is suspended, kill it if that takes too long, and release the ports."""
        self.proxies.clear()
        self.signal(signal.SIGCONT)
        self.signal(signal.SIGTERM)
        try:
            poll(lambda: not self.running, STOP_S)
        finally:
            self.kill()
            for port in self._ports:
                port.close()
