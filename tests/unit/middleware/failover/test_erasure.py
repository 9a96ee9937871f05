"""An erased host's presence and retained messages, at stations that learn of the erasure at different times."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.rows import PRESENCE, Kind
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.failover.fleet import Fleet
from tests.unit.middleware.failover.group import COLLECTED
from tests.unit.middleware.failover.operations import erase

ALL = 7
"""The number of the ordinary topic pos.all."""


@pytest.fixture
def make_net() -> type[Fleet]:
    return Fleet


def presence_of(name, watcher):
    return [delivery.kind for delivery in watcher.deliveries if delivery.sender == name]


def test_watchers_see_an_erased_host_go_offline_and_later_ones_see_nothing(net):
    net.configure(presence=True)
    early, late, ada = net.attach(early=1, late=2, ada=3)
    early.subscribe("$presence/*")
    erase(net, ada, 1, 2, 3)
    net.run(COLLECTED)
    late.subscribe("$presence/*")
    assert presence_of("ada", early) == [Kind.ONLINE, Kind.OFFLINE]
    assert presence_of("ada", late) == [] and presence_of("early", late) == [Kind.ONLINE]
    assert not any(PRESENCE | ada.number in disk.last for disk in net.disks.values())


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.rules("erased_stays_online", copies=1)
def test_a_late_entry_about_an_old_session_does_not_leave_an_erased_host_online(net, restarts):
    net.configure(presence=True)
    (ada,) = net.attach(ada=2)
    ada.suspend()
    net.run(COLLECTED)
    net.hold = lambda source, target, frame: source == 1
    ada.move(1)
    net.wait_for(lambda: ada.station == 1)
    net.kill(1)
    ada.move(2)
    net.wait_for(lambda: ada.station == 2)
    erase(net, ada, 2, 3)
    net.run(COLLECTED)
    net.start(1)
    erase(net, ada, 1)
    net.release()
    net.run(SECOND)
    assert PRESENCE | ada.number in net.disks[2].last
    if restarts:
        for slot in (2, 3):
            net.restart(slot)
            erase(net, ada, slot)
    net.run(COLLECTED)
    assert not any(PRESENCE | ada.number in disk.last for disk in net.disks.values())


def test_the_subscriptions_of_an_erased_host_and_their_backlog_are_deleted(net):
    office, ada = net.attach(office=1, ada=2)
    ada.subscribe("pos.all")
    ada.suspend()
    office.publish("waiting", "pos.all")
    net.run(COLLECTED)
    assert all(core.backlog_bytes and core.station.registry.subscribers for core in net.cores.values())
    erase(net, ada, 1, 2, 3)
    net.run(COLLECTED)
    assert not any(core.backlog_bytes for core in net.cores.values())
    states = [disk.host_states[ada.number] for disk in net.disks.values()]
    assert not any(state.subs or state.changes for state in states)


def test_a_message_that_arrives_after_the_erasure_leaves_all_stations_alike(net):
    *readers, ada = net.attach(a=1, b=2, c=3, ada=3)
    readers[0].publish("older", "pos.all", retain=True)
    net.run(SECOND)
    erase(net, ada, 1)
    ada.publish("in transit", "pos.all", retain=True)
    erase(net, ada, 2, 3)
    net.run(COLLECTED)
    for slot in (2, 3):
        assert net.cores[slot].retained_message(ALL) and ALL in net.cores[slot].topics_with_unknown_sender()
        net.tick(slot, lambda core: core.erase_retained(ALL))
    assert not any(disk.items for disk in net.disks.values())
    assert not any(core.station.retained.bytes for core in net.cores.values())
    assert len({disk.last[ALL].order for disk in net.disks.values()}) == 1
    for reader in readers:
        reader.subscribe("pos.all")
        assert reader.got == ["+pos.all"]

    readers[0].publish("newer", "pos.all", retain=True)
    (late,) = net.attach(late=2)
    late.subscribe("pos.all")
    assert late.got == ["+pos.all", "=newer"]
