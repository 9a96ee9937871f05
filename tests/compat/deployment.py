"""Run stations, agents and commands of one version of Roamcast as real processes."""

from __future__ import annotations

import json
import os
import pickle
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from datetime import datetime
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import roamcast.middleware
from examples.support.ports import free_port
from tests.compat.driver import TIMEOUT_S
from tests.compat.releases import LATEST
from tests.support.harness import until

DRIVER = Path(__file__).with_name("driver.py")
CURRENT_CODE = Path(roamcast.middleware.__file__).parents[1]
FAILOVER = {"failover": "on"}
"""The setting with which a group of 0.6.0 has failover."""


def free_endpoint() -> str:
    return f"tcp://127.0.0.1:{free_port()}"


def endpoint_options() -> str:
    return f"--hosts {free_endpoint()} --stations {free_endpoint()}"


def wait(condition: Callable[[], object], what: str) -> None:
    until(condition, what, TIMEOUT_S)


def request(port: int, method: str, path: str, body: str = "", token: str = "") -> tuple[int, str]:
    """Return the status and the text with which a port on loopback answers. `body` is JSON."""
    headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {token}"} if token else {})
    with closing(HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)) as connection:
        connection.request(method, path, body or None, headers)
        response = connection.getresponse()
        return response.status, response.read().decode()


