"""Header-only entries: a station pulls a body that it needs, and only the addressee's stream waits for it.

Only stores have such entries, so the network of these tests strips the bodies.
"""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Msg
from roamcast.middleware.model.settings import AUTO_COPIES, MS, SECOND
from roamcast.middleware.model.station_frames import Body, DataBatch, Pull
from tests.unit.middleware.delivery.stored import backlog, header_only, kept, whole

LARGE = b"x" * 400
HEADER_ONLY = {"bodies_to": {2}}


@pytest.fixture
def far(net):
    """Host w sends at station 1. Host b has moved from station 2, which gets the bodies, to station 3."""
    w, b = net.enrol("w"), net.enrol("b", home=2)
    w.arrive(1)
    b.arrive(2)
    b.write(b"here")
    w.ack()
    net.run(12 * SECOND)
    b.arrive(3)
    net.run(12 * SECOND)
    return w, b


# ---- pulling ----


@pytest.mark.rules("hole", **HEADER_ONLY)
def test_a_host_that_waits_for_a_body_can_move_on(net, far):
    """Station 3 keeps delivering to its other hosts; b waits, moves on, and receives everything in order."""
    w, b = far
    c = net.enrol("c", home=3)
    c.arrive(3)
    net.lose = lambda source, target, frame: isinstance(frame, Pull | Body)
    w.send(LARGE, "b")
    w.send(b"after")
    net.run(SECOND)
    assert c.entries() == [b"after"]
    assert b.entries() == []
    w.ack()
    c.ack()
    b.attach(2)  # the body is here
    net.run(SECOND)
    assert b.entries() == [LARGE, b"after"]
    b.ack()
    net.lose = lambda *flight: False
    net.run(60 * SECOND)
    assert kept(net) == 0


@pytest.mark.rules("hole", **HEADER_ONLY)
def test_a_waiting_host_gets_the_body_when_the_origin_is_reachable_again(net, far):
    w, b = far
    net.lose = lambda source, target, frame: isinstance(frame, Body)
    for body in (LARGE, b"between", LARGE + b"2"):
        w.send(body, "b")
    net.run(3 * SECOND)
    assert b.entries() == []
    net.lose = lambda *flight: False
    net.run(6 * SECOND)
    assert b.entries() == [LARGE, b"between", LARGE + b"2"]
    assert header_only(net, 3) == []


@pytest.mark.rules(**HEADER_ONLY)
def test_a_pull_is_repeated_with_backoff(net, far):
    w, _ = far
    net.lose = lambda source, target, frame: isinstance(frame, Pull)
    w.send(LARGE, "b")
    net.sent.clear()
    net.run(SECOND)
    early = len(net.frames(Pull))
    net.run(60 * SECOND)
    net.sent.clear()
    net.run(20 * SECOND)
    assert early == 4  # at 0, 100, 300, 700 ms
    assert len(net.frames(Pull)) == 4


@pytest.mark.rules("origin_alone", **HEADER_ONLY)
def test_if_the_origin_does_not_answer_others_are_asked(net, far):
    w, b = far
    net.lose = lambda source, target, frame: isinstance(frame, Pull) and target == 1
    w.send(LARGE, "b")
    net.run(2 * SECOND)
    assert b.entries() == [LARGE]


@pytest.mark.rules(**HEADER_ONLY)
def test_several_bodies_come_in_one_frame_and_no_frame_is_too_large(net, far):
    w, b = far
    net.lose = lambda source, target, frame: isinstance(frame, Pull)
    for i in range(10):
        w.send(LARGE + b"%d" % i, "b")
    net.run(SECOND)
    net.lose = lambda *flight: False
    net.sent.clear()
    net.run(6 * SECOND)
    assert len(net.frames(Body)) == 1
    assert b.entries() == [LARGE + b"%d" % i for i in range(10)]


