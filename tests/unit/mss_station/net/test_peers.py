"""The sockets between stations: link handshakes, input from linked peers only, and sends that never block."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from roamcast.middleware.model.config_records import LanAck
from roamcast.middleware.model.fragments import split
from roamcast.middleware.model.join_frames import Join, JoinRefused
from roamcast.middleware.model.live_past import Past
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import (
    LINK_VERSION,
    DataBatch,
    Link,
    LiveCast,
    LiveClock,
    Nack,
    NoLink,
    PeerFrame,
    Refusal,
    StationFrame,
    WentBack,
)
from roamcast.middleware.peer_link.core import RETRY_MIN, UNSENT_RETRY, Links
from roamcast.middleware.peer_link.effects import Identity, Member, Seen
from roamcast.mss_station.net.join import BAD_FRAMES_MAX, JOINS_BURST
from roamcast.mss_station.net.live import CastAfterGap
from roamcast.mss_station.net.live_budget import BYTES_PER_COST, MESSAGE_COST, RESERVE_MAX, SLICE
from roamcast.mss_station.net.live_queues import FRAMES_MAX
from roamcast.mss_station.net.peer_sender import QUEUE_FRAMES_MAX
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.sockets.monitor import UNKNOWN_KEY, UP
from roamcast.transport.wire.join import decode_join_answer, encode_join
from roamcast.transport.wire.peer import decode_peer, encode_peer
from tests.support.peer_ports import make_peer_port

CHANNEL = b"\0peer"
FRAME = Nack(1, 1, 2)


class Port:
    """The PeerPort of slot 1, with the peer s2 in slot 2."""

    def __init__(self, router: Any, connection: tuple[Any, Any]) -> None:
        self.router = router
        self.dealer, self.monitor = connection
        self.metrics = Metrics()
        self.kept: dict[int, Seen] = {}
        self.fed: list[tuple[int, PeerFrame]] = []
        me = Identity("g", "s1", 1, 101, 7, 1)
        links = Links(me, [Member(2, "s2", 102)], {}, lambda slot: 0, False)
        slots = {"s2": 2}
        over = self.over = {"s9": "the group has retired s9"}
        self.port = make_peer_port(
            router, links, self.metrics, slot_of=slots.get, dismissal_of=over.get, remember=self.kept.__setitem__
        )
        self.joins = self.port.joins.requests
        self.port.add(2, *connection)

    def drain(self, now: int = 0) -> list[tuple[int, PeerFrame]]:
        self.fed.clear()
        self.port.drain(100, now, 0, lambda slot, frame: self.fed.append((slot, frame)))
        return list(self.fed)

    def arrive(self, frame: StationFrame, user: str = "station:s2", channel: bytes = CHANNEL) -> None:
        self.router.arrive(channel, user, encode_peer(frame))

    def answered(self, frame: StationFrame) -> list[tuple[int, PeerFrame]]:
        """Deliver a frame on the DEALER, and return the input that the port feeds."""
        self.fed.clear()
        self.dealer.arrive(encode_peer(frame))
        self.port.drain_dealer(2, 0, 0, lambda slot, frame: self.fed.append((slot, frame)))
        return list(self.fed)

    def answers(self) -> list[StationFrame]:
        return [decode_peer(data) for _, data in self.router.sent]

    def link(self) -> None:
        self.port.run_timers(0, 0)
        assert self.answered(their_link()) == []


def their_link(version: tuple[int, int] = LINK_VERSION) -> Link:
    return Link(version, "g", "s2", 2, 102, 9, 4, 0, 0, 0, 0)


@pytest.fixture
def port(router: Any, make_connection: Callable[[], tuple[Any, Any]]) -> Port:
    return Port(router, make_connection())


def test_frames_are_accepted_only_after_a_link_on_their_channel(port: Port) -> None:
    port.arrive(FRAME)
    assert port.drain() == [] and port.answers() == [NoLink()]
    port.arrive(their_link())
    port.arrive(FRAME)
    port.arrive(Nack(1, 3, 4), channel=b"\0othr")
    assert port.drain() == [(2, FRAME)]
    assert isinstance(port.answers()[1], Link) and port.answers()[2:] == [NoLink()]
    assert port.kept == {2: Seen(4, 9)}


def test_a_link_by_another_key_is_refused(port: Port) -> None:
    port.arrive(their_link(), user="station:s3")
    port.arrive(their_link(), user="host:s2")
    assert port.drain() == []
    assert [type(answer) for answer in port.answers()] == [Refusal, Refusal]


def test_a_linked_channel_belongs_to_the_key_that_linked_it(port: Port) -> None:
    """Another member's key under the routing id of the first, and one under an id of its own choice."""
    port.arrive(their_link())
    port.arrive(FRAME, user="station:s3")
    port.arrive(their_link(), user="station:s3")
    port.arrive(their_link(), channel=b"chosen")
    assert port.drain() == [] and len(port.answers()) == 1
    assert port.metrics.counters["reject.routing-id"] == 3
    port.arrive(FRAME)
    assert port.drain() == [(2, FRAME)]


