"""Live messages at the host socket: they wait for the budget, take turns, and delay nothing else."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from roamcast.middleware.model.host_frames import (
    Ack,
    Data,
    Detach,
    DownFrame,
    Heard,
    LiveData,
    LiveFlow,
    LiveRefused,
    Msg,
    NoSession,
    Ping,
    Pong,
    Uack,
    UpFrame,
)
from roamcast.middleware.model.settings import SECOND, Settings
from roamcast.mss_station.net.hosts import LIVE_BEFORE_DURABLE_MAX, Failure
from roamcast.mss_station.net.live_budget import MESSAGE_COST, RESERVE_MAX, SLICE
from roamcast.mss_station.net.live_queues import FRAMES_MAX
from roamcast.transport.wire.host import encode_down, encode_up
from tests.unit.mss_station.host_rig import A, B, C, Port, hello

LIVE = encode_up(LiveData(1, 0, None, False, 500_000, b"here"))
PER_SLICE = SLICE // MESSAGE_COST


def live(body: bytes, deadline: int = 500_000) -> bytes:
    return encode_up(LiveData(1, 0, None, False, deadline, body))


def bodies(fed: list[tuple[bytes, int, UpFrame]]) -> list[bytes | str]:
    """Return the body of each live message, and the type of each other frame."""
    return [frame.body if isinstance(frame, LiveData) else type(frame).__name__ for _, _, frame in fed]


def test_nothing_else_waits_for_live_messages(make_port: Callable[..., Port]) -> None:
    port = make_port()
    port.router.arrive(A, "host:ann", LIVE)
    port.router.arrive(B, "host:bob", hello("bob"))
    assert bodies(port.drain()) == ["Hello"]
    assert bodies(port.live()) == [b"here"]
    assert not port.metrics.counters


def test_a_burst_is_fed_whole_and_round_robin_over_the_next_slices(make_port: Callable[..., Port]) -> None:
    port = make_port()
    for i in range(500):
        port.router.arrive(A, "host:ann", live(b"%d" % i))
    port.router.arrive(B, "host:bob", live(b"bob"))
    assert port.drain() == []
    slices = []
    while reported := bodies(port.live()):
        slices.append(reported)
    assert max(map(len, slices)) == PER_SLICE and b"bob" in slices[0]
    assert [body for each in slices for body in each if body != b"bob"] == [b"%d" % i for i in range(500)]


def test_a_flood_loses_its_oldest_messages_and_its_host_is_notified_once_a_second(
    make_port: Callable[..., Port],
) -> None:
    port = make_port()
    for now in (1, 2, SECOND, SECOND + 2):
        for _ in range(FRAMES_MAX):
            port.router.arrive(A, "host:ann", LIVE)
        while port.router.waiting:
            port.drain(now)
    assert port.metrics.counters["live_shed"] == 3 * FRAMES_MAX
    reported = port.sent_frames()
    assert [(channel, frame.code) for channel, frame in reported if isinstance(frame, LiveRefused)] == [(A, "busy")] * 2


@pytest.mark.parametrize(("others", "read", "is_flooded"), [(0, 64, True), (1, 9, True), (32, 64, False)])
def test_a_drain_stops_soon_after_a_few_other_frames_in_a_flood(
    make_port: Callable[..., Port], others: int, read: int, is_flooded: bool
) -> None:
    """The station then commits them without reading on."""
    port = make_port()
    for _ in range(others):
        port.router.arrive(B, "host:bob", encode_up(Ack(1, 7)))
    for _ in range(100):
        port.router.arrive(A, "host:ann", LIVE)
    assert port.port.drain(64, 0, lambda *fed: None) == read
    assert port.port.is_flooded == is_flooded


def test_a_flood_does_not_limit_durable_frames_to_one_per_commit(make_port: Callable[..., Port]) -> None:
    port = make_port()
    for _ in range(2):
        for _ in range(4):
            port.router.arrive(B, "host:bob", encode_up(Data(1, 1, 0, None, b"durable")))
            for _ in range(16):
                port.router.arrive(A, "host:ann", LIVE)
        assert [len(port.drain()) for _ in range(2)] == [1, 3]


def flooded(port: Port) -> Port:
    """Use up the port's reserve."""
    for _ in range(RESERVE_MAX // MESSAGE_COST):
        port.budget.charge_message(0)
    return port


def test_a_burst_is_fed_before_its_durable_frame_until_the_reserve_is_used_up(make_port: Callable[..., Port]) -> None:
    port = make_port()

    def burst(now: int) -> int:
        for data in (*[LIVE] * 500, encode_up(Data(1, 1, 0, None, b"durable"))):
            port.router.arrive(A, "host:ann", data)
        *fed, durable = bodies(port.drain(now))
        assert durable == "Data"
        return len(fed)

    assert [burst(now) for now in (0, 1_000, SECOND)] == [500, 0, 500]


def test_live_frames_of_the_same_tick_precede_a_durable_frame_in_a_full_queue(make_port: Callable[..., Port]) -> None:
    port = make_port()
    port.router.arrive(A, "host:ann", hello("ann"))
    port.drain()
    for is_older, expected in ((False, [b"live", b"durable"]), (True, [b"durable"])):
        port.router.sent.clear()
        port.router.full = {A}
        port.port.deliver_live([A], b"live", 0, SECOND)
        if is_older:
            port.port.live_output.retry(0, port.budget)
        port.router.full.clear()
        port.port.deliver([A], b"durable", 0)
        assert [data for _, data in port.router.sent] == expected


def test_live_messages_are_fed_before_a_later_durable_frame_or_dropped(make_port: Callable[..., Port]) -> None:
    port = flooded(make_port())
    for i in range(PER_SLICE + 2):
        port.router.arrive(A, "host:ann", live(b"%d" % i))
    port.router.arrive(B, "host:bob", live(b"bob"))
    port.router.arrive(A, "host:ann", encode_up(Data(1, 1, 0, None, b"durable")))
    first = [b"%d" % i for i in range(PER_SLICE)]
    assert bodies(port.drain()) == [*first, "Data"]
    assert port.metrics.counters["live_shed"] == 2
    assert bodies(port.live()) == [b"bob"]


def test_a_durable_frame_waits_for_none_of_a_long_live_queue(make_port: Callable[..., Port]) -> None:
    port = flooded(make_port())
    for data in (*[LIVE] * (LIVE_BEFORE_DURABLE_MAX + 1), encode_up(Data(1, 1, 0, None, b"durable"))):
        port.router.arrive(A, "host:ann", data)
    assert bodies(port.drain()) == ["Data"]
    assert port.metrics.counters["live_shed"] == LIVE_BEFORE_DURABLE_MAX + 1


@pytest.mark.parametrize("frame", [Ack(1, 7), Ping(1, 7), Heard(1), LiveFlow(paused=True)])
def test_control_frames_overtake_live_messages_without_dropping_them(
    make_port: Callable[..., Port], frame: UpFrame
) -> None:
    port = make_port()
    for i in range(PER_SLICE + 2):
        port.router.arrive(A, "host:ann", live(b"%d" % i))
    port.router.arrive(A, "host:ann", encode_up(frame))
    assert port.drain() == [(A, 11, frame)]
    assert len(port.live() + port.live()) == PER_SLICE + 2


def test_a_detach_waits_behind_live_messages_and_does_not_expire(
    make_port: Callable[..., Port],
) -> None:
    port = make_port()
    for data in (*[LIVE] * (PER_SLICE + 2), encode_up(Detach(1))):
        port.router.arrive(A, "host:ann", data)
    assert port.drain() == []
    assert bodies(port.live()) == [b"here"] * PER_SLICE
    assert bodies(port.live(now=SECOND)) == ["Detach"]


@pytest.mark.parametrize("deadline", [100_000, 500_000, 86_400 * SECOND])
def test_a_message_leaves_its_queue_with_a_quarter_of_its_lifetime_or_not_at_all(
    make_port: Callable[..., Port], deadline: int
) -> None:
    port = make_port()
    for now in (0, 1):
        port.router.arrive(A, "host:ann", live(b"%d" % now, deadline))
        port.drain(now)
    assert bodies(port.live(now=min(deadline, Settings().live_delta) * 3 // 4 + 1)) == [b"1"]
    assert port.metrics.counters["live_over"] == 1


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


def retry(port: Port) -> None:
    """Make room in all queues, and send from the backlogs."""
    port.router.full.clear()
    port.budget.grant_slice(0)
    port.port.live_output.retry(0, port.budget)


def test_a_live_message_waits_for_room_in_a_full_queue(make_port: Callable[..., Port]) -> None:
    port = make_port()
    port.router.full, port.router.gone = {A}, {C}
    port.port.deliver_live([A, B, C], b"1", 0, 1)
    assert port.port.failed == {C: Failure(True, None)}
    port.router.full.clear()
    port.port.deliver_live([A, B, C], b"2", 0, 1)
    retry(port)
    assert port.router.sent == [(B, b"1"), (B, b"2"), (A, b"1"), (A, b"2")]
    assert port.metrics.counters["live_untaken"] == 1, "the second one for C"


@pytest.mark.parametrize(
    ("frame", "survives"),
    [(Msg(1, 2, ()), False), (NoSession(), False), (Uack(1, 1, 1, 1), True), (Pong(1, 0, ()), True)],
)
def test_no_frame_waits_for_a_live_backlog_which_never_follows_a_change_of_the_stream(
    make_port: Callable[..., Port], frame: DownFrame, survives: bool
) -> None:
    port = make_port()
    port.router.full = {A}
    port.port.deliver_live([A], b"live", 0, 1)
    port.router.full.clear()
    port.port.send(A, frame)
    retry(port)
    assert [data for _, data in port.router.sent] == [encode_down(frame), *[b"live"] * survives]
    assert port.metrics.counters.get("live_untaken", 0) == (not survives)


def test_a_closed_channel_gets_nothing_from_its_backlog(make_port: Callable[..., Port]) -> None:
    port = make_port()
    port.router.full = {A}
    port.port.deliver_live([A], b"live", 0, 1)
    port.port.close(A, answer=False)
    retry(port)
    assert not port.router.sent
