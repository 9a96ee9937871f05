"""The dispatcher: effects in order, evicted payloads read back, and no frames with holes."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model.effects import (
    Broadcast,
    CloseChannel,
    Deliver,
    GroupEffect,
    Halt,
    HandedOver,
    Notice,
    Persist,
    Reject,
    Renew,
    SendHost,
    SendLive,
    SendPeer,
    SlotGiven,
)
from roamcast.middleware.model.host_frames import Left, LiveMsg, Msg, Pong
from roamcast.middleware.model.live_past import Past
from roamcast.middleware.model.rows import Item, Kind, Row, SpoolItem
from roamcast.middleware.model.settings import Settings
from roamcast.middleware.model.station_frames import (
    LINK_VERSION,
    AdoptPart,
    Body,
    DataBatch,
    Link,
    LiveCast,
    Snapshot,
    SnapshotReq,
    SpoolPart,
)
from roamcast.middleware.model.view import View
from roamcast.middleware.model.writes import LastValue
from roamcast.middleware.peer_link.core import Links
from roamcast.middleware.peer_link.effects import Identity, Member
from roamcast.mss_station.net.hosts import HostPort
from roamcast.mss_station.runtime.dispatch import Dispatcher
from roamcast.mss_station.system.failpoints import KillPoint
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.wire.host import decode_down
from roamcast.transport.wire.host_fast import encode_item
from roamcast.transport.wire.peer import decode_peer, encode_peer
from tests.support.peer_ports import make_peer_port

A, B = b"\0aaaa", b"\0bbbb"


def item(n: int) -> bytes:
    return encode_item(Item(1, n, "ann", 5, n, Kind.BROADCAST, b"body %d" % n))


def row(n: int, *, dropped: bool = False) -> Row:
    return Row(1, n, (), 9, Kind.BROADCAST, 1, 5, n, (1, 0), 0, None if dropped else item(n), len(item(n)), n)


def snapshot_of(rows: tuple[tuple[int, Row], ...], values: tuple[tuple[LastValue, SpoolItem], ...] = ()) -> Snapshot:
    """Return the last part of a snapshot with these (position, entry) pairs and retained messages."""
    placed = tuple((position, 0, (0, one.n), one) for position, one in rows)
    return Snapshot(SnapshotReq(0), SnapshotReq(3), placed, (), (), (), values, True, (0, 2), (), 3, 9, View((1, 2)))


class Bench:
    """A dispatcher on fake sockets. Peer 2 is linked, and `link` adds others. `stored` is the store's contents."""

    def __init__(self, router: Any, connection: tuple[Any, Any]) -> None:
        self.router, (self.dealer, _) = router, connection
        self.metrics = Metrics()
        self.stored = {(1, n): item(n) for n in range(1, 5)}
        members = [Member(slot, f"s{slot}", slot) for slot in (2, 3, 4)]
        links = Links(Identity("g", "s1", 1, 1, 1, 1), members, {}, lambda slot: 9, False)
        self.peers = peers = make_peer_port(router, links, self.metrics)
        self.live = live = peers.live
        self.link(2, connection)
        hosts = HostPort(router, Settings(), self.metrics, {}.get, lambda name, until: None, live.budget)
        self.hosts = hosts
        self.reads: list[int] = []
        self.asked: list[GroupEffect] = []
        self.outputs = Dispatcher(hosts, peers, self.metrics, KillPoint(), self.load)
        for effect_type in (Renew, SlotGiven, HandedOver, Halt):
            self.outputs.on(effect_type, self.asked.append)

    def link(self, slot: int, connection: tuple[Any, Any]) -> None:
        self.peers.add(slot, *connection)
        connection[0].arrive(encode_peer(Link(LINK_VERSION, "g", f"s{slot}", slot, slot, 1, 1, 9, 0, 0, 0)))
        self.peers.drain_dealer(slot, 0, 0, lambda slot, frame: None)

    def load(self, slot: int, n: int) -> bytes | None:
        self.reads.append(n)
        return self.stored.get((slot, n))

    def perform(self, *effects: Any) -> None:
        self.outputs.perform(effects, False)


@pytest.fixture
def bench(router: Any, make_connection: Callable[[], tuple[Any, Any]]) -> Bench:
    return Bench(router, make_connection())


def test_effects_are_performed_in_order(bench: Bench) -> None:
    bench.perform(
        SendHost(A, Pong(1)),
        Persist(()),
        Deliver([A, B], 0, 2, [(1, row(1)), (2, row(2, dropped=True))]),
        SendHost(A, Left()),
        CloseChannel(A, "left"),
        Reject(B, "bad-ack", "no"),
        Notice("info", "something", {"n": 1}),
    )
    sent = [(channel, decode_down(data)) for channel, data in bench.router.sent]
    assert [(channel, type(frame)) for channel, frame in sent] == [(A, Pong), (A, Msg), (B, Msg), (A, Left)]
    message = sent[1][1]
    assert isinstance(message, Msg) and (message.prev, message.last) == (0, 2)
    assert [(position, one.body) for position, one in message.entries] == [(1, b"body 1"), (2, b"body 2")]
    assert A in bench.hosts.dropped
    assert bench.metrics.counters["reject.bad-ack"] == bench.metrics.counters["notice.something"] == 1
    assert bench.metrics.counters["deliveries"] == 4


