"""The host socket: identity by key, strict decoding, the attach rate limit, and sends that never block."""

from __future__ import annotations

from collections.abc import Callable
from itertools import pairwise
from typing import Any

import pytest

from roamcast.middleware.model.fragments import Fragment
from roamcast.middleware.model.host_frames import Ack, Hello, NoSession, Refused
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.net.hosts import BAD_FRAMES_MAX, HELLO_COST, Failure
from roamcast.transport.wire.host import encode_up
from tests.unit.mss_station.host_rig import A, B, C, Port, hello


def test_a_channel_belongs_to_the_host_of_its_key(make_port: Callable[..., Port]) -> None:
    port = make_port()
    port.router.arrive(A, "host:ann", hello("ann"))
    port.router.arrive(B, "host:bob", encode_up(Ack(1, 7)))
    port.router.arrive(A, "host:ann", encode_up(Ack(1, 2)))
    assert [(channel, number, type(frame)) for channel, number, frame in port.drain()] == [
        (A, 11, Hello),
        (B, 12, Ack),
        (A, 11, Ack),
    ]


@pytest.mark.parametrize(
    ("channels", "frame", "has_few_senders"),
    [(1, Ack(1, 0), True), (4, Ack(1, 0), True), (16, Ack(1, 0), False), (1, Fragment(0, 9, b"x"), False)],
)
def test_a_flood_is_distinguished_from_a_fleet_and_from_an_upload(make_port, channels, frame, has_few_senders) -> None:
    port = make_port()
    for index in range(64):
        port.router.arrive((index % channels).to_bytes(5), "host:ann", encode_up(frame))
    assert port.port.drain(64, 0, lambda *_: None) == 64
    assert port.port.has_few_senders == has_few_senders


def test_another_hosts_name_is_refused_and_counted(make_port: Callable[..., Port]) -> None:
    port = make_port()
    port.router.arrive(A, "host:ann", hello("bob"))
    assert port.drain() == []
    assert port.sent_frames() == [(A, Refused("name", "the name in HELLO does not belong to this key"))]
    assert port.metrics.counters["reject.name"] == 1


def test_an_extra_part_cannot_impersonate_another_channel(make_port: Callable[..., Port]) -> None:
    port = make_port()
    port.router.arrive(B, "host:bob", encode_up(Ack(1, 1)))
    port.router.arrive(A, "host:ann", b"x", B, encode_up(Ack(1, 99)))
    port.router.arrive(A, "host:ann", encode_up(Ack(1, 3)))
    assert [(channel, frame) for channel, _, frame in port.drain()] == [(B, Ack(1, 1)), (A, Ack(1, 3))]


@pytest.mark.parametrize("user", [None, "host:eve", "station:ann"])
def test_a_connection_without_an_enrolled_host_is_ignored(user: str | None, make_port: Callable[..., Port]) -> None:
    port = make_port()
    for _ in range(3):
        port.router.arrive(A, user, hello("ann"))
    assert port.drain() == [] and port.router.sent == []
    assert port.metrics.counters == {"frames_of_unknown_hosts": 1, "frames_dropped": 2}


def test_a_reused_channel_does_not_belong_to_its_former_host(make_port: Callable[..., Port]) -> None:
    """A second enrolled key under the routing id of the first."""
    port = make_port()
    port.router.arrive(A, "host:ann", hello("ann"))
    assert len(port.drain()) == 1
    port.router.arrive(A, "host:bob", encode_up(Ack(1, 99)))
    port.router.arrive(A, "host:bob", hello("ann", 2))
    assert port.drain(now=5) == [] and port.router.sent == []
    assert port.port.failed == {A: Failure(True, None)}, "ann's session has ended"
    assert port.metrics.counters["reject.routing-id"] == 1
    assert [name for name, until in port.bans] == ["bob"]
    port.router.arrive(B, "host:ann", hello("ann", 2))
    assert [(channel, number) for channel, number, _ in port.drain()] == [(B, 11)]


