"""Orderly retirement: attached hosts move, and a successor takes over the absent ones."""

from __future__ import annotations

import pytest

from roamcast.middleware.model import effects as fx
from roamcast.middleware.model.host_frames import Move, Msg, Wait, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Adopt, Adopted, AdoptPart, DataBatch
from tests.unit.middleware.delivery.stored import backlog, kept


@pytest.fixture
def absent_host(make_net):
    """Two stations. Host a is absent from 1, with one message received and two waiting; w sends at 2."""
    net = make_net(1, 2)
    a, w = net.enrol("a"), net.enrol("w", home=2)
    a.arrive(1)
    w.arrive(2)
    w.write(b"had")
    a.ack()
    net.deliver()
    a.cut()
    w.write(b"one", b"two")
    net.run(20 * SECOND)
    return net, a, w


def test_attached_hosts_are_sent_away_and_lose_nothing(make_net):
    net = make_net(1, 2)
    a, w = net.enrol("a"), net.enrol("w", home=2)
    a.arrive(1)
    w.arrive(2)
    net.tick(1, lambda core: core.retire(2))
    assert a.frames(Move)
    a.arrive(2)
    w.write(b"x")
    assert a.got == [b"x"]


def test_the_handover_waits_for_the_obstacles_of_the_driver(absent_host):
    """An example is station mail that would be lost. The handover begins as soon as the obstacle is gone."""
    net, _, _ = absent_host
    net.tick(1, lambda core: core.drain.set_driver_obstacles(("a mail waits",)), lambda core: core.retire(2))
    net.run(30 * SECOND)
    assert net.group_effects(fx.HandedOver) == [] and not net.cores[1].station.view.handing_over
    assert net.cores[1].drain.obstacles() == ["a mail waits"]
    net.tick(1, lambda core: core.drain.set_driver_obstacles(()))
    assert net.cores[1].station.view.handing_over
    net.run(10 * SECOND)
    assert [(slot, effect.successor) for slot, effect in net.group_effects(fx.HandedOver)] == [(1, 2)]


def test_an_absent_host_finds_its_backlog_at_the_successor(absent_host):
    net, a, w = absent_host
    net.hand_over(1, 2)
    net.end(1, 2)
    assert [slot for slot, _ in net.group_effects(fx.Halt)] == [1]
    w.write(b"three")
    a.attach(2)
    net.deliver()
    assert a.got == [b"had", b"one", b"two", b"three"]
    a.ack()
    net.run(60 * SECOND)
    assert (kept(net), len(net.records(2, a))) == (0, 1)


def test_a_cursor_from_the_retired_station_is_translated(make_net):
    net = make_net(1, 2, tokenless="a")
    a, w = net.enrol("a"), net.enrol("w", home=2)
    a.arrive(1)
    w.arrive(2)
    w.write(b"one", b"two", b"three")
    a.cursor = a.received_to  # the application has acknowledged it, but the station does not know
    a.cut()
    net.run(20 * SECOND)
    net.hand_over(1, 2)
    net.end(1, 2)
    a.attach(2)
    net.deliver()
    assert a.got == [b"one", b"two", b"three"]


def test_later_messages_of_a_host_follow_what_it_had_received(make_net):
    """The host has received x at the retiring station, and its next station has not delivered x."""
    net = make_net(1, 2, 3, 4)
    a, w, reader = net.enrol("a"), net.enrol("w", home=2), net.enrol("reader", home=3)
    for slot, host in enumerate((a, w, reader), start=1):
        host.arrive(slot)
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and (frame.origin, target) == (2, 3)
    w.write(b"x")
    net.tick(1, lambda core: core.retire(4))
    a.hello(3)
    net.run(5 * SECOND)
    assert (a.got, a.frames(Welcome)) == ([b"x"], [])
    net.lose = lambda *flight: False
    net.run(10 * SECOND)
    a.write(b"reply")
    assert reader.got == a.got == [b"x", b"reply"]


def test_spool_parts_may_be_lost_and_duplicated(make_net):
    net = make_net(1, 2, spool_part_bytes=30, tokenless="a")
    a, w = net.enrol("a"), net.enrol("w", home=2)
    a.arrive(1)
    w.arrive(2)
    a.misses = (Msg,)
    w.write(*(b"%d" % n for n in range(30)))
    a.cut()
    a.misses = ()
    net.run(20 * SECOND)
    net.lose = lambda source, target, frame: isinstance(frame, AdoptPart | Adopted) and len(net.sent) % 3 == 0
    net.tick(1, lambda core: core.retire(2))
    net.run(60 * SECOND)
    assert len(net.frames(AdoptPart)) > 30
    for frame in net.frames(Adopt, AdoptPart):
        net.hand(1, 2, frame)
    net.lose = lambda *flight: False
    net.run(10 * SECOND)
    net.end(1, 2)
    a.attach(2)
    net.deliver()
    assert a.got == [b"%d" % n for n in range(30)]


@pytest.mark.parametrize("dies", [1, 2])
@pytest.mark.parametrize("after", range(12))
def test_a_crash_anywhere_on_either_side_loses_nothing(absent_host, dies, after):
    net, a, w = absent_host
    net.crash_after[dies] = after
    net.tick(1, lambda core: core.retire(2))
    net.run(5 * SECOND)
    net.crash_after.clear()
    if dies not in net.cores:
        net.start(dies)
    net.tick(1, lambda core: core.retire(2))
    net.run(20 * SECOND)
    net.end(1, 2)
    w.arrive(2)
    w.write(b"three")
    a.attach(2)
    net.deliver()
    assert a.got == [b"had", b"one", b"two", b"three"]


def test_nothing_that_the_successor_lacks_is_dropped_during_the_handover(absent_host):
    net, _, w = absent_host
    net.lose = lambda source, target, frame: isinstance(frame, Adopted)
    net.tick(1, lambda core: core.retire(2))
    net.run(10 * SECOND)
    assert net.view(1).handing_over
    w.write(b"meanwhile")
    net.run(60 * SECOND)
    assert backlog(net, 2) == [b"one", b"two", b"meanwhile"]


@pytest.mark.parametrize(("slots", "gaps"), [((1, 2, 3, 4), []), ((1, 2, 3), [b"<gap>"])], ids=["three stay", "a pair"])
def test_another_successor_takes_over_if_the_first_is_removed(make_net, slots, gaps):
    net = make_net(*slots)
    a, w = net.enrol("a"), net.enrol("w", home=3)
    a.arrive(1)
    w.arrive(3)
    a.cut()
    w.write(b"x")
    net.run(20 * SECOND)
    net.lose = lambda source, target, frame: isinstance(frame, Adopted)
    net.tick(1, lambda core: core.retire(2))
    net.run(5 * SECOND)
    net.lose = lambda *flight: False
    net.lose_station(2)
    net.tick(1, lambda core: core.retire(3))
    net.run(10 * SECOND)
    net.end(1, 3)
    a.attach(3)
    net.deliver()
    assert a.got == [*gaps, b"x"]


def test_a_host_that_waits_for_a_retiring_station_is_served_by_its_successor(absent_host):
    net, a, _ = absent_host
    net.tick(1, lambda core: core.retire(2))
    net.run(10 * SECOND)
    a.hello(2)
    net.deliver()
    assert a.frames(Welcome) == []
    assert isinstance(a.received, list)
    net.end(1, 2)
    assert a.frames(Welcome) or a.frames(Wait)
    net.deliver()
    assert a.got == [b"had", b"one", b"two"]
