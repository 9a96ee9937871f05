"""A successor holds the records that it receives, and then acts as the retired station."""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.middleware.membership.drain import RECORDS_AT_ONCE
from roamcast.middleware.model.host_frames import Ask, Msg, Reset, Wait, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Adopt, Adopted, AdoptPart, HandoffNack, HandoffReq, State
from tests.unit.middleware.delivery.stored import kept


def records(net, host) -> dict[int, int]:
    """Return the number of the host's records at each running station."""
    return {slot: len(net.records(slot, host)) for slot in net.cores}


@pytest.fixture
def asleep(make_net):
    """A factory of three stations: a is absent from the first with two messages waiting, and w sends at the third.

    With `in_flight`, they were sent to a, which has no token, and so make a spool.
    """

    def build(*, in_flight: bool = False, **settings: int):
        net = make_net(1, 2, 3, tokenless="a" if in_flight else "", **settings)
        a, w = net.enrol("a"), net.enrol("w", home=3)
        a.arrive(1)
        w.arrive(3)
        if not in_flight:
            a.cut()
        a.misses = (Msg,)
        w.write(b"one", b"two")
        a.misses = ()
        if in_flight:
            a.cut()
        net.run(20 * SECOND)
        return net, a, w

    return build


def test_held_records_serve_no_host_before_the_removal_is_final(asleep):
    net, a, _ = asleep()
    net.hand_over(1, 2)
    assert net.disks[2].held.keys() == {(*a.host_id, 0)}
    assert records(net, a)[2] == 0
    net.sent.clear()
    net.hand(3, 2, HandoffReq(a.host_id, 5, 1, 0, False))
    assert net.frames(State, HandoffNack) == []
    assert net.disks[2].held.keys() == {(*a.host_id, 0)}
    net.end(1, 2)
    assert net.disks[2].held == {}
    assert records(net, a)[2] == 1


def test_held_records_survive_a_crash_and_are_activated_at_a_start(asleep):
    for dies_after in range(8):
        net, a, w = asleep()
        net.hand_over(1, 2)
        net.restart(2)
        net.crash_after[2] = dies_after
        net.end(1, 2)
        net.crash_after.clear()
        net.restart(2)
        net.run(10 * SECOND)
        w.write(b"three")
        a.attach(2)
        net.deliver()
        assert a.got == [b"one", b"two", b"three"]


