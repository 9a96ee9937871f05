"""Run a group of stations as local processes, using the commands that an operator would use.

A `Cluster` keeps everything in one directory:

    s1/, s2/, ...       the stations' data directories
    s1.log, ...         the stations' output
    hosts/NAME.toml     the hosts' credentials
    hosts/NAME.routes   with a relay: the proxy in front of each station, for `RoutedAgent`

With a relay, every link has its own proxy: `host_proxies[host, station]` and `station_proxies[source, target]`. The
credentials and the routes in each station.toml point to these proxies, also for stations that join later.
"""

from __future__ import annotations

import contextlib
import io
import itertools
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any, Self

from examples.support.founding import found_group
from examples.support.interrupts import shielded
from examples.support.relay import Proxy, Relay, free_port
from roamcast.mss_station.cli import main as mss_station_main
from roamcast.mss_station.system.control import ControlError, ask

GROUP = "demo"
READY_S_MAX = 60.0
"""Time limit for each step of the set-up."""
POLL_S = 0.05

Launcher = Callable[..., "subprocess.Popen[Any]"]
"""A function that starts a process, with the interface of `subprocess.Popen`."""


class CommandFailed(Exception):
    """A set-up command failed or a station did not start. The message includes its output."""


def program(name: str) -> str:
    """Return the path of a console script of this Python installation."""
    beside = Path(sys.executable).with_name(name)
    found = str(beside) if beside.exists() else shutil.which(name)
    if found is None:
        raise CommandFailed(f"{name} is not installed for {sys.executable}; run `pip install '.[station]'`")
    return found


def run_command(name: str, *arguments: object) -> subprocess.CompletedProcess[str]:
    """Run a console script in a new process, and return its exit code and output."""
    return subprocess.run([program(name), *map(str, arguments)], capture_output=True, text=True, timeout=60)


def check_command(name: str, *arguments: object) -> str:
    """Run a console script in a new process, and return its standard output. Raises CommandFailed if it fails."""
    done = run_command(name, *arguments)
    if done.returncode:
        raise CommandFailed(
            f"{name} {' '.join(map(str, arguments))}: exit {done.returncode}\n{done.stdout}{done.stderr}"
        )
    return done.stdout


def station_command(*arguments: object) -> str:
    """Run ``mss-station`` inside this process, which is much faster, and return its standard output.

    Raises:
        CommandFailed: the exit code is not 0.
    """
    output = io.StringIO()
    errors = io.StringIO()
    words = [str(argument) for argument in arguments]
    with contextlib.redirect_stdout(output), contextlib.redirect_stderr(errors):
        code = mss_station_main(words)
    if code:
        raise CommandFailed(f"mss-station {' '.join(words)}: exit {code}\n{output.getvalue()}{errors.getvalue()}")
    return output.getvalue()


def wait_for(condition: Callable[[], object], what: str) -> None:
    """Poll until `condition` is true. Raises CommandFailed, naming `what`, after READY_S_MAX seconds."""
    deadline = time.monotonic() + READY_S_MAX
    while not condition():
        if time.monotonic() > deadline:
            raise CommandFailed(f"timed out after {READY_S_MAX:g} s waiting for {what}")
        time.sleep(POLL_S)


