"""Leaving, revocation, and refused direct messages."""

from __future__ import annotations

from dataclasses import replace

from roamcast.middleware.model.host_frames import Leave, Left, Msg, Refused, Welcome
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import (
    Cancel,
    DataBatch,
    HandoffNack,
    HandoffReq,
    Probe,
    Query,
    Spooled,
    State,
)

# ---- leaving and revocation ----


def test_leave_is_answered_when_it_is_durable(trio):
    net, a, w = trio()
    assert a.transmit(Leave(a.last_epoch)) == [Left()]
    assert net.records(1, a)[0].state == "tomb"
    net.restart(1)
    w.arrive(1)
    net.run(2 * SECOND)
    assert all(disk.hosts[a.number].gone for disk in net.disks.values())
    for slot in (1, 2, 3):
        (answer,) = a.hello(slot)
        assert isinstance(answer, Refused) and answer.code == "gone"
    w.write(b"after")
    net.run(60 * SECOND)
    assert not any(disk.rows or net.records(slot, a) for slot, disk in net.disks.items())


def test_leave_ends_what_other_stations_still_hold(trio):
    """Another station has an unconfirmed record that was never cancelled."""
    net, a, _ = trio()
    a.misses = (Welcome, Msg)
    a.hello(3)
    net.deliver()
    a.misses = ()
    net.lose = lambda source, target, frame: isinstance(frame, Cancel)
    a.attach(2)
    assert [record.state for record in net.records(3, a)] == ["open"]
    a.transmit(Leave(a.last_epoch))
    net.deliver()
    assert [record.state for record in net.records(3, a)] != ["open"]


def test_leave_frees_the_former_station(trio):
    net, a, _ = trio()
    a.attach(2)
    a.transmit(Leave(a.last_epoch))
    net.run(10 * SECOND)
    assert not net.records(1, a)


def test_custody_that_comes_after_the_host_has_left_ends(trio):
    """Another incarnation left while STATE was in transit, so the host would never claim the record."""
    net, a, _ = trio()
    net.hold = lambda source, target, frame: isinstance(frame, State)
    a.misses = (Welcome, Msg)
    a.hello(3)
    net.deliver()
    for slot in (1, 3):
        entry = net.cores[slot].station.hosts[a.number]
        net.cores[slot].station.hosts[a.number] = replace(entry, gone=True)
    net.release()
    assert [record.state for record in net.records(3, a)] == ["open"]
    net.run(120 * SECOND)
    net.sent.clear()
    net.run(600 * SECOND)
    assert not net.frames(Query, Probe, Spooled)
    assert not [record for slot in (1, 3) for record in net.records(slot, a) if record.state in ("open", "moved")]


def revoke(net, host) -> None:
    for slot in net.slots:
        net.tick(slot, lambda core: core.revoke(host.number))
    net.deliver()


def test_a_revoked_host_is_notified_and_refused_everywhere(trio):
    """Its channel is closed, and no messages are kept for it."""
    net, a, w = trio()
    channel = a.channel
    revoke(net, a)
    assert a.last_frame(Refused).code == "revoked" and channel in net.closed
    for slot in (1, 2, 3):
        (answer,) = a.hello(slot)
        assert isinstance(answer, Refused) and answer.code == "revoked"
    w.write(b"m")
    net.run(60 * SECOND)
    assert not any(disk.rows or net.records(slot, a) for slot, disk in net.disks.items())


def test_revocation_before_the_enrolment_arrives(make_net):
    """The late ENROL entry does not make the host a member again."""
    net = make_net(1, 2)
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch)
    a = net.enrol("a")
    net.tick(2, lambda core: core.revoke(a.number))
    net.release()
    net.run(SECOND)
    assert net.disks[2].streams[1].delivered == 1
    assert net.disks[2].hosts[a.number].gone


def test_custody_of_a_revoked_host_does_not_move(trio):
    """The other station does not know of the revocation yet."""
    net, a, _ = trio()
    net.tick(1, lambda core: core.revoke(a.number))
    net.sent.clear()
    a.hello(2)
    net.deliver()
    assert len(net.frames(HandoffReq)) == len(net.frames(HandoffNack)) == 1
    assert not net.records(2, a)


def test_a_direct_message_to_a_host_that_has_left_or_was_revoked(trio):
    """The sender's station refuses it."""
    net, a, w = trio()
    revoke(net, a)
    c = net.enrol("c", 2)
    c.arrive(2)
    c.transmit(Leave(c.last_epoch))
    net.deliver()
    w.write(b"1", to="a")
    w.write(b"2", to="c")
    assert w.got == [b"refused", b"refused"]


# ---- refused direct messages ----


def test_a_refusal_is_delivered_in_order_and_uses_the_sequence_number(trio):
    net, a, w = trio()
    w.write(b"1")
    w.write(b"2", to="nobody")
    w.write(b"3")
    assert w.got == [b"1", b"refused", b"3"] and a.got == [b"1", b"3"]
    rows = [row for key, row in sorted(net.disks[2].rows.items()) if row.host == w.number and row.number]
    assert [(row.number, row.kind) for row in rows] == [(1, Kind.BROADCAST), (2, Kind.REFUSED), (3, Kind.BROADCAST)]


def test_a_refusal_is_spooled_like_a_direct_message(trio):
    """The UACK is lost and the host disconnects. The refusal arrives from the spool, once."""
    net, _, w = trio()
    w.misses = (object,)
    w.send(b"x", "nobody")
    w.cut()
    w.misses = ()
    net.run(30 * SECOND)
    assert w.attach(2).last_number == 1
    w.ack()
    assert w.got == [b"refused"]
    w.attach(2)
    assert w.entries() == []