@pytest.mark.rules(nack_bytes_max=1_000, **HEADER_ONLY)
def test_a_truncated_answer_is_completed_by_another_pull(net, far):
    w, b = far
    for i in range(10):
        w.send(LARGE + b"%d" % i, "b")
    net.run(12 * SECOND)
    assert b.entries() == [LARGE + b"%d" % i for i in range(10)]
    assert max(sum(len(body.item) for body in frame.bodies) for frame in net.frames(Body)) <= 1_000


@pytest.mark.rules(window_entries=4, **HEADER_ONLY)
def test_a_full_window_causes_no_pull(net, far):
    w, b = far
    for i in range(9):
        w.send(b"%d" % i, "b")
    w.send(LARGE, "b")
    net.run(SECOND)
    assert net.frames(Pull) == []
    for _ in range(4):
        b.ack()
        net.run(SECOND)
    assert b.entries()[-1] == LARGE


# ---- durability and retention ----


@pytest.mark.rules(**HEADER_ONLY)
def test_a_restart_preserves_which_entries_have_bodies(net, far):
    w, b = far
    net.lose = lambda source, target, frame: isinstance(frame, Pull) and bool(frame.numbers[0] % 2)
    w.send(LARGE, "b")
    w.send(LARGE + b"2", "b")
    net.run(SECOND)
    before = header_only(net, 3), whole(net, 3)
    assert before[0]
    net.lose = lambda source, target, frame: isinstance(frame, Pull)
    net.restart(3)
    core = net.cores[3]
    assert core.station.table.header_only_total == len(before[0])
    assert core.status()["lean_rows"] == len(before[0])
    net.lose = lambda *flight: False
    b.restart()
    b.attach(3)
    net.run(SECOND)
    assert b.entries() == [LARGE, LARGE + b"2"]
    assert core.station.table.header_only_total == core.status()["bodies_awaited"] == 0
    assert core.station.table.bytes_total == sum(row.size for row in net.disks[3].rows.values())


@pytest.mark.rules("hole", **HEADER_ONLY)
def test_a_stream_from_the_backlog_waits_for_a_body_in_the_backlog_of_another_station(net, far):
    w, b = far
    b.cut()
    w.write(b"before", LARGE, b"after", to="b")
    net.run(40 * SECOND)
    assert (net.rows, net.frames(Pull)) == (0, [])
    assert backlog(net, 1) == [b"before", LARGE, b"after"]
    assert backlog(net, 3) == [b"before", None, b"after"]
    net.lose = lambda source, target, frame: isinstance(frame, Pull)
    b.attach(3)
    net.run(SECOND)
    assert b.entries() == [b"before"]
    net.lose = lambda *flight: False
    net.run(6 * SECOND)
    assert b.entries() == backlog(net, 3) == [b"before", LARGE, b"after"]
    b.ack()
    net.run(30 * SECOND)
    assert kept(net) == 0


@pytest.mark.rules(**HEADER_ONLY)
def test_a_body_is_stored_if_its_entry_has_moved_to_the_backlog_since_the_pull(net, far):
    w, b = far
    net.hold = lambda source, target, frame: isinstance(frame, Body)
    w.send(LARGE, "b")
    net.run(30 * SECOND)
    assert backlog(net, 3) == [None]
    net.release()
    net.run(MS)
    assert b.entries() == [LARGE]
    net.crash(1)
    net.crash(2)
    net.restart(3)
    b.restart()
    b.attach(3)
    assert b.entries() == [LARGE]


@pytest.mark.rules(**HEADER_ONLY)
def test_a_long_backlog_is_pulled_without_waiting_for_timers(net, far):
    w, b = far
    b.cut()
    bodies = [LARGE + b"%d" % i for i in range(200)]
    for body in bodies:
        w.send(body, "b")
    net.run(21 * SECOND)
    assert backlog(net, 3) == [None] * 200
    b.attach(3)
    net.run(MS)
    assert b.entries() == bodies


