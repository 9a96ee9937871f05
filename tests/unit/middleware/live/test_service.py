"""Live messages are delivered in the common causal order, or not at all."""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.middleware.live.pending import WAITING_BYTES_MAX, WAITING_MAX, FloorQueue
from roamcast.middleware.model.host_frames import LiveMsg, Msg, Welcome
from roamcast.middleware.model.live_past import Past
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.station_frames import Claims, DataBatch, LiveCast, State
from tests.unit.middleware.custody.on_topics import configure, subscribe
from tests.unit.middleware.live.held_back import counts, hold


@pytest.mark.rules()
def test_to_all_but_the_sender(net, live_trio):
    a, b, c = live_trio
    d = net.enrol("d", 1)
    d.arrive(1)
    rows = net.rows
    net.sent.clear()
    a.live(b"x")
    net.deliver()
    assert (a.got, b.got, c.got, d.got) == ([], [b"*x"], [b"*x"], [b"*x"])
    assert net.rows == rows and not net.frames(DataBatch), "nothing is stored"
    assert counts(net, 1) == {"given": 1, "taken": 1} and counts(net, 2) == {"given": 1}


@pytest.mark.rules()
def test_to_a_host_and_on_a_topic(net, live_trio):
    a, b, c = live_trio
    configure(net, mute=[b])
    subscribe(net, c)
    a.live(b"to b", "b")
    a.live(b"on t", "t", topic=True)
    net.deliver()
    assert b.got == [b"*to b"] and c.got[-1] == b"*on t"
    assert [refused.code for refused in b.live(b"y", "t", topic=True)] == ["no-right"]
    assert [(refused.code, refused.text) for refused in b.live(b"y", "nobody")] == [
        ("unknown", "host 'nobody' is not enrolled, has left or was revoked")
    ]


@pytest.mark.rules("live_floor")
def test_live_never_overtakes_durable(net, live_trio):
    """A live message waits for the log entries that precede it, and follows their frames."""
    a, b, c = live_trio
    hold(net, DataBatch, 1, 2)
    a.send(b"row")
    a.live(b"x")
    net.deliver()
    assert b.got == [] and c.got == [b"row", b"*x"]
    net.release()
    assert b.got == [b"row", b"*x"]


@pytest.mark.rules()
def test_a_message_that_waits_too_long_for_an_entry_is_dropped(net, live_trio):
    a, b, _ = live_trio
    hold(net, DataBatch, target=2)
    a.send(b"row")
    a.live(b"x")
    net.run(SECOND)
    net.release()
    assert b.got == [b"row"] and counts(net, 2)["behind"] == 1


@pytest.mark.rules("live_settle")
def test_durable_never_waits_for_live(net, live_trio):
    """A log entry is delivered at once, and a live message that precedes it is not delivered after it."""
    a, b, c = live_trio
    hold(net, LiveCast, 1, 3)
    a.live(b"x")
    net.deliver()
    assert b.got == [b"*x"]
    b.send(b"row")
    net.deliver()
    assert c.got == [b"row"]
    net.release()
    assert c.got == [b"row"] and counts(net, 3)["overtaken"] == 1


@pytest.mark.rules("live_settle")
def test_an_entry_releases_a_live_message_whose_predecessor_is_missing(net, live_trio):
    """x is late at c, so its successor y waits there. An entry follows y, so y is delivered before it, and x never."""
    a, b, c = live_trio
    hold(net, LiveCast, 1, 3)
    a.live(b"x")
    net.deliver()
    b.live(b"y")
    net.deliver()
    assert c.got == []
    b.send(b"row")
    net.deliver()
    assert c.got == [b"*y", b"row"]
    net.release()
    assert c.got == [b"*y", b"row"]


@pytest.mark.rules()
def test_a_message_after_a_gap_does_not_wait_for_what_the_driver_has_dropped(net, live_trio):
    a, b, _ = live_trio
    hold(net, LiveCast, 1, 2)
    for body in (b"x", b"y"):
        a.live(body)
    net.deliver()
    last = net.frames(LiveCast)[-1]
    net.tick(2, lambda core: core.receive_after_gap(1, last))
    net.deliver()
    assert b.got == [b"*y"]
    net.release()
    assert b.got == [b"*y"] and counts(net, 2)["overtaken"] == 1


@pytest.mark.rules()
def test_the_frames_of_a_message_are_counted_for_the_driver(net, live_trio):
    a, _, _ = live_trio
    net.enrol("d", 1).arrive(1)
    a.live(b"x")
    net.deliver()
    assert [core.live_sends for core in net.cores.values()] == [3, 1, 1], "one for each peer and each recipient"


