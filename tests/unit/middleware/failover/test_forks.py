"""A station of a group goes back while the only peer with its last entries is down, or cannot vouch for its store."""

from __future__ import annotations

import pytest

from roamcast.middleware.model import effects as fx
from roamcast.middleware.model.settings import AUTO_COPIES, SECOND
from roamcast.middleware.model.station_frames import Claims
from roamcast.middleware.simulator.engine.disk import copy_state
from roamcast.middleware.station.core import StationCore
from tests.unit.middleware.failover.group import Group, entries, nothing


def alarms(net, event):
    return [fault.fields for fault in net.faults if isinstance(fault, fx.Notice) and fault.event == event]


@pytest.fixture
def net(net):
    """Only the stopped station 2 has ada's message. Station 1 has given its id, and further ones, to messages of cy."""
    ada, _, cy = net.attach(ada=1, bob=3, cy=1)
    cy.suspend()
    net.run(6 * SECOND)
    copy = copy_state(net.disks[1])
    net.lose = entries(to=3)
    ada.send("lost", to="bob")
    ada.suspend()
    for slot in net.slots:
        net.kill(slot)
    net.lose = nothing
    net.start(3)
    net.disks[1] = copy
    net.start(1)
    cy.move(1)
    for number in range(5):
        cy.send(f"new {number}", to="bob")
    net.run(5 * SECOND)
    assert len(net.hosts["bob"].got) == 5 and not alarms(net, "store-went-back")
    return net


@pytest.mark.rules("own_fork_unseen")
def test_the_returning_peer_stops_the_station(net):
    net.start(2)
    net.wait_for(lambda: any(alarm.get("peer") == 2 for alarm in alarms(net, "store-went-back")))


@pytest.mark.rules("fork_accepted")
def test_the_peer_appends_nothing_to_its_branch(net):
    stored = net.disks[2].streams[1].stored
    net.start(2)
    net.run(5 * SECOND)
    assert net.disks[2].streams[1].stored == stored


@pytest.mark.rules("fork_untold")
def test_hosts_are_told_and_carry_on_once_the_station_is_lost(net):
    ada, bob, _ = net.hosts.values()
    net.kill(1)
    net.start(2)
    for slot in (2, 3):
        net.tick(slot, lambda core: core.close_station(1, 0))
    net.wait_for(lambda: all(1 in core.view.final for core in net.cores.values()))
    ada.move(2)
    ada.send("afterwards", to="bob")
    net.wait_for(lambda: "afterwards" in bob.got)
    assert bob.got.count("Discontinuity") == ada.got.count("Discontinuity") == 1


def test_entries_alone_reveal_the_fork(net):
    net.lose = lambda source, target, frame: isinstance(frame, Claims) and target == 2
    net.start(2)
    net.hosts["cy"].send("more", to="bob")
    net.wait_for(lambda: alarms(net, "stream-forked"))


@pytest.mark.rules("proof_stays_at_new_station")
def test_a_host_that_returns_at_another_station_stops_the_one_that_went_back(mutant):
    net = Group(1, 2, copies=1, mutants=[mutant] if mutant else [])
    (ada,) = net.attach(ada=1)
    copy = copy_state(net.disks[1])
    net.lose = lambda source, target, frame: source == 1
    ada.send("only at 1", to="ada")
    ada.suspend()
    net.disks[1] = copy
    net.restart(1)
    net.lose = nothing
    ada.reach = {2}
    ada.move(2)
    net.wait_for(lambda: alarms(net, "store-went-back"))


@pytest.mark.parametrize(
    ("stations", "copies", "absent", "told"),
    [(3, AUTO_COPIES, (), False), (3, AUTO_COPIES, (2,), True), (3, 1, (), True), (2, AUTO_COPIES, (), True)],
    ids=["vouched for", "run alone", "one copy", "pair"],
)
def test_all_hosts_are_told_of_a_store_in_doubt_unless_the_peers_vouch_for_it(stations, copies, absent, told):
    net = Group(*range(1, stations + 1), copies=copies)
    (bob,) = net.attach(bob=stations)
    for slot in (1, *absent):
        net.kill(slot)
    net.start(1, linked=False)
    net.tick(1, StationCore.doubt_store)
    net.run(SECOND)
    net.tick(1, StationCore.set_linked)
    net.run(10 * SECOND)
    assert bob.got == ["Discontinuity"] * told
