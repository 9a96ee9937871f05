"""The growth of views and the agreement on removals, without a coordinator."""

from __future__ import annotations

import pytest

from roamcast.middleware.model import effects as fx
from roamcast.middleware.model.host_frames import Msg
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Claims, DataBatch, Nack
from tests.mutation.harness import use_mutants
from tests.unit.middleware.delivery.stored import backlog, kept
from tests.unit.middleware.membership.conftest import with_one_copy


def finals(net) -> list[dict]:
    """Return the final removals of every running station."""
    return [dict(net.view(slot).final) for slot in net.cores]


@pytest.mark.parametrize(("mutants", "members"), [((), (1, 2, 3)), (("late_member",), (1, 2))])
def test_a_new_member_spreads_to_all_stations(make_net, mutants, members):
    net = make_net(1, 2, mutants=mutants)
    net.tick(1, lambda core: core.add_station(3))
    net.run(3 * SECOND)
    assert net.cores[2].station.view.members == members


def test_a_view_only_grows(make_net):
    net = make_net(1, 2, 3)
    net.run(2 * SECOND)
    old = next(frame for _, target, frame in net.sent if isinstance(frame, Claims) and target == 2)
    net.tick(1, lambda core: core.add_station(4))
    net.lose_station(3)
    view = net.view(2)
    net.hand(1, 2, old)
    assert net.view(2) == net.cores[2].station.view == view


@pytest.mark.parametrize(("mutants", "cuts"), [((), 1), (("no_third_party",), 2)])
def test_the_cut_is_the_most_that_any_remaining_station_has_and_all_fetch_it(three, mutants, cuts):
    net, a, _ = three
    use_mutants(mutants)
    for slot in net.slots:
        net.restart(slot)
    a.arrive(1)
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and source == 1 and target == 2
    a.send(b"x")
    net.deliver()
    net.sent.clear()
    net.lose_station(1)
    assert len({net.view(slot).final[1].cut for slot in (2, 3)}) == cuts
    assert [frame.origin for source, _, frame in net.sent if isinstance(frame, Nack) and source == 2] == [1] * (
        cuts == 1
    )


def test_a_removal_waits_for_the_report_of_a_station_that_is_down(three):
    net, *_ = three
    net.crash(3)
    net.lose_station(1)
    net.run(20 * SECOND)
    assert finals(net) == [{}]
    net.start(3)  # it learns of the removal from CLAIMS, before its configuration has it
    net.run(3 * SECOND)
    one, other = finals(net)
    assert one == other
    assert one.keys() == {1}


def test_two_concurrent_removals_have_the_same_result_everywhere(make_net):
    net = make_net(1, 2, 3, 4)
    a, b = net.enrol("a", home=1), net.enrol("b", home=2)
    a.arrive(1)
    b.arrive(2)
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and source + target != 5
    a.send(b"x")  # reaches the fourth alone
    b.send(b"y")  # reaches the third alone
    net.deliver()
    net.lose = lambda *flight: False
    net.crash(1)
    net.crash(2)
    for slot, other in ((3, 1), (3, 2), (4, 2), (4, 1)):
        net.tick(slot, lambda core, o=other: core.close_station(o, 0))
        net.deliver()
    net.run(5 * SECOND)
    one, other = finals(net)
    assert one == other
    assert [one[slot].cut for slot in (1, 2)] == [net.disks[slot].streams[slot].stored for slot in (1, 2)]


def test_entries_that_only_a_second_lost_station_had_are_not_awaited(make_net):
    net = make_net(1, 2, 3, 4)
    a = net.enrol("a")
    a.arrive(1)
    net.run(2 * SECOND)
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and target in (3, 4)
    a.send(b"x")  # reaches the second alone
    net.deliver()
    net.lose_station(1)
    assert net.cores[3].station.fifo.known[1] > net.disks[3].streams[1].stored
    assert finals(net) == [{1: net.view(2).final[1]}, {}, {}]
    net.lose_station(2)
    net.run(5 * SECOND)
    one, other = finals(net)
    assert one == other
    assert one[1].cut == net.disks[3].streams[1].stored < net.disks[2].streams[1].stored


