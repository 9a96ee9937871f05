"""Enrolment, and the joins of new incarnations."""

from __future__ import annotations

import pytest

from roamcast.middleware.custody.arrival import JOINS_MAX
from roamcast.middleware.model.effects import Persist
from roamcast.middleware.model.host_frames import Ack, Replaced, Reset, Wait, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import DataBatch
from roamcast.middleware.model.writes import PutRecord, PutRow
from tests.unit.middleware.incarnations import newest

# ---- enrolment ----


@pytest.mark.rules("own_split")
def test_the_record_and_entry_of_an_enrolment_are_one_write(net):
    effects = net.tick(1, lambda core: core.enrol(1 << 32 | 7, "x"))
    writes = next(effect.writes for effect in effects if isinstance(effect, Persist))
    assert [type(write) for write in writes] == [PutRow, PutRecord]
    net.deliver()
    assert all(disk.hosts[1 << 32 | 7].incarnation == 0 for disk in net.disks.values())


def test_first_attach_at_home_binds(trio):
    net, a, _ = trio()
    assert newest(net, a) == [a.incarnation] * 3
    assert [record.host_id for record in net.records(1, a)] == [a.host_id]


def test_first_attach_elsewhere_binds_through_the_enrolling_station(make_net):
    """The host receives everything since its enrolment."""
    net = make_net(1, 2, 3)
    w, c = net.enrol("w"), net.enrol("c")
    w.arrive(1)
    w.write(b"before")
    assert not c.attach(3).gap
    c.ack()
    net.run(2 * SECOND)
    assert c.got == [b"before"]
    assert newest(net, c) == [c.incarnation] * 3
    assert [len(net.records(slot, c)) for slot in (1, 2, 3)] == [0, 0, 1]


def test_binding_survives_a_crash_before_the_welcome(make_net):
    """The BIND entry and the record are one write, so the same incarnation attaches again without a join."""
    for deaths in range(6):
        net = make_net(1, 2)
        c = net.enrol("c")
        net.crash_after = {1: deaths}
        c.hello(1)
        net.crash_after = {}
        if 1 not in net.cores:
            net.start(1)
        c.hello(1)
        net.run(2 * SECOND)  # the BIND entry may still need its second copy
        assert not c.last_frame(Welcome).gap
        c.ack()
        net.run(2 * SECOND)
        assert newest(net, c) == [c.incarnation] * 2
        assert [record.host_id for record in net.records(1, c)] == [c.host_id]


# ---- a new incarnation ----


def test_a_join_at_the_station_of_the_older_incarnation(trio):
    """The backlog is inherited, and no gap is reported."""
    net, a, w = trio()
    w.write(b"1")
    a.ack()
    a.cut()
    w.write(b"2")
    net.run(15 * SECOND)
    a.renew()
    assert not a.attach(1).gap
    assert a.got == [], "no MSG before the join is confirmed"
    a.ack()
    net.deliver()
    a.ack()
    assert a.got == [b"2"]
    net.run(60 * SECOND)
    assert newest(net, a) == [a.incarnation] * 3
    assert [record.host_id for record in net.records(1, a)] == [a.host_id]
    assert not net.backlog(1) and not any(disk.rows for disk in net.disks.values())


def test_what_the_older_incarnation_acknowledged_is_not_repeated(trio):
    """This also holds before the acknowledgement is published."""
    _, a, w = trio()
    w.write(b"1")
    a.ack()
    a.cut()
    a.renew()
    a.attach(1)
    a.ack()
    a.ack()
    assert a.got == []


def test_join_elsewhere(trio):
    """The backlog is inherited there too. The older record ends where the JOIN entry is delivered."""
    net, a, w = trio()
    a.cut()
    w.write(b"missed")
    net.run(2 * SECOND)
    a.renew()
    assert not a.attach(2).gap
    a.ack()
    net.deliver()
    w.write(b"new")
    a.ack()
    assert a.got == [b"missed", b"new"]
    w.write(b"mail", to="a")
    assert a.got[2:] == [b"mail"], "a direct message goes to the newest incarnation of the name"
    a.ack()
    net.run(60 * SECOND)
    assert newest(net, a) == [a.incarnation] * 3
    assert [record.host_id for slot in (1, 2, 3) for record in net.records(slot, a)] == [a.host_id]


def test_the_older_incarnation_is_finally_replaced(trio):
    """REPLACED is sent on its channel when the entry is delivered, and answers its HELLO at any station."""
    net, a, _ = trio()
    old_channel, old = a.channel, (a.incarnation, a.epoch, a.last, a.last_epoch)
    received = []
    a.renew()
    receive = a.receive
    a.receive = lambda channel, frame: received.append(frame) if channel == old_channel else receive(channel, frame)
    a.attach(2)
    a.ack()
    net.deliver()
    assert received == [Replaced(0)] and old_channel in net.closed
    a.receive = receive
    incarnation, e, last, last_epoch = old
    for slot in (1, 2, 3):
        assert a.hello(slot, incarnation=incarnation, epoch=e + slot, last=last, last_epoch=last_epoch) == [Replaced(0)]