class Deployment:
    """Processes that work in the directory `home`. A context manager that kills them at the end.

    Every process is checked to have imported Roamcast from the intended place and no other.

    Args:
        code: a directory that contains the package `roamcast`; None for the current code.
        clock: where the wall clock of the processes starts; None for the real time.
        patch: a module-level function that each station calls before it starts.
    """

    def __init__(
        self,
        home: Path,
        code: Path | None = None,
        clock: datetime | None = None,
        patch: Callable[[], None] | None = None,
    ) -> None:
        home.mkdir(exist_ok=True)
        self.home = home
        self._code = code
        self._station_mode = ("patched", patch.__module__, patch.__name__) if patch else ("service",)
        self._offset_ns = int(clock.timestamp() * 1e9) - time.time_ns() if clock else 0
        self._services: dict[str, subprocess.Popen[bytes]] = {}
        self._driver = self._spawn("serve", stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def __enter__(self) -> Deployment:
        return self

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        try:
            if error is None:
                self._check_imports(self.call("imported"))
        finally:
            for process in (self._driver, *self._services.values()):
                with process:
                    process.kill()

    def call(self, method: str, *arguments: Any, **options: Any) -> Any:
        """Call a method of `Driver` in the child process."""
        pickle.dump((method, arguments, options), self._driver.stdin)
        self._driver.stdin.flush()
        result, failure = pickle.load(self._driver.stdout)
        assert failure is None, failure
        return result

    def run(self, line: str) -> tuple[int, str, str]:
        """Return the exit code, stdout and stderr of a command line."""
        return self.call("command", *shlex.split(line))

    def admin(self, arguments: str) -> str:
        """Run an `mss-station` command that must succeed, and return its output."""
        code, output, errors = self.run(f"mss-station {arguments}")
        assert code == 0, f"mss-station {arguments}: exit code {code}\n{output}{errors}"
        return output

    def query(self, arguments: str) -> Any:
        return json.loads(self.admin(f"{arguments} --json"))

    def start(self, *stations: str, serving: bool = True) -> None:
        """Start stations and wait until they serve hosts or, without `serving`, until they answer commands."""
        for station in stations:
            self.launch(station)
        self.wait_ready(*stations, serving=serving)

    def launch(self, station: str) -> None:
        """Start a station without waiting for it."""
        self._services[station] = self._spawn(*self._station_mode, station, "run", station)

    def wait_ready(self, *stations: str, serving: bool = True) -> None:
        wait(lambda: all(self._is_ready(station, serving) for station in stations), f"{stations} are ready")
        for station in stations:
            self._check_service(station)

    def serve(self, name: str, arguments: str, port_option: str = "--http", port: int = 0) -> int:
        """Start an `mss-station` command that serves HTTP, and return its port. `stop` and `kill` take its `name`."""
        port = port or free_port()
        self._services[name] = self._spawn("service", name, *shlex.split(arguments), port_option, f"127.0.0.1:{port}")

        def is_healthy() -> bool:
            assert self._services[name].poll() is None, f"{name} has exited; its log is on stderr"
            with suppress(ConnectionError):
                return request(port, "GET", "/healthz")[0] == 200
            return False

        wait(is_healthy, f"{name} answers")
        self._check_service(name)
        return port

    def now(self) -> float:
        """Return the wall clock of the processes, in seconds since 1970."""
        return time.time() + self._offset_ns / 1e9

    @contextmanager
    def frozen(self, station: str) -> Iterator[None]:
        """Keep a station from running, while its connections stay open."""
        self._services[station].send_signal(signal.SIGSTOP)
        yield
        self._services[station].send_signal(signal.SIGCONT)

    def stop(self, *stations: str) -> None:
        for station in stations:
            self._services[station].terminate()
            assert self._services[station].wait(TIMEOUT_S) == 0

    def exit_code(self, name: str) -> int:
        """Wait for a process that ends by itself."""
        return self._services[name].wait(TIMEOUT_S)

    def kill(self, station: str) -> None:
        self._services[station].kill()
        self._services[station].wait(TIMEOUT_S)

    def create_group(
        self,
        *hosts: str,
        stations: Sequence[str] = ("north", "south"),
        settings: Mapping[str, str] | None = None,
        admits_released: bool = True,
    ) -> None:
        """Start stations, north first, with the topic `weather` on which only ada may send, and enrol hosts.

        With `admits_released`, a group of the current code admits the agents of the latest release.
        """
        lowest = f"--lowest-agent-version {LATEST}" if admits_released and self._code is None else ""
        self.admin(f"init north --id north --group fleet {lowest} {endpoint_options()}")
        self.start("north")
        for name, value in (settings or {}).items():
            self.admin(f"config set north settings/{name} {value}")
        self.admin("topics add north weather --send ada")
        for station in stations[1:]:
            self.admin(f"join {station} {self.query('invite north')['token']} --id {station} {endpoint_options()}")
            self.start(station)
        # An agent can move only to the stations that its last WELCOME listed.
        wait(lambda: all(sorted(self._advertised(name)) == sorted(stations) for name in stations), "all are listed")
        for host in hosts:
            self.admin(f"hosts enrol north {host} --out {host}.toml")
        for station in stations[1:]:
            self._wait_for_hosts(station, hosts)

    def _wait_for_hosts(self, station: str, hosts: Sequence[str]) -> None:
        wait(lambda: set(hosts) <= set(self.admin(f"hosts list {station}").split()), f"{station} knows the hosts")

    def _advertised(self, station: str) -> list[str]:
        return self.query(f"status {station}")["group"]["told_to_hosts"]

    def attach(self, host: str, station: str, **options: Any) -> None:
        self.call("open", host, **options)
        self.move(host, station)

    def open_at(self, host: str, station: str, **options: Any) -> None:
        """Open an agent that tries `station` before any other, without waiting for it."""
        self.call("open", host, suspended=True, **options)
        self.call("invoke", host, "move", station)
        self.call("invoke", host, "resume")

    def move(self, host: str, station: str) -> None:
        def attached() -> bool:
            status = self.call("status", host)
            if status["station"] != station:
                self.call("invoke", host, "move", station)
            return status["state"] == "open" and status["station"] == station

        wait(attached, f"{host} is attached at {station}")

    def receive_until(self, host: str, last: bytes) -> list[tuple[Any, ...]]:
        """Return all events before the message with the body `last`."""
        events = []
        while (event := self.call("receive", host))[-1] != last:
            events.append(event)
        return events

    def audit(self, *stations: str) -> None:
        """Verify and upload the delivery logs of stopped stations. The audit of `uploaded` must find no violation."""
        for station in stations:
            self.admin(f"logs verify {station}")
            self.admin(f"logs upload {station} uploaded")
        code, output, errors = self.run("roamcast-audit --logs uploaded --out audit --date all --engine local")
        assert code == 0, output + errors

    def _is_ready(self, station: str, serving: bool) -> bool:
        assert self._services[station].poll() is None, f"{station} has exited; its log is on stderr"
        code, output, _ = self.run(f"mss-station status {station} --json")
        return code == 0 and (not serving or json.loads(output)["group"]["serving"])

    def _spawn(self, *arguments: str, **pipes: int) -> subprocess.Popen[bytes]:
        path = os.pathsep.join(str(folder) for folder in (self._code, DRIVER.parents[2]) if folder)
        command = [sys.executable, "-P", str(DRIVER), str(self._offset_ns), *arguments]
        environment = {**os.environ, "PYTHONPATH": path}
        environment.pop("ROAMCAST_DATABASE", None)  # `doctor` would connect to the developer's database
        return subprocess.Popen(command, cwd=self.home, env=environment, **pipes)

    def _check_service(self, name: str) -> None:
        report = self.home / f"{name}.imports"
        self._check_imports(json.loads(report.read_text()))
        report.unlink()

    def _check_imports(self, files: list[str]) -> None:
        expected = self._code or CURRENT_CODE
        foreign = [file for file in files if not Path(file).is_relative_to(expected)]
        assert files and not foreign, f"expected code from {expected}, but the process imported {foreign}"
