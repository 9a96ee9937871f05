"""A message and a ping stay within their budgets in a group of three stations."""

import time
from collections import defaultdict
from contextlib import ExitStack, closing

import pytest

from roamcast.middleware.model.settings import MS
from roamcast.mss_station.errors import StoreUnwritable
from roamcast.mss_station.testing import LocalGroup
from tests.unit.costs.budgets import check
from tests.unit.costs.meter import Meter
from tests.unit.costs.stepped import PATIENCE_S, SteppedAgent, SteppedStation

WARM_UP = 3
"""Rounds that fill the caches, and read the frames that were under way."""
ROUNDS = 10


class Three:
    """Three linked stations. The sender is attached at the first, and the receiver at the second."""

    def __init__(self, stack, group, clock):
        self.stations = [SteppedStation(stack, each.directory, clock, alone=False) for each in group.stations]
        self.origin, *self.peers = self.stations
        self._clock = clock
        self.run_until(lambda: all(self._is_ready(each.engine) for each in self.stations))
        self.ada, self.bob = (SteppedAgent(stack, group.credentials[host]) for host in ("ada", "bob"))
        for host in (self.ada, self.bob):
            self._exchange(host)

    @staticmethod
    def _is_ready(engine):
        return engine.is_linked and len(engine.core.peer_views) == 2

    def _exchange(self, host):
        receipt = host.agent.send("bob", b"first")
        self.run_until(lambda: receipt.state == "stored" and not self.ada.awaits_pong, self.ada, self.bob)

    def run_until(self, condition, *hosts):
        end = time.monotonic() + PATIENCE_S
        while not condition():
            assert time.monotonic() < end
            self._clock.elapsed += MS
            for station in self.stations:
                station.engine.peers.socket.poll(1)
                station.step()
            for host in hosts:
                host.step()


@pytest.fixture
def three(tmp_path, clock, meter):
    with closing(LocalGroup(3, directory=tmp_path, proxies=False)) as group:
        group.enrol("ada", "s1")
        group.enrol("bob", "s2")
        with ExitStack() as stack:
            yield Three(stack, group, clock)


def exchange(three, meters):
    """Pass one message through the group. The clock stands still, so no timer runs."""

    def step_until(name, station, wait, condition):
        while not condition():
            wait()
            with meters[name].counting():
                station.step()

    origin, fifo = three.origin, three.origin.engine.core.station.fifo
    receipt, n = three.ada.agent.send("bob", bytes(128)), fifo.sent + 1
    step_until("its origin", origin, origin.await_frame, lambda: fifo.sent >= n)
    for peer, name in zip(three.peers, ("a peer with its recipient", "the other peer"), strict=True):
        core = peer.engine.core
        step_until(name, peer, peer.await_peer, lambda core=core: core.station.vector()[fifo.own] >= n)
        step_until("its origin", origin, origin.await_peer, lambda core=core: fifo.copies_at[core.station.own] >= n)
    while receipt.state != "stored":
        three.ada.await_frame()
        three.ada.step()


def test_a_message(three, meter):
    meters = {name: meter.sibling() for name in ("its origin", "a peer with its recipient", "the other peer")}
    for rounds in (WARM_UP, ROUNDS):
        for _ in range(rounds):
            exchange(three, meters)
        costs = {f"three stations: a message, at {name}": each.take(per=rounds) for name, each in meters.items()}
    check(costs)


def test_a_ping(three, meter):
    for rounds in (WARM_UP, ROUNDS):
        for _ in range(rounds):
            three.ada.ping()
            three.origin.await_frame()
            with meter.counting():
                three.origin.step()
            three.ada.await_frame()
            three.ada.step()
            assert not three.ada.awaits_pong
        costs = {"three stations: a ping": meter.take(per=rounds)}
    check(costs)


def test_a_confirmation_needs_two_commits_and_waits_for_no_third(three, monkeypatch):
    def fail(writes):
        raise StoreUnwritable("the disk has failed")

    exchange(three, defaultdict(Meter))
    receipt = three.ada.agent.send("bob", b"x")
    three.origin.await_frame()
    three.origin.step()
    assert not three.ada.has_frame(), "a message was confirmed with one copy"
    three.peers[0].await_peer()
    three.peers[0].step()
    three.origin.await_peer()
    monkeypatch.setattr(three.origin.engine._store, "commit", fail)
    three.origin.step()
    three.ada.await_frame()
    three.ada.step()
    assert (receipt.state, three.origin.engine.committer.state) == ("stored", "closed")
