"""Fragments at the station's socket: negotiation, reassembly, and order behind a full queue."""

import pytest

from roamcast.middleware.model.fragments import Fragment, split
from roamcast.middleware.model.host_frames import PROBE_VERSION, Ack, Data, DataRun, LiveFlow, NoSession
from roamcast.mss_station.net.host_streams import BACKLOG_FRAMES_MAX, CHANNELS_PER_HOST, PROGRESS_INTERVAL
from roamcast.mss_station.net.hosts import Failure
from roamcast.transport.wire.host import encode_down, encode_up
from tests.unit.mss_station.host_rig import A, B, Port, hello

LARGE = bytes(range(250)) * 40
FRAGMENTS = [(A, encode_down(fragment)) for fragment in split(LARGE)]


@pytest.fixture
def port(router):
    """Ann on channel A has asked for a session; Bob on channel B has only sent a probe."""
    port = Port(router)
    router.arrive(A, "host:ann", hello("ann"))
    router.arrive(B, "host:bob", hello("bob", 0, PROBE_VERSION))
    port.drain()
    return port


def from_ann(port, *frames, now=0):
    for frame in frames:
        port.router.arrive(A, "host:ann", encode_up(frame))
    return [frame for _, _, frame in port.drain(now)]


def test_only_connections_that_asked_for_a_session_get_fragments(port):
    port.port.deliver((A, B), LARGE, 0)
    assert port.router.sent == [*FRAGMENTS, (B, LARGE)] and len(FRAGMENTS) == 3


@pytest.mark.parametrize("trigger", ["timer", "frame"])
def test_frames_wait_in_order_behind_a_full_queue(port, trigger):
    port.router.full.add(A)
    for data in (b"first", LARGE, b"last"):
        port.port.deliver((A,), data)
    port.port.report(None, 0)
    port.router.full.clear()
    port.port.deliver_live((A,), b"must not overtake", 0, 1)
    if trigger == "timer":
        port.port.report(None, port.port.next_report(0))
    else:
        from_ann(port, Ack(1, 0))
    assert port.router.sent == [(A, b"first"), *FRAGMENTS, (A, b"last")]


def test_the_backlog_of_a_host_that_never_reads_is_bounded(port):
    port.router.full.add(A)
    for prev in range(2 * BACKLOG_FRAMES_MAX):
        port.port.deliver((A,), b"x", prev)
    assert port.port.failed == {A: Failure(False, BACKLOG_FRAMES_MAX)}


def test_a_closed_connection_is_reported(port):
    port.router.gone.add(A)
    port.port.deliver((A, B), LARGE, 0)
    assert port.port.failed[A].gone and port.router.sent == [(B, LARGE)]


def test_the_core_sees_progress_and_then_the_message(port):
    data = Data(1, 1, 0, None, LARGE)
    fragments = split(encode_up(data))
    assert from_ann(port, *fragments, *fragments) == [fragments[0], data, data]
    assert from_ann(port, *fragments, now=PROGRESS_INTERVAL) == [fragments[0], data]


@pytest.mark.parametrize(
    "fragments",
    [
        [Fragment(1, 10, b"x")],
        [Fragment(0, 1, b"xx")],
        [Fragment(0, 10, b"x"), Fragment(1, 11, b"x")],
        split(b"no frame"),
        split(hello("bob")),
    ],
    ids=["gap", "overrun", "other-total", "garbage", "hello"],
)
def test_bad_fragments_do_not_reach_the_core(port, fragments):
    assert from_ann(port, *fragments) == fragments[:-1]
    data = Data(1, 1, 0, None, LARGE)
    assert from_ann(port, *split(encode_up(data)))[-1] == data


def test_old_connections_of_a_host_are_forgotten(port):
    for n in range(CHANNELS_PER_HOST):
        port.router.arrive(b"\0new%d" % n, "host:ann", hello("ann"))
    port.drain()
    assert port.port.failed.pop(A).gone
    assert from_ann(port, Fragment(0, 10, b"x")) == [] and port.sent_frames() == [(A, NoSession())]


def test_live_messages_pause_for_one_connection(port):
    from_ann(port, LiveFlow(paused=True))
    port.port.deliver_live((A, B), b"1", 0, 1)
    from_ann(port, LiveFlow(paused=False))
    port.port.deliver_live((A, B), b"2", 0, 1)
    assert port.router.sent == [(B, b"1"), (A, b"2"), (B, b"2")]


def test_each_message_of_a_run_counts_towards_the_limit_of_a_read(port):
    runs = [DataRun(1, number, 0, None, (b"",) * 40) for number in (1, 41, 81)]
    for run in runs:
        port.router.arrive(A, "host:ann", encode_up(run))
    assert [frame for _, _, frame in port.drain(limit=64)] == runs[:2]
