"""Test skipped entries, the backlog of a host, and the spool of entries in flight at a handoff."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Data, Msg, Wait, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import DataBatch, SpoolPart


def test_a_host_moves_after_the_entries_that_it_skipped_are_deleted(net, pair):
    """Its cursor is below the deleted entries, and its station restarts."""
    a, b = pair
    b.write(b"to myself", to="b")
    net.run(12 * SECOND)
    assert not net.rows and not net.backlog(1)
    net.restart(1)
    b.arrive(1)
    b.write(b"m")
    assert not a.attach(2).gap
    assert a.got == [b"m"]


@pytest.mark.rules()
def test_entries_for_other_hosts_hold_nothing_back(net, pair):
    """An attached host passes direct messages to others without acknowledging anything."""
    a, b = pair
    b.write(b"to myself", to="b")
    net.run(12 * SECOND)
    assert not net.rows and not net.backlog(1)
    assert a.got == []


@pytest.mark.rules("claim_c_old", tokenless="a")
def test_a_cursor_of_an_older_session_is_ignored(net, pair):
    """That cursor is above every spool position of the current session."""
    a, b = pair
    b.write(b"m1")
    a.ack()
    b.write(b"m2", b"m3")
    a.misses = (Welcome, Msg)
    a.hello(2)
    net.deliver()
    a.hello(1)
    assert a.cursor > 0 and net.spooled(1, a) == [b"m2", b"m3"]
    a.misses = ()
    a.attach(1)
    assert a.entries() == [b"m2", b"m3"]


@pytest.mark.rules()
def test_the_host_disappears_between_state_and_welcome(net, pair):
    """A stalled handoff retains no log entries, and the host is served whichever session it names."""
    a, b = pair
    a.misses = (Welcome, Msg)
    a.hello(2)
    net.deliver()
    a.cut()
    b.write(b"m1", b"m2")
    net.run(120 * SECOND)
    assert not net.rows
    a.misses = ()
    a.arrive(1)
    assert a.got == [b"m1", b"m2"]


@pytest.mark.rules()
def test_the_host_disappears_after_welcome(net, pair):
    """The host then names the new station's session, which it never confirmed."""
    a, b = pair
    a.attach(2)
    a.cut()
    b.write(b"m1", b"m2")
    net.run(120 * SECOND)
    assert not net.rows
    a.arrive(2)
    assert a.got == [b"m1", b"m2"]
    net.run(20 * SECOND)
    assert [len(net.records(slot, a)) for slot in (1, 2)] == [0, 1]


@pytest.mark.rules("no_spool")
def test_an_absent_host_holds_no_log(net, pair):
    """Its broadcasts and its own direct messages wait in the backlog."""
    a, b = pair
    a.cut()
    b.write(b"m1")
    b.send(b"for a", to="a")
    b.write(b"for b", to="b")
    net.run(30 * SECOND)
    assert not net.rows
    assert net.spooled(1, a) == [b"m1", b"for a"] and not net.spooled(1, b)
    a.arrive(1)
    net.run(15 * SECOND)
    assert a.got == [b"m1", b"for a"]
    assert not net.backlog(1)


@pytest.mark.rules("no_spool")
def test_a_host_that_never_acknowledges_holds_no_log(net, pair):
    """The host is attached but far behind. Its messages move to the backlog, and later messages still arrive once."""
    a, b = pair
    b.write(b"m1")
    net.run(20 * SECOND)
    assert a.got == [b"m1"] and net.spooled(1, a) == [b"m1"] and not net.rows
    b.write(b"m2")
    a.ack()
    b.write(b"m3")
    a.ack()
    net.run(20 * SECOND)
    assert a.got == [b"m1", b"m2", b"m3"] and not net.spooled(1, a)


@pytest.mark.rules(slots=(1,), spool_grace=0, collect_rows=3)
def test_entries_that_move_to_the_backlog_in_their_own_tick_are_sent(net):
    """Entries are delivered and evicted in the tick of their shared frame."""
    a, b = net.enrol("a"), net.enrol("b")
    a.arrive(1)
    b.arrive(1)
    net.run(12 * SECOND)
    channel, c = b.channel, b.received_to
    frames = [Data(b.last_epoch, n, c, None, b"m%d" % n) for n in (1, 2, 3, 4)]
    net.tick(1, *[lambda core, frame=frame: core.receive_host(channel, b.number, frame) for frame in frames])
    assert not net.rows
    assert a.got == [b"m1", b"m2", b"m3", b"m4"]


@pytest.mark.rules(tokenless="a", spool_part_bytes=1_000, spool_parts_per_answer=2)
def test_a_spool_moves_with_its_host(net, pair):
    """Some parts are lost at first. The order is preserved, and the former station deletes the spool."""
    a, b = pair
    bodies = [b"%03d" % i + bytes(100) for i in range(30)]
    b.write(*bodies)
    a.cut()
    net.run(20 * SECOND)
    lost: list[int] = []
    net.lose = lambda source, target, frame: (
        isinstance(frame, SpoolPart) and len(lost) < 3 and not lost.append(frame.index)
    )
    a.hello(2)
    net.run(2 * SECOND)
    assert len(lost) == 3 and a.entries() == bodies
    a.ack()
    net.run(10 * SECOND)
    assert not any(net.disks[1].spools.values()) and not net.records(1, a)
    assert not net.disks[1].items and not net.disks[2].items


def test_a_host_that_is_ahead_of_the_new_station_gets_nothing_twice(net, pair):
    """It gives up its first attempt there before the station has caught up."""
    a, b = pair
    net.hold = lambda source, target, frame: target == 2 and isinstance(frame, DataBatch)
    b.write(b"early")
    a.ack()
    a.hello(2)
    c = net.enrol("c", 2)
    a.cut()
    net.run(20 * SECOND)
    net.release()
    c.arrive(2)
    c.write(b"late")
    net.run(20 * SECOND)
    a.arrive(2)
    assert a.got == [b"early", b"late"]


@pytest.mark.rules(tokenless="a")
def test_a_host_gets_wait_at_once_while_its_spool_is_transferred(net, pair):
    """Otherwise it would try another station, and the transferred parts would be wasted."""
    a, b = pair
    b.write(b"x")
    a.cut()
    net.run(20 * SECOND)
    net.hold = lambda source, target, frame: isinstance(frame, SpoolPart)
    a.hello(2)
    net.deliver()
    assert [wait.reason for wait in a.frames(Wait)] == ["fetching the backlog from the former station"]
    net.release()
    assert a.entries() == [b"x"]


@pytest.mark.rules("order_anew", tokenless="a")
def test_messages_in_flight_keep_their_order_across_a_move(net, pair):
    """The two stations have delivered concurrent messages in opposite orders, and the host has no token."""
    a, b = pair
    c = net.enrol("c", 2)
    c.arrive(2)
    b.send(b"at 1")
    c.send(b"at 2")
    net.deliver()
    assert a.got == c.got[::-1] == [b"at 2", b"at 1"]  # a station's own entry waits for its second copy
    a.attach(2)
    assert a.entries() == a.got
