"""Moves that involve a lost station: one record remains, and the host's causal past is respected."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Ask, Msg, Wait, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Claims, DataBatch
from tests.mutation.harness import use_mutants
from tests.unit.middleware.custody.fixtures import with_and_without_token, without_token
from tests.unit.middleware.fake_host import GAP
from tests.unit.middleware.membership.conftest import with_one_copy


def stays(net, host) -> dict[int, list[int]]:
    """Return the session epochs of the host's records, for each running station that has any."""
    return {slot: [r.session_epoch for r in records] for slot in net.cores if (records := net.records(slot, host))}


def call_unheard(net, host, slot: int) -> None:
    """Let a station open a session whose WELCOME the host misses."""
    host.misses = (Welcome, Msg)
    host.hello(slot)
    net.deliver()
    host.cut()
    host.misses = ()


@with_and_without_token
def test_a_host_that_missed_the_welcome_of_a_lost_station_continues_from_the_one_before(three):
    net, a, w = three
    a.arrive(2)
    call_unheard(net, a, 1)
    w.write(b"x")
    net.lose_station(1)
    a.arrive(3)
    net.run(10 * SECOND)
    assert (a.got, a.frames(Ask)) == ([b"x"], [])
    assert stays(net, a) == {3: [a.epoch]}


@with_and_without_token
@pytest.mark.parametrize("slot", [2, 3])
def test_a_record_that_missed_the_move_to_a_lost_station_is_deleted(three, slot):
    net, a, w = three
    a.arrive(2)
    w.write(b"x")
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and source == 1
    a.arrive(1)
    net.run(5 * SECOND)
    net.lose_station(1)
    assert stays(net, a) == {2: [a.epoch - 1]}
    net.admit(a, slot, stands=((2, 0),))
    a.ack()
    net.run(10 * SECOND)
    assert (a.got, stays(net, a)) == ([b"x"], {slot: [a.epoch]})


@pytest.mark.parametrize("is_delayed", [False, True])
def test_a_host_that_has_moved_on_from_a_lost_station_keeps_one_record(make_net, is_delayed):
    """It has moved from 1 over 2 to 3, and has called 4 in vain. Station 1 may hear of that only after the loss."""
    net = make_net(1, 2, 3, 4)
    a = net.enrol("a")
    a.arrive(1)
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and target == 1 and is_delayed
    for slot in (2, 3):
        a.arrive(slot)
        net.run(2 * SECOND)
    call_unheard(net, a, 4)
    net.lose_station(2)
    a.arrive(4)
    net.lose = lambda *flight: False
    net.run(30 * SECOND)
    assert stays(net, a) == {4: [a.epoch]}


def test_an_unconfirmed_record_is_deleted_although_its_former_station_is_lost(three):
    net, a, _ = three
    call_unheard(net, a, 2)
    a.attach(3)
    net.lose_station(1)
    assert stays(net, a).keys() == {2, 3}
    a.ack()
    net.run(SECOND)
    assert stays(net, a) == {3: [a.epoch]}


@with_and_without_token
def test_of_two_admissions_the_later_attempt_wins(three):
    net, a, w = three
    net.lose_station(1)
    a.misses = (Welcome, Msg)
    a.hello(2)
    a.transmit(net.seen(a, stands=((2, 0),)))
    first, a.misses = a.channel, ()
    assert stays(net, a) == {2: [a.epoch]}
    net.admit(a, 3, stands=((2, 0),))
    a.ack()
    w.write(b"x")
    net.run(SECOND)
    assert (a.got, stays(net, a)) == ([b"x"], {3: [a.epoch]})
    assert first in net.closed


# ---- the causal past of a recovered host ----


@without_token
def test_no_host_is_asked_before_the_loss_is_final(three):
    net, a, _ = three
    net.crash(3)
    net.lose_station(1)
    a.hello(2)
    net.run(5 * SECOND)
    assert (a.frames(Ask), bool(a.frames(Wait))) == ([], True)
    net.start(3)
    net.run(5 * SECOND)
    assert a.frames(Ask)


