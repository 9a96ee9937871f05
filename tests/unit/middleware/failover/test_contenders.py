"""Devices of one host start on both sides of a partition, where no station can know which is newer."""

from __future__ import annotations

from itertools import permutations

import pytest

from roamcast.middleware.live.skew import LAG_MAX
from roamcast.middleware.model.host_frames import Ack, Ping
from roamcast.middleware.model.settings import DAY, SECOND
from roamcast.middleware.state.contenders import CLOCKS_DECIDE_AFTER
from tests.unit.middleware.failover.device import Device
from tests.unit.middleware.failover.group import COLLECTED, PROMISED, Group, nothing
from tests.unit.middleware.failover.operations import enrol

ENROLLING, OTHER_SIDE = 1, 3


@pytest.fixture
def net():
    net = Group(1, 2, 3, 4)
    net.attach(office=2)
    return net


def split(net):
    net.lose = lambda source, target, frame: (source < 3) != (target < 3)
    net.run(PROMISED)


def heal(net):
    net.lose = nothing
    net.run(COLLECTED)


def install(net, host, slot):
    """Start another device with the credential of `host`, which reaches only the station `slot`."""
    device = Device(net, host.name, host.number, boots=10 * len(net.hosts))
    net.hosts[f"device {len(net.hosts)}"] = device
    device.reach, device.may_end = {slot}, True
    device.boot(slot)
    net.wait_for(lambda: device.station == slot, 2 * PROMISED)
    net.run(SECOND)
    return device


def receives(net, device):
    net.hosts["office"].send("job", to="phone")
    net.run(2 * PROMISED)
    return device.ended is None and device.got.count("job") == 1


@pytest.mark.full
@pytest.mark.parametrize("is_asleep", [False, True])
@pytest.mark.parametrize("lead", [0, 200 * SECOND], ids=["same clocks", "the first station is fast"])
@pytest.mark.parametrize("is_known", [False, True], ids=["never attached", "attached before"])
@pytest.mark.parametrize("slots", [(1, 3), (3, 1), (1, 1, 3), (3, 1, 3), (1, 3, 1)], ids=str)
def test_the_last_device_continues_if_the_others_are_gone(net, slots, is_known, lead, is_asleep):
    phone = enrol(net, "phone")
    if is_known:
        install(net, phone, ENROLLING).suspend()
    split(net)
    net.skews[slots[-2]] = lead
    for slot in slots[:-1]:
        install(net, phone, slot).suspend()
    last = install(net, phone, slots[-1])
    if is_asleep:
        last.suspend()
    heal(net)
    last.move(4)
    assert receives(net, last)


@pytest.mark.parametrize("mutants", [(), ("restart_rules_out_rival",)], ids=["unmutated", "mutated"])
def test_a_reinstalled_device_outranks_one_that_joined_while_the_enrolling_station_was_down(mutants):
    net = Group(1, 2, 3, mutants=mutants, copies=1)
    phone = enrol(net, "phone")
    net.kill(ENROLLING)
    net.hosts["first"] = phone
    phone.reach, phone.misses = {OTHER_SIDE}, (Ack, Ping)
    phone.boot(OTHER_SIDE)
    net.wait_for(lambda: phone.station == OTHER_SIDE)
    net.start(ENROLLING)
    net.run(SECOND)
    net.hold = lambda source, target, frame: target == ENROLLING
    phone.send("this frame confirms the join", to="nobody")
    phone.suspend()
    last = Device(net, phone.name, phone.number, boots=99)
    net.hosts["last"] = last
    last.boot(ENROLLING)
    net.release()
    net.run(PROMISED)
    assert last.station is not None and ("StateLost" in last.got) == bool(mutants)


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("slots", [(1, 3), (3, 1), (1, 1, 3), (3, 3, 1)], ids=str)
def test_the_last_device_wins_at_once_if_the_stations_have_compared_their_clocks(net, slots, restarts):
    phone = enrol(net, "phone")
    net.skews[slots[0]] = 200 * SECOND
    for slot, peer in permutations(net.slots, 2):
        ahead = 200 * SECOND * ((peer == slots[0]) - (slot == slots[0]))
        net.tick(slot, lambda core, peer=peer, ahead=ahead: core.peer_clock(peer, ahead))
    split(net)
    for slot in slots[:-1]:
        install(net, phone, slot).suspend()
    if restarts:
        net.kill(slots[-1])
        net.start(slots[-1])
        net.run(PROMISED)
    last = install(net, phone, slots[-1])
    last.subscribe()
    heal(net)
    net.hosts["office"].publish("news")
    net.run(PROMISED)
    assert last.got[-2:] == ["+t", "news"]


@pytest.mark.parametrize("slots", [(1, 3), (3, 1)], ids=str)
def test_one_of_two_running_devices_ends(net, slots):
    phone = enrol(net, "phone")
    split(net)
    devices = [install(net, phone, slot) for slot in slots]
    heal(net)
    loser, winner = sorted(devices, key=lambda device: device.ended is None)
    assert loser.ended == "replaced"
    assert receives(net, winner)
    assert winner.got.count("StateLost") == 1


def test_a_device_that_is_much_older_by_the_clocks_ends(net):
    phone = enrol(net, "phone")
    install(net, phone, ENROLLING).suspend()
    split(net)
    older = install(net, phone, ENROLLING)
    for slot in net.slots:
        net.skews[slot] = CLOCKS_DECIDE_AFTER + SECOND
    newer = install(net, phone, OTHER_SIDE)
    heal(net)
    assert older.ended == "replaced"
    assert receives(net, newer)


@pytest.mark.parametrize("is_attached", [False, True])
def test_a_sleeping_loser_does_not_displace_a_winner_that_has_run_since(net, is_attached):
    phone = enrol(net, "phone")
    split(net)
    loser = install(net, phone, ENROLLING)
    loser.suspend()
    winner = install(net, phone, OTHER_SIDE)
    if not is_attached:
        winner.suspend()
    heal(net)
    if not is_attached:
        winner.move(4)
    net.run(PROMISED)
    loser.move(2)
    assert receives(net, winner)
    assert loser.ended == "replaced"


def test_a_device_that_a_stand_in_has_seen_ends_for_good(net):
    phone = enrol(net, "phone")
    older = install(net, phone, 2)
    net.kill(ENROLLING)
    newer = install(net, phone, OTHER_SIDE)
    assert receives(net, newer)
    assert older.ended == "replaced"


def test_one_wrong_clock_does_not_move_the_join_orders_far(net):
    phone = enrol(net, "phone")
    net.kill(ENROLLING)
    net.tick(OTHER_SIDE, lambda core: core.peer_clock(4, 365 * DAY))
    install(net, phone, OTHER_SIDE)
    station = net.cores[OTHER_SIDE].station
    assert 0 < station.hlc - station.wall <= LAG_MAX


def test_contenders_survive_a_restart_of_every_station(net):
    phone = enrol(net, "phone")
    split(net)
    install(net, phone, OTHER_SIDE).suspend()
    last = install(net, phone, ENROLLING)
    last.suspend()
    heal(net)
    for slot in net.slots:
        net.kill(slot)
        net.start(slot)
    last.move(2)
    assert receives(net, last)
