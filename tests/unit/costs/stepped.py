"""A real station and real agents that work only when the test steps them, in its thread and on a virtual clock."""

from __future__ import annotations

import threading
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from unittest.mock import patch

from roamcast.mh_agent import Agent
from roamcast.mh_agent.driver import Driver
from roamcast.middleware.mobile_host.backlog import BacklogMark
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.mss_station import Station
from roamcast.mss_station.system.clock import Clock

PATIENCE_S = 60
DAY = 86_400 * SECOND
ORIGIN = (Clock().wall() // DAY + 1) * DAY + DAY // 2
"""Tomorrow's noon, because midnight starts a new segment of the delivery log."""


class VirtualClock(Clock):
    """A clock that stands still unless `elapsed` is raised."""

    def __init__(self) -> None:
        self.elapsed = 1_000 * SECOND

    def now(self) -> int:
        return self.elapsed

    def wall(self) -> int:
        return ORIGIN + self.elapsed


class _Idle(Exception):
    """Ends `Engine.run` between two ticks."""


class SteppedStation:
    """A station with its store, delivery log, services and sockets, until `stack` closes."""

    def __init__(self, stack: ExitStack, directory: Path, clock: VirtualClock, *, alone: bool = True) -> None:
        station = stack.enter_context(Station(directory, alone=alone))
        station._clock = self._clock = clock
        self.engine = station._assemble(stack)
        self.engine.loop.add_deadline(lambda: 0)
        self.engine.loop.before_poll(self._before_poll)
        self._has_polled = False

    def await_frame(self) -> None:
        """Wait until a frame from a host can be read."""
        assert self.engine.hosts.socket.poll(1_000 * PATIENCE_S)

    def await_peer(self) -> None:
        """Wait until a frame from a peer can be read."""
        assert self.engine.peers.socket.poll(1_000 * PATIENCE_S)

    def step(self) -> None:
        """Poll once, and finish the tick that this opens."""
        self._has_polled = False
        with suppress(_Idle):
            self.engine.run()

    def _before_poll(self) -> None:
        if self.engine.has_open_tick:
            self._clock.elapsed += MS
        elif self._has_polled:
            raise _Idle
        self._has_polled = True


class SteppedAgent:
    """An agent with its state file, until `stack` closes. Its own thread does nothing but close it."""

    def __init__(self, stack: ExitStack, credential: Path) -> None:
        closing, run = threading.Event(), Driver._run

        def run_when_closing(driver: Driver) -> None:
            closing.wait()
            run(driver)

        with patch.object(Driver, "_run", run_when_closing):
            self.agent = Agent(credential)
        stack.callback(self.agent.close, timeout=0)
        stack.callback(closing.set)
        self._driver = self.agent._driver

    def attach(self, station: SteppedStation) -> None:
        """Step both sides until the session is open and no frame is under way."""
        end = time.monotonic() + PATIENCE_S
        mark = BacklogMark(self._driver.core.session)
        while not (mark.update() and mark.is_acknowledged):
            assert time.monotonic() < end, self.agent.status
            self.ping()
            station.engine.hosts.socket.poll(1)
            station.step()
            self.step()

    def await_frame(self) -> None:
        """Wait until a frame from the station can be read."""
        assert self._driver._link._dealer.poll(1_000 * PATIENCE_S)

    def has_frame(self) -> bool:
        """Return whether a frame from the station arrives within a moment."""
        return bool(self._driver._link._dealer.poll(20))

    @property
    def awaits_pong(self) -> bool:
        """Whether a PING is unanswered."""
        return self._driver.core.session.liveness.awaits_pong

    def ping(self) -> None:
        """Send a PING, unless one is unanswered."""
        self._driver.tick(lambda core: core.probe())

    def acknowledge(self) -> None:
        """Send the ACK that would otherwise follow after `ack_delay`."""
        self._driver.tick(lambda core: core.session.send_ack())

    def step(self) -> None:
        """Run one turn of the agent's thread."""
        self._driver._link.wake()
        self._driver._run_once()
