"""The loss of a station: the backlog of its hosts, their receipts, and their recovery."""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.middleware.model import effects as fx
from roamcast.middleware.model.host_frames import Ask, Msg, NoSession, Refused, Seen, Welcome
from roamcast.middleware.model.settings import AUTO_COPIES, SECOND
from roamcast.middleware.model.station_frames import DataBatch
from tests.mutation.harness import use_mutants
from tests.unit.middleware.custody.fixtures import with_and_without_token, without_token
from tests.unit.middleware.custody.on_topics import TOPIC, configure, subscribe
from tests.unit.middleware.delivery.stored import backlog, kept
from tests.unit.middleware.fake_host import GAP
from tests.unit.middleware.membership.conftest import with_one_copy


@with_and_without_token
def test_hosts_of_the_lost_station_have_everything_once(three):
    net, a, w = three
    w.write(b"had")
    a.ack()
    net.deliver()
    stands = tuple(enumerate(net.cores[1].station.vector()))
    a.cut()
    w.write(b"missed")
    net.lose_station(1)
    w.write(b"later")
    welcome = net.admit(a, 2, stands=stands)
    net.deliver()
    assert not welcome.gap
    assert a.got == [b"had", b"missed", b"later"]
    a.ack()
    net.run(30 * SECOND)
    assert kept(net) == 0


@with_and_without_token
@pytest.mark.parametrize(("mutants", "waiting"), [((), [b"x"]), (("no_guard",), [])])
def test_messages_are_kept_for_its_hosts_until_they_are_released(three, mutants, waiting):
    net, a, w = three
    use_mutants(mutants)
    net.lose_station(1)
    w.write(b"x")
    net.run(60 * SECOND)
    assert backlog(net, 2) == backlog(net, 3) == waiting
    net.tick(3, lambda core: core.release_station(1))
    net.run(60 * SECOND)
    assert kept(net) == 0
    net.admit(a, 3, stands=((2, 0),))
    w.write(b"y")
    assert a.got == [b"<gap>", b"y"]


@with_and_without_token
def test_a_sleeping_host_keeps_its_backlog(three):
    net, a, w = three
    a.cut()
    w.write(b"all")
    w.write(b"direct", to="a")
    net.run(60 * SECOND)
    assert net.rows == 0
    net.lose_station(1)
    w.write(b"later")
    assert not net.admit(a, 2, stands=((2, 0),)).gap
    assert a.got == [b"all", b"direct", b"later"]


@with_and_without_token
@pytest.mark.parametrize(
    ("slots", "copies", "notices"),
    [((1, 2, 3), AUTO_COPIES, []), ((1, 2), AUTO_COPIES, [GAP]), ((1, 2, 3), 1, [GAP])],
    ids=["three stations", "a pair", "one copy"],
)
def test_all_hosts_get_a_notice_if_the_lost_station_may_have_had_the_only_copy(
    make_net, tokenless, slots, copies, notices
):
    """The notice comes once, and discards no backlog."""
    net = make_net(*slots, copies=copies, tokenless=tokenless)
    a, w = net.enrol("a"), net.enrol("w", home=2)
    a.arrive(1)
    w.arrive(2)
    a.cut()
    w.write(b"waiting", to="a")
    net.run(12 * SECOND)
    net.lose_station(1)
    assert bool(w.frames(NoSession)) == bool(notices)
    net.admit(a, 2, stands=((2, 0),))
    a.ack()
    for host in (a, w, a, w):
        host.arrive(slots[-1])
    assert (a.got, w.got) == ([*notices, b"waiting"], notices)


@without_token
def test_a_host_without_a_token_is_told_to_subscribe_again(three):
    net, a, w = three
    configure(net)
    subscribe(net, a)
    a.ack()
    net.lose_station(1)
    net.admit(a, 2, stands=((2, 0),))
    w.publish(TOPIC, "t", b"unheard")
    net.deliver()
    subscribe(net, a)
    w.publish(TOPIC, "t", b"m")
    net.deliver()
    assert a.got == [b"+t", b"~", b"+t", b"m"]


