"""The events of a listening socket wake the loop only while it has no connections, and in a flood."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from roamcast.mss_station.net import monitor_reader
from roamcast.mss_station.net.auth import AuthState
from roamcast.mss_station.net.guard import PortGuard
from roamcast.mss_station.net.monitor_reader import FLOOD_LASTS, READ_INTERVAL, MonitorReader
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.loop import EventLoop
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.identity.curve import generate
from roamcast.transport.sockets.context import new_context
from roamcast.transport.sockets.station import HOSTS, bind_hosts


class Rig(Clock):
    """A port for hosts, and a loop whose polls never wait and whose clock stands still."""

    def __init__(self, stack: ExitStack) -> None:
        self.time, self._stack = 0, stack
        self.loop = EventLoop(self)
        stack.callback(self.loop.close)
        self.loop.add_deadline(lambda: 0)
        context = new_context()
        stack.callback(context.destroy, 0)
        self._listener = stack.enter_context(bind_hosts(context, "tcp://127.0.0.1:*", generate()))
        self.guard = PortGuard(self._listener, HOSTS, lambda _: AuthState.LIMITED, Metrics(), self.now)
        stack.callback(self.guard.close)
        self.reader = MonitorReader(self.loop, [self.guard])
        self.loop.run_once()

    def now(self) -> int:
        return self.time

    def connect(self, count: int = 1) -> None:
        """Open connections, and wait until libzmq has reported them."""
        for _ in range(count):
            client = self._stack.enter_context(socket.create_connection(("127.0.0.1", self._listener.port), 10))
            assert client.recv(1)
        assert self.guard.monitor.socket.poll(10_000)

    def known_after(self, delay: int = 0) -> int:
        self.time += delay
        self.loop.run_once()
        return len(self.guard)


@pytest.fixture
def rig() -> Iterator[Rig]:
    with ExitStack() as stack:
        yield Rig(stack)


def test_the_first_connection_wakes_the_loop_and_later_ones_wait_for_a_reading(rig: Rig) -> None:
    rig.connect()
    assert rig.known_after() == 1
    rig.connect()
    assert (rig.known_after(READ_INTERVAL - 1), rig.known_after(1)) == (1, 2)
    rig.connect()
    rig.reader.read()
    assert len(rig.guard) == 3


def test_events_wake_the_loop_until_a_flood_has_ended(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(monitor_reader, "FLOOD_EVENTS", 10)
    rig.connect(11)
    rig.known_after(READ_INTERVAL)
    rig.connect()
    assert rig.known_after() == 12
    known = rig.known_after(FLOOD_LASTS)
    rig.connect()
    assert rig.known_after() == known