@pytest.mark.rules()
def test_entries_of_one_tick_do_not_lock_out_live_messages(net, live_trio):
    """Two entries arrive in one frame, and x is delivered between them."""
    a, b, c = live_trio
    hold(net, DataBatch, 1, 2)
    a.send(b"1")
    a.live(b"x")
    a.send(b"2")
    net.deliver()
    first, second = [flight for flight in net.held if flight[1] == 2]
    both = DataBatch(1, first[2].rows + second[2].rows, first[2].live + second[2].live, first[2].runs)
    net.held.clear()
    net.hand(1, 2, both)
    assert b.got == [b"1", b"*x", b"2"] and c.got == [b"1", b"*x", b"2"]


@pytest.mark.rules("live_front")
def test_a_host_that_catches_up_gets_nothing_live(net, live_trio):
    a, b, _ = live_trio
    net.cores[2].station.settings = net.settings.__class__(window_entries=2)
    for body in (b"1", b"2", b"3", b"4"):
        a.send(body)
    net.deliver()
    a.live(b"x")
    net.deliver()
    b.ack()
    b.ack()
    assert b"*x" not in b.got


@pytest.mark.rules("live_number")
def test_a_live_message_is_refused_if_an_earlier_durable_one_is_missing(net, live_trio):
    """The durable message was lost on the host link, and arrives through another station."""
    a, b, _ = live_trio
    a.own, a.outbox[1] = 1, (None, b"row")
    a.live(b"x")
    net.deliver()
    a.resend()
    net.deliver()
    assert b.got == [b"row"] and counts(net, 1) == {"unfounded": 1}


@pytest.mark.rules("live_state")
def test_live_messages_received_elsewhere_precede_what_the_host_sends(net, live_trio):
    """b receives x at 2, moves to 1 and answers with a durable message. At 3, x is not delivered after the answer."""
    a, b, c = live_trio
    hold(net, LiveCast, 2)
    d = net.enrol("d", 2)
    d.arrive(2)
    net.run(SECOND)
    d.live(b"x")
    net.deliver()
    assert b.got == [b"*x"]
    b.attach(1)
    b.send(b"row")
    net.deliver()
    assert c.got == [b"row"] and a.got == [b"row"]
    net.release()
    assert c.got == [b"row"] and a.got == [b"row"]


@pytest.mark.rules("live_state")
def test_a_handoff_repeats_nothing(net, live_trio):
    a, b, c = live_trio
    hold(net, LiveCast, 1, 3)
    a.live(b"x")
    net.deliver()
    b.attach(3)
    net.release()
    assert b.got == [b"*x"] and c.got == []


@pytest.mark.rules("past_not_awaited")
def test_a_host_that_is_ahead_of_the_log_gets_no_live_messages(net, live_trio):
    """b has received an entry at 2 without acknowledging it, and moves to 3, which lacks it and its predecessor x."""
    a, b, c = live_trio
    hold(net, LiveCast, 1, 3)
    hold(net, DataBatch, 1, 3)
    hold(net, LiveCast, 1, 2)
    a.live(b"x")
    a.send(b"row")
    net.deliver()
    assert b.got == [b"row"]
    b.hello(3)
    net.deliver()
    held, net.held = net.held, []
    net.hold = lambda source, target, frame: False
    for flight in held:
        if isinstance(flight[2], LiveCast):
            net.hand(*flight)
    assert b.got == [b"row"] and c.got == [b"*x"]
    for flight in held:
        net.hand(*flight)
    net.deliver()
    assert c.got == [b"*x", b"row"] and b.got == [b"row"]
    assert b.frames(Welcome)


@pytest.mark.rules("no_quarantine")
def test_earlier_live_messages_are_not_delivered_after_a_restart(net, live_trio):
    """b received a successor of x before its station crashed, so x must not follow."""
    a, b, c = live_trio
    hold(net, LiveCast, 1, 2)
    a.live(b"x")
    net.deliver()
    c.send(b"row")
    net.deliver()
    net.restart(2)
    b.attach(2)
    net.run(MS)
    net.release()
    assert b.got == [b"row"] and counts(net, 2) == {"quiet": 1}


@pytest.mark.rules()
def test_entries_of_a_restarted_station_follow_all_live_messages(net, live_trio):
    """b received x, which its station forgets in a crash. At c, x does not follow the entry that b sends next."""
    a, b, c = live_trio
    hold(net, LiveCast, 1, 3)
    a.live(b"x")
    net.deliver()
    assert b.got == [b"*x"]
    net.restart(2)
    b.attach(2)
    b.send(b"row")
    net.deliver()
    assert c.got[-1:] == [b"row"]
    net.release()
    assert c.got[-1:] == [b"row"]