class Station:
    """One station: its data directory, its two endpoints and, while it runs, its process."""

    def __init__(self, home: Path, slot: int, launch: Launcher = subprocess.Popen) -> None:
        """Choose a directory below `home` and two free ports. `init` or `join` creates the directory."""
        self.id = f"s{slot}"
        self.slot = slot
        self.directory = home / self.id
        self.log = home / f"{self.id}.log"
        self.hosts = f"tcp://127.0.0.1:{free_port()}"
        self.stations = f"tcp://127.0.0.1:{free_port()}"
        self.routes: dict[str, str] = {}
        """Peer id -> the endpoint to connect to in place of the advertised one."""
        self.process: subprocess.Popen[bytes] | None = None
        self.retired = False
        """Whether the station has left the group, so that `Cluster.start` skips it."""
        self.launch = launch
        self._joining: subprocess.Popen[bytes] | None = None

    def init(self) -> None:
        """Create the keys, the settings and an empty store."""
        endpoints = ("--hosts", self.hosts, "--stations", self.stations)
        station_command("init", self.directory, "--id", self.id, "--slot", self.slot, "--group", GROUP, *endpoints)
        self._write_routes()

    def join(self, token: str) -> None:
        """Start ``mss-station join`` with an invitation token. `has_joined` reports when it has finished."""
        options = ("--id", self.id, "--hosts", self.hosts, "--stations", self.stations)
        with self.log.open("ab") as log, shielded():
            self._joining = self.launch(
                [program("mss-station"), "join", str(self.directory), "-", *options],
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        assert self._joining.stdin is not None
        with self._joining.stdin as pipe:
            pipe.write(token.encode())

    def has_joined(self, wait_s: float = 0.0) -> bool:
        """Wait up to `wait_s` and return whether no `join` is running. Raises CommandFailed if the join failed."""
        if self._joining is None:
            return True
        try:
            code = self._joining.wait(wait_s)
        except subprocess.TimeoutExpired:
            return False
        if code:
            raise CommandFailed(f"{self.id} could not join: exit {code}\n{self.output()[-4000:]}")
        self._joining = None
        self._write_routes()
        return True

    def _write_routes(self) -> None:
        if self.routes:
            lines = [f'{id} = "{endpoint}"\n' for id, endpoint in self.routes.items()]
            with (self.directory / "station.toml").open("a") as file:
                file.write("\n[routes]\n" + "".join(lines))

    @property
    def running(self) -> bool:
        """Whether the process exists. A frozen process counts as running."""
        return self.process is not None and self.process.poll() is None

    def start(self, *options: str, kill_point: str = "") -> None:
        """Start ``mss-station run`` without waiting for it; see `wait_ready`.

        Args:
            options: further command-line options.
            kill_point: a value for ROAMCAST_KILL_POINT, such as ``after-commit:3``.
        """
        environment = dict(os.environ)
        if kill_point:
            environment["ROAMCAST_KILL_POINT"] = kill_point
        with self.log.open("ab") as log, shielded():
            self.process = self.launch(
                [program("mss-station"), "run", str(self.directory), *options],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=environment,
                start_new_session=True,
            )

    def wait_ready(self) -> None:
        """Wait until the control socket answers. Raises CommandFailed if the process exits or takes too long."""
        deadline = time.monotonic() + READY_S_MAX
        while self.status() is None:
            if not self.running or time.monotonic() > deadline:
                raise CommandFailed(f"{self.id} did not start:\n{self.output()[-4000:]}")
            time.sleep(POLL_S)

    def status(self) -> dict[str, Any] | None:
        """Return what ``mss-station status --json`` prints, or None if the station is not running."""
        try:
            status: dict[str, Any] = ask(self.directory, {"command": "status"})["status"]
            return status
        except ControlError:
            return None

    def serves(self) -> bool:
        """Return whether the station is running and accepts hosts."""
        status = self.status()
        return status is not None and bool(status["group"]["serving"])

    def linked_peers(self) -> set[str]:
        """Return the ids of the peers that have answered on the station's own connections to them."""
        return {link["id"] for link in (self.status() or {"links": []})["links"] if link["linked"]}

    def names(self, registry: str) -> set[str]:
        """Return the names in the station's registry of "hosts" (revoked ones included) or "topics"."""
        return {entry["name"] for entry in json.loads(station_command(registry, "list", self.directory, "--json"))}

    def wait_names(self, registry: str, wanted: set[str]) -> None:
        """Wait until `names` includes `wanted`. Raises CommandFailed on timeout."""
        wait_for(lambda: wanted <= self.names(registry), f"the {registry} to replicate to {self.id}")

    def output(self) -> str:
        """Return everything that the station has printed, over all restarts."""
        return self.log.read_text(errors="replace") if self.log.exists() else ""

    def signal(self, number: int) -> None:
        """Send a signal to the process, if it is running."""
        if self.process is not None and self.running:
            self.process.send_signal(number)

    def kill(self) -> None:
        """Send SIGKILL and wait for the process to exit."""
        self.signal(signal.SIGKILL)
        self.wait_end()

    def stop(self) -> int:
        """Send SIGTERM, wait for the process to exit, and return its exit code."""
        self.signal(signal.SIGTERM)
        return self.wait_end()

    def wait_end(self, timeout_s: float = READY_S_MAX) -> int:
        """Wait for the process to exit. Return its exit code, or the negated number of the signal that killed it."""
        if self.process is None:
            return 0
        return self.process.wait(timeout_s)

    def close(self) -> None:
        """End the station's processes, whatever their state, and wait for them."""
        self.thaw()
        self.signal(signal.SIGTERM)
        if self._joining is not None:
            self._joining.kill()
            self._joining.wait()
        try:
            self.wait_end(10)
        except subprocess.TimeoutExpired:
            self.kill()

    def freeze(self) -> None:
        """Suspend the process with SIGSTOP."""
        self.signal(signal.SIGSTOP)

    def thaw(self) -> None:
        """Resume the process with SIGCONT."""
        self.signal(signal.SIGCONT)


class Cluster:
    """A group of local stations and the credentials of its hosts. As a context manager it ends the stations on exit.

    Args:
        home: the directory for all files.
        count: the number of founding stations. Their directories are created at once; `start` runs them.
        relay: puts a proxy on every link, if given.
        later: the number of stations that can be added with `join`.
        launch: starts the stations' processes.
    """

    def __init__(
        self, home: Path, count: int, relay: Relay | None = None, later: int = 0, launch: Launcher = subprocess.Popen
    ) -> None:
        self.home = home
        self.relay = relay
        self.host_proxies: dict[tuple[str, str], Proxy] = {}
        self.station_proxies: dict[tuple[str, str], Proxy] = {}
        self.credentials: dict[str, Path] = {}
        (home / "hosts").mkdir(parents=True, exist_ok=True)
        stations = [Station(home, slot, launch) for slot in range(1, count + later + 1)]
        self.stations = stations[:count]
        self.spares = stations[count:]
        """The stations that have not joined yet."""
        if relay is not None:
            for source, target in itertools.permutations(stations, 2):
                proxy = self.station_proxies[source.id, target.id] = relay.proxy(target.stations)
                source.routes[target.id] = proxy.endpoint
        for station in self.stations:
            station.init()
        if count > 1:
            found_group([station.directory for station in self.stations])

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def members(self) -> list[Station]:
        """The stations that are not retired, including those that are joining or down."""
        return [station for station in self.stations if not station.retired]

    def station(self, name: str) -> Station:
        """Return the station with this id."""
        return next(station for station in self.stations if station.id == name)

    def join(self, sponsor: Station) -> Station:
        """Invite the next spare station at `sponsor`, start its join, and return it. `start` runs it afterwards."""
        station = self.spares.pop(0)
        self.stations.append(station)
        station.join(station_command("invite", sponsor.directory))
        return station

    def enrol(self, names: Sequence[str]) -> None:
        """Enrol hosts at the stations in turn, fill in `credentials`, and wait until running stations know them."""
        self.wait_linked()  # a station that has just started enrols nobody until its peers have answered
        for i, name in enumerate(names):
            self._enrol(self.stations[i % len(self.stations)], name)
        self._wait_hosts_replicated()

    def _enrol(self, enrolling: Station, name: str) -> None:
        file = self.home / "hosts" / f"{name}.toml"
        station_command("hosts", "enrol", enrolling.directory, name, "--out", file)
        self.credentials[name] = file
        if self.relay is None:
            return
        text = file.read_text()
        routes = {}
        for station in (*self.stations, *self.spares):
            proxy = self.host_proxies[name, station.id] = self.relay.proxy(station.hosts)
            if station in self.stations:
                text = replace_endpoint(text, station.hosts, proxy.endpoint)
            routes[station.hosts] = proxy.endpoint
        file.write_text(text)
        file.with_suffix(".routes").write_text(json.dumps(routes))

    def _wait_hosts_replicated(self) -> None:
        """Wait until every running station knows the hosts that any running station knows."""
        running = [station for station in self.stations if station.running]
        if len(running) > 1:
            known = [station.names("hosts") for station in running]
            everyone = set().union(*known)
            for station, names in zip(running, known, strict=True):
                if names != everyone:
                    station.wait_names("hosts", everyone)

    def wait_topics(self, names: Iterable[str]) -> None:
        """Wait until all stations know these topics. Raises CommandFailed on timeout."""
        wanted = set(names)
        for station in self.stations:
            station.wait_names("topics", wanted)

    def start(self) -> None:
        """Start all members that are not running, and wait until they answer and know each other's hosts."""
        started = [station for station in self.members if station.has_joined(READY_S_MAX) and not station.running]
        for station in started:
            station.start()
        for station in self.members:
            station.wait_ready()
        if started:
            self._wait_hosts_replicated()

    def wait_linked(self) -> None:
        """Wait until the running stations are linked to each other. Raises CommandFailed on timeout."""
        running = {station.id: station for station in self.members if station.running}

        def linked() -> bool:
            return all(running.keys() - {id} <= station.linked_peers() for id, station in running.items())

        wait_for(linked, "the stations to link")

    def wait_serving(self) -> None:
        """Wait until all members accept hosts. Raises CommandFailed on timeout."""
        for station in self.members:
            wait_for(station.serves, f"{station.id} to accept hosts")

    def close(self) -> None:
        """End all processes, including frozen ones, and wait for them."""
        for station in self.stations:
            station.signal(signal.SIGCONT)
            station.signal(signal.SIGTERM)
        for station in self.stations:
            station.close()


def replace_endpoint(text: str, old: str, new: str) -> str:
    """Return TOML `text` with the endpoint `old` replaced by `new`. Raises CommandFailed if `old` is not in it."""
    if f'"{old}"' not in text:
        raise CommandFailed(f"expected {old} in:\n{text}")
    return text.replace(f'"{old}"', f'"{new}"')
