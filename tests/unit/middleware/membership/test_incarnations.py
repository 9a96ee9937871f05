"""The bindings and join orders of incarnations after the loss of a station."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Msg, Reset, Wait, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Claims, DataBatch, State
from tests.unit.middleware.custody.fixtures import with_and_without_token, without_token
from tests.unit.middleware.fake_host import GAP
from tests.unit.middleware.incarnations import newest
from tests.unit.middleware.membership.conftest import with_one_copy


@pytest.mark.parametrize("restarts", [False, True])
def test_a_host_whose_binding_was_lost_while_it_waited_is_bound_again(make_net, restarts):
    net = make_net(1, 2, 3)
    a = net.enrol("a")
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and source == 1
    a.hello(2)
    net.run(net.settings.failover_timeout // 2)
    assert not a.frames(Welcome)
    net.lose_station(1)
    if restarts:
        net.restart(2)
        a.hello(2)
        net.deliver()
    a.write(b"m")
    net.run(5 * SECOND)
    assert newest(net, a) == [a.incarnation] * 2
    a.arrive(3)
    assert (a.last_frame(Welcome).last_number, a.got) == (1, [b"m"])


@with_and_without_token
def test_the_admitting_station_repeats_the_binding_of_a_host_of_the_lost_station(make_net, tokenless):
    net = make_net(1, 2, 3, copies=1, tokenless=tokenless)
    a = net.enrol("a")
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and source == 1
    a.arrive(1)
    net.lose = lambda *flight: False
    net.lose_station(1)
    assert newest(net, a) == [0, 0]
    net.admit(a, 3, stands=((2, 0),))
    a.ack()
    net.run(5 * SECOND)
    assert newest(net, a) == [a.incarnation] * 2


def test_the_lowest_remaining_slot_orders_the_joins_in_place_of_a_lost_enrolling_station(three):
    net, a, w = three
    net.lose_station(1)
    for incarnation in range(2):
        a.renew()
        net.sent.clear()
        a.attach(3)
        asked = [source for source, _, frame in net.sent if isinstance(frame, State)]
        assert asked == [2], incarnation
        a.ack()
        net.run(5 * SECOND)
        assert newest(net, a) == [a.incarnation] * 2
    w.write(b"x")
    assert a.got[-1] == b"x"


def test_an_enrolled_host_that_never_came_joins_when_its_station_is_lost(three):
    net, _, w = three
    c = net.enrol("c")
    w.write(b"early", to="c")
    net.run(30 * SECOND)
    net.lose_station(1)
    assert not c.attach(3).gap
    c.ack()
    net.run(5 * SECOND)
    assert newest(net, c) == [c.incarnation] * 2
    w.write(b"x", to="c")
    assert c.got == [b"early", b"x"]


# ---- a first HELLO and its binding entry ----


def test_a_first_hello_whose_binding_awaits_delivery_waits_for_it(three):
    """A predecessor of the binding is in transit, and the host never received the lost station's WELCOME."""
    net, _, w = three
    c = net.enrol("c")
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and (source, target) == (2, 3)
    w.write(b"x")
    c.misses = (Welcome, Msg)
    c.hello(1)
    net.deliver()
    c.misses = ()
    net.lose_station(1)
    assert net.disks[3].hosts[c.number].incarnation == 0
    c.hello(3)
    net.deliver()
    net.run(SECOND)
    assert (c.frames(Reset), c.frames(Welcome), bool(c.frames(Wait))) == ([], [], True)
    net.lose = lambda *flight: False
    net.run(5 * SECOND)
    assert (c.got, newest(net, c)) == ([b"x"], [c.incarnation] * 2)


def test_a_binding_that_arrives_while_a_join_order_is_requested_causes_no_reset(make_net):
    """A first HELLO waits at 3 for the substitute's answer. Meanwhile the host gives up, and joins at 4."""
    net = make_net(1, 2, 3, 4)
    a = net.enrol("a")
    net.lose_station(1)
    net.hold = lambda source, target, frame: isinstance(frame, State) and target == 3
    a.hello(3)
    net.deliver()
    a.arrive(4)
    assert newest(net, a) == [a.incarnation] * 3
    net.release()
    net.run(SECOND)
    assert "host-state-went-back" not in net.rejected()
    assert (net.records(3, a), net.cores[3].status()["pending"]) == ([], [])
    assert a.channel not in net.closed


# ---- join orders ----


def place(net, slot: int, host) -> int:
    """Return the join order of the newest incarnation according to a station."""
    return net.disks[slot].hosts[host.number].join_order


