"""A successor holds the records that it receives, and then acts as the retired station."""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.middleware.membership.drain import RECORDS_AT_ONCE
from roamcast.middleware.model.host_frames import Ask, Msg, Wait, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Accept, Adopt, Adopted, AdoptPart, Cancel, HandoffReq, NoRec, Probe


def states(net, host) -> dict[int, list[tuple[str, bool]]]:
    """Return (state, link) of the host's records at each running station."""
    return {slot: [(record.state, record.link) for record in net.records(slot, host)] for slot in net.cores}


def rows(net) -> int:
    """Return the number of log entries at the running stations."""
    return sum(len(net.disks[slot].rows) for slot in net.cores)


@pytest.fixture
def asleep(make_net):
    """A factory of three stations: a is absent from the first with two messages waiting, and w sends at the third."""

    def build(*mutants: str, **settings: int):
        net = make_net(1, 2, 3, mutants=mutants, **settings)
        a, w = net.enrol("a"), net.enrol("w", home=3)
        a.arrive(1)
        w.arrive(3)
        a.cut()
        w.write(b"one", b"two")
        net.run(20 * SECOND)
        return net, a, w

    return build


def test_held_records_serve_no_host_before_the_removal_is_final(asleep):
    net, a, _ = asleep()
    net.hand_over(1, 2)
    assert net.disks[2].held.keys() == {(*a.host_id, 0)}
    assert states(net, a)[2] == []
    net.sent.clear()
    for frame in (
        Probe(a.host_id, 1),
        HandoffReq(a.host_id, 5, 1, 0, 1),
        Accept(a.host_id, 1),
        Cancel(a.host_id, 1, 9),
    ):
        net.hand(3, 2, frame)
    assert net.frames(NoRec) == []
    assert net.disks[2].held.keys() == {(*a.host_id, 0)}
    net.end(1, 2)
    assert net.disks[2].held == {}
    assert states(net, a)[2] == [("open", False)]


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


@pytest.mark.parametrize(
    ("mutants", "got"), [((), [b"one", b"two", b"between"]), (("held_not_spooled",), [b"one", b"two"])]
)
def test_messages_that_arrived_while_a_record_was_held_are_spooled_before_collection(asleep, mutants, got):
    net, a, w = asleep(*mutants)
    net.hand_over(1, 2)
    w.write(b"between")
    net.end(1, 2)
    net.run(60 * SECOND)
    assert rows(net) == 0
    a.attach(2)
    net.deliver()
    assert a.got == got


@pytest.mark.parametrize(("mutants", "got"), [((), [b"one", b"two", b"between"]), (("r_runs_on",), [b"one", b"two"])])
def test_the_watermark_of_the_retiring_station_is_frozen_during_the_handover(asleep, mutants, got):
    net, a, w = asleep(*mutants)
    net.hand_over(1, 2)
    w.write(b"between")
    net.run(60 * SECOND)
    net.end(1, 2)
    a.attach(2)
    net.deliver()
    assert a.got == got


@pytest.mark.parametrize(("mutants", "again"), [((), [b"three"]), (("no_shift",), [])])
def test_positions_of_the_retired_station_are_translated(make_net, mutants, again):
    net = make_net(1, 2, mutants=mutants)
    a, w = net.enrol("a"), net.enrol("w", home=2)
    a.arrive(1)
    w.arrive(2)
    w.write(b"one", b"two", b"three")
    a.cursor = a.received_to - 1  # the application has acknowledged two messages, but the station does not know
    a.cut()
    net.run(20 * SECOND)
    net.hand_over(1, 2)
    net.end(1, 2)
    a.attach(2)
    net.deliver()
    assert a.entries() == again


def test_a_host_that_is_gone_meanwhile_is_not_activated(asleep):
    net, a, _ = asleep()
    net.hand_over(1, 2)
    net.tick(2, lambda core: core.revoke(a.number))
    net.end(1, 2)
    assert states(net, a)[2] == []
    assert (net.disks[2].held, net.disks[2].items) == ({}, {})


def test_records_of_a_station_that_is_lost_while_retiring_are_discarded(asleep):
    net, a, w = asleep()
    net.hand_over(1, 2)
    net.lose_station(1)
    assert (net.disks[2].held, net.disks[2].items) == ({}, {})
    w.write(b"three")
    assert net.admit(a, 3, stands=((3, 0),)).gap
    net.deliver()
    assert a.got[-1] == b"three"


def test_a_station_that_is_not_the_final_successor_discards_its_held_records(asleep):
    net, a, _ = asleep()
    net.hand_over(1, 2)
    net.end(1, 3)
    assert (net.disks[2].held, net.disks[2].items) == ({}, {})
    assert states(net, a) == {2: [], 3: []}


# ---- pairs of records ----


@pytest.mark.parametrize("successor", [2, 3])
def test_a_host_that_was_moving_to_the_successor_or_another_station_arrives(asleep, successor):
    """The second station's WELCOME was lost, and the record at the first station retains the log for the host."""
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
    assert states(net, a) == {2: [("open", False)], 3: []}
    assert rows(net) == 0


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
    assert states(net, a) == {2: [], 3: [("open", False)]}
    assert rows(net) == 0


@pytest.mark.parametrize(("mutants", "elsewhere"), [((), 0), (("by_hearsay",), 1)])
def test_the_record_that_custody_came_from_takes_precedence_over_an_abandoned_one(make_net, mutants, elsewhere):
    """A superseded record of the retired station passes to the successor, which was its former station."""
    net = make_net(1, 2, 3, 4, mutants=mutants, custody_retry=200 * SECOND)
    a = net.enrol("a", home=2)
    a.arrive(2)
    a.misses = (Welcome, Msg)
    a.hello(2)
    a.hello(1)
    net.deliver()
    net.lose = lambda source, target, frame: isinstance(frame, Cancel) and target == 1
    a.hello(3)
    net.deliver()
    a.cut()
    net.run(60 * SECOND)
    net.hand_over(1, 2)
    net.end(1, 2)
    assert states(net, a) == {2: [("moved", False), ("open", True)], 3: [("open", True)], 4: []}
    a.misses = ()
    a.arrive(4)
    net.run(900 * SECOND)
    assert states(net, a) == {2: [("moved", False)] * elsewhere, 3: [("open", True)] * elsewhere, 4: [("open", False)]}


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


def test_a_station_hands_nothing_over_while_a_host_is_on_its_way_to_one_that_is_down(asleep):
    net, a, _ = asleep()
    a.misses = (Welcome, Msg)
    net.lose = lambda source, target, frame: source == 2 and not isinstance(frame, HandoffReq)
    a.hello(2)
    net.deliver()
    net.tick(1, lambda core: core.retire(3))
    net.run(30 * SECOND)
    assert not net.view(1).handing_over
    assert "a is on its way to station 2" in net.cores[1].drain.obstacles()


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
    net, a, _ = asleep(spool_part_bytes=1)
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
    net, _, _ = asleep(spool_part_bytes=1)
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
    assert states(net, a) == {2: [], 3: [("open", False)]}


def test_a_successor_whose_own_removal_is_not_final_is_waited_for(make_net):
    net = make_net(1, 2, 3, 4)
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
    assert states(net, a)[2] == []
    net.end(1, 2)
    assert states(net, a) == {2: [("open", False)], 4: []}
    a.misses = ()
    a.attach(4)
    net.deliver()
    assert a.got == [b"x"]