def test_a_link_of_another_major_version_is_refused_even_if_its_layout_is_unknown(port: Port) -> None:
    port.router.arrive(CHANNEL, "station:s2", b"\x83\x18\x20\x82\x04\x00\x61x")
    port.drain()
    (refusal,) = port.answers()
    assert isinstance(refusal, Refusal) and refusal.code == "version" and "4.0" in refusal.text


@pytest.mark.parametrize("data", [b"", b"\xff", b"\x82\x18\x63\x00"])
def test_an_undecodable_frame_is_counted_and_the_next_is_accepted(port: Port, data: bytes) -> None:
    port.arrive(their_link())
    port.router.arrive(CHANNEL, "station:s2", data)
    port.router.arrive(CHANNEL, "station:s2", b"x", CHANNEL, encode_peer(FRAME))
    port.arrive(FRAME)
    assert port.drain() == [(2, FRAME)]
    assert sum(count for name, count in port.metrics.counters.items() if name.startswith("reject.peer")) == 2


def test_link_frames_do_not_belong_on_a_linked_channel(port: Port) -> None:
    port.arrive(their_link())
    port.arrive(WentBack(9, 9))
    assert port.drain() == [] and port.port.rollback_reason is None
    assert port.metrics.counters["reject.unexpected"] == 1


def test_nothing_is_sent_to_a_peer_that_is_not_linked(port: Port) -> None:
    port.port.broadcast(b"data")
    assert port.dealer.sent == [] and port.metrics.counters == {"unsent.unlinked": 1}
    port.link()
    assert port.port.pop_newly_linked() == [2] and port.port.pop_newly_linked() == []
    port.port.broadcast(b"data")
    assert port.dealer.sent[1:] == [b"data"]
    port.dealer.full = True
    assert all(port.port.send(2, b"more") for _ in range(QUEUE_FRAMES_MAX))
    assert not port.port.send(2, b"more")
    assert port.metrics.counters["eagain.stations"] == 1


def test_an_unsent_link_is_retried_soon(port: Port) -> None:
    port.dealer.full = True
    port.port.run_timers(0, 0)
    assert port.port.links.next_deadline() == UNSENT_RETRY < RETRY_MIN


def test_a_new_reason_for_a_failed_connection_is_logged_once(port: Port) -> None:
    port.link()
    port.monitor.events = [UNKNOWN_KEY, UNKNOWN_KEY]
    port.port.watch_dealer(2, 0)
    assert port.port.reasons == {2: UNKNOWN_KEY} and not port.port.links.is_linked(2)
    assert port.metrics.counters["notice.no_connection"] == 1
    port.monitor.events = [UP]
    port.port.watch_dealer(2, 5)
    assert port.port.reasons == {} and port.port.links.next_deadline() == 5