def test_messages_between_welcome_and_confirmation(trio):
    """The host is a member from its WELCOME on, and receives these messages."""
    net, a, w = trio()
    a.renew()
    a.attach(2)
    w.write(b"between")
    a.ack()
    net.deliver()
    assert a.got == [b"between"]


def test_a_late_confirmation_misses_nothing(trio):
    """The messages since the join's WELCOME wait in the backlog."""
    net, a, w = trio()
    a.cut()
    a.renew()
    a.attach(2)
    w.write(b"between")
    net.run(30 * SECOND)
    assert not any(disk.rows for disk in net.disks.values())
    a.ack()
    net.deliver()
    w.write(b"after")
    assert a.got == [b"between", b"after"]


def test_unconfirmed_joins_of_a_name_are_bounded(trio):
    """The most recent join is among those kept."""
    net, a, _ = trio()
    for _ in range(20):
        a.renew()
        a.attach(2)
    assert len(net.records(2, a)) == JOINS_MAX
    assert "a" in net.cores[1].status()["attached"], "the current incarnation is unaffected"
    a.ack()
    net.run(2 * SECOND)
    assert newest(net, a) == [a.incarnation] * 3


def test_an_abandoned_join_is_deleted_when_the_host_joins_elsewhere(trio):
    net, a, _ = trio()
    a.renew()
    a.attach(2)
    a.cut()
    a.renew()
    a.attach(3)
    a.ack()
    net.deliver()
    assert not net.records(2, a)
    assert newest(net, a) == [a.incarnation] * 3


def test_devices_that_take_turns_with_one_identity_are_slowed_down(trio):
    """Each is a new incarnation that displaces the attached one. The suspension ends after a minute."""
    net, a, w = trio()
    for _ in range(net.cores[1].station.settings.takeovers_max):
        a.renew()
        a.attach(1)
        a.ack()
        net.run(SECOND)
    assert "identity-suspended" in net.rejected()
    a.renew()
    assert isinstance(a.hello(1)[-1], Wait) and isinstance(w.attach(1), Welcome)
    net.run(60 * SECOND)
    assert isinstance(a.attach(1), Welcome)


def test_a_device_that_changes_its_network_often_is_served(trio):
    _, a, _ = trio()
    for _ in range(50):
        a.attach(1)
        a.ack()
    assert isinstance(a.attach(1), Welcome)


@pytest.mark.parametrize(("mutants", "right"), [((), True), (("join_by_clock",), False)])
def test_of_two_joins_the_later_is_the_newer(trio, mutants, right):
    """The enrolling station orders them, although the clock of the first join's station is far ahead."""
    net, a, _ = trio(mutants=mutants)
    net.skews[2] = 600 * SECOND
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch) and source == 2
    a.renew()
    a.attach(2)
    a.ack()
    net.run(2 * SECOND)
    first = a.incarnation
    a.renew()
    a.attach(3)
    a.ack()
    net.run(2 * SECOND)
    net.release()
    assert (newest(net, a) == [a.incarnation] * 3) == right
    assert (a.hello(1, incarnation=first, epoch=9, last=2, last_epoch=1) == [Replaced(0)]) == right


def test_a_second_binding_is_a_join(make_net):
    """With two copies of one credential, the second incarnation joins at the station that it contacts."""
    net = make_net(1, 2)
    a, b = net.enrol("a"), net.enrol("b")
    b.arrive(1)
    a.arrive(1)
    first = a.incarnation
    a.renew()
    welcome = a.attach(2)
    assert not welcome.gap and [bool(record.join) for record in net.records(2, a)] == [True]
    a.ack()
    net.deliver()
    assert net.disks[1].hosts[a.number].replaced == (first,)


def test_a_known_incarnation_without_a_record_is_reset(trio):
    """The newest incarnation sends a first HELLO, but its record is gone, so its progress is unknown."""
    net, a, _ = trio()
    a.arrive(2)
    net.run(5 * SECOND)
    assert a.hello(1, last_epoch=0, last=1, cursor=0, token=None) == [Reset(a.epoch)]


def test_an_older_incarnation_that_is_confirmed_late_does_not_end_the_newer(make_net):
    """The newer JOIN entry awaits its second copy, so the name is still bound to an incarnation before both."""
    net = make_net(1, 2)
    a = net.enrol("a")
    a.arrive(1)
    net.run(2 * SECOND)
    a.ack()
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch)
    a.renew()
    a.attach(1)
    older = (a.channel, Ack(a.last_epoch, a.cursor))
    a.renew()
    a.attach(1)
    a.ack()
    net.up(*older)
    assert a.host_id in [r.host_id for r in net.records(1, a)]
    net.lose = lambda *flight: False
    net.run(10 * SECOND)
    assert newest(net, a) == [a.incarnation] * 2
    assert [r.host_id for r in net.records(1, a)] == [a.host_id]
    assert a.channel not in net.closed