def test_a_routing_id_chosen_by_the_client_is_refused(make_port: Callable[..., Port]) -> None:
    port = make_port()
    port.router.arrive(b"0123456789abcdef", "host:ann", hello("ann"), identity="0123456789abcdef")
    port.router.arrive(b"fedcba9876543210", "host:bob", hello("bob"), identity="0000000000000000")
    assert [number for _, number, _ in port.drain()] == [11]
    assert [name for name, _ in port.bans] == ["bob"] and port.metrics.counters["reject.routing-id"] == 1


def test_multipart_messages_are_counted_and_ban_only_their_sender(make_port: Callable[..., Port]) -> None:
    """This works before any HELLO, because the name comes from the key."""
    port = make_port()
    port.hosts["unknown"] = 13
    for _ in range(BAD_FRAMES_MAX):
        assert port.bans == []
        port.router.arrive(A, "host:ann", b"x", b"y")
        port.drain()
    assert port.metrics.counters["reject.parts"] == BAD_FRAMES_MAX
    assert [name for name, _ in port.bans] == ["ann"]
    port.router.arrive(B, "host:unknown", hello("unknown"))
    assert [number for _, number, _ in port.drain()] == [13]


def test_another_major_version_is_refused_with_both_versions(make_port: Callable[..., Port]) -> None:
    port = make_port()
    port.router.arrive(A, "host:ann", hello("ann", version=(2, 0)))
    port.router.arrive(B, "host:bob", b"\x83\x01\x82\x09\x00\x61x")
    assert port.drain() == []
    for _, frame in port.sent_frames():
        assert isinstance(frame, Refused) and frame.code == "version" and "1.8" in frame.text
    assert "2.0" in port.sent_frames()[0][1].text and "9.0" in port.sent_frames()[1][1].text  # type: ignore[union-attr]


def test_an_unknown_frame_kind_is_refused_and_other_frames_are_accepted(make_port: Callable[..., Port]) -> None:
    port = make_port()
    port.router.arrive(A, "host:ann", b"\x82\x18\x63\x00")
    port.router.arrive(A, "host:ann", encode_up(Ack(1, 3)))
    assert [frame for _, _, frame in port.drain()] == [Ack(1, 3)]
    assert port.sent_frames()[0][1].code == "unknown-kind"  # type: ignore[union-attr]


def test_bad_frames_close_the_channel_after_a_limit_and_ban_the_host(make_port: Callable[..., Port]) -> None:
    port = make_port()
    for _ in range(BAD_FRAMES_MAX):
        assert port.bans == []
        port.router.arrive(A, "host:ann", b"\xff")
        port.drain(now=5)
    assert [name for name, _ in port.bans] == ["ann"] and port.bans[0][1] > 5
    port.router.arrive(A, "host:ann", encode_up(Ack(1, 3)))
    port.router.arrive(B, "host:bob", encode_up(Ack(1, 4)))
    assert [channel for channel, _, _ in port.drain()] == [B]


def test_attachments_are_limited_by_a_bucket_for_each_host(make_port: Callable[..., Port]) -> None:
    port = make_port(attach_burst=3, attach_interval=SECOND)
    for e in range(1, 6):
        port.router.arrive(A, "host:ann", hello("ann", e))
    port.router.arrive(B, "host:bob", hello("bob"))
    assert [frame.epoch for channel, _, frame in port.drain() if channel == A] == [1, 2, 3]  # type: ignore[union-attr]
    assert [(frame.code) for _, frame in port.sent_frames()] == ["rate", "rate"]  # type: ignore[union-attr]
    port.router.arrive(A, "host:ann", hello("ann", 9))
    assert port.drain(now=SECOND - 1) == []
    port.router.arrive(A, "host:ann", hello("ann", 10))
    assert len(port.drain(now=SECOND)) == 1


def test_a_shared_frame_reaches_every_channel_that_has_room(make_port: Callable[..., Port]) -> None:
    port = make_port()
    port.router.full, port.router.gone = {A}, {C}
    port.port.deliver([A, B, C, b"\0dddd"], b"one")
    assert [channel for channel, _ in port.router.sent] == [B, b"\0dddd"]
    assert port.port.failed == {A: Failure(False, None), C: Failure(True, None)}
    port.router.full.clear()
    port.port.deliver([A, B], b"two", prev=7)
    port.port.deliver([A], b"later", prev=8)
    assert port.port.failed[A] == Failure(False, 7), "the first MSG that was not sent"
    assert port.router.sent[2:] == [(B, b"two")], "a frame after a lost one would break the host's sequence"
    port.port.failed.clear()
    port.port.deliver([A], b"three")
    assert port.router.sent[3:] == [(A, b"three")]