@pytest.mark.rules(**HEADER_ONLY)
def test_all_stations_keep_an_entry_while_its_addressee_waits_for_the_body(net):
    w, b = net.enrol("w"), net.enrol("b", home=2)
    w.arrive(1)
    b.arrive(2)
    b.misses = (Msg,)
    w.write(LARGE, to="b")
    net.run(12 * SECOND)
    (ident,) = header_only(net, 3)
    net.hold = lambda source, target, frame: isinstance(frame, Body)
    b.misses = ()
    b.attach(3)
    b.ack()
    net.run(30 * SECOND)
    assert (whole(net, 1), whole(net, 2), header_only(net, 3)) == ([ident], [ident], [ident])
    net.release()
    net.run(SECOND)
    assert b.entries() == [LARGE]
    b.ack()
    net.run(30 * SECOND)
    assert kept(net) == 0


@pytest.mark.rules(**HEADER_ONLY)
def test_a_body_that_no_host_needs_is_no_longer_pulled(net, far):
    w, b = far
    net.lose = lambda source, target, frame: isinstance(frame, Pull)
    w.write(LARGE, to="b")
    net.run(SECOND)
    net.tick(3, lambda core: core.revoke(b.number))
    net.run(6 * SECOND)
    net.sent.clear()
    net.run(20 * SECOND)
    assert net.frames(Pull) == []
    assert net.cores[3].status()["bodies_awaited"] == 0


# ---- invalid and late frames ----


@pytest.mark.rules(**HEADER_ONLY)
def test_a_body_that_was_not_asked_for_or_does_not_fit_changes_nothing(net, far):
    w, b = far
    net.hold = lambda source, target, frame: isinstance(frame, Body)
    w.send(LARGE, "b")
    net.run(SECOND)
    (ident,) = header_only(net, 3)
    (flight, *_) = net.held
    frame = flight[2]
    short = frame.bodies[0].__class__(*ident, b"short", 5)
    net.hand(1, 3, Body(1, frame.since, (short,), ()))
    assert net.rejected()[-1] == "bad-body"
    net.hand(1, 3, Body(1, frame.since, (), (ident[1],)))  # impossible, since the origin is still a member
    assert header_only(net, 3) == [ident]
    assert b.entries() == []
    net.release()
    net.run(SECOND)
    assert b.entries() == [LARGE]
    net.hand(*flight)
    net.hand(1, 2, frame)
    assert b.entries() == [LARGE]
    for source, target in ((1, 3), (3, 1)):
        net.hand(source, target, Pull(9, 1, (1,)))
        assert net.rejected()[-1] == "bad-origin"


@pytest.mark.rules(**HEADER_ONLY)
def test_only_stored_bodies_of_direct_messages_are_served(net, far):
    w, _ = far
    w.send(LARGE)
    w.send(LARGE, "b")
    net.run(0)
    stored = net.disks[1].streams[1].stored
    net.sent.clear()
    net.hand(2, 1, Pull(1, 7, (stored - 1, stored, stored + 1)))
    (frame,) = net.frames(Body)
    assert ([body.n for body in frame.bodies], frame.lacking, frame.since) == ([stored], (), 7)


@pytest.mark.rules(**HEADER_ONLY)
def test_only_a_direct_message_may_be_header_only(net, far):
    w, _ = far
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch)
    w.send(LARGE)
    (flight,) = [flight for flight in net.held if flight[1] == 3]
    (row,) = flight[2].rows
    row.lean, row.item = True, None
    net.hand(*flight)
    assert net.rejected()[-1] == "bad-row"


# ---- new entries ----


@pytest.mark.parametrize("copies", [AUTO_COPIES, 1], ids=["auto", "one"])
def test_no_station_makes_a_header_only_entry(make_net, copies):
    net = make_net(1, 2, 3, copies=copies)
    w, b = net.enrol("w"), net.enrol("b", home=2)
    w.arrive(1)
    b.arrive(2)
    w.send(bytes(100_000), "b")
    net.run(SECOND)
    assert [len(whole(net, slot)) for slot in net.slots] == [1, 1, 1]
    assert b.entries() == [bytes(100_000)] and net.frames(Pull, Body) == []