@without_token
def test_a_host_that_never_learned_its_vector_starts_at_the_end(three):
    net, a, w = three
    a.cut()
    net.lose_station(1)
    w.write(b"x")
    a.hello(2)
    net.deliver()
    a.transmit(Seen(a.epoch, (), 0, 0, ()))
    net.deliver()
    assert a.last_frame(Welcome).gap
    assert a.got == [b"<gap>"]


@without_token
def test_messages_of_the_host_that_no_station_has_are_reported(three):
    net, a, w = three
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and source == 1
    a.send(b"acknowledged")
    a.send(b"sent")
    a.outbox.clear()
    net.lose_station(1)
    welcome = net.admit(a, 2, stands=((2, 0),), highest_sent=2, stored=(1,))
    assert (welcome.last_number, welcome.absent) == (2, (1, 2))
    a.own = 2
    a.send(b"next")
    net.deliver()
    assert w.got == [b"next"]


@with_and_without_token
@pytest.mark.parametrize(("mutants", "absent"), [((), ()), (("no_taken",), (1,))])
def test_what_was_delivered_and_dropped_is_not_sent_again(three, mutants, absent):
    net, a, w = three
    use_mutants(mutants)
    a.send(b"m", "w")
    net.deliver()
    w.ack()
    a.cut()
    net.run(60 * SECOND)
    assert kept(net) == 0
    net.restart(2)
    net.lose_station(1)
    welcome = net.admit(a, 2, stands=((2, 0),), highest_sent=1)
    assert (welcome.last_number, welcome.absent) == (1, absent)


@with_one_copy
@without_token
def test_a_host_that_waits_for_its_own_message_is_told_of_the_loss_until_it_has_heard(three):
    net, a, w = three
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and source == 1
    a.write(b"alone")
    a.hello(2)
    net.run(SECOND)
    assert not a.frames(Welcome)
    net.lose_station(1)
    assert a.frames(Ask)
    a.misses = (Welcome, Msg)
    a.transmit(net.seen(a, stored=(1,)))
    net.deliver()
    a.misses = ()
    assert net.admit(a, 3, stored=(1,)).absent == (1,)
    a.write(b"next")
    assert a.attach(2).absent == ()
    w.arrive(2)
    assert w.got == [GAP, b"next"]


def test_a_host_that_has_passed_through_the_lost_station_leaves_no_record_behind(three):
    net, _, w = three
    b = net.enrol("b", home=2)
    b.arrive(2)
    b.arrive(1)
    w.write(b"x")
    b.attach(3)
    net.lose_station(1)
    b.ack()
    net.run(60 * SECOND)
    assert [len(net.records(slot, b)) for slot in (2, 3)] == [0, 1]
    assert b.got == [b"x"]


def test_a_station_wrongly_declared_lost_halts_when_it_learns_so(three):
    net, *_ = three
    for slot in (2, 3):
        net.tick(slot, lambda core: core.close_station(1, 0))
    net.run(10 * SECOND)
    assert [slot for slot, _ in net.group_effects(fx.Halt)] == [1]


@without_token
@pytest.mark.parametrize(
    "fields",
    [
        Seen(3, ((2, 1 << 60),), 0, 0, ()),
        Seen(3, ((2, 0),), 0, 1 << 40, ()),
        Seen(3, ((2, 0),), 5, 5, (9,)),
    ],
)
def test_an_impossible_report_is_refused(three, fields):
    net, a, _ = three
    a.cut()
    net.lose_station(1)
    a.hello(2)
    net.deliver()
    a.transmit(replace(fields, epoch=a.epoch))
    assert a.last_frame(Refused).code == "bad-seen"
    assert net.records(2, a) == []


@with_and_without_token
def test_a_host_whose_binding_and_messages_were_lost_is_told_so_and_continues(make_net, tokenless):
    net = make_net(1, 2, 3, copies=1, tokenless=tokenless)
    a, w = net.enrol("a"), net.enrol("w", home=2)
    w.arrive(2)
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and source == 1
    a.arrive(1)
    a.write(b"lost", to="w")
    net.lose_station(1)
    welcome = net.admit(a, 3, stands=((2, 0),), stored=(1,))
    assert (welcome.last_number, welcome.absent) == (1, (1,))
    a.write(b"next", to="w")
    assert [net.disks[slot].hosts[a.number].incarnation for slot in (2, 3)] == [a.incarnation] * 2
    w.arrive(2)
    assert w.got == [GAP, b"next"]