@with_and_without_token
@with_one_copy
def test_an_incarnation_whose_join_was_lost_with_a_station_is_the_newest_again(three):
    net, a, w = three
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and source == 1
    a.renew()
    a.arrive(1)
    order = place(net, 1, a)
    net.lose_station(1)
    net.admit(a, 2, stands=((2, 0),))
    net.restart(2)
    a.arrive(3)
    w.arrive(2)
    w.write(b"x", to="a")
    assert newest(net, a) == [a.incarnation] * 2
    assert place(net, 2, a) == place(net, 3, a) > order > 0
    assert a.got == [GAP, GAP, b"x"], "station 2 has crashed before the host confirmed the first notice"


@with_and_without_token
def test_the_host_of_a_lost_station_keeps_its_join_order(three):
    net, a, _ = three
    a.renew()
    a.arrive(1)
    net.lose_station(1)
    net.admit(a, 2, stands=((2, 0),))
    a.ack()
    net.deliver()
    (record,) = net.cores[2].station.records_of(a.number)
    assert net.cores[2].station.session_of(record).order == place(net, 2, a) == place(net, 1, a) > 0


@with_and_without_token
def test_an_incarnation_whose_binding_was_lost_is_superseded_by_a_later_one(make_net, tokenless):
    net = make_net(1, 2, 3, copies=1, tokenless=tokenless)
    a = net.enrol("a")
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and source == 1
    a.arrive(1)
    net.lose_station(1)
    net.admit(a, 2, stands=((2, 0),))
    a.cut()  # before it has confirmed the session
    a.renew()
    a.arrive(3)
    net.run(10 * SECOND)
    assert newest(net, a) == [a.incarnation] * 2
    assert net.records(2, a) == []


@without_token
def test_a_newer_incarnation_is_not_superseded_by_the_known_one(three):
    """Its JOIN entry has not arrived yet."""
    net, a, _ = three
    a.renew()
    a.arrive(1)
    known = a.incarnation
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and source == 1
    a.renew()
    a.arrive(1)
    a.hello(2)
    net.run(20 * SECOND)
    assert net.disks[2].hosts[a.number].incarnation == known
    assert {type(frame) for frame in a.received} == {Wait}
    net.lose = lambda *flight: False
    net.run(5 * SECOND)
    assert [record.host_id for record in net.records(2, a)] == [a.host_id]
    assert a.frames(Welcome)
    assert a.channel not in net.closed


def test_a_join_order_is_not_assigned_again_after_a_crash(three):
    """The entry that carries the order has not reached the assigning station."""
    net, a, _ = three
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch) and source == 2
    net.skews[1] = 600 * SECOND
    a.renew()
    a.arrive(2)
    net.crash(1)
    net.skews[1] = 0
    net.restart(1)
    a.renew()
    a.arrive(1)
    net.release()
    net.run(5 * SECOND)
    assert newest(net, a) == [a.incarnation] * 3


def test_joins_are_ordered_above_all_received_orders(three):
    """The clock of the lost station, which assigned them, was an hour ahead."""
    net, a, _ = three
    a.arrive(2)
    net.skews[1] = 3_600 * SECOND
    a.renew()
    a.arrive(3)
    net.lose_station(1)
    a.renew()
    a.arrive(3)
    net.run(5 * SECOND)
    assert newest(net, a) == [a.incarnation] * 2


@pytest.mark.parametrize(("mutants", "holds"), [((), True), (("no_generation",), False)])
def test_joins_are_ordered_above_orders_that_have_not_arrived(make_net, mutants, holds):
    """The entry of a join that the lost station ordered, with its clock ahead, arrives later."""
    net = make_net(1, 2, 3, mutants=mutants)
    a = net.enrol("a")
    a.arrive(2)
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch) and source == 3
    net.skews[1] = 3_600 * SECOND
    a.renew()
    a.arrive(3)
    net.lose_station(1)
    a.renew()
    a.arrive(2)
    net.release()
    net.run(5 * SECOND)
    assert (newest(net, a) == [a.incarnation] * 2) is holds


def test_no_substitute_assigns_join_orders_while_a_removal_is_not_final(make_net):
    """The generation, which counts the final removals, is uncertain until then."""
    net = make_net(1, 2, 3, 4)
    a = net.enrol("a")
    a.arrive(1)
    net.lose_station(1)
    net.crash(4)
    net.lose = lambda source, target, frame: isinstance(frame, Claims)
    net.tick(2, lambda core: core.close_station(4, 0))
    a.renew()
    for slot in (2, 3):
        a.hello(slot)
        net.run(5 * SECOND)
        assert not a.frames(Welcome)
        net.tick(slot, lambda core: core.channel_lost(a.channel))
    a.hello(3)
    net.lose = lambda *flight: False
    net.run(20 * SECOND)
    a.arrive(3)
    net.run(5 * SECOND)
    assert newest(net, a) == [a.incarnation] * 2
