"""Live messages at the host socket: they wait for the time budget, take turns, and delay nothing else."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from roamcast.middleware.model.host_frames import Ack, Data, LiveData, LiveRefused, UpFrame
from roamcast.middleware.model.settings import SECOND, Settings
from roamcast.mss_station.net.hosts import LIVE_BEFORE_DURABLE_MAX, SHED_MAX
from roamcast.mss_station.net.live_admission import HOST_FRAMES_MAX, PER_TICK_MAX
from roamcast.transport.wire.host import encode_up
from tests.unit.mss_station.host_rig import A, B, Port, hello


@pytest.fixture
def make_port(router: Any) -> Callable[..., Port]:
    return lambda **settings: Port(router, **settings)


LIVE = encode_up(LiveData(1, 0, None, False, 500_000, b"here"))


def use_up(port: Port) -> None:
    """Exhaust the time budget for live messages."""
    with port.port._share.timed():
        port.time += SECOND


def live(body: bytes, deadline: int = 500_000) -> bytes:
    return encode_up(LiveData(1, 0, None, False, deadline, body))


def bodies(fed: list[tuple[bytes, int, UpFrame]]) -> list[bytes | str]:
    """Return the body of each live message, and the type of each other frame."""
    return [frame.body if isinstance(frame, LiveData) else type(frame).__name__ for _, _, frame in fed]


def test_live_messages_wait_for_time_and_nothing_else_waits_for_them(make_port: Callable[..., Port]) -> None:
    port = make_port()
    use_up(port)
    port.router.arrive(A, "host:ann", LIVE)
    port.router.arrive(B, "host:bob", hello("bob"))
    assert bodies(port.drain()) == ["Hello"]
    assert port.live() == []
    due = port.port.next_report(port.time)
    assert due is not None and due > port.time
    port.time = due
    assert bodies(port.live()) == [b"here"]
    assert port.port.next_report(port.time) is None and not port.metrics.counters


def test_a_burst_is_fed_round_robin_over_the_next_ticks(make_port: Callable[..., Port]) -> None:
    port = make_port()
    for i in range(20):
        port.router.arrive(A, "host:ann", live(b"%d" % i))
    port.router.arrive(B, "host:bob", live(b"bob"))
    assert port.drain() == []
    ticks = []
    while reported := bodies(port.live()):
        ticks.append(reported)
        port.port._share.next_tick()
    assert max(map(len, ticks)) <= PER_TICK_MAX and b"bob" in ticks[0]
    assert [body for tick in ticks for body in tick if body != b"bob"] == [b"%d" % i for i in range(20)]


def test_a_flood_loses_its_oldest_messages_and_its_host_is_notified_once_a_second(
    make_port: Callable[..., Port],
) -> None:
    port = make_port()
    for now in (1, 2, SECOND, SECOND + 2):
        for _ in range(HOST_FRAMES_MAX):
            port.router.arrive(A, "host:ann", LIVE)
        while port.router.waiting:
            port.drain(now)
    assert port.metrics.counters["live_shed"] == 3 * HOST_FRAMES_MAX
    reported = port.sent_frames()
    assert [(channel, frame.code) for channel, frame in reported if isinstance(frame, LiveRefused)] == [(A, "busy")] * 2


def test_a_drain_ends_early_after_shedding_many_messages(make_port: Callable[..., Port]) -> None:
    """The station can then serve its other input."""
    port = make_port()
    for _ in range(HOST_FRAMES_MAX + SHED_MAX + 1):
        port.router.arrive(A, "host:ann", LIVE)
    port.drain()
    assert port.port.is_flooded and len(port.router.waiting) == 2, "of one message"
    while port.live():
        port.port._share.next_tick()
    port.drain()
    assert not port.port.is_flooded


def test_live_messages_are_fed_before_a_later_durable_frame_or_dropped(make_port: Callable[..., Port]) -> None:
    port = make_port()
    for i in range(LIVE_BEFORE_DURABLE_MAX + 2):
        port.router.arrive(A, "host:ann", live(b"%d" % i))
    port.router.arrive(B, "host:bob", live(b"bob"))
    port.router.arrive(A, "host:ann", encode_up(Data(1, 1, 0, None, b"durable")))
    first = [b"%d" % i for i in range(LIVE_BEFORE_DURABLE_MAX)]
    assert bodies(port.drain()) == [*first, "Data"]
    assert port.metrics.counters["live_shed"] == 2
    assert bodies(port.live()) == [b"bob"]


def test_acknowledgements_overtake_live_messages_without_dropping_them(make_port: Callable[..., Port]) -> None:
    port = make_port()
    for i in range(LIVE_BEFORE_DURABLE_MAX + 2):
        port.router.arrive(A, "host:ann", live(b"%d" % i))
    port.router.arrive(A, "host:ann", encode_up(Ack(1, 7)))
    assert bodies(port.drain()) == ["Ack"]
    assert len(port.live()) == LIVE_BEFORE_DURABLE_MAX + 2


def test_queueing_time_counts_against_the_deadline(make_port: Callable[..., Port]) -> None:
    port = make_port()
    for body, deadline in ((b"short", 30_000), (b"long", 400_000), (b"endless", 86_400 * SECOND)):
        port.router.arrive(A, "host:ann", live(body, deadline))
    port.drain(now=0)
    left = [(frame.body, frame.deadline) for _, _, frame in port.live(now=30_000) if isinstance(frame, LiveData)]
    assert left == [(b"long", 370_000), (b"endless", Settings().live_delta - 30_000)]
    assert port.metrics.counters["live_over"] == 1


def test_a_closed_channel_leaves_nothing_behind(make_port: Callable[..., Port]) -> None:
    port = make_port()
    port.router.arrive(A, "host:ann", LIVE)
    port.router.arrive(B, "host:bob", LIVE)
    port.drain()
    port.port.close(A, answer=False)
    assert [channel for channel, _, _ in port.live()] == [B]


def test_an_undecodable_live_message_is_a_bad_frame(make_port: Callable[..., Port]) -> None:
    port = make_port()
    for data in (LIVE[:3], LIVE[:-1], LIVE + b"x"):
        port.router.arrive(A, "host:ann", data)
    assert port.drain() == [] and port.live() == []
    assert port.metrics.counters["reject.bad-frame"] == 3