def test_a_report_that_the_store_was_rolled_back_stops_the_station(port: Port) -> None:
    port.port.run_timers(0, 0)
    assert port.answered(WentBack(8, 0)) == []
    assert port.port.rollback_reason is not None and "newer directory" in port.port.rollback_reason


def test_a_retired_station_is_refused_and_its_frames_are_ignored(port: Port) -> None:
    port.arrive(Link(LINK_VERSION, "g", "s9", 9, 109, 9, 4, 0, 0, 0, 0), user="station:s9")
    port.arrive(FRAME, user="station:s9")
    assert port.drain() == []
    assert port.answers() == [Refusal("retired", "the group has retired s9"), NoLink()]


def test_a_linked_station_that_is_retired_is_dismissed_once(port: Port) -> None:
    port.arrive(their_link())
    port.drain()
    port.port.dismiss(2, "s2")
    assert len(port.answers()) == 1, "it is a member"
    port.over["s2"] = "the group has retired s2"
    port.port.dismiss(2, "s2")
    port.port.dismiss(2, "s2")
    assert port.answers()[1:] == [Refusal("retired", "the group has retired s2")]


def test_a_report_of_its_own_retirement_stops_the_station(port: Port) -> None:
    assert port.answered(Refusal("retired", "the group has retired s1")) == []
    assert port.port.dismissal == "the group has retired s1"


def test_the_configuration_reaches_a_peer_that_cannot_be_reached(port: Port) -> None:
    """The peer has moved. It can reach this station, whose DEALER still points to the old endpoint."""
    assert port.port.send_lan(2, b"packet") is None
    port.arrive(their_link())
    port.arrive(LanAck(7))
    assert port.drain() == [(2, LanAck(7))]
    assert port.port.send_lan(2, encode_peer(LanAck(8))) is True
    assert port.answers()[-1] == LanAck(8) and port.router.sent[-1][0] == CHANNEL
    assert port.port.send(2, b"rows") is False, "nothing else goes there"
    port.router.gone.add(CHANNEL)
    assert port.port.send_lan(2, b"packet") is None
    port.link()
    assert port.port.send_lan(2, b"packet") is True and port.dealer.sent[-1] == b"packet"


def test_only_the_configuration_is_fed_from_a_dealer_and_only_once_it_is_linked(port: Port) -> None:
    assert port.answered(LanAck(7)) == []
    port.link()
    assert port.answered(LanAck(7)) == [(2, LanAck(7))]
    assert port.answered(FRAME) == []
    assert port.metrics.counters["reject.unexpected"] == 1


def test_a_removed_dealer_is_not_used(port: Port) -> None:
    port.link()
    port.port.remove(2)
    port.port.links.set_members([], {})
    port.port.broadcast(b"data")
    assert port.port.send(2, b"data") is False and port.dealer.sent[1:] == []


# ---- joining stations ----

KEY, NEW = "k" * 40, b"\0newc"
JOIN = Join(LINK_VERSION, "s4", 77, "tcp://10.0.0.4:1", "tcp://10.0.0.4:2", KEY, KEY, "a" * 64)


def send_as_joiner(port: Port, *parts: bytes, channel: bytes = NEW, key: str = KEY, now: int = 0) -> int:
    """Deliver a message under a one-time key, and return the number of queued Joins."""
    port.joins.clear()
    port.router.arrive(channel, f"join:{key}", *parts)
    assert port.drain(now) == []
    return len(port.joins)


def test_a_join_is_queued_and_answered_on_its_channel(port: Port) -> None:
    assert send_as_joiner(port, encode_join(JOIN)) == 1
    assert list(port.joins) == [(NEW, KEY, JOIN, None)] and port.router.sent == []
    refused = JoinRefused("confirming", "waiting for s3", True)
    port.port.joins.answer(NEW, refused)
    ((channel, data),) = port.router.sent
    assert (channel, decode_join_answer(data)) == (NEW, refused)
    port.router.gone.add(NEW)
    port.port.joins.answer(NEW, refused)


