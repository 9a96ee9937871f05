"""The downlink: shared frames, individual frames, windows and full send queues."""

from __future__ import annotations

import itertools
import random

import pytest

from roamcast.middleware.model.effects import Deliver
from roamcast.middleware.model.host_frames import Ack, Data, Msg, Ping, Pong, Progress, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import DataBatch
from roamcast.middleware.simulator.engine.items import decode_item
from tests.unit.middleware.conftest import record_ticks
from tests.unit.middleware.delivery.stored import backlog


@pytest.fixture
def crowd(make_net):
    """A factory of one station with the up-to-date hosts a, b and c and a sender w. It takes settings by keyword."""

    def build(**settings):
        net = make_net(1, **settings)
        hosts = [net.enrol(name) for name in ("a", "b", "c", "w")]
        for host in hosts:
            host.arrive(1)
        write(hosts[-1], b"first")
        for host in hosts:
            host.ack()
            host.got.clear()
        net.run(12 * SECOND)
        write(hosts[-1], b"second")  # the shared frames pass the PROGRESS entries
        for host in hosts:
            host.ack()
            host.got.clear()
        return net, *hosts

    return build


def write(w, *messages: bytes | tuple[bytes, str]):
    """Send w's messages in one tick, b'x' to all or (b'x', 'a') to a, and return the tick's frames."""
    net, calls = w.net, []
    for message in messages:
        body, to = message if isinstance(message, tuple) else (message, None)
        w.own += 1
        frame = Data(w.last_epoch, w.own, w.received_to, to, body)
        calls.append(lambda core, frame=frame: core.receive_host(w.channel, w.number, frame))
    return frames(net, net.tick(1, *calls))


def frames(net, effects) -> list[tuple[str, int, int, list[bytes]]]:
    """Return (names of the receivers, prev, last, bodies) of the MSG frames in `effects`."""
    found = []
    for effect in effects:
        if isinstance(effect, Deliver):
            names = "".join(net.links[channel][1].name for channel in effect.channels)
            found.append((names, effect.prev, effect.last, [body(holder) for _, holder in effect.entries]))
    return found


def body(holder) -> bytes:
    return decode_item(holder.item).body


def test_one_frame_for_all_hosts_that_are_up_to_date(crowd):
    """This holds for any number of messages and hosts."""
    net, *_, w = crowd()
    others = [net.enrol(f"x{i}") for i in range(50)]
    for host in others:
        host.arrive(1)
    shared_to = net.cores[1].places.position
    tick = write(w, b"1", b"2", b"3")
    assert len(tick) == 1
    names, prev, last, bodies = tick[0]
    assert (prev, last, bodies) == (shared_to, net.disks[1].last_position, [b"1", b"2", b"3"])
    assert all(host.name in names for host in others)
    assert len(net.cores[1].station.channels) == 54
    assert all(host.got == [b"1", b"2", b"3"] for host in [*others, w])


def test_a_direct_message_beside_a_broadcast(crowd):
    """The addressee gets its own frame with the same range, and shares frames again afterwards."""
    _net, _, _, _, w = crowd()
    (shared, own) = write(w, b"1", (b"mail", "a"), b"2")
    assert shared[0] == "bcw" and shared[3] == [b"1", b"2"]
    assert own[0] == "a" and own[3] == [b"1", b"mail", b"2"]
    assert shared[1:3] == own[1:3]
    assert [sorted(names) for names, *_ in write(w, b"3")] == [sorted("abcw")]


def test_the_shared_frame_passes_a_direct_message_at_the_end_of_the_tick(crowd):
    """A shared frame extends to the last position of its tick, direct messages included."""
    _, _, _, _, w = crowd()
    (shared, own) = write(w, b"1", (b"mail", "a"))
    assert shared[2] == own[2] == shared[1] + 2
    assert [(len(names), prev) for names, prev, *_ in write(w, b"2")] == [(4, shared[2])]


def test_a_direct_message_and_a_broadcast_in_separate_ticks(crowd):
    """The addressee is in `past_broadcast` after the first tick, and back in `at_broadcast` after the second."""
    _, _, _, _, w = crowd()
    (own,) = write(w, (b"mail", "a"))
    assert (own[0], own[3]) == ("a", [b"mail"])
    shared, apart = sorted(write(w, b"1"), key=lambda frame: -len(frame[0]))
    assert shared[0] == "bcw" and apart[0] == "a"
    assert shared[1] == own[1] and apart[1] == own[2]
    assert shared[2] == apart[2]
    assert [len(names) for names, *_ in write(w, b"2")] == [4]


