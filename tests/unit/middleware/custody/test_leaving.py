"""Leaving, revocation, and refused direct messages."""

from __future__ import annotations

from roamcast.middleware.model.host_frames import Leave, Left, Msg, Refused, Welcome
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import DataBatch, HandoffReq, State
from tests.unit.middleware.fake_host import Host

# ---- leaving and revocation ----


def test_leave_is_answered_when_it_is_durable(trio):
    net, a, w = trio()
    assert a.transmit(Leave(a.last_epoch)) == [Left()]
    assert not net.records(1, a)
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
    """Another station has an unconfirmed record of an abandoned attempt."""
    net, a, _ = trio()
    a.misses = (Welcome, Msg)
    a.hello(3)
    net.deliver()
    a.misses = ()
    a.attach(2)
    assert net.records(3, a)
    a.transmit(Leave(a.last_epoch))
    net.deliver()
    assert not net.records(3, a)


def test_leave_frees_the_former_station(trio):
    net, a, _ = trio()
    a.attach(2)
    a.transmit(Leave(a.last_epoch))
    net.run(10 * SECOND)
    assert not net.records(1, a)


def test_an_attempt_ends_if_the_host_leaves_while_state_is_in_transit(trio):
    """Another incarnation leaves meanwhile."""
    net, a, _ = trio()
    twin = Host(net, a.name, a.number, a.incarnation + 1)
    net.hold = lambda source, target, frame: isinstance(frame, State)
    a.hello(3)
    net.deliver()
    twin.attach(1)
    assert Left() in twin.transmit(Leave(twin.last_epoch))
    net.deliver()
    net.release()
    assert a.last_frame(Refused).code == "gone" and not a.frames(Welcome)
    assert not any(net.records(slot, a) or core.status()["pending"] for slot, core in net.cores.items())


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


def test_a_revoked_host_does_not_move(trio):
    """The other station does not know of the revocation yet."""
    net, a, _ = trio()
    net.tick(1, lambda core: core.revoke(a.number))
    net.sent.clear()
    a.hello(2)
    net.deliver()
    assert len(net.frames(HandoffReq)) == 1 and not net.frames(State)
    assert not net.records(2, a) and not a.frames(Welcome)
    net.tick(2, lambda core: core.revoke(a.number))
    net.run(SECOND)
    assert a.frames(Refused) and not net.cores[2].status()["pending"]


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


def test_a_refusal_is_kept_like_a_direct_message(trio):
    """The UACK is lost and the host disconnects. The refusal arrives from the backlog, once."""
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
