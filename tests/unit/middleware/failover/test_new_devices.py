"""Devices without a state start while the station that enrolled them is down, once all stations are upgraded."""

from __future__ import annotations

import pytest

from roamcast.middleware.mobile_host.state import AgentImage
from roamcast.middleware.model.host_frames import JOINED_AT, Ack, Detach, Msg, Ping, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import DataBatch
from tests.unit.middleware.failover.device import Device
from tests.unit.middleware.failover.group import COLLECTED, PROMISED, Group, either, entries, nothing
from tests.unit.middleware.failover.operations import enrol


def switch_on(net, device):
    net.hosts[device.name] = device
    device.boot(1)


@pytest.mark.parametrize("fault", ["kill", "freeze"])
def test_a_new_device_gets_what_has_waited_for_it(net, fault):
    (office,) = net.attach(office=2)
    phone = enrol(net, "phone")
    office.send("welcome", to="phone")
    getattr(net, fault)(1)
    switch_on(net, phone)
    net.wait_for(lambda: phone.got == ["welcome"], 2 * PROMISED)
    phone.send("thanks", to="office")
    (net.start if fault == "kill" else net.thaw)(1)
    net.run(COLLECTED)
    phone.move(1)
    office.send("again", to="phone")
    net.drain()
    assert (phone.got, office.got) == (["welcome", "again"], ["thanks"])


@pytest.mark.parametrize("restarts", [False, True])
def test_a_late_confirmation_of_a_first_join_does_not_displace_the_next_device(net, restarts):
    """The first device gets a join order because station 3 is down. The second starts once all stations are up."""
    (office,) = net.attach(office=2)
    phone = enrol(net, "phone")
    net.kill(3)
    net.run(PROMISED)
    phone.misses, phone.reach = (Ack, Ping), {2}
    switch_on(net, phone)
    net.wait_for(lambda: phone.station == 2)
    if restarts:
        net.kill(1)
        net.start(1)
    net.start(3)
    net.run(2 * SECOND)
    second = net.hosts["second"] = Device(net, "phone", phone.number, boots=10)
    second.boot(1)
    net.wait_for(lambda: second.station == 1)
    phone.misses, phone.may_end = (), True
    phone.send("late", to="office")
    office.send("job", to="phone")
    net.run(PROMISED)
    assert (phone.ended, second.got) == ("replaced", ["job"])


def test_an_enrolments_record_that_outlasts_the_first_join_is_deleted(net):
    """A crash between the delivery of the join and the deletion leaves it, and so does a retiring station."""
    phone = enrol(net, "phone")
    key = (phone.number, 0, 0)
    image = net.disks[1].records[key]
    net.kill(1)
    switch_on(net, phone)
    net.wait_for(lambda: phone.station, 2 * PROMISED)
    net.start(1)
    net.run(COLLECTED)
    net.kill(1)
    net.disks[1].records[key] = image
    net.start(1)
    net.run(COLLECTED)
    assert key not in net.disks[1].records


def test_an_idle_device_that_a_stand_in_admits_is_known_as_ephemeral(net):
    phone = enrol(net, "phone")
    net.kill(1)
    phone.is_ephemeral = True
    switch_on(net, phone)
    net.run(COLLECTED)
    assert [net.disks[slot].host_states[phone.number].ephemeral for slot in (2, 3)] == [True, True]


def test_a_reinstalled_device_replaces_the_old_one(net):
    office, phone = net.attach(office=2, phone=1)
    phone.suspend()
    net.kill(1)
    office.send("job", to="phone")
    phone.disk = AgentImage()
    phone.boot(1)
    net.wait_for(lambda: phone.got == ["StateLost", "job"])
    net.start(1)
    net.drain()