@pytest.mark.rules()
def test_a_deadline_shorter_than_delta(net, live_trio):
    """The message is not delivered after its deadline, and the order of other messages is unaffected."""
    a, b, c = live_trio
    hold(net, LiveCast, 1, 2)
    a.live(b"x", deadline=20 * MS)
    a.live(b"y")
    net.run(30 * MS)
    net.release()
    assert b.got == [b"*y"] and c.got == [b"*x", b"*y"] and counts(net, 2)["expired"] == 1
    left = [frame.left for frame in c.frames(LiveMsg)]
    assert left[0] == 20 * MS and left[1] == net.settings.live_delta + 1


@pytest.mark.rules()
def test_frames_stay_as_they_are_without_live_traffic(net, live_trio):
    a, b, c = live_trio
    a.write(b"row")
    b.attach(3)
    b.send(b"row")
    net.deliver()
    assert len(net.frames(DataBatch)) >= 2 and not any(batch.live for batch in net.frames(DataBatch))
    assert not any("live" in state.extensions for state in net.frames(State))
    assert not net.frames(LiveCast) and c.frames(Msg)


@pytest.mark.rules("live_pair")
def test_a_message_expired_by_a_fast_clock_does_not_follow_its_successor(net, live_trio):
    """x has expired at 2, whose clock is fast, so y does not name it. At 3, x has not expired."""
    a, b, c = live_trio
    net.skews[2] = 45 * MS
    hold(net, LiveCast, 1, 3)
    a.live(b"x")
    net.deliver()
    net.run(460 * MS)
    b.live(b"y")
    net.deliver()
    assert c.got == [b"*y"]
    net.release()
    assert c.got == [b"*y"] and counts(net, 3)["overtaken"] == 1


@pytest.mark.rules()
def test_a_handoff_does_not_repeat_a_message_that_waits_at_its_origin(net, live_trio):
    """x waits at 1 for the second copy of an entry. c receives both at 3, and moves to 1."""
    a, b, c = live_trio
    b.arrive(1)
    net.run(SECOND)
    hold(net, Claims, target=1)
    b.send(b"row")
    b.live(b"x")
    net.deliver()
    assert c.got == [b"row", b"*x"] and a.got == []
    c.hello(1)
    net.deliver()
    net.release()
    assert c.frames(Welcome)
    assert a.got == c.got == [b"row", b"*x"]


@pytest.mark.rules()
def test_a_host_that_was_ahead_gets_live_messages_once_the_log_catches_up(net, live_trio):
    """The missing entry is a direct message to another host, so no frame to this host signals its arrival."""
    a, b, c = live_trio
    hold(net, DataBatch, 1, 3)
    a.send(b"mail", "c")
    net.deliver()
    b.hello(3)
    net.deliver()
    a.live(b"x")
    net.deliver()
    net.release()
    assert c.got == [b"mail", b"*x"] and b.got == [], "b may have received a successor of the direct message"
    for body in (b"y", b"z"):
        a.live(body)
        net.deliver()
    assert c.got[2:] == b.got == [b"*y", b"*z"]


@pytest.mark.rules()
def test_messages_that_wait_for_a_missing_entry_are_bounded_and_expire(net, live_trio):
    floors = FloorQueue(net.cores[1].station)
    body = b"x" * (64 << 10)
    for stamp in range(1, 20_000):
        cast = LiveCast(stamp, 10, Past((), 0), ((2, 1 << 30),), 10, 1, 1, Kind.BROADCAST, 0, body)
        if not floors.hold((stamp, 2), cast, (2, 1 << 30)):
            break
    assert len(floors) == WAITING_BYTES_MAX // len(body)
    for stamp in range(100_000, 105_000):
        floors.forget(stamp)
        assert floors.hold((stamp, 2), replace(cast, stamp=stamp, body=b""), (2, 1 << 30))
    assert len(floors) <= 12
    assert sum(map(len, floors._by_slot.values())) <= WAITING_MAX // 5


@pytest.mark.rules()
def test_a_station_with_another_delta_is_reported(net, live_trio):
    a, b, _ = live_trio
    hold(net, LiveCast, 1, 2)
    a.live(b"x")
    net.deliver()
    cast = next(flight[2] for flight in net.held)
    net.held.clear()
    net.hand(1, 2, replace(cast, delta=7 * MS, deadline=7 * MS))
    (notice,) = [one for one in net.faults if getattr(one, "event", "") == "live-delta-differs"]
    assert notice.fields["slot"] == 1 and notice.fields["theirs_ms"] == 7
    assert b.got == [] and counts(net, 2)["delta"] == 1
