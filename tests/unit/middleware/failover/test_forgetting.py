"""The barrier before a host is forgotten, and the state of the cores afterwards."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.delivery_log import RESTATED_HOST
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.topics import Topics
from roamcast.middleware.state.restatement import Restatement
from tests.unit.middleware.failover.fleet import Fleet
from tests.unit.middleware.failover.group import COLLECTED, entries, nothing
from tests.unit.middleware.failover.operations import erase


@pytest.fixture
def make_net() -> type[Fleet]:
    return Fleet


def begin_barrier(net):
    barriers = []
    net.tick(1, lambda core: barriers.append(core.begin_barrier()))
    return barriers[0]


def forget(net, host):
    net.wait_for(begin_barrier(net).has_passed, 2 * COLLECTED)
    for slot in net.cores:
        net.tick(slot, lambda core: core.forget([host.number]))
    del net.hosts[host.name]


def holders_of(number, root):
    """Return the path of each container below `root` that has `number` among its keys or items."""
    found, seen, ahead = [], set(), [("core", root)]
    while ahead:
        path, value = ahead.pop()
        if id(value) in seen:
            continue
        seen.add(id(value))
        if isinstance(value, dict | list | set | frozenset | tuple):
            items = [*value, *(value.values() if isinstance(value, dict) else ())]
            found += [path for item in items if isinstance(item, int) and abs(item) % (1 << 42) == number]
            ahead += [(path, item) for item in items]
        elif type(value).__module__.startswith("roamcast.") and hasattr(value, "__dict__"):
            ahead += [(f"{path}.{name}", part) for name, part in vars(value).items()]
    return found


@pytest.mark.parametrize("lacking", [1, 2])
def test_the_barrier_waits_for_an_entry_that_any_station_lacks(net, lacking):
    office, ada = net.attach(office=lacking, ada=3)
    office.subscribe("pos.*")
    net.run(COLLECTED)
    net.lose = entries(of=3, to=lacking)
    ada.publish("last words", "pos.ada")
    erase(net, ada, 1, 2, 3)
    barrier = begin_barrier(net)
    net.run(2 * COLLECTED, barrier.has_passed)
    assert not barrier.has_passed() and "last words" not in office.got
    net.lose = nothing
    net.wait_for(barrier.has_passed, 2 * COLLECTED)
    assert "last words" in office.got


def test_no_part_of_a_core_keeps_the_number_of_a_forgotten_host(net):
    net.configure(*net.topics, presence=True)
    office, ada = net.attach(office=1, ada=2)
    ada.subscribe("pos.*")
    ada.publish("here", "pos.ada", retain=True)
    erase(net, ada, 1, 2, 3)
    net.run(COLLECTED)
    assert holders_of(ada.number, net.cores[2])
    forget(net, ada)
    for _ in range(2):  # some caches last until the next collection
        office.publish("later", "pos.all")
        net.run(COLLECTED)
    assert [path for core in net.cores.values() for path in holders_of(ada.number, core)] == []
    assert all([*disk.hosts] == [*disk.host_states] == [office.number] for disk in net.disks.values())
    assert [disk.highest_forgotten for disk in net.disks.values()] == [0, ada.number, 0]


@pytest.mark.parametrize("topic", ["pos.ada", "$presence/ada"])
def test_a_host_is_needed_until_it_is_offline_and_its_last_subscriber_has_gone(net, topic):
    net.configure(*net.topics, presence=True)
    office, friend, ada, bob = net.attach(office=1, friend=2, ada=3, bob=3)
    office.subscribe("pos.*")
    friend.subscribe(topic)
    revoked = {ada.number, bob.number}
    for host in (ada, bob):
        erase(net, host, 1, 2, 3)
    assert net.cores[1].unneeded_hosts(revoked) == set()
    net.run(COLLECTED)
    assert net.cores[1].unneeded_hosts(revoked) == {bob.number}
    net.tick(1, lambda core: core.revoke(friend.number))
    assert net.cores[1].unneeded_hosts(revoked) == revoked


@pytest.mark.parametrize("topic", ["pos.ada", "$presence/ada"])
def test_a_subscription_that_crosses_the_deletion_of_its_owner_leaves_nothing_behind(net, topic):
    net.configure(*net.topics, presence=True)
    friend, ada = net.attach(friend=2, ada=3)
    erase(net, ada, 1, 2, 3)
    closed = Topics(net.topics, presence=True, closed={ada.number})
    for slot in net.cores:
        net.tick(slot, lambda core: core.set_topics(closed))
    net.wait_for(begin_barrier(net).has_passed, 2 * COLLECTED)
    net.tick(1, lambda core: core.forget([ada.number]))
    friend.subscribe(topic)
    forget(net, ada)
    friend.unsubscribe(topic)
    net.run(COLLECTED)
    assert [core.station.registry.subscribers for core in net.cores.values()] == [{}, {}, {}]


def test_a_restatement_leaves_out_a_host_that_is_forgotten_between_its_steps(net):
    office, ada = net.attach(office=1, ada=2)
    erase(net, ada, 1, 2, 3)
    net.run(SECOND)
    events = net.cores[1].restate(restatement := Restatement(), 1)
    forget(net, ada)
    events += net.cores[1].restate(restatement, 100)
    assert [each.values[0] for each in events if each.event == RESTATED_HOST] == [office.number]
