"""A station joins: its slot, its snapshot, and the start of its service."""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.middleware.model import effects as fx
from roamcast.middleware.model.host_frames import Move, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Claims, Reserved, Snapshot, SnapshotReq
from tests.mutation.harness import use_mutants
from tests.unit.middleware.delivery.stored import backlog, entries, kept


def assigned(net) -> list[tuple[int, int]]:
    return [(effect.generation, effect.slot) for _, effect in net.group_effects(fx.SlotGiven)]


def test_a_slot_is_assigned_when_every_station_has_confirmed_it(make_net):
    net = make_net(1, 2, 3)
    net.tick(1, lambda core: core.reserve("new", 77))
    net.run(SECOND)
    assert assigned(net) == [(77, 4)]
    assert [disk.reserved for disk in net.disks.values()] == [{4: 77}] * 3


def test_a_station_that_is_down_is_waited_for_and_named(make_net):
    net = make_net(1, 2, 3)
    net.crash(3)
    net.tick(1, lambda core: core.reserve("new", 77))
    net.run(5 * SECOND)
    assert assigned(net) == []
    assert net.cores[1].reservation.waits_for(77) == [3]
    net.start(3)
    net.run(2 * SECOND)
    assert assigned(net) == [(77, 4)]


def test_two_sponsors_at_once_give_two_slots(make_net):
    net = make_net(1, 2, 3)
    net.tick(1, lambda core: core.reserve("one", 77))
    net.tick(2, lambda core: core.reserve("two", 78))
    net.run(20 * SECOND)
    slots = dict(assigned(net))
    assert slots.keys() == {77, 78}
    assert slots[77] != slots[78]


def test_a_slot_that_was_confirmed_to_another_sponsor_is_not_proposed(make_net):
    """A refused sponsor must not choose the slot that it has itself confirmed in the same tick."""
    net = make_net(1, 2, 3)
    net.hold = lambda source, target, frame: isinstance(frame, Reserved)
    for sponsor, generation in ((1, 76), (2, 77), (3, 78)):
        net.tick(sponsor, lambda core, g=generation: core.reserve("new", g))
    net.deliver()
    net.release()
    net.run(60 * SECOND)
    slots = dict(assigned(net))
    assert len(slots) == len(set(slots.values())) == 3
    for disk in net.disks.values():
        assert all(disk.reserved.get(slot) == generation for generation, slot in slots.items())


def test_a_lost_answer_is_asked_for_again(make_net):
    net = make_net(1, 2, 3)
    net.lose = lambda source, target, frame: isinstance(frame, Reserved) and source == 3
    net.tick(1, lambda core: core.reserve("new", 77))
    net.run(5 * SECOND)
    assert assigned(net) == []
    net.lose = lambda *flight: False
    net.run(2 * SECOND)
    assert assigned(net) == [(77, 4)]


@pytest.mark.parametrize("dies_after", range(5))
def test_a_crash_of_the_sponsor_assigns_no_slot_twice(make_net, dies_after):
    net = make_net(1, 2, 3)
    net.crash_after[1] = dies_after
    net.tick(1, lambda core: core.reserve("new", 77))
    net.deliver()
    net.crash_after.clear()
    net.restart(1)
    net.tick(2, lambda core: core.reserve("other", 78))
    net.run(5 * SECOND)
    net.tick(1, lambda core: core.reserve("new", 77))
    net.run(60 * SECOND)
    slots = set(assigned(net))
    assert {generation for generation, _ in slots} == {77, 78}
    assert len({slot for _, slot in slots}) == len(slots) == 2


def test_the_same_joining_station_gets_the_same_slot_again(make_net):
    net = make_net(1, 2)
    for _ in range(2):
        net.tick(1, lambda core: core.reserve("new", 77))
        net.run(SECOND)
        net.tick(1, lambda core: core.add_station(3))
        net.restart(1)
    assert assigned(net) == [(77, 3), (77, 3)]


def test_no_slot_beyond_what_the_wire_can_name(make_net):
    net = make_net(1, 1023)
    net.tick(1, lambda core: core.reserve("new", 77))
    assert assigned(net) == []
    assert "no-slot-left" in net.rejected()


def joined(duo, **settings):
    net, a, w = duo(**settings)
    a.cut()
    w.write(*(b"%d" % n for n in range(9)))
    net.join(1, 3)
    net.run(3 * SECOND)
    return net, a, w