def test_nothing_from_a_closed_station_is_accepted(three):
    net, a, _ = three
    stored = net.disks[2].streams[1].stored
    net.hold = lambda source, target, frame: source == 1
    a.send(b"late")
    net.tick(2, lambda core: core.close_station(1, 0))
    late = next(frame for source, target, frame in net.held if isinstance(frame, DataBatch) and target == 2)
    net.hand(1, 2, late)
    net.hand(3, 2, late)
    assert net.disks[2].streams[1].stored == stored
    assert "bad-origin" in net.rejected()


@pytest.mark.parametrize("told_by", ["configuration", "claims"])
def test_a_removed_station_halts(three, told_by):
    net, *_ = three
    if told_by == "configuration":
        net.tick(1, lambda core: core.close_station(1, 2))
    else:
        net.tick(2, lambda core: core.close_station(1, 2))
        net.run(2 * SECOND)
    assert [slot for slot, _ in net.group_effects(fx.Halt)] == [1]


@with_one_copy
def test_a_removal_is_durable_before_the_claims_that_name_it_are_used(three):
    """The simulator detects this too, with the disk fault late:PutView."""
    net, *_ = three
    net.crash(1)
    net.hold = lambda source, target, frame: isinstance(frame, Claims)
    net.tick(3, lambda core: core.close_station(1, 0))
    net.run(SECOND)
    claims = next(frame for source, _, frame in net.held if source == 3 and frame.view.closed)
    logged, *effects = net.tick(2, lambda core: core.receive_peer(3, claims))
    assert logged == fx.Logged("lossy", (1,)), "an event precedes the write with which it becomes durable"
    assert isinstance(effects[0], fx.Persist)
    assert net.view(2).closed.keys() == {1}


# ---- releasing the hosts of a lost station ----


def test_a_release_spreads_to_all_stations_and_survives_a_restart(three):
    net, *_ = three
    net.lose_station(1)
    net.tick(3, lambda core: core.release_station(1))
    net.run(2 * SECOND)
    net.restart(2)
    assert net.cores[2].view.released == net.cores[3].view.released == {1}


def test_a_station_that_has_not_been_removed_cannot_be_released(three):
    net, *_ = three
    net.tick(3, lambda core: core.release_station(1))
    assert net.cores[3].view.released == set()


@pytest.mark.parametrize("is_final", [True, False], ids=["after the loss is final", "before"])
def test_a_release_spares_a_host_that_has_moved_away(make_net, is_final):
    net = make_net(1, 2, 3)
    b, w = net.enrol("b"), net.enrol("w", home=2)
    b.arrive(1)
    w.arrive(2)
    b.misses = (Msg,)
    w.write(b"x")
    net.run(12 * SECOND)
    b.arrive(3)
    b.cut()
    net.crash(1)
    net.lose = lambda source, target, frame: (source, target) == (3, 2) and not is_final
    for slot in (2, 3):
        net.tick(slot, lambda core: core.close_station(1, 0))
    net.run(2 * SECOND)
    assert bool(net.view(2).final) is is_final
    net.tick(2, lambda core: core.release_station(1))
    net.run(20 * SECOND)
    net.lose = lambda *flight: False
    net.run(60 * SECOND)
    b.misses = ()
    b.arrive(2)
    assert b.got == [b"x"]
    net.run(30 * SECOND)
    assert kept(net) == 0


def test_a_release_applies_to_one_lost_station_only(make_net):
    net = make_net(1, 2, 3, 4)
    a, b, w = hosts = [net.enrol(name, slot) for slot, name in enumerate("abw", start=1)]
    for slot, host in enumerate(hosts, start=1):
        host.arrive(slot)
    net.lose_station(1)
    net.tick(4, lambda core: core.release_station(1))
    net.run(20 * SECOND)
    net.lose_station(2)
    w.write(b"for a", to="a")
    w.write(b"for b", to="b")
    net.run(60 * SECOND)
    assert backlog(net, 3) == backlog(net, 4) == [b"for b"]
    for host in (a, b):
        net.admit(host, 4, stands=((3, 0),))
    assert (a.got, b.got) == ([b"<gap>"], [b"for b"])
