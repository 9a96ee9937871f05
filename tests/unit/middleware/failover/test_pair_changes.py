"""The second copy while a station joins or retires. Such a station holds none, so three stations are then a pair."""

from __future__ import annotations

import pytest

from roamcast.middleware.fifo_broadcast.layout import Layout
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.station_frames import Adopt, Claims, Snapshot
from tests.unit.middleware.failover.group import Group, entries, nothing
from tests.unit.middleware.failover.operations import lose
from tests.unit.middleware.failover.pairs import PAIR, copies, reports
from tests.unit.middleware.membership.conftest import Membership


@pytest.fixture
def make_net():
    return type("ChangingGroup", (Membership, Group), {})


def snapshots(source, target, frame):
    return isinstance(frame, Snapshot)


def form_clusters(net):
    """Make station 2 the gateway between the stations 1 and 3."""
    for slot in net.cores:
        net.tick(slot, lambda core: core.set_layout(Layout(((1, 2), (2, 3)))))


def begin_handover(net, slot, successor):
    """Retire a station as far as its handover, which lasts until the test closes the station."""
    net.tick(slot, lambda core: core.retire(successor))
    net.wait_for(lambda: net.view(slot).handing_over)
    net.run(2 * SECOND)


@pytest.mark.rules("retiring_serves_again", slots=(1, 2, 3, 4))
def test_a_station_that_is_handing_over_holds_no_second_copy(net):
    (a,) = net.attach(a=1)
    begin_handover(net, 4, 2)
    net.hold = lambda source, target, frame: target != 4 and entries(of=1)(source, target, frame)
    a.send("only at the retiring station")
    net.run(2 * SECOND)
    assert a.receipts.get(1) != "stored"
    net.release()
    net.wait_for(lambda: a.receipts.get(1) == "stored")


@pytest.mark.parametrize("is_finished", [False, True])
@pytest.mark.rules("pair_counts_members")
def test_a_crash_during_the_retirement_of_a_third_station_stops_nobody(net, is_finished):
    a, b, away = net.attach(a=1, b=1, away=3)
    away.suspend()
    net.lose = lambda source, target, frame: isinstance(frame, Adopt) and not is_finished
    begin_handover(net, 3, 2)
    assert copies(net) == (2, False)
    net.kill(2)
    a.send("goes on", to="b")
    net.wait_for(lambda: b.got == ["goes on"], within=2 * SECOND)
    assert copies(net) == (1, True)


@pytest.mark.rules()
def test_a_loss_during_the_retirement_of_a_third_station_is_reported(net):
    a, b = net.attach(a=1, b=2)
    b.reach = {2}
    begin_handover(net, 3, 1)
    net.lose = lambda source, target, frame: 2 in (source, target)
    b.send("only there", to="a")
    net.wait_for(lambda: b.receipts.get(1) == "stored", within=12 * SECOND)
    lose(net, 2)
    assert a.got == ["Discontinuity"]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(("crashed", "survivor"), [(1, 2), (2, 1)], ids=["sponsor", "other"])
@pytest.mark.rules("pair_counts_members", slots=PAIR)
def test_a_crash_while_a_third_station_joins_stops_nobody(net, crashed, survivor, restarts):
    a, b = net.attach(a=survivor, b=survivor)
    net.lose = snapshots
    net.join(1, 3)
    net.run(2 * SECOND)
    if restarts:
        net.kill(survivor)
        net.start(survivor)
        a.move(survivor)
        b.move(survivor)
        net.run(5 * SECOND)
    assert copies(net, survivor) == (2, False)
    net.kill(crashed)
    a.send("goes on", to="b")
    net.wait_for(lambda: b.got == ["goes on"], within=2 * SECOND)
    assert copies(net, survivor) == (1, True)


@pytest.mark.rules("pair_waits_for_newcomer", slots=(1,))
def test_a_sponsor_that_restarts_goes_on_while_its_first_peer_joins(net):
    (a,) = net.attach(a=1)
    net.lose = snapshots
    net.join(1, 2)
    net.kill(1)
    net.start(1)
    a.move(1)
    a.send("during the join")
    net.wait_for(lambda: a.receipts.get(1) == "stored", within=2 * SECOND)
    assert copies(net) == (1, True)


