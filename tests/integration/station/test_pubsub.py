"""Broadcasts by PUB/SUB on real sockets: subscribers, the unicast fallback, and outsiders."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest
import zmq

from examples.support.ports import free_port
from roamcast.middleware.model.rows import Kind, Row
from roamcast.middleware.model.settings import DAY
from roamcast.middleware.model.station_frames import DataBatch, Nack
from roamcast.middleware.peer_link.publication import EVERYBODY, Publication
from roamcast.mss_station.net import pubsub
from roamcast.mss_station.net.pubsub import SocketSelector
from roamcast.transport.identity.curve import generate
from roamcast.transport.sockets.context import new_context
from roamcast.transport.sockets.pubsub import bind_publisher, connect_subscriber, prefix
from roamcast.transport.wire.peer import encode_peer
from tests.support.peer_ports import Rig, introduce


def rows(n: int) -> bytes:
    row = Row(1, n, (), 1, Kind.BROADCAST, 1, 1, 1, (1, 1), 0, b"x", 1)
    return encode_peer(DataBatch(1, (row,)))


class World:
    """A set of rigs that are run together until a condition holds."""

    def __init__(self) -> None:
        self.rigs: list[Rig] = []

    def make(self, slot: int, **options: Any) -> Rig:
        self.rigs.append(Rig(slot, **options))
        return self.rigs[-1]

    def until(self, condition: Callable[[], Any], timeout_s: float = 15.0) -> None:
        end = time.monotonic() + timeout_s
        while not condition():
            for rig in self.rigs:
                rig.turn(2)
            assert time.monotonic() < end

    def linked(self, *rigs: Rig) -> None:
        introduce(*rigs)
        self.until(lambda: all(link["linked"] for rig in rigs for link in rig.links.status(0)))

    def subscribed(self, *rigs: Rig) -> None:
        self.until(lambda: all(len(set(rig.pubsub.status()[1])) == len(rigs) - 1 for rig in rigs))

    def end(self, rig: Rig) -> None:
        self.rigs.remove(rig)
        rig.close()


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    monkeypatch.setattr(pubsub, "ROUND_TRIP_MAX", DAY)  # a pause of the process must not pass for a slow link
    made = World()
    yield made
    for rig in made.rigs:
        rig.close()


def publication(rig: Rig) -> Publication:
    found = rig.pubsub._publication
    assert found is not None
    return found


def counted(rig: Rig, name: str) -> int:
    return rig.metrics.counters.get(name, 0)


def numbers(rig: Rig) -> list[int]:
    return [row.n for _, frame in rig.fed for row in frame.rows]


def test_a_frame_is_published_once_for_all_subscribers(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    one, two, three = (world.make(slot) for slot in (1, 2, 3))
    with monkeypatch.context() as patch:
        for rig in (two, three):
            patch.setattr(rig, "maintain", lambda: None)  # it does not subscribe yet
        world.linked(one, two, three)
        one.port.broadcast(rows(1))
    world.until(lambda: two.fed and three.fed)
    assert counted(one, "published") == 0, "no subscription is confirmed yet"
    world.subscribed(one, two, three)
    assert one.pubsub.status()[1:] == ({2, 3}, {2, 3})
    one.port.broadcast(rows(2))
    world.until(lambda: numbers(two) == numbers(three) == [1, 2])
    assert counted(one, "published") == 1 and counted(two, "heard_published") == counted(three, "heard_published") == 1


def test_an_idle_audience_gets_a_heartbeat(world: World) -> None:
    one, two = (world.make(slot) for slot in (1, 2))
    world.linked(one, two)
    world.subscribed(one, two)
    world.rigs.remove(two)  # stop reading its sockets
    subscription = two.pubsub._peers[1].subscription
    assert subscription is not None

    def lengths_so_far() -> list[int]:
        """Publish a marker, and return the lengths of the frames that arrive before it."""
        one.port.broadcast(b"marker")
        lengths = []
        while True:
            assert subscription.socket.poll(15_000)
            if (data := subscription.socket.recv()).endswith(b"marker"):
                return lengths
            lengths.append(len(data))

    lengths_so_far()
    one.maintain()  # ends the interval of the marker
    for frames in (0, 2, 0):
        for n in range(frames):
            one.port.broadcast(rows(n + 1))
        one.maintain()
    beat, frame = len(prefix(0, 0)), len(prefix(0, 0)) + len(rows(1))
    assert lengths_so_far() == [beat, frame, frame, beat]
    two.close()


def test_a_small_audience_gets_unicast_and_a_larger_one_its_own_subscription(world: World) -> None:
    one, two, three, four = everybody = [world.make(slot, threshold=1) for slot in (1, 2, 3, 4)]
    world.linked(*everybody)
    world.subscribed(*everybody)
    one.port.broadcast(rows(1), (2,))
    one.port.broadcast(rows(2), (2, 3))
    world.until(lambda: numbers(two) == [1, 2] and numbers(three) == [2])
    number = publication(one).number((2, 3))
    world.until(lambda: {2, 3} == set(publication(one).receivers(number)))
    assert counted(one, "published") == 0
    one.port.broadcast(rows(3), (2, 3))
    one.port.broadcast(rows(4))
    world.until(lambda: numbers(two)[2:] == numbers(three)[1:] == [3, 4] and numbers(four) == [4])
    assert counted(one, "published") == 2 and counted(three, "heard_published") == 2
    one.port.broadcast(rows(5), (2,))
    assert publication(one).numbers() == [EVERYBODY, number], "there is no audience of one"


def test_publishing_follows_the_threshold_at_once(world: World) -> None:
    one, two = (world.make(slot, threshold=1) for slot in (1, 2))
    world.linked(one, two)
    assert one.pubsub.status()[0] is None
    for rig in (one, two):
        rig.threshold = 0
    world.subscribed(one, two)
    one.threshold = 1
    one.pubsub.update_publisher()
    one.port.broadcast(rows(1))
    world.until(lambda: numbers(two) == [1])
    assert counted(two, "heard_published") == 0


def test_a_subscriber_that_gets_no_heartbeat_falls_back_to_unicast(world: World) -> None:
    one, two = (world.make(slot) for slot in (1, 2))
    world.linked(one, two)
    world.subscribed(one, two)
    one.maintain = lambda: None  # type: ignore[method-assign]  # no beat any more
    world.until(lambda: not one.pubsub.status()[1])
    asked = [frame.want for slot, frame in one.fed if slot == 2]
    assert asked == [(1,)], "the core is asked for full CLAIMS, because some may have been missed"
    one.port.broadcast(rows(1))
    world.until(lambda: any(isinstance(frame, DataBatch) for _, frame in two.fed))
    assert counted(one, "published") == 0


def test_a_blocked_port_falls_back_to_unicast(world: World, closed_endpoint: str) -> None:
    one, two = (world.make(slot) for slot in (1, 2))
    publish = one.pubsub._sockets.subscribe
    one.pubsub._sockets.subscribe = lambda endpoint, key, offer: publish(closed_endpoint, key, offer)  # type: ignore[method-assign]
    two.pubsub._sockets.bind = lambda: (two.context.socket(zmq.PUB), 1)  # type: ignore[method-assign]
    world.linked(one, two)
    world.until(lambda: two.pubsub.status()[2] == {1})
    two.port.broadcast(rows(1))
    world.until(lambda: one.fed)
    assert two.pubsub.status() == (1, frozenset(), {1}) and counted(two, "published") == 0


def test_a_killed_publisher_comes_back_with_another_token(world: World) -> None:
    one, two = world.make(1, endpoint=f"tcp://127.0.0.1:{free_port()}"), world.make(2)
    world.linked(one, two)
    world.subscribed(one, two)
    token, keys, endpoint = publication(one).token, one.keys, one.endpoint
    world.end(one)
    again = world.make(1, keys=keys, starts=2, endpoint=endpoint)
    again.meet({2: (two.endpoint, two.keys.public)})
    world.until(lambda: two.links.status(0)[0]["starts"] == 2)
    assert not two.pubsub.status()[2], "frames of the earlier boot are ignored"
    world.until(lambda: again.pubsub.status()[1] == {2} and two.pubsub.status()[2] == {1})
    assert publication(again).token != token
    again.port.broadcast(rows(7))
    world.until(lambda: numbers(two) == [7])
    assert counted(two, "heard_published") == 1


def test_a_killed_subscriber_is_sent_all_as_soon_as_it_is_back(world: World) -> None:
    one, two = world.make(1), world.make(2, endpoint=f"tcp://127.0.0.1:{free_port()}")
    world.linked(one, two)
    world.subscribed(one, two)
    keys, endpoint = two.keys, two.endpoint
    world.end(two)
    again = world.make(2, keys=keys, starts=2, endpoint=endpoint)
    again.meet({1: (one.endpoint, one.keys.public)})
    world.until(lambda: one.links.status(0)[0]["starts"] == 2 and one.links.is_linked(2) and again.links.is_linked(1))
    one.port.broadcast(rows(1))
    world.until(lambda: numbers(again) == [1])  # a rig retransmits nothing


def test_frames_published_by_an_earlier_boot_are_ignored(world: World) -> None:
    one, two = (world.make(slot) for slot in (1, 2))
    world.linked(one, two)
    world.subscribed(one, two)
    two.pubsub.peer_restarted(1)
    one.port.broadcast(rows(1))
    two_sees = two.pubsub._peers[1]
    world.until(lambda: counted(two, "published_without_link") or two_sees.subscription is None)
    assert numbers(two) == []
    one.pubsub.peer_reconnected(2)
    world.until(lambda: two.pubsub.status()[2] == {1})
    one.port.broadcast(rows(2))
    world.until(lambda: 2 in numbers(two))
    assert numbers(two) == [2]


def test_a_link_probe_keeps_the_subscription(world: World) -> None:
    one, two = (world.make(slot) for slot in (1, 2))
    world.linked(one, two)
    world.subscribed(one, two)
    asked = two.links._peers[1]
    asked.due = 0
    world.until(lambda: asked.due and not asked.unanswered)
    assert set(one.pubsub.status()[1]) == {2}


def test_published_frames_are_ignored_without_the_link(world: World) -> None:
    one, two = (world.make(slot) for slot in (1, 2))
    world.linked(one, two)
    world.subscribed(one, two)
    two.links.disconnected(1)
    one.port.broadcast(rows(1))
    world.until(lambda: counted(two, "published_without_link"))
    assert two.fed == []


def test_only_entries_and_claims_are_accepted_from_a_publisher(world: World) -> None:
    one, two = (world.make(slot) for slot in (1, 2))
    world.linked(one, two)
    world.subscribed(one, two)
    one.port.broadcast(encode_peer(Nack(1, 1, 1)))
    one.port.broadcast(b"\xff")
    world.until(lambda: counted(two, "reject.peer.published") and counted(two, "reject.peer.bad-frame"))
    assert two.fed == []


def test_frames_beyond_the_limit_of_one_turn_all_arrive(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """The selector is edge-triggered, so a socket with input left must be remembered."""
    one, two = (world.make(slot) for slot in (1, 2))
    world.linked(one, two)
    world.subscribed(one, two)
    many = 200
    monkeypatch.setattr(pubsub, "FRAMES_MAX", 3)
    for n in range(1, many + 1):
        one.port.broadcast(rows(n))
    two.maintain = lambda: None  # type: ignore[method-assign]
    world.until(lambda: len(two.fed) == many)
    assert numbers(two) == list(range(1, many + 1))


@pytest.mark.parametrize("who", ["stranger", "member under another station's key", "former member"])
def test_outsiders_get_nothing(world: World, who: str) -> None:
    one, two, three = (world.make(slot) for slot in (1, 2, 3))
    world.linked(one, two, three)
    world.subscribed(one, two, three)
    made = publication(one)
    keys = generate() if who == "stranger" else three.keys
    asked = two.keys.public if who.startswith("member") else one.keys.public
    context = new_context()
    spy = connect_subscriber(context, f"tcp://127.0.0.1:{made.port}", keys, asked, made.token, [EVERYBODY])
    spy.setsockopt(zmq.SUBSCRIBE, b"")
    if who == "former member":
        world.until(lambda: spy.poll(0))
        one.leave(three.keys.public)
        assert publication(one) is not made
    for n in range(1, 20):
        one.port.broadcast(rows(n))
        for rig in world.rigs:
            rig.turn(5)
    world.until(lambda: 19 in numbers(two))
    while spy.poll(100):
        assert who == "former member" and spy.recv() == prefix(made.token, EVERYBODY), "only its earlier heartbeats"
    context.destroy(0)


def test_a_publisher_without_authentication_serves_nobody() -> None:
    context, keys = new_context(), generate()
    socket, port = bind_publisher(context, ["tcp://127.0.0.1:*"], keys)
    spy = connect_subscriber(context, f"tcp://127.0.0.1:{port}", generate(), keys.public, 1, [EVERYBODY])
    for _ in range(20):
        socket.send(prefix(1, EVERYBODY))
        assert spy.poll(20) == 0
    context.destroy(0)


def test_a_withdrawn_key_is_disconnected(world: World) -> None:
    one, two = (world.make(slot) for slot in (1, 2))
    world.linked(one, two)
    world.subscribed(one, two)
    token, new = publication(one).token, generate()
    one.members = {new.public: 2}
    two.rekey(new)
    one.pubsub.update_publisher()
    assert publication(one).token != token and not one.pubsub.status()[1]


def test_a_port_in_use_is_logged_and_unicast_is_used(world: World, caplog: pytest.LogCaptureFixture) -> None:
    context = new_context()
    taken, port = bind_publisher(context, [f"tcp://127.0.0.1:{free_port()}"], generate())
    one, two = (world.make(slot, publish_port=port if slot == 1 else None) for slot in (1, 2))
    world.linked(one, two)
    world.until(lambda: "cannot_publish" in caplog.text)
    one.port.broadcast(rows(1))
    world.until(lambda: numbers(two) == [1])
    taken.close(0)
    world.until(lambda: one.pubsub.status()[:2] == (port, {2}))
    context.destroy(0)


def test_many_sockets_share_one_descriptor(world: World) -> None:
    """A heartbeat is a bare prefix. A removed socket is not read again."""
    context = new_context()
    pub, sub = context.socket(zmq.PUB), context.socket(zmq.SUB)
    port = pub.bind_to_random_port("tcp://127.0.0.1")
    sub.setsockopt(zmq.SUBSCRIBE, prefix(1, 0))
    sub.connect(f"tcp://127.0.0.1:{port}")
    read: list[bytes] = []

    def drain(tag: str) -> bool:
        try:
            read.append(sub.recv(zmq.NOBLOCK))
        except zmq.Again:
            return True
        return False

    many = SocketSelector()
    many.add(sub, "sub")
    poller = zmq.Poller()
    poller.register(many.descriptor, zmq.POLLIN)
    end = time.monotonic() + 10
    while not read:
        pub.send(prefix(1, 0))
        if poller.poll(20):
            many.read(drain)
        assert time.monotonic() < end
    for _ in range(5):
        pub.send(prefix(1, 0))
    count = len(read) + 5
    while len(read) < count:
        assert poller.poll(5_000)
        many.read(drain)
    many.remove(sub)
    many.read(drain)  # consume the wakeup for the unfinished socket
    pub.send(prefix(1, 0))
    assert poller.poll(50) == [] and len(read) == count
    many.close()
    context.destroy(0)