def test_a_one_time_key_may_send_only_join_and_is_ignored_after_a_few_bad_frames(port: Port) -> None:
    port.arrive(their_link())
    link = their_link()
    for data in (encode_peer(link), encode_peer(FRAME), b"\xff"):
        assert send_as_joiner(port, data) == 0
    assert len(port.answers()) == 1, "only the peer was answered"
    assert send_as_joiner(port, encode_join(JOIN)) == 1
    assert send_as_joiner(port, encode_join(JOIN), b"more") == 0
    assert port.metrics.counters["reject.bad-join"] == BAD_FRAMES_MAX
    assert send_as_joiner(port, encode_join(JOIN)) == 0
    assert send_as_joiner(port, encode_join(JOIN), channel=b"\0last") == 1
    assert send_as_joiner(port, encode_join(JOIN), channel=b"chosen") == 0


def test_a_one_time_key_cannot_use_the_channel_of_a_peer(port: Port) -> None:
    port.arrive(their_link())
    port.arrive(FRAME, user=f"join:{KEY}")
    assert port.drain() == []


def test_a_join_of_another_major_version_is_refused(port: Port) -> None:
    assert send_as_joiner(port, b"\x83\x18\x50\x82\x04\x00\x61x") == 0
    refused = decode_join_answer(port.router.sent[-1][1])
    assert isinstance(refused, JoinRefused) and (refused.code, refused.wait) == ("version", False)
    assert "4.0" in refused.text


def test_joins_are_rate_limited_per_key(port: Port) -> None:
    taken = [send_as_joiner(port, encode_join(JOIN)) for _ in range(JOINS_BURST + 2)]
    assert taken == [1] * JOINS_BURST + [0, 0]
    assert send_as_joiner(port, encode_join(JOIN), key="o" * 40) == 1
    assert send_as_joiner(port, encode_join(JOIN), now=SECOND) == 1


# ---- live messages, on a connection of their own ----

LIVE_CHANNEL = b"\0live"
CAST = LiveCast(9, 5, Past((), 0), (), 5, 1 << 32 | 1, 7, Kind.BROADCAST, 0, b"here")


@pytest.fixture
def live(port: Port, make_connection: Callable[[], tuple[Any, Any]]) -> Any:
    """The DEALER for live messages to the peer."""
    dealer = make_connection()[0]
    port.port.live.add(2, dealer)
    return dealer


def test_the_live_connection_needs_no_link_of_its_own(port: Port) -> None:
    port.link()
    port.arrive(CAST, channel=LIVE_CHANNEL)
    assert port.drain() == [] and fed_live(port) == [(2, CAST)] and port.answers() == []


@pytest.mark.parametrize("user", ["station:s2", "station:s3", "host:s2"])
def test_live_frames_from_anyone_but_a_linked_peer_are_ignored(port: Port, user: str) -> None:
    if user != "station:s2":
        port.link()
    port.arrive(CAST, user=user, channel=LIVE_CHANNEL)
    port.arrive(LiveClock(5, 5, None, 0), user=user, channel=LIVE_CHANNEL)
    assert port.drain() == []
    assert port.metrics.counters["live_without_link"] == 2


def test_other_frames_are_refused_on_the_live_connection(port: Port) -> None:
    port.link()
    port.arrive(FRAME, channel=LIVE_CHANNEL)
    assert port.drain() == [] and port.answers() == [NoLink()]


def test_live_messages_go_to_linked_peers_and_wait_for_room_until_they_expire(port: Port, live: Any) -> None:
    sender = port.port.live
    sender.now = lambda: 0
    sender.broadcast(b"early", 5)
    port.link()
    before = list(port.dealer.sent)
    sender.broadcast(b"one", 5)
    live.full = True
    sender.broadcast(b"two", 4)
    sender.broadcast(b"three", 5)
    live.full = False
    sender.budget.grant_slice(5)
    sender.output.retry(5, sender.budget)
    assert live.sent == [b"one", b"three"] and port.dealer.sent == before
    assert port.metrics.counters["live_unsent"] == 1