def test_a_closed_channel_gets_one_reply(make_port: Callable[..., Port]) -> None:
    port = make_port()
    port.port.close(A, answer=True)
    for _ in range(3):
        port.router.arrive(A, "host:ann", encode_up(Ack(1, 1)))
    assert port.drain() == [] and port.sent_frames() == [(A, NoSession())]


def test_a_revoked_host_is_looked_up_again(make_port: Callable[..., Port]) -> None:
    port = make_port()
    port.router.arrive(A, "host:ann", encode_up(Ack(1, 1)))
    assert len(port.drain()) == 1
    del port.hosts["ann"]
    port.port.forget(11)
    port.router.arrive(A, "host:ann", encode_up(Ack(1, 2)))
    assert port.drain() == []


def test_a_drain_stops_at_its_limit(make_port: Callable[..., Port]) -> None:
    port = make_port()
    for c in range(10):
        port.router.arrive(A, "host:ann", encode_up(Ack(1, c)))
    assert len(port.drain(limit=4)) == 4
    assert len(port.drain(limit=100)) == 6


def test_a_disconnected_host_is_reported_to_the_core(make_port: Callable[..., Port]) -> None:
    port = make_port()
    port.router.arrive(A, "host:ann", hello("ann"))
    port.router.arrive(B, "host:bob", hello("bob"))
    port.drain()
    port.port.disconnect(11)
    assert port.port.failed == {A: Failure(True, None)}
    port.router.arrive(A, "host:ann", encode_up(Ack(1, 1)))
    port.router.arrive(B, "host:bob", encode_up(Ack(1, 2)))
    assert port.drain() == [(B, 12, Ack(1, 2))]


class Core:
    """A fake core that records the port's reports."""

    def __init__(self) -> None:
        self.reports: list[tuple[Any, ...]] = []

    def channel_full(self, channel: bytes, prev: int | None) -> None:
        self.reports.append(("full", channel, prev))

    def channel_lost(self, channel: bytes) -> None:
        self.reports.append(("lost", channel))

    def channel_writable(self, channel: bytes) -> None:
        self.reports.append(("again", channel))


def test_no_live_message_goes_to_a_host_that_missed_a_durable_one(make_port: Callable[..., Port]) -> None:
    port = make_port()
    port.router.full = {A}
    port.port.deliver([A], b"row", prev=7)
    port.router.full.clear()
    port.port.deliver_live([A, B], b"live", 0, 1)
    assert port.router.sent == [(B, b"live")]


def test_a_full_queue_is_retried_with_exponential_backoff(make_port: Callable[..., Port]) -> None:
    port, core, times = make_port(), Core(), []
    port.router.full = {A}
    now, tries = 1_000, 0
    while True:
        port.port.deliver([A], b"row", prev=7)
        assert port.port.next_report(now) == now
        port.port.report(core, now)  # type: ignore[arg-type]
        due = port.port.next_report(now)
        if due is None:
            break
        times.append(due - now)
        port.port.report(core, due - 1)  # type: ignore[arg-type]
        assert core.reports.count(("again", A)) == tries
        now, tries = due, tries + 1
        port.port.report(core, now)  # type: ignore[arg-type]
        assert core.reports.count(("again", A)) == tries
    assert times[0] == 2_000 and all(later == 2 * one for one, later in pairwise(times)) and times[-1] < SECOND
    port.port.deliver([A], b"row", prev=7)
    port.port.report(core, now)  # type: ignore[arg-type]
    assert port.port.next_report(now) == now + 2_000, "the backoff starts again"


def test_a_read_takes_fewer_hellos_than_other_frames(make_port: Callable[..., Port]) -> None:
    port = make_port()
    port.router.arrive(A, "host:ann", hello("ann"))
    port.router.arrive(B, "host:bob", hello("bob"))
    assert [number for _, number, _ in port.drain(limit=HELLO_COST)] == [11]
