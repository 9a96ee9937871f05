"""Outgoing connections: replaced when a peer moves, kept when it announces a key, retried when refused."""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from roamcast.middleware.peer_link.core import PROBE, PROBES_MAX, RETRY_MAX, Links
from roamcast.middleware.peer_link.effects import Identity, Member, SendLink
from roamcast.mss_station.net.dialer import PAUSE, SILENCE_MAX, Dialer
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.sockets.monitor import CLOSED, NO_HANDSHAKE, UNKNOWN_KEY, UNREACHABLE, UP, WRONG_KEY
from tests.support.peer_ports import make_peer_port

DALE = StationInfo("dale", 4, "g", 104, "tcp://127.0.0.4:1", "tcp://127.0.0.4:2", "key-1", "")
CREEK = StationInfo("creek", 5, "g", 105, "tcp://127.0.0.5:1", "tcp://127.0.0.5:2", "key-c", "")


class Loop:
    """A fake event loop: a manual clock, and the readers of the polled sockets."""

    def __init__(self) -> None:
        self.time = 0
        self.woken = threading.Event()
        self.watched: dict[Any, Callable[[], object]] = {}
        self.clock = SimpleNamespace(now=lambda: self.time, wall=lambda: self.time)

    def add_reader(self, polled: Any, read: Callable[[], object]) -> None:
        self.watched[polled] = read

    def every_second(self, callback: Callable[[], object]) -> None:
        pass

    def after_poll(self, callback: Callable[[], object]) -> None:
        pass

    def run_timers_soon(self) -> None:
        self.woken.set()

    def remove(self, polled: Any) -> None:
        del self.watched[polled]


class Wires:
    """A dialer that uses this object as its socket factory. `made` lists every connection."""

    def __init__(self, router: Any, make_connection: Callable[[], tuple[Any, Any]], routes: dict[str, str]) -> None:
        self._make = make_connection
        self.loop = Loop()
        links = Links(Identity("g", "hill", 3, 1, 1, 1), [], {}, lambda slot: 0, False)
        metrics = Metrics()
        self.peers = make_peer_port(router, links, metrics)
        self.keys = {"dale": ("key-1",), "creek": ("key-c",)}
        self.made: list[tuple[str, str, Any, Any]] = []
        self.live: list[tuple[str, str, Any]] = []
        self.dialer = Dialer(
            loop=self.loop,
            peers=self.peers,
            feed=lambda slot, frame: None,
            sockets=self,
            routes=routes,
            seen={},
            keys_of=lambda id: self.keys[id],
            metrics=metrics,
        )

    def connect(self, endpoint: str, key: str) -> tuple[Any, Any]:
        dealer, monitor = self._make()
        self.made.append((endpoint, key, dealer, monitor))
        return dealer, monitor

    def connect_live(self, endpoint: str, key: str) -> Any:
        self.live.append((endpoint, key, self._make()[0]))
        return self.live[-1][2]

    def report(self, slot: int, what: str) -> None:
        """Report a monitor event on the newest connection."""
        self.made[-1][3].events = [what]
        self.peers.watch_dealer(slot, self.loop.time)

    def link_dale(self) -> None:
        dale = Links(Identity("g", "dale", 4, 104, 1, 1), [Member(3, "hill", 1)], {}, lambda slot: 0, False)
        (answer,) = dale.run_timers(0, 0)
        assert isinstance(answer, SendLink)
        self.peers.links.answered(4, answer.frame, 0, 0)

    def where(self) -> list[tuple[str, str]]:
        return [(endpoint, key) for endpoint, key, _, _ in self.made]

    def closed(self) -> list[bool]:
        assert [made[:2] for made in self.live] == [made[:2] for made in self.made]
        assert [live.closed for *_, live in self.live] == [dealer.closed for _, _, dealer, _ in self.made]
        return [dealer.closed and monitor.closed for _, _, dealer, monitor in self.made]


@pytest.fixture
def make_wires(router: Any, make_connection: Callable[[], tuple[Any, Any]]) -> Callable[..., Wires]:
    return lambda **routes: Wires(router, make_connection, routes)


def test_peers_come_and_go(make_wires: Callable[..., Wires]) -> None:
    wires = make_wires()
    wires.dialer.set_peers([DALE])
    wires.dialer.set_peers([DALE, CREEK])
    assert (
        wires.where() == [("tcp://127.0.0.4:2", "key-1"), ("tcp://127.0.0.5:2", "key-c")]
        and len(wires.loop.watched) == 4
    )
    assert [link["id"] for link in wires.peers.links.status(0)] == ["dale", "creek"]
    wires.dialer.set_peers([CREEK])
    assert wires.closed() == [True, False] and len(wires.loop.watched) == 2
    assert [link["id"] for link in wires.peers.links.status(0)] == ["creek"]
    wires.dialer.close()
    assert wires.closed() == [True, True] and wires.loop.watched == {}


@pytest.mark.parametrize(
    ("event", "handshake", "dialled"),
    [(CLOSED, False, 2), (UNREACHABLE, False, 2), (UNREACHABLE, True, 1), (UP, False, 1), (UNKNOWN_KEY, False, 1)],
)
def test_a_returning_peer_is_redialled_only_during_the_backoff(
    make_wires: Callable[..., Wires], event: str, handshake: bool, dialled: int
) -> None:
    wires = make_wires()
    wires.dialer.set_peers([DALE])
    wires.report(DALE.slot, event)
    assert wires.peers.lost == (set() if event == UP else {DALE.slot})
    if handshake:
        wires.made[-1][3].reason = NO_HANDSHAKE
    wires.peers.returned.add(DALE.slot)
    wires.dialer.redial_returned()
    assert len(wires.made) == dialled and not wires.peers.returned