def fed_live(port: Port) -> list[tuple[int, Any]]:
    """Return all live messages that wait in the port."""
    fed: list[tuple[int, Any]] = []
    while port.port.live.input.size:
        port.port.feed_live(lambda slot, frame: fed.append((slot, frame)))
    return fed


def test_a_full_live_queue_is_dropped_undecoded_and_the_gap_is_reported_once(port: Port) -> None:
    port.link()
    for _ in range(FRAMES_MAX + 1):
        port.router.arrive(LIVE_CHANNEL, "station:s2", encode_peer(CAST) + b"no frame")
    for _ in range(2):
        port.arrive(CAST, channel=LIVE_CHANNEL)
    while port.router.waiting:
        assert port.drain() == []
    assert fed_live(port) == [(2, CastAfterGap(CAST)), (2, CAST)]
    assert port.metrics.counters["live_shed_of_peers"] == FRAMES_MAX + 1
    assert not any(name.startswith("reject.peer") for name in port.metrics.counters)


def test_log_entries_wait_for_a_burst_that_the_reserve_covers(port: Port) -> None:
    port.link()
    port.arrive(their_link())
    for _ in range(60):
        port.arrive(CAST, channel=LIVE_CHANNEL)
    port.arrive(batch := DataBatch(2, ()))
    assert [frame for _, frame in port.drain()] == [*[CAST] * 60, batch]


def test_in_a_flood_log_entries_wait_for_one_slice_and_other_frames_for_none(port: Port) -> None:
    port.port.live.budget.charge_message(RESERVE_MAX * BYTES_PER_COST)
    port.link()
    port.arrive(their_link())
    per_slice, batch = SLICE // MESSAGE_COST, DataBatch(2, ())
    for _ in range(per_slice + 2):
        port.arrive(CAST, channel=LIVE_CHANNEL)
    for frame in (FRAME, batch, batch):
        port.arrive(frame)
    assert [frame for _, frame in port.drain()] == [FRAME, *[CAST] * per_slice, batch, batch]
    assert fed_live(port) == [(2, CAST)] * 2


def test_clocks_are_exchanged_and_compared(port: Port, live: Any) -> None:
    clock, hour = port.port.live._clock, 3_600 * SECOND
    now, wall = clock.both()
    clock.now, clock.wall = lambda: now, lambda: wall
    port.link()
    port.port.live.send_clocks()
    port.port.live.send_clocks()
    reported = [decode_peer(data) for data in live.sent]
    assert [type(frame) for frame in reported] == [LiveClock], "not twice within a moment"
    for yours in (None, 0):
        port.arrive(LiveClock(clock.wall() + hour, clock.now(), yours, clock.now()), channel=LIVE_CHANNEL)
    ((slot, offset),) = port.drain()
    assert slot == 2 and offset.ahead == hour


def test_a_fragment_from_another_connection_does_not_continue_a_frame(port):
    first, *rest = split(encode_peer(FRAME), 2)
    for frame in (their_link(), first):
        port.arrive(frame)
    for frame in (their_link(), *rest):
        port.arrive(frame, channel=b"\0othr")
    assert port.drain() == []
    for frame in (first, *rest):
        port.arrive(frame, channel=b"\0othr")
    assert port.drain() == [(2, FRAME)]


@pytest.mark.parametrize("lost", range(3))
def test_a_frame_that_lacks_a_fragment_is_dropped_and_the_next_arrives(port, lost):
    damaged = split(encode_peer(Nack(1, 3, 4)), 2)
    del damaged[lost]
    for frame in (their_link(), *damaged, *split(encode_peer(FRAME), 2)):
        port.arrive(frame)
    assert port.drain() == [(2, FRAME)]