def inherit(net) -> None:
    """Retire station 1, and stop the time when station 2 has inherited its records but has not rewritten them."""
    net.hand_over(1, 2)
    net.collect(2)
    for slot in (2, 3):
        net.tick(slot, lambda core: core.close_station(1, 2))
    while 1 not in net.view(2).final:
        net.run(SECOND // 10)
    assert net.disks[2].held and not net.disks[2].records


@pytest.mark.parametrize("in_flight", [False, True])
@pytest.mark.parametrize("slot", [2, 3])
def test_a_record_that_is_still_stored_as_held_survives_a_crash(asleep, in_flight, slot):
    net, a, _ = asleep(in_flight=in_flight)
    inherit(net)
    net.restart(2)
    a.attach(slot)
    net.deliver()
    assert a.got == [b"one", b"two"]


@pytest.mark.parametrize("in_flight", [False, True])
@pytest.mark.parametrize("slot", [2, 3])
@pytest.mark.parametrize("dies_after", range(8))
def test_a_held_copy_never_outlasts_a_change_of_its_record(asleep, in_flight, slot, dies_after):
    net, a, w = asleep(in_flight=in_flight)
    inherit(net)
    net.crash_after[2] = dies_after
    a.hello(slot)
    net.deliver()
    assert net.disks[2].held.keys().isdisjoint(net.disks[2].records)
    net.crash_after.clear()
    net.restart(2)
    a.arrive(slot)
    w.write(b"three")
    net.run(20 * SECOND)
    assert a.got == [b"one", b"two", b"three"]
    assert records(net, a) == {2: slot == 2, 3: slot == 3} and not net.disks[2].held


def test_a_revocation_deletes_a_record_that_is_still_stored_as_held(asleep):
    net, a, _ = asleep(in_flight=True)
    inherit(net)
    net.tick(2, lambda core: core.revoke(a.number))
    assert not (net.disks[2].held or net.disks[2].records or any(net.disks[2].spools.values()))


@pytest.mark.parametrize("in_flight", [False, True])
def test_messages_sent_while_a_record_is_held_are_kept(asleep, in_flight):
    net, a, w = asleep(in_flight=in_flight)
    net.hand_over(1, 2)
    w.write(b"between")
    net.run(30 * SECOND)
    net.end(1, 2)
    net.run(30 * SECOND)
    a.arrive(2)
    assert a.entries() == [b"one", b"two", b"between"]
    net.run(30 * SECOND)
    assert (kept(net), net.disks[2].items) == (0, {})


@pytest.mark.parametrize(("mutants", "again"), [((), [b"three"]), (("no_shift",), None)])
def test_positions_of_the_retired_station_are_translated(make_net, mutants, again):
    net = make_net(1, 2, mutants=mutants, tokenless="a")
    a, w = net.enrol("a"), net.enrol("w", home=2)
    a.arrive(1)
    w.arrive(2)
    w.write(b"one", b"two", b"three")
    a.cursor = a.received_to - 1  # the application has acknowledged two messages, but the station does not know
    a.cut()
    net.run(20 * SECOND)
    net.hand_over(1, 2)
    net.end(1, 2)
    a.hello(2)
    net.deliver()
    assert (None if a.frames(Reset) else a.entries()) == again


def test_a_host_that_is_gone_meanwhile_is_not_activated(asleep):
    net, a, _ = asleep(in_flight=True)
    net.hand_over(1, 2)
    net.tick(2, lambda core: core.revoke(a.number))
    net.end(1, 2)
    assert records(net, a)[2] == 0
    assert (net.disks[2].held, net.disks[2].items) == ({}, {})


def test_records_of_a_station_that_is_lost_while_retiring_are_discarded(asleep):
    net, a, w = asleep(in_flight=True)
    net.hand_over(1, 2)
    net.lose_station(1)
    assert (net.disks[2].held, net.disks[2].items) == ({}, {})
    w.write(b"three")
    net.admit(a, 3, stands=((3, 0),))
    assert a.got == [b"one", b"two", b"three"]


def test_a_station_that_is_not_the_final_successor_discards_its_held_records(asleep):
    net, a, _ = asleep(in_flight=True)
    net.hand_over(1, 2)
    net.end(1, 3)
    assert (net.disks[2].held, net.disks[2].items) == ({}, {})
    assert records(net, a) == {2: 0, 3: 0}


# ---- pairs of records ----


@pytest.mark.parametrize("successor", [2, 3])
def test_a_host_that_was_moving_to_the_successor_or_another_station_arrives(asleep, successor):
    """The second station's WELCOME was lost, so the host still names its session at the first."""
    net, a, w = asleep()
    a.misses = (Welcome, Msg)
    a.hello(2)
    net.deliver()
    a.cut()
    net.run(60 * SECOND)
    net.hand_over(1, successor)
    net.end(1, successor)
    w.write(b"three")
    a.misses = ()
    a.attach(2)
    net.deliver()
    assert a.got == [b"one", b"two", b"three"]
    a.ack()
    net.run(60 * SECOND)
    assert records(net, a) == {2: 1, 3: 0}
    assert kept(net) == 0


@pytest.mark.parametrize("calls", [1, 2, 3])
def test_a_host_that_was_moving_from_the_successor_arrives(make_net, calls):
    net = make_net(1, 2, 3)
    a, w = net.enrol("a", home=2), net.enrol("w", home=3)
    a.arrive(2)
    w.arrive(3)
    a.cut()
    w.write(b"one")
    net.run(20 * SECOND)
    for _ in range(calls):
        a.misses = (Welcome, Msg)
        a.hello(1)
        net.deliver()
        a.cut()
    net.run(60 * SECOND)
    net.hand_over(1, 2)
    net.end(1, 2)
    a.misses = ()
    a.attach(3)
    net.deliver()
    assert a.got == [b"one"]
    a.ack()
    net.run(60 * SECOND)
    assert records(net, a) == {2: 0, 3: 1}
    assert kept(net) == 0


def test_the_record_that_custody_came_from_takes_precedence_over_an_abandoned_one(make_net):
    """A superseded record of the retired station passes to the successor, which was its former station."""
    net = make_net(1, 2, 3, 4)
    a = net.enrol("a", home=2)
    a.arrive(2)
    a.misses = (Welcome, Msg)
    a.hello(2)
    a.hello(1)
    net.deliver()
    a.hello(3)
    net.deliver()
    a.cut()
    net.run(60 * SECOND)
    net.hand_over(1, 2)
    net.end(1, 2)
    assert records(net, a) == {2: 2, 3: 1, 4: 0}
    a.misses = ()
    a.arrive(4)
    net.run(2 * SECOND)
    assert records(net, a) == {2: 0, 3: 0, 4: 1}


def test_a_chain_of_successors_answers_for_the_first_station(make_net):
    net = make_net(1, 2, 3)
    a, w = net.enrol("a"), net.enrol("w", home=3)
    a.arrive(1)
    w.arrive(3)
    a.cut()
    w.write(b"one")
    net.run(20 * SECOND)
    net.hand_over(1, 2)
    net.end(1, 2)
    net.groups.clear()
    net.hand_over(2, 3)
    net.end(2, 3)
    w.write(b"two")
    a.attach(3)
    net.deliver()
    assert a.got == [b"one", b"two"]


def test_a_host_on_its_way_to_a_station_that_is_down_finds_its_backlog_at_the_successor(asleep):
    net, a, _ = asleep()
    a.misses = (Welcome, Msg)
    a.hello(2)
    net.deliver()
    net.crash(2)
    net.hand_over(1, 3)
    net.start(2)
    net.end(1, 3)
    a.misses = ()
    a.arrive(3)
    net.run(SECOND)
    assert (a.got, records(net, a)) == ([b"one", b"two"], {2: 0, 3: 1})


# ---- join orders ----


def test_the_successor_assigns_join_orders_above_those_of_the_retired_station(asleep):
    """Its clock is an hour behind, so the older incarnation would otherwise win the name back."""
    net, a, _ = asleep()
    net.skews[2] = -3_600 * SECOND
    a.renew()
    a.arrive(1)
    a.cut()
    net.run(20 * SECOND)
    net.hand_over(1, 2)
    net.end(1, 2)
    a.renew()
    a.arrive(2)
    net.run(5 * SECOND)
    assert [net.disks[slot].hosts[a.number].incarnation for slot in (2, 3)] == [a.incarnation] * 2


# ---- frames lost, repeated, out of order ----


def test_reordered_and_mismatched_parts_give_the_same_spool(asleep):
    net, a, _ = asleep(in_flight=True, spool_part_bytes=1)
    net.hold = lambda source, target, frame: isinstance(frame, Adopt | AdoptPart)
    net.tick(1, lambda core: core.retire(2))
    net.run(3 * SECOND)
    adopt = next(frame for _, _, frame in net.held if isinstance(frame, Adopt))
    parts = [frame for _, _, frame in net.held if isinstance(frame, AdoptPart)][: adopt.parts]
    assert len(parts) == 2
    net.held.clear()
    net.hand(1, 2, parts[1])  # before its record
    net.hand(1, 2, adopt)
    net.hand(1, 2, replace(parts[0], count=3))
    net.hand(1, 2, replace(parts[0], index=-1))
    net.hand(1, 2, replace(parts[0], index=2))
    net.hand(1, 2, parts[1])
    assert net.disks[2].held == {}
    net.hand(1, 2, parts[0])
    assert net.disks[2].held.keys() == {(*a.host_id, 0)}
    before = dict(net.disks[2].spools)
    for frame in (adopt, *parts):
        net.hand(1, 2, frame)
    assert net.disks[2].spools == before
    assert len(net.frames(Adopted)) == 2


def test_a_spool_whose_positions_do_not_ascend_is_refused(asleep):
    net, _, _ = asleep(in_flight=True, spool_part_bytes=1)
    net.hold = lambda source, target, frame: isinstance(frame, Adopt | AdoptPart)
    net.tick(1, lambda core: core.retire(2))
    net.run(3 * SECOND)
    adopt = next(frame for _, _, frame in net.held if isinstance(frame, Adopt))
    one, two = [frame for _, _, frame in net.held if isinstance(frame, AdoptPart)][:2]
    for frame in (adopt, replace(one, index=1), replace(two, index=0)):
        net.hand(1, 2, frame)
    assert "bad-spool" in net.rejected()
    assert net.disks[2].held == {}


def test_the_records_offered_together_are_bounded(make_net):
    net = make_net(1, 2)
    for i in range(RECORDS_AT_ONCE + 2):
        net.enrol(f"h{i}")
    net.lose = lambda source, target, frame: isinstance(frame, Adopted)
    net.tick(1, lambda core: core.retire(2))
    net.run(15 * SECOND)
    assert len({frame.image.key for frame in net.frames(Adopt)}) == RECORDS_AT_ONCE
    net.lose = lambda *flight: False
    net.run(5 * SECOND)
    assert len(net.disks[2].held) == RECORDS_AT_ONCE + 2


# ---- removals and joins during the handover ----


def test_a_join_that_was_confirmed_elsewhere_meanwhile_is_not_activated(make_net):
    net = make_net(1, 2, 3)
    a = net.enrol("a", home=3)
    a.arrive(3)
    a.renew()
    a.misses = (Welcome,)
    a.hello(1)
    net.deliver()
    a.cut()
    net.run(20 * SECOND)
    net.hand_over(1, 2)
    assert net.disks[2].held.keys() == {(*a.host_id, a.epoch)}
    a.misses = ()
    a.arrive(3)
    net.end(1, 2)
    assert net.disks[2].held == {}
    assert records(net, a) == {2: 0, 3: 1}


def test_a_successor_whose_own_removal_is_not_final_is_waited_for(make_net):
    net = make_net(1, 2, 3, 4, tokenless="a")
    a = net.enrol("a")
    a.arrive(1)
    a.cut()
    net.run(20 * SECOND)
    net.hand_over(1, 2)
    net.end(1, 2)
    net.crash(4)
    net.lose_station(2)
    a.hello(3)
    net.run(5 * SECOND)
    assert (a.frames(Ask), bool(a.frames(Wait))) == ([], True)
    net.start(4)
    net.run(10 * SECOND)
    assert a.frames(Ask)


def test_a_host_that_was_moving_to_a_station_lost_meanwhile_returns_to_the_successor(make_net):
    """The record was held, and so belonged to no station, when that loss became final."""
    net = make_net(1, 2, 3, 4)
    a, w = net.enrol("a"), net.enrol("w", home=4)
    a.arrive(1)
    w.arrive(4)
    a.misses = (Welcome, Msg)
    a.hello(3)
    net.deliver()
    a.cut()
    w.write(b"x")
    net.run(60 * SECOND)
    net.hand_over(1, 2)
    net.lose_station(3)
    assert records(net, a)[2] == 0
    net.end(1, 2)
    assert records(net, a) == {2: 1, 4: 0}
    a.misses = ()
    a.attach(4)
    net.deliver()
    assert a.got == [b"x"]