def test_a_peer_that_has_moved_is_redialled(make_wires: Callable[..., Wires]) -> None:
    wires = make_wires()
    wires.dialer.set_peers([DALE, CREEK])
    wires.dialer.set_peers([replace(DALE, stations="tcp://127.0.0.6:2"), CREEK])
    assert wires.where()[2:] == [("tcp://127.0.0.6:2", "key-1")] and wires.closed() == [True, False, False]


def test_another_station_in_the_same_slot_is_redialled(make_wires: Callable[..., Wires]) -> None:
    wires = make_wires()
    wires.dialer.set_peers([DALE])
    wires.keys["glen"] = ("key-1",)
    wires.dialer.set_peers([replace(DALE, id="glen")])
    assert len(wires.made) == 2 and wires.closed() == [True, False]


def test_an_announced_key_breaks_no_link(make_wires: Callable[..., Wires]) -> None:
    wires = make_wires()
    wires.dialer.set_peers([DALE])
    wires.keys["dale"] = ("key-2", "key-1")
    wires.dialer.set_peers([replace(DALE, key="key-2")])
    wires.report(4, UP)
    wires.loop.time = 10 * PAUSE
    wires.dialer.retry()
    assert len(wires.made) == 1
    wires.keys["dale"] = ("key-2",)
    wires.dialer.set_peers([replace(DALE, key="key-2")])
    assert wires.where()[1:] == [("tcp://127.0.0.4:2", "key-2")]


def test_a_peer_under_another_key_is_tried_with_its_other_keys(make_wires: Callable[..., Wires]) -> None:
    wires = make_wires()
    wires.keys["dale"] = ("key-2", "key-1")
    wires.dialer.set_peers([replace(DALE, key="key-2")])
    for _ in range(2):
        wires.report(4, WRONG_KEY)
        wires.loop.time += PAUSE
        wires.dialer.retry()
    assert [key for _, key in wires.where()] == ["key-2", "key-1", "key-2"]


def test_a_linked_peer_that_stops_answering_is_redialled(make_wires: Callable[..., Wires]) -> None:
    wires = make_wires()
    wires.dialer.set_peers([DALE])
    wires.report(4, UP)
    wires.link_dale()
    for i in range(1, PROBES_MAX + 2):
        wires.dialer.retry()
        assert len(wires.made) == 1 and wires.peers.links.is_linked(4)
        wires.peers.run_timers(i * PROBE, 0)
    wires.dialer.retry()
    assert wires.where() == [("tcp://127.0.0.4:2", "key-1")] * 2 and wires.closed() == [True, False]
    wires.dialer.retry()
    assert len(wires.made) == 2


@pytest.mark.parametrize("activity", ["event", "reply"])
def test_an_unlinked_connection_is_kept_while_it_is_active(make_wires: Callable[..., Wires], activity: str) -> None:
    wires = make_wires()
    wires.dialer.set_peers([DALE])
    *_, dealer, monitor = wires.made[0]
    for _ in range(3):
        wires.loop.time += RETRY_MAX
        wires.dialer.retry()
        wires.loop.watched[dealer if activity == "reply" else monitor.socket]()
    assert wires.closed() == [False]
    wires.loop.time += SILENCE_MAX
    wires.dialer.retry()
    assert wires.closed() == [True, False]


def test_a_live_connection_must_accept_one_frame_after_each_new_link(make_wires: Callable[..., Wires]) -> None:
    wires = make_wires()
    wires.dialer.set_peers([DALE])

    def wait() -> None:
        wires.loop.time += SILENCE_MAX
        wires.dialer.retry()

    wires.link_dale()
    wait()
    wires.peers.live.broadcast(b"frame", PAUSE)
    wait()
    wait()
    assert len(wires.live) == 1

    monitor = wires.made[0][3]
    monitor.events = [CLOSED, UP]
    wires.loop.watched[monitor.socket]()
    wires.link_dale()
    wait()
    wait()
    assert [live.closed for *_, live in wires.live] == [True, False]
    assert len(wires.made) == 1


def test_a_refusing_peer_is_redialled_and_an_unreachable_one_is_left_to_libzmq(
    make_wires: Callable[..., Wires],
) -> None:
    """libzmq connects again by itself, but never after its key was refused."""
    wires = make_wires()
    wires.dialer.set_peers([DALE])
    wires.report(4, UNREACHABLE)
    wires.loop.time = PAUSE
    wires.dialer.retry()
    assert len(wires.made) == 1
    wires.report(4, UNKNOWN_KEY)
    wires.dialer.retry()
    assert len(wires.made) == 2 and wires.closed() == [True, False]
    wires.report(4, UNKNOWN_KEY)
    wires.dialer.retry()
    assert len(wires.made) == 2, "not at once"


def test_every_key_is_tried_at_every_address(make_wires: Callable[..., Wires], dns: Any) -> None:
    dns.records["dale.test"] = ["::1", "127.0.0.1"]
    wires = make_wires(dale="tcp://dale.test:2")
    wires.keys["dale"] = ("key-2", "key-1")
    wires.dialer.set_peers([DALE])
    assert wires.loop.woken.wait(20)
    wires.dialer.retry()
    for _ in range(3):
        wires.report(4, WRONG_KEY)
        wires.loop.time += PAUSE
        wires.dialer.retry()
    assert len(set(wires.where())) == 4


def test_a_local_route_overrides_the_record(make_wires: Callable[..., Wires]) -> None:
    wires = make_wires(dale="tcp://127.0.0.1:7999")
    wires.dialer.set_peers([DALE])
    wires.dialer.set_peers([replace(DALE, stations="tcp://127.0.0.6:2")])
    assert wires.where() == [("tcp://127.0.0.1:7999", "key-1")]
