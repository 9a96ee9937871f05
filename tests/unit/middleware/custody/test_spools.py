"""Skipping entries for other hosts, checkpoints, and spools."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Data, Msg, Wait, Welcome
from roamcast.middleware.model.rows import covers
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import DataBatch, SpoolPart, State


@pytest.mark.rules(survivors=("claim_exact",))
def test_the_transferred_base_covers_skipped_entries(net, pair):
    """The GC watermark has passed entries that the host only skipped, and the base in STATE is not below it.

    One collection announces the watermark and writes the base, so the host's cursor has nothing left to skip.
    """
    a, b = pair
    b.send(b"to myself", to="b")
    b.ack()
    net.run(12 * SECOND)
    assert not net.rows
    floors = tuple(net.disks[1].streams[slot].floor if slot in net.disks[1].streams else 0 for slot in range(4))
    net.hold = lambda source, target, frame: isinstance(frame, State)
    a.hello(2)
    net.deliver()
    (state,) = [frame for _, _, frame in net.held]
    assert covers(state.base, floors)
    net.release()


@pytest.mark.rules("skip_holds")
def test_entries_for_other_hosts_hold_nothing_back(net, pair):
    """An attached host passes direct messages to others without acknowledging anything."""
    a, b = pair
    b.send(b"to myself", to="b")
    b.ack()
    net.run(12 * SECOND)
    assert not net.rows
    assert a.got == []


@pytest.mark.rules("ckpt", "ckpt_acked_only")
def test_a_checkpoint_precedes_the_dropping_of_entries(net, pair):
    """After a crash the record is past the dropped entries, even if its host only skipped them."""
    a, b = pair
    b.send(b"to myself", to="b")
    b.ack()
    net.run(12 * SECOND)
    (record,) = net.records(1, a)
    for slot, stream in net.disks[1].streams.items():
        assert record.base[slot] >= stream.floor


@pytest.mark.rules("claim_c_old")
def test_a_cursor_of_an_older_session_is_ignored(net, pair):
    """That cursor is above every spool position of the current session."""
    a, b = pair
    b.write(b"m1")
    a.ack()
    a.cut()
    b.write(b"m2", b"m3")
    net.run(15 * SECOND)
    assert net.spooled(1, a) == [b"m2", b"m3"]
    a.misses = (Welcome, Msg)
    a.hello(1)
    assert a.cursor > 0
    a.misses = ()
    a.attach(1)
    assert a.got == [b"m1", b"m2", b"m3"]


@pytest.mark.rules("no_spooled")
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


@pytest.mark.rules("no_spooled")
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
    """Its broadcasts and its own direct messages wait in its spool, at one station."""
    a, b = pair
    a.cut()
    b.write(b"m1")
    b.send(b"for a", to="a")
    b.send(b"for b", to="b")
    b.ack()
    net.run(30 * SECOND)
    assert not net.rows
    assert net.spooled(1, a) == [b"m1", b"for a"] and not net.spooled(1, b)
    a.arrive(1)
    net.run(10 * SECOND)
    assert a.got == [b"m1", b"for a"]
    assert not net.disks[1].items


@pytest.mark.rules("no_spool", spool_behind_time=6 * SECOND)
def test_a_host_that_never_acknowledges_is_spooled_too(net, pair):
    """The host is attached but far behind. Its backlog is spooled, and later messages still arrive once."""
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


@pytest.mark.rules("front_kept", slots=(1,), spool_behind_rows=2, collect_rows=3)
def test_spooled_before_the_frame_was_made(net):
    """Entries are delivered, spooled and collected in the tick of their shared frame, which then omits them."""
    a, b = net.enrol("a"), net.enrol("b")
    a.arrive(1)
    b.arrive(1)
    net.run(12 * SECOND)
    channel, c = b.channel, b.received_to
    frames = [Data(b.last_epoch, n, c, None, b"m%d" % n) for n in (1, 2, 3, 4)]
    net.tick(1, *[lambda core, frame=frame: core.receive_host(channel, b.number, frame) for frame in frames])
    assert not net.rows
    assert a.got == [b"m1", b"m2", b"m3", b"m4"]


@pytest.mark.rules(spool_part_bytes=1_000, spool_parts_per_answer=2)
def test_a_spool_moves_with_custody(net, pair):
    """Some parts are lost at first. The order is preserved, and the former station deletes the spool."""
    a, b = pair
    a.cut()
    bodies = [b"%03d" % i + bytes(100) for i in range(30)]
    b.write(*bodies)
    net.run(20 * SECOND)
    lost: list[int] = []
    net.lose = lambda source, target, frame: (
        isinstance(frame, SpoolPart) and len(lost) < 3 and not lost.append(frame.index)
    )
    a.hello(2)
    net.run(2 * SECOND)
    assert len(lost) == 3 and a.got == bodies
    a.ack()
    net.run(10 * SECOND)
    assert not net.disks[1].spools.get(a.host_id) and not net.records(1, a)
    assert not net.disks[1].items and not net.disks[2].items


def test_a_spool_keeps_what_the_host_has_beyond_the_log(net, pair):
    """The host arrives ahead of this log and disconnects. It still receives each message once."""
    a, b = pair
    net.hold = lambda source, target, frame: target == 2 and isinstance(frame, DataBatch)
    b.write(b"early")
    a.ack()
    a.arrive(2)
    c = net.enrol("c", 2)
    a.cut()
    net.run(20 * SECOND)
    net.release()
    c.arrive(2)
    c.write(b"late")
    net.run(20 * SECOND)
    a.arrive(2)
    assert a.got == [b"early", b"late"]


def test_spooled_counts_only_for_its_own_attempt(net, pair):
    """SPOOLED of an abandoned attempt does not apply to the station to which custody is promised now."""
    a, _ = pair
    a.misses = (Welcome, Msg)
    a.hello(2)
    net.deliver()
    a.cut()
    net.run(30 * SECOND)
    assert [record.successor_spooled for record in net.records(1, a)] == [True]
    a.hello(3)
    net.deliver()
    assert [(record.moved_to, record.successor_spooled) for record in net.records(1, a)] == [((3, a.epoch), False)]


def test_a_host_gets_wait_at_once_while_its_spool_is_transferred(net, pair):
    """Otherwise it would try another station, and the transferred parts would be wasted."""
    a, b = pair
    a.cut()
    b.write(b"x")
    net.run(20 * SECOND)
    net.hold = lambda source, target, frame: isinstance(frame, SpoolPart)
    a.hello(2)
    net.deliver()
    assert [wait.reason for wait in a.frames(Wait)] == ["fetching the backlog from the former station"]
    net.release()
    assert a.got == [b"x"]
