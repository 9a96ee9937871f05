"""Two ways to run the stations and hosts of a directory: stepped in this thread, or as processes in real time."""

from __future__ import annotations

import os
import signal
import time
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from unittest.mock import patch

from roamcast.mh_agent import Agent
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.mss_station.errors import StoreUnusable
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.control import ControlConnection, ControlError
from roamcast.mss_station.testing.fork_server import Forked
from roamcast.mss_station.testing.local_station import fork_command
from roamcast.mss_station.testing.waiting import TIMEOUT_S, poll
from tests.unit.costs.stepped import SteppedAgent, SteppedStation, VirtualClock

VICTIM = "s1"
"""The station whose store is damaged."""
ROUNDS_MAX = 4_000
"""The rounds after which a stepped wait fails. They make more than a minute of virtual time."""


class Stalled(Exception):
    """The stations run, but something that must happen does not."""


class NoStation(Exception):
    """The only station has stopped."""


class Stage(ABC):
    """The running stations and the open agents of the group in `home`."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.stations: dict = {}
        self.agents: dict[str, Agent] = {}
        self.events: dict[str, list] = defaultdict(list)
        """The events that each host's application has received."""
        self.idle: set[str] = set()
        """The hosts whose applications take no events."""
        self.stop_reason: str | None = None
        """The error with which the victim has stopped."""
        self._parts: dict[str, ExitStack] = defaultdict(ExitStack)

    @abstractmethod
    def start(self, station: str) -> None:
        """Start a station."""

    @abstractmethod
    def open(self, host: str) -> Agent:
        """Open a host's agent."""

    @abstractmethod
    def wait(self, condition: Callable[[], object], what: str) -> None:
        """Run until the condition holds. Raises Stalled or NoStation."""

    @abstractmethod
    def collect(self) -> None:
        """Give the stations the occasion to archive and trim."""

    def end(self, *names: str) -> None:
        """Stop stations, or close agents."""
        for name in names:
            self.stations.pop(name, None)
            self.agents.pop(name, None)
            self._parts.pop(name).close()

    def close(self) -> None:
        with ExitStack() as stack:
            for name in self._parts:
                stack.callback(self.end, name)

    def _credential(self, host: str) -> Path:
        return self.home / "hosts" / f"{host}.toml"

    def _take_events(self) -> None:
        for host, agent in self.agents.items():
            while host not in self.idle and (events := agent.receive_many(1_000, timeout=0)):
                self.events[host] += events
                agent.ack(events)


@contextmanager
def virtual_time(wall: int) -> Iterator[VirtualClock]:
    """Put all stations, commands and agents of this process on one clock that starts at `wall`, and skip file syncs."""
    clock = VirtualClock()
    lead = wall - clock.elapsed
    clock.wall = lambda: lead + clock.elapsed
    with (
        patch.object(Clock, "wall", staticmethod(clock.wall)),
        patch.multiple("roamcast.mh_agent.clock", now=clock.now, wall=clock.wall),
        patch.multiple(os, fsync=os.fstat, fdatasync=os.fstat, create=True),
    ):
        yield clock


class SteppedStage(Stage):
    """Whole stations and agents, with their files and sockets, that take turns on a virtual clock."""

    def __init__(self, home: Path, clock: VirtualClock) -> None:
        super().__init__(home)
        self.writes: set[str] = set()
        """The kinds of writes that the victim has committed."""
        self._clock = clock
        self._stepped: dict[str, SteppedAgent] = {}

    def start(self, station: str) -> None:
        with self._noting_stop(station):
            stepped = SteppedStation(self._parts[station], self.home / station, self._clock, alone=False)
            self.stations[station] = stepped
            if station == VICTIM:
                stepped.engine.on_commit(lambda writes: self.writes.update(type(each).__name__ for each in writes))

    def open(self, host: str) -> Agent:
        self._stepped[host] = SteppedAgent(self._parts[host], self._credential(host))
        self.agents[host] = self._stepped[host].agent
        return self.agents[host]

    def wait(self, condition: Callable[[], object], what: str) -> None:
        for count in range(ROUNDS_MAX):
            if not self.stations:
                raise NoStation
            if condition():
                return
            self._round(min(1 + count, 20) * MS)
            if count > 20:
                time.sleep(0.002)  # libzmq's threads work in real time
        raise Stalled(what)

    def collect(self) -> None:
        for _ in range(6):
            for duration in (5 * SECOND // 2, MS, MS):
                self._round(duration)

    def _round(self, duration: int) -> None:
        self._clock.elapsed += duration
        for name, station in list(self.stations.items()):
            with self._noting_stop(name):
                station.step()
        self._step_agents()

    def _step_agents(self) -> None:
        time.sleep(0.0001)
        for host in self.agents:
            self._stepped[host].step()
        self._take_events()

    @contextmanager
    def _noting_stop(self, station: str) -> Iterator[None]:
        try:
            yield
        except StoreUnusable as error:
            if station != VICTIM:
                raise
            self.stop_reason = str(error)
            for _ in range(10):  # the frames that it has sent must be judged, and closing its socket may drop them
                self._step_agents()
            self.end(station)


class ProcessStage(Stage):
    """Processes of `mss-station run`, and agents with their own threads."""

    def start(self, station: str) -> None:
        with self._log(station).open("wb") as log:
            process = self.stations[station] = fork_command(["run", str(self.home / station)], log, os.environ)
        self._parts[station].callback(self._stop, station, process)
        self.wait(lambda: station not in self.stations or self._listens(station), f"the start of {station}")

    def open(self, host: str) -> Agent:
        agent = self.agents[host] = Agent(self._credential(host))
        self._parts[host].callback(agent.close, 0)
        return agent

    def wait(self, condition: Callable[[], object], what: str) -> None:
        def holds() -> object:
            self.end(*[name for name, process in self.stations.items() if process.poll() is not None])
            self._take_events()
            if not self.stations:
                raise NoStation
            return condition()

        if not poll(holds):
            raise Stalled(what)

    def collect(self) -> None:
        """Leave it to the stations' own timers."""

    def _log(self, station: str) -> Path:
        return self.home / f"{station}.log"

    def _listens(self, station: str) -> bool:
        with suppress(ControlError), closing(ControlConnection(self.home / station)):
            return True
        return False

    def _stop(self, station: str, process: Forked) -> None:
        process.send_signal(signal.SIGTERM)
        try:
            code = process.wait(TIMEOUT_S)
        finally:
            process.kill()
        if code:
            output = self._log(station).read_text(errors="replace")
            assert station == VICTIM, output
            assert "Traceback" not in output, output
            self.stop_reason = output.partition("stopped: ")[2]