def test_the_resume_token_fields_reach_the_host(bench: Bench) -> None:
    bench.perform(Deliver([A], 0, 3, [(2, row(2, dropped=True))], ((1, 2, 7), (3, 3, 4)), 99))
    message = decode_down(bench.router.sent[0][1])
    assert isinstance(message, Msg) and (message.skipped, message.clock) == (((1, 2, 7), (3, 3, 4)), 99)


def test_a_pending_message_without_a_payload_is_an_invariant_error(bench: Bench) -> None:
    with pytest.raises(InvariantError):
        bench.perform(Deliver([A], 0, 9, [(9, row(9, dropped=True))]))


def test_rows_to_peers_are_read_back_and_stay_dropped_in_memory(bench: Bench) -> None:
    rows = (row(1), row(2, dropped=True), row(3))
    bench.perform(Broadcast(DataBatch(1, rows)))
    batch = decode_peer(bench.dealer.sent[-1])
    assert isinstance(batch, DataBatch)
    assert [one.item for one in batch.rows] == [item(1), item(2), item(3)]
    assert rows[1].item is None


def test_entries_collected_meanwhile_are_left_out(bench: Bench) -> None:
    del bench.stored[1, 1]
    bench.perform(SendPeer(2, DataBatch(1, (row(1, dropped=True), row(2, dropped=True)))))
    batch = decode_peer(bench.dealer.sent[-1])
    assert isinstance(batch, DataBatch) and [one.n for one in batch.rows] == [2]
    del bench.stored[1, 2]
    bench.perform(SendPeer(2, DataBatch(1, (row(1, dropped=True), row(2, dropped=True)))))
    assert len(bench.dealer.sent) == 1


def test_a_broadcast_is_encoded_once_and_reaches_only_its_audience(
    bench: Bench, make_connection: Callable[[], tuple[Any, Any]], monkeypatch: pytest.MonkeyPatch
) -> None:
    others = {slot: make_connection() for slot in (3, 4)}
    for slot, connection in others.items():
        bench.link(slot, connection)
        bench.live.add(slot, connection[0])
    bench.live.add(2, bench.dealer)
    sent = [bench.dealer.sent, others[3][0].sent, others[4][0].sent]
    encoded: list[Any] = []

    def encode(frame: Any) -> bytes:
        encoded.append(frame)
        return encode_peer(frame)

    monkeypatch.setattr("roamcast.mss_station.runtime.dispatch.encode_peer", encode)
    cast = LiveCast(10**15, 500_000, Past((), 0), (), 300_000, 1 << 32 | 1, 5, Kind.BROADCAST, 0, b"live")
    for frame in (DataBatch(1, (row(1),)), cast):
        before = [len(each) for each in sent]
        for to, reached in ((None, [1, 1, 1]), ((2, 4), [1, 0, 1]), ((), [0, 0, 0]), ((3, 9), [0, 1, 0])):
            bench.perform(Broadcast(frame, to))
            assert [len(each) - count for each, count in zip(sent, before, strict=True)] == reached, (frame, to)
            before = [len(each) for each in sent]
    assert len(encoded) == 8


def test_a_spool_part_goes_whole_or_not_at_all(bench: Bench) -> None:
    part = SpoolPart((1, 5), 2, 0, 1, tuple(SpoolItem(1, n, None, len(item(n))) for n in (1, 2)))
    bench.perform(SendPeer(2, part))
    sent = decode_peer(bench.dealer.sent[-1])
    assert isinstance(sent, SpoolPart) and [entry.item for entry in sent.entries] == [item(1), item(2)]
    del bench.stored[1, 2]
    bench.perform(SendPeer(2, part))
    assert len(bench.dealer.sent) == 1


def test_a_part_for_a_successor_goes_whole_or_not_at_all(bench: Bench) -> None:
    part = AdoptPart((1, 5, 2), 0, 1, tuple((n, SpoolItem(1, n, None, len(item(n)))) for n in (1, 2)))
    bench.perform(SendPeer(2, part))
    sent = decode_peer(bench.dealer.sent[-1])
    assert isinstance(sent, AdoptPart) and [entry.item for _, entry in sent.entries] == [item(1), item(2)]
    del bench.stored[1, 2]
    bench.perform(SendPeer(2, part))
    assert len(bench.dealer.sent) == 1