def test_hosts_without_pending_entries_get_no_frame(crowd):
    _, a, b, _, w = crowd()
    write(w, (b"1", "a"))
    write(w, (b"2", "a"))
    assert a.got == [b"1", b"2"] and b.frames(Msg)[-1].last < a.received_to
    write(w, b"3")
    assert b.got == [b"3"]


def test_the_only_empty_advance_is_to_the_last_broadcast(crowd):
    net, a, _, _, w = crowd()
    write(w, b"1")
    a.ack()
    net.run(SECOND)
    a.attach(1)
    (advance,) = a.frames(Msg)
    assert (advance.prev, advance.last, advance.entries) == (-1, net.cores[1].places.position, ())
    assert [len(names) for names, *_ in write(w, b"2")] == [4]


def test_frames_are_split_at_frame_bytes(crowd):
    """Each part has at least one entry and follows the previous part; the last extends to the end of the tick."""
    _, a, _, _, w = crowd(frame_bytes=300)
    tick = write(w, *[bytes(100)] * 4, bytes(1_000), b"x")
    assert [len(bodies) for *_, bodies in tick] == [2, 2, 1, 1]
    assert all(before[2] == after[1] for before, after in itertools.pairwise(tick))
    assert tick[-1][2] - tick[0][1] == 6
    assert len(a.got) == 6


def reattach_after(net, a, w, *bodies: bytes) -> None:
    """Let w send while host a is away, then attach a."""
    a.cut()
    for text in bodies:
        write(w, text)
    a.attach(1)


@pytest.mark.parametrize("on_disk", [False, True])
def test_window_of_entries(crowd, on_disk):
    """The unacknowledged entries never exceed the window, whether they come from the log or from the backlog."""
    net, a, _, _, w = crowd(window_entries=2)
    a.cut()
    for i in range(5):
        write(w, b"%d" % i)
        w.ack()
    net.run(60 * SECOND if on_disk else SECOND)
    assert len(backlog(net, 1)) == (5 if on_disk else 0)
    a.attach(1)
    for count in (2, 4, 5):
        assert len(a.got) == count
        a.ack()
    assert a.got == [b"0", b"1", b"2", b"3", b"4"]


def test_window_of_bytes(crowd):
    """An item is about 50 bytes larger than its body. An item larger than the window is sent alone."""
    net, a, _, _, w = crowd(window_bytes=400)
    reattach_after(net, a, w, bytes(100), bytes(100), bytes(1_000), bytes(100))
    for count in (2, 3, 4):
        assert len(a.got) == count
        a.ack()


def test_a_partial_acknowledgement_opens_as_much(crowd):
    net, a, _, _, w = crowd(window_entries=2)
    reattach_after(net, a, w, b"0", b"1", b"2", b"3")
    first = a.frames(Msg)[0].entries[0][0]
    a.transmit(Ack(a.last_epoch, first))
    assert a.got == [b"0", b"1", b"2"]


def test_a_host_that_does_not_acknowledge_stops_sharing_frames(crowd):
    """The check runs once per quarter of a window. Other hosts are not slowed, and the host returns once caught up."""
    _, a, b, c, w = crowd(window_entries=4)
    for i in range(20):
        write(w, b"%d" % i)
        for host in (b, c, w):
            host.ack()
    assert len(b.got) == 20
    assert 4 <= len(a.got) <= 4 + 1
    for _ in range(5):
        a.ack()
    assert a.got == b.got
    assert [len(names) for names, *_ in write(w, b"end")] == [4]


def test_a_full_queue_blocks_one_host_only(crowd):
    """The driver reports the first refused position, and the host's next frame resumes delivery from there."""
    net, a, b, _, w = crowd()
    write(w, b"0")
    net.choke(a)
    write(w, b"1")
    net.report_full(a)
    write(w, b"2")
    assert a.got == [b"0"] and b.got == [b"0", b"1", b"2"]
    a.ack()
    assert a.got == [b"0", b"1", b"2"]
    assert [len(names) for names, *_ in write(w, b"3")] == [4]


def test_a_full_queue_in_the_middle_of_a_split_frame(crowd):
    """The first part went through, the second did not."""
    net, a, _, _, w = crowd(frame_bytes=150)
    tick = write(w, bytes(100))
    assert len(tick) == 1
    seen = a.received_to
    net.choke(a)
    write(w, b"1" + bytes(100), b"2" + bytes(100))
    assert net.choked[a.channel] == seen
    net.report_full(a)
    a.transmit(Ping(a.last_epoch, a.received_to))
    assert [body[:1] for body in a.got] == [b"\0", b"1", b"2"]


