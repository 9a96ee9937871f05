"""The live step: its size beside other work, and its division between peers and hosts."""

from __future__ import annotations

from typing import Any

import pytest

from roamcast.middleware.model.host_frames import LiveData
from roamcast.middleware.model.live_past import NOTHING
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import Settings
from roamcast.middleware.model.station_frames import LINK_VERSION, Link, LiveCast
from roamcast.middleware.peer_link.core import Links
from roamcast.middleware.peer_link.effects import Identity, Member
from roamcast.mss_station.net.hosts import HostPort
from roamcast.mss_station.net.live_budget import MESSAGE_COST, SLICE
from roamcast.mss_station.runtime.live_step import DURABLE_TRAFFIC_FOR, PEER_TURNS, LiveStep
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.wire.host import encode_up
from roamcast.transport.wire.peer import encode_peer
from tests.support.peer_ports import make_peer_port
from tests.unit.mss_station.host_rig import A

PER_SLICE = SLICE // MESSAGE_COST
DATA = encode_up(LiveData(1, 0, None, False, 500_000, b"here"))
CAST = encode_peer(LiveCast(9, 5, NOTHING, (), 5, 1, 7, Kind.BROADCAST, 0, b"here"))


class Station:
    """A live step on fake sockets, with the host ann and the linked peer 2."""

    def __init__(self, router: Any, connection: tuple[Any, Any]) -> None:
        self.router = router
        metrics = Metrics()
        links = Links(Identity("g", "s1", 1, 1, 1, 1), [Member(2, "s2", 2)], {}, lambda slot: 9, False)
        self.peers = make_peer_port(router, links, metrics)
        self.peers.add(2, *connection)
        connection[0].arrive(encode_peer(Link(LINK_VERSION, "g", "s2", 2, 2, 1, 1, 9, 0, 0, 0)))
        self.peers.drain_dealer(2, 0, 0, lambda slot, frame: None)
        self.hosts = HostPort(router, Settings(), metrics, {"ann": 11}.get, lambda *ban: None, self.peers.live.budget)
        self.step = LiveStep(self.hosts, self.peers)

    def read(self, count: int, limit: int = 1_000) -> None:
        """Let `count` messages of the host arrive, and read up to `limit`."""
        for _ in range(count):
            self.router.arrive(A, "host:ann", DATA)
        self.hosts.drain(limit, 0, lambda *fed: None)

    def run(self, *, is_idle: bool = True) -> str:
        """Run one step, and return a letter for each message that it feeds: h from the host, p from the peer."""
        fed: list[str] = []
        self.step.run(0, lambda *_: fed.append("h"), lambda *_: fed.append("p"), is_idle=is_idle)
        return "".join(fed)


@pytest.fixture
def station(router: Any, make_connection: Any) -> Station:
    return Station(router, make_connection())


def test_an_idle_station_works_off_a_burst_without_a_pause(station: Station) -> None:
    station.read(500)
    slices = []
    while station.step.next_deadline() == 0:
        slices.append(len(station.run()))
    assert (sum(slices), max(slices), station.step.next_deadline()) == (500, PER_SLICE, None)


def test_a_flood_yields_to_other_work_and_to_unread_frames(station: Station) -> None:
    station.read(100)
    assert station.run() == "h" * PER_SLICE
    assert station.run(is_idle=False) == ""
    station.read(65, limit=64)
    assert station.run() == ""
    assert station.run() == "h" * PER_SLICE


def test_a_few_messages_share_a_tick_with_other_work(station: Station) -> None:
    station.read(3)
    assert station.run(is_idle=False) == "hhh"


def test_neither_peers_nor_hosts_starve_the_others(station: Station) -> None:
    station.read(100)
    for _ in range(100):
        station.peers.live.receive_cast(2, CAST)
    assert (station.run() + station.run()).startswith(("p" * PEER_TURNS + "h") * 6)


def test_the_processor_is_offered_only_in_a_flood_amid_durable_traffic(
    station: Station, monkeypatch: pytest.MonkeyPatch
) -> None:
    offers: list[int] = []
    monkeypatch.setattr("os.sched_yield", lambda: offers.append(now))
    for now, arrivals, has_committed in ((0, 0, True), (1, 5, False), (DURABLE_TRAFFIC_FOR, 0, False)):
        station.read(arrivals)
        station.step.tick_ended(now, has_committed=has_committed)
    assert offers == [1]