@pytest.mark.rules("one_copy_ends_with_pair", slots=PAIR)
def test_one_copy_is_reported_until_a_peer_has_the_entries_also_if_a_third_station_joins(net):
    (a,) = net.attach(a=1)
    net.kill(2)
    net.hold = entries(of=1)
    a.send("alone")
    net.wait_for(lambda: a.receipts.get(1) == "stored")
    net.start(2)
    net.join(2, 3)
    net.wait_for(lambda: net.view(3).serving)
    net.run(2 * SECOND)
    assert copies(net) == (2, True) and reports(net).count("one-copy-ended") < reports(net).count("one-copy")
    net.release()
    net.wait_for(lambda: copies(net) == (2, False))


@pytest.mark.rules("pair_ends_unknown", slots=PAIR)
def test_a_loss_after_a_join_is_reported_by_stations_that_have_restarted_since(net):
    a, b = net.attach(a=1, b=2)
    a.reach, b.reach = {1}, {2}
    net.lose = lambda source, target, frame: (source, target) == (3, 2)
    net.join(1, 3)
    net.wait_for(lambda: net.view(3).serving)
    net.run(2 * SECOND)
    net.lose = lambda source, target, frame: 2 in (source, target)
    b.send("only there", to="a")
    net.wait_for(lambda: b.receipts.get(1) == "stored", within=12 * SECOND)
    for slot in (1, 3):
        net.kill(slot)
        net.start(slot)
    lose(net, 2)
    assert a.got == ["Discontinuity"]


@pytest.mark.rules(slots=PAIR)
def test_a_pair_that_has_grown_loses_a_station_without_a_gap(net):
    (a,) = net.attach(a=1)
    net.join(1, 3)
    net.run(5 * SECOND)
    assert not any(net.view(slot).uncopied or net.view(slot).joining for slot in net.slots)
    net.kill(2)
    net.restart(3)
    lose(net, 2)
    assert a.got == []


@pytest.mark.rules("far_peer_silent", "gateway_holds_copy")
def test_a_peer_behind_a_retiring_gateway_holds_the_second_copy(net):
    (a,) = net.attach(a=1)
    form_clusters(net)
    begin_handover(net, 2, 3)
    a.send("at once")
    assert a.receipts.get(1) == "stored"
    net.lose = lambda source, target, frame: isinstance(frame, Claims)
    a.send("its confirmation is lost")
    net.lose = nothing
    net.wait_for(lambda: a.receipts.get(2) == "stored", within=SECOND)
    net.lose = lambda source, target, frame: (source, target) == (3, 1)
    net.run(30 * SECOND)
    assert copies(net) == (2, False) and {"slot": 3, "cause": "silent"} not in [fault.fields for fault in net.faults]


@pytest.mark.rules("far_peer_stays_uncopied", slots=PAIR)
def test_a_pair_that_has_grown_into_clusters_under_load_loses_a_station_without_a_gap(net):
    (b,) = net.attach(b=2)
    form_clusters(net)
    start = net.start
    net.start = lambda slot: (start(slot), form_clusters(net))
    net.join(2, 3)
    for _ in range(100):
        b.send("load", to="b")
        net.run(40 * MS)
    lose(net, 1)
    assert b.got == 100 * ["load"]


@pytest.mark.rules("pair_in_own_view")
def test_a_station_that_has_missed_the_end_of_a_join_keeps_two_copies_during_a_retirement(net):
    (b,) = net.attach(b=2)
    b.reach = {2}
    net.lose = lambda source, target, frame: (source, target) == (4, 2)
    net.join(1, 4)
    net.run(3 * SECOND)
    begin_handover(net, 3, 1)
    net.lose = lambda source, target, frame: 2 in (source, target)
    b.send("only there")
    net.run(15 * SECOND)
    assert b.receipts.get(1) != "stored"


@pytest.mark.rules()
def test_the_loss_of_a_third_station_that_is_handing_over_is_no_gap(net):
    a, b = net.attach(a=1, b=2)
    begin_handover(net, 3, 1)
    lose(net, 3)
    assert a.got == b.got == []


@pytest.mark.rules(slots=PAIR)
def test_the_loss_of_a_third_station_that_has_never_served_is_no_gap(net):
    a, b = net.attach(a=1, b=2)
    net.lose = snapshots
    net.join(1, 3)
    net.run(3 * SECOND)
    lose(net, 3)
    assert a.got == b.got == []