@without_token
@pytest.mark.parametrize(("mutants", "asked"), [((), False), (("f_not_awaited",), True)])
def test_a_host_is_asked_when_all_that_it_may_have_seen_is_here(three, mutants, asked):
    net, a, _ = three
    c = net.enrol("c", home=3)
    c.arrive(3)
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and (source, target) == (3, 2)
    c.send(b"x")
    use_mutants(mutants)
    net.restart(2)
    net.deliver()
    assert a.got == [b"x"]
    a.ack()
    net.lose_station(1)
    a.hello(2)
    net.run(SECOND)
    assert bool(a.frames(Ask)) is asked
    assert a.frames(Wait)
    net.lose = lambda *flight: False
    net.run(5 * SECOND)
    assert a.frames(Ask)


@with_and_without_token
def test_what_the_host_sends_next_follows_what_it_had_sent_at_the_lost_station(make_net, tokenless):
    """That message waits everywhere for m, whose second copy was lost with the station."""
    net = make_net(1, 2, 3, tokenless=tokenless)
    a, w, reader = net.enrol("a"), net.enrol("w", home=2), net.enrol("reader", home=3)
    for host, slot in ((a, 1), (w, 2), (reader, 3)):
        host.attach(slot)
        net.run(2 * SECOND)
        host.ack()
    net.run(2 * SECOND)
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch) and (source, target) == (2, 3)
    net.lose = lambda source, target, frame: isinstance(frame, Claims) and (source, target) == (1, 2)
    w.send(b"m")
    net.deliver()
    assert (a.got, w.got) == ([b"m"], [])
    a.ack()
    a.send(b"x")
    net.deliver()
    net.lose_station(1)
    a.hello(2)
    net.run(SECOND)
    assert not a.frames(Ask | Welcome)
    net.release()
    net.run(SECOND)
    net.admit(a, 2, stands=((2, 0),))
    a.send(b"y")
    net.run(10 * SECOND)
    assert reader.got == [b"m", b"x", b"y"]


@pytest.mark.parametrize(("mutants", "got"), [((), [b"after"]), (("no_void",), [])])
def test_entries_beyond_the_cut_block_nothing(make_net, mutants, got):
    """Only stations 1 and 2 have the predecessor of "after", and both are lost."""
    net = make_net(1, 2, 3, mutants=mutants)
    a, b, w = hosts = [net.enrol(name, slot) for slot, name in enumerate("abw", start=1)]
    for slot, host in enumerate(hosts, start=1):
        host.arrive(slot)
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and (frame.origin, target) == (1, 3)
    a.write(b"alone")
    b.write(b"after")
    net.crash(2)
    net.lose_station(1)
    net.lose_station(2)
    w.arrive(3)
    assert w.got == [GAP, *got]


@with_one_copy
@with_and_without_token
def test_a_host_that_has_received_entries_beyond_the_cut_is_admitted_and_can_move_on(three):
    net, a, w = three
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and source == 1
    a.write(b"alone")
    net.lose_station(1)
    cut = net.view(2).final[1].cut
    assert cut < net.disks[1].streams[1].stored
    net.admit(a, 2, stored=(1,))
    assert net.records(2, a)[0].base[1] == cut
    a.arrive(3)
    w.arrive(2)
    w.write(b"x")
    assert a.got == [b"alone", GAP, b"x"]


def test_a_round_trip_through_a_lost_station_leaves_one_record(three):
    net, a, _ = three
    for slot in (2, 3, 1, 2):
        a.arrive(slot)
    net.lose_station(1)
    assert stays(net, a) == {2: [a.epoch]}


def test_a_held_record_is_not_activated_if_its_host_has_been_recovered_elsewhere(make_net):
    net = make_net(1, 2, 3, 4, 5)
    a = net.enrol("a")
    a.arrive(1)
    a.attach(4)
    net.lose_station(4)
    net.hand_over(1, 3)
    assert len(net.disks[3].held) == 1
    net.admit(a, 2)
    a.ack()
    a.arrive(5)
    net.lose_station(2)
    net.end(1, 3)
    assert stays(net, a) == {5: [a.epoch]}