def test_a_lost_frame_shows_in_pong(crowd):
    """PONG's `sent` exceeds what the host has received, so the host attaches again and gets the rest."""
    _, a, _, _, w = crowd()
    a.misses = (Msg,)
    write(w, b"1")
    a.misses = ()
    (pong,) = a.transmit(Ping(a.last_epoch, a.received_to))
    assert isinstance(pong, Pong) and pong.sent > a.received_to
    a.attach(1)
    assert a.got == [b"1"]


def test_a_host_that_is_ahead_of_the_log(make_net):
    """It waits until the log covers it, receives nothing twice, and then shares frames."""
    net = make_net(1, 2, 3)
    a, b, c, d = net.enrol("a"), net.enrol("b"), net.enrol("c", 2), net.enrol("d", 3)
    for host, slot in ((a, 1), (b, 1), (c, 2), (d, 3)):
        host.arrive(slot)
    net.run(12 * SECOND)
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch) and (frame.origin, target) in ((1, 2), (3, 1))
    d.send(b"other")
    b.write(b"early")
    a.ack()
    a.hello(2)
    net.deliver()
    assert (a.got, a.frames(Welcome), c.got) == ([b"early"], [], [b"other"])
    net.release()
    assert a.got == [b"early", b"other"] and c.got == [b"other", b"early"]
    for host in (a, c):
        host.ack()
    ticks = record_ticks(net)
    c.send(b"x")
    net.deliver()
    assert sorted(sorted(names) for tick in ticks for names, *_ in frames(net, tick)) == [["a", "c"], ["b"], ["d"]]
    assert a.got == [b"early", b"other", b"x"]


def test_nothing_before_the_welcome(crowd):
    """A HELLO on an open channel ends its session, and frames of that session do not follow the new WELCOME."""
    net, a, _, _, w = crowd()
    write(w, b"1")
    a.attach(1)
    kinds = [type(frame).__name__ for frame in a.received]
    assert kinds[:2] == ["LinkOptions", "Welcome"] and kinds.count("Welcome") == 1
    assert a.got == [b"1"]
    assert len(net.cores[1].station.channels) == 4


@pytest.mark.parametrize("per_tick", [1, 7, 60])
@pytest.mark.parametrize("to", [None, "a"], ids=["broadcast", "direct"])
def test_unacknowledged_bytes_stay_within_twice_the_window(crowd, per_tick, to):
    _, a, _, _, w = crowd(window_bytes=10_000)
    bodies = [(b"%d" % n).ljust(2_000) for n in range(60)]
    for start in range(0, 60, per_tick):
        write(w, *[(body, to) for body in bodies[start : start + per_tick]])
    acknowledged = 0
    while acknowledged < 60:
        assert 0 < sum(map(len, a.got[acknowledged:])) <= 20_000
        acknowledged = len(a.got)
        a.ack()
    assert a.got == bodies


def test_the_bound_on_bytes_holds_for_hosts_that_miss_some_checks(crowd, seed):
    """A check skips the hosts that have got nothing since the last one."""
    _, a, b, c, w = crowd(window_bytes=10_000)
    rng = random.Random(seed)
    acknowledged = dict.fromkeys((a, b, c), 0)
    for _ in range(400):
        to = rng.choice(["a", "a", "b", "c", "w", "w", "w", None])
        write(w, *[(bytes(rng.choice([100, 900])), to)] * rng.choice([1, 1, 1, 2, 9, 30]))
        for host, count in acknowledged.items():
            assert sum(map(len, host.got[count:])) <= 20_000
            if rng.random() < 0.1:
                acknowledged[host] = len(host.got)
                host.ack()


def test_messages_for_others_do_not_use_up_the_window(crowd):
    _, a, _, _, w = crowd(window_bytes=10_000)
    for _ in range(10):
        write(w, (bytes(9_000), "b"), (b"small", "a"))
    assert a.got == [b"small"] * 10


def test_a_backlog_starts_with_small_frames(crowd):
    _, a, _, _, w = crowd()
    a.cut()
    write(w, *[(bytes(900), "a")] * 400)
    a.attach(1)
    counts = [len(frame.entries) for frame in a.frames(Msg)]
    assert counts[0] == 2 and max(counts) > 48 and sum(counts) == 400


def test_a_long_run_of_acks_is_answered_with_progress(crowd):
    _, a, *_ = crowd()
    a.attach(1)
    for _ in range(200):
        a.ack()
    assert len(a.frames(Progress)) == 3