def test_a_snapshot_with_a_row_that_is_gone_is_not_sent(bench: Bench) -> None:
    """A missing entry would leave a hole. Without an answer, the peer requests the whole part again."""
    placed = ((1, row(1)), (3, row(2, dropped=True)))
    snapshot = snapshot_of(placed)
    bench.perform(SendPeer(2, snapshot))
    sent = decode_peer(bench.dealer.sent[-1])
    assert isinstance(sent, Snapshot) and [one.item for *_, one in sent.rows] == [item(1), item(2)]
    assert placed[1][1].item is None
    del bench.stored[1, 2]
    bench.perform(SendPeer(2, snapshot))
    assert len(bench.dealer.sent) == 1


def test_a_snapshot_with_a_collected_retained_message_is_not_sent(bench: Bench) -> None:
    """A payload that still belongs to its log entry is empty in the snapshot."""
    values = [
        (LastValue(topic, (9, 1, 0), 1, n, n, False), SpoolItem(1, n, given, size))
        for topic, n, given, size in ((5, 4, b"", 0), (6, 3, None, len(item(3))))
    ]
    snapshot = snapshot_of((), tuple(values))
    bench.perform(SendPeer(2, snapshot))
    sent = decode_peer(bench.dealer.sent[-1])
    assert isinstance(sent, Snapshot) and [kept.item for _, kept in sent.values] == [b"", item(3)]
    assert [value for value, _ in sent.values] == [value for value, _ in values]
    del bench.stored[1, 3]
    bench.perform(SendPeer(2, snapshot))
    assert len(bench.dealer.sent) == 1


def test_membership_effects_go_to_their_registered_handlers(bench: Bench) -> None:
    asked = [Renew(), SlotGiven("s3", 77, 3), HandedOver(2), Halt("over")]
    bench.perform(*asked)
    assert bench.asked == asked


def test_an_effect_type_has_only_one_handler(bench: Bench) -> None:
    with pytest.raises(InvariantError, match="Halt"):
        bench.outputs.on(Halt, print)


def test_a_message_that_many_spools_wait_for_is_read_once_in_a_tick(bench: Bench) -> None:
    parts = [AdoptPart((1, host, 2), 0, 1, ((-1, SpoolItem(1, 1, None, len(item(1)))),)) for host in range(5)]
    bench.perform(*(SendPeer(2, part) for part in parts))
    assert (len(bench.dealer.sent), bench.reads) == (5, [1])
    bench.perform(SendPeer(2, AdoptPart((1, 5, 2), 0, 1, parts[0].entries)))
    assert bench.reads == [1, 1]


def test_header_only_entries_are_sent_unchanged(bench: Bench) -> None:
    header = Row(1, 2, (), 9, Kind.MAIL, 1, 5, 2, (1, 0), 0, None, 70, 2, True)
    bench.perform(Broadcast(DataBatch(1, (row(1, dropped=True), header))))
    batch = decode_peer(bench.dealer.sent[-1])
    assert isinstance(batch, DataBatch)
    assert [(one.item, one.size, one.lean) for one in batch.rows] == [(item(1), len(item(1)), False), (None, 70, True)]
    bench.perform(SendPeer(2, snapshot_of(((2, header),))))
    part = decode_peer(bench.dealer.sent[-1])
    assert isinstance(part, Snapshot)
    assert part.rows[0][3].lean
    assert bench.reads == [1]


def test_bodies_are_read_back_and_those_that_are_gone_left_out(bench: Bench) -> None:
    there, gone, held = (SpoolItem(1, n, what, 9) for n, what in ((3, None), (7, None), (8, b"here")))
    bench.perform(SendPeer(2, Body(1, 5, (there, gone, held), (9,))))
    frame = decode_peer(bench.dealer.sent[-1])
    assert isinstance(frame, Body)
    assert [(one.n, one.item) for one in frame.bodies] == [(3, item(3)), (8, b"here")]
    assert (frame.since, frame.lacking) == (5, (9,))


def live(left: int) -> SendLive:
    frame = LiveMsg(
        last=3, id=(9, 2), sender="ann", incarnation32=5, kind=Kind.BROADCAST, topic="", left=left, at=0, body=b"here"
    )
    return SendLive([A, B], frame)


def test_a_live_message_that_expired_during_the_tick_is_not_sent(bench: Bench) -> None:
    bench.live.now = lambda: 5_100
    bench.outputs.perform([live(5_000), live(4_999)], False, 100)
    assert [channel for channel, _ in bench.router.sent] == [A, B]
    assert bench.metrics.counters["live_over"] == 1


def test_a_live_message_waits_for_room_only_while_it_lives(bench: Bench) -> None:
    bench.live.now = lambda: 100
    bench.router.full = {A}
    bench.outputs.perform([live(5_000), live(4_999)], False, 100)
    bench.router.full.clear()
    bench.live.budget.grant_slice(5_100)
    bench.hosts.live_output.retry(5_100, bench.live.budget)
    assert [channel for channel, _ in bench.router.sent] == [B, B, A]
    assert bench.metrics.counters["live_untaken"] == 1