def test_a_joining_station_gets_the_log_and_serves_once_all_count_it(duo):
    net, a, w = joined(duo)
    assert {row.id for row in entries(net, 3)} >= net.disks[1].rows.keys() != set()
    net.renewed(3)
    net.run(2 * SECOND)
    assert net.view(3).serving
    assert net.view(2).members == net.view(3).members == (1, 2, 3)
    a.attach(3)
    net.deliver()
    assert a.got == [b"%d" % n for n in range(9)]
    w.write(b"after")
    assert a.got[-1] == b"after"


def test_nothing_is_dropped_that_a_joining_station_still_needs(duo):
    net, a, w = duo()
    net.lose = lambda source, target, frame: isinstance(frame, SnapshotReq)
    net.join(1, 3)
    w.write(b"x", b"y")
    a.ack()
    net.run(60 * SECOND)
    assert backlog(net, 1) == backlog(net, 2) == [b"x", b"y"]
    net.lose = lambda *flight: False
    net.run(2 * SECOND)
    net.renewed(3)
    net.run(30 * SECOND)
    assert kept(net) == 0


@pytest.mark.parametrize("dies", [1, 3])
def test_a_snapshot_resumes_after_a_crash_of_either_side(duo, dies, monkeypatch):
    monkeypatch.setattr("roamcast.middleware.membership.snapshot.PART_ROWS", 2)
    net, a, w = duo()
    a.cut()
    w.write(*(b"%d" % n for n in range(9)))
    net.lose = lambda source, target, frame: isinstance(frame, SnapshotReq) and frame.after >= 10
    net.join(1, 3)
    net.run(3 * SECOND)
    taken = len(backlog(net, 3))
    assert 0 < taken < 9
    net.restart(dies)
    net.lose = lambda *flight: False
    net.run(3 * SECOND)
    net.renewed(3)
    net.run(2 * SECOND)
    a.attach(3)
    net.deliver()
    assert a.got == [b"%d" % n for n in range(9)]


def test_a_late_copy_of_a_part_changes_nothing(duo, monkeypatch):
    monkeypatch.setattr("roamcast.middleware.membership.snapshot.PART_ROWS", 2)
    net, _, _ = joined(duo)
    parts = net.frames(Snapshot)
    rows = entries(net, 3)
    net.hand(1, 3, parts[0])
    assert entries(net, 3) == rows


def test_a_joining_station_changes_its_sponsor_when_that_is_removed(make_net):
    net = make_net(1, 2)
    net.lose = lambda source, target, frame: isinstance(frame, SnapshotReq)
    net.join(1, 3)
    net.run(2 * SECOND)
    net.lose = lambda *flight: False
    net.crash(1)
    net.tick(3, lambda core: core.set_stations((("two", 2, "", b""),)), lambda core: core.close_station(1, 0))
    net.tick(2, lambda core: core.close_station(1, 0))
    net.run(3 * SECOND)
    net.renewed(3)
    net.run(3 * SECOND)
    assert net.view(3).serving
    assert 1 in net.view(3).final


def test_a_joining_station_halts_if_only_a_lost_station_counted_it(make_net):
    net = make_net(1, 2)
    net.lose = lambda source, target, frame: isinstance(frame, Claims) and target == 2
    net.join(1, 3)
    net.run(2 * SECOND)
    net.renewed(3)
    net.crash(1)
    net.tick(2, lambda core: core.close_station(1, 0))
    net.tick(3, lambda core: core.close_station(1, 0))
    net.lose = lambda *flight: False
    net.run(10 * SECOND)
    assert [slot for slot, _ in net.group_effects(fx.Halt)] == [3]


def test_a_new_member_is_stored_before_the_claims_that_name_it_are_used(make_net):
    net = make_net(1, 2)
    net.run(SECOND)
    frame = next(frame for _, target, frame in reversed(net.sent) if isinstance(frame, Claims) and target == 2)
    view = replace(frame.view, members=(1, 2, 5))
    effects = net.tick(2, lambda core: core.receive_peer(1, replace(frame, view=view, full=True)))
    assert isinstance(effects[0], fx.Persist)
    assert net.view(2).members == (1, 2, 5)
    assert net.cores[2].station.fifo.reduce.minima[1] == 0


def test_serving_early_is_what_the_wait_prevents(duo):
    for mutants, answer in ((), Move), (("serve_early",), Welcome):
        net, a, _ = duo()
        net.lose = lambda source, target, frame: target == 2
        use_mutants(mutants)
        net.join(1, 3)
        net.run(2 * SECOND)
        net.renewed(3)
        net.run(SECOND)
        a.hello(3)
        net.deliver()
        assert isinstance(a.frames(Move | Welcome)[0], answer)