def test_a_device_that_two_stations_have_bound_does_not_outrank_its_successor(net):
    """Station 3 has a fast clock, and stands in without having heard that station 1 has bound the first device."""
    (office,) = net.attach(office=2)
    phone = enrol(net, "phone")
    net.skews[3] = 200 * SECOND
    net.tick(1, lambda core: core.peer_clock(3, 200 * SECOND))
    net.lose = either(entries(of=1, to=3), entries(of=3, to=1), lambda *flight: set(flight[:2]) == {1, 3})
    phone.misses = (Welcome, Msg)
    switch_on(net, phone)
    net.run(SECOND // 10)
    phone.misses = ()
    phone.move(3)
    net.wait_for(lambda: phone.station == 3, 2 * PROMISED)
    net.run(SECOND // 100)
    phone.disk, phone.reach = AgentImage(), {1}
    phone.boot(1)
    net.wait_for(lambda: phone.station == 1, 2 * PROMISED)
    net.lose = nothing
    net.run(COLLECTED)
    office.send("job", to="phone")
    net.run(PROMISED)
    assert phone.got == ["StateLost", "job"]


@pytest.mark.rules(ping_idle_max=5 * SECOND)
def test_an_idle_host_notices_a_silent_station_within_the_groups_limit(net):
    office, backend = net.attach(office=2, backend=1)
    net.run(60 * SECOND)
    net.freeze(1)
    office.send("job", to="backend")
    net.wait_for(lambda: backend.got == ["job"], 5 * SECOND + PROMISED)


@pytest.mark.parametrize("is_moved", [False, True])
def test_a_new_device_gets_topic_messages_that_its_predecessor_has_passed_elsewhere(is_moved):
    """Stations 1 and 2 hear nothing of 3 and 4, where the old device acknowledges past a message of the topic."""
    net = Group(1, 2, 3, 4)
    office, phone = net.attach(office=3, phone=1)
    phone.move(3)
    net.run(SECOND)
    net.lose = lambda source, target, frame: (source < 3) != (target < 3)
    office.publish("price", retain=True)
    office.send("news")
    net.run(COLLECTED)
    phone.disk, phone.reach = AgentImage(), {1}
    phone.boot(1)
    net.wait_for(lambda: phone.station == 1)
    phone.subscribe()
    net.wait_for(lambda: "+t" in phone.got)
    phone.suspend()
    net.lose = nothing
    net.run(COLLECTED)
    phone.move(4 if is_moved else 1)
    net.drain()
    assert phone.got[:3] == ["news", "StateLost", "+t"]
    assert [label.lstrip("=") for label in phone.got[3:]] == ["price", "news"]
    assert len({tuple(disk.host_states[phone.number].floor) for disk in net.disks.values()}) == 1


def test_stations_agree_on_the_floor_of_a_device_that_has_joined_twice():
    """Stations 1 and 2 hear nothing of 3 and 4, where the old device has acknowledged a message. Both sides JOIN."""
    net = Group(1, 2, 3, 4)
    office, phone = net.attach(office=3, phone=1)
    phone.move(3)
    net.run(SECOND)
    net.lose = lambda source, target, frame: (source < 3) != (target < 3)
    office.send("news")
    net.run(COLLECTED)
    phone.disk, phone.reach = AgentImage(), {1}
    phone.boot(1)
    net.wait_for(lambda: phone.station == 1)
    net.run(SECOND)
    phone.move(3)
    net.wait_for(lambda: phone.station == 3)
    net.run(SECOND)
    phone.suspend()
    net.drain()
    assert len({tuple(disk.host_states[phone.number].floor) for disk in net.disks.values()}) == 1


@pytest.mark.parametrize("delay", [SECOND, 3 * COLLECTED])
@pytest.mark.parametrize("station", [1, 3])
def test_a_device_that_has_joined_twice_gets_the_topic_messages_after_its_sub(station, delay):
    """Its first JOIN is late, and covers what the old device has passed. It joins again beyond a partition."""
    net = Group(1, 2, 3, 4)
    office, old = net.attach(office=3, phone=1)
    old.move(4)
    net.run(SECOND)
    phone = Device(net, "phone", old.number, boots=10)
    phone.misses, phone.reach = (Ack, Ping, Msg), {3}
    phone.boot(3)
    assert phone.station == 3
    net.lose = lambda source, target, frame: (source < 3) != (target < 3)
    office.publish("price", retain=True)
    office.send("news")
    net.run(COLLECTED)
    old.suspend()
    net.up(phone.channel, Ping(phone.disk.epoch, JOINED_AT))  # the delayed confirmation
    net.run(delay)
    phone.misses = ()
    net.hosts["new"] = phone
    phone.move(1)
    phone.subscribe()
    net.wait_for(lambda: "+t" in phone.got, 2 * PROMISED)
    phone.suspend()
    net.lose = nothing
    net.run(COLLECTED)
    phone.move(station)
    net.drain()
    assert [label.lstrip("=") for label in phone.got] == ["StateLost", "+t", "price", "news"]
    assert len({tuple(disk.host_states[phone.number].floor) for disk in net.disks.values()}) == 1


@pytest.mark.rules("join_dropped_uninformed", ephemeral_away_max=SECOND)
def test_a_session_is_remembered_while_its_binding_may_be_on_its_way(net):
    phone = enrol(net, "phone")
    phone.is_ephemeral = True
    net.lose = lambda source, target, frame: 3 in (source, target) and isinstance(frame, DataBatch)
    net.lose = either(net.lose, lambda *flight: set(flight[:2]) == {1, 3})
    phone.misses = (Welcome, Msg)
    switch_on(net, phone)
    net.run(SECOND // 10)
    phone.misses = (Ack, Ping, Detach)
    phone.move(3)
    net.wait_for(lambda: phone.station == 3, 2 * PROMISED)
    phone.suspend()
    net.run(COLLECTED)
    assert net.records(3, phone)
    net.lose = nothing
    net.restart(3)
    net.wait_for(lambda: net.cores[3].station.hosts[phone.number].incarnation)
    phone.misses = ()
    phone.move(3)
    net.wait_for(lambda: phone.station == 3)


def test_a_session_is_remembered_while_its_join_waits_for_a_second_copy(make_net):
    """The ephemeral device stays away beyond its limit. Station 1 has bound it too, which station 3 delivers first."""
    net = make_net(1, 2, 3, ephemeral_away_max=SECOND)
    phone = enrol(net, "phone")
    phone.is_ephemeral = True
    net.lose = lambda source, target, frame: 3 in (source, target) and isinstance(frame, DataBatch)
    net.lose = either(net.lose, lambda *flight: set(flight[:2]) == {1, 3})
    phone.misses = (Welcome, Msg)
    switch_on(net, phone)
    net.run(SECOND // 10)
    phone.misses = ()
    phone.move(3)
    net.wait_for(lambda: phone.station == 3, 2 * PROMISED)
    phone.send("hello")
    phone.suspend()
    net.run(COLLECTED)
    assert [record.session_epoch for record in net.cores[3].station.records_of(phone.number)] == [phone.disk.epoch]
