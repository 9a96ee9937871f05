"""The presence of hosts whose station is silent, and of those whose station only seems so."""

from __future__ import annotations

import pytest

from roamcast.middleware.fifo_broadcast.layout import Layout
from roamcast.middleware.mobile_host.state import AgentImage
from roamcast.middleware.model.host_frames import Ack, Ping, Seen
from roamcast.middleware.model.rows import PRESENCE, Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.station.absence import OVERDUE_AFTER
from roamcast.middleware.station.absence_watch import PROBE_TIMEOUT
from tests.unit.middleware.custody.on_topics import configure
from tests.unit.middleware.failover.group import Group, entries, nothing
from tests.unit.middleware.failover.operations import lose

BOUND = 20 * SECOND
"""More than down-after, a heartbeat, presence-grace and the turns of the stations."""


def watch(net, slot, **homes):
    """Attach the hosts, and then a subscriber of all presence at `slot`."""
    configure(net, presence=True)
    *hosts, watcher = net.attach(**homes, watcher=slot)
    watcher.subscribe("$presence/*")
    net.run(SECOND)
    watcher.deliveries.clear()
    for host in hosts:
        host.hellos.clear()
    return watcher, *hosts


def changes(watcher):
    return [(delivery.sender, delivery.kind is Kind.ONLINE) for delivery in watcher.deliveries]


def cut(net, *links):
    net.lose = lambda source, target, frame: {source, target} in links


def assert_undisturbed(net, watcher, *hosts):
    net.run(3 * BOUND)
    net.lose = nothing
    net.run(BOUND)
    assert changes(watcher) == []
    assert [host.hellos for host in hosts] == [[]] * len(hosts)


@pytest.mark.rules("silence_unconfirmed")
def test_a_dead_link_leaves_the_hosts_of_both_stations_online(net):
    hosts = watch(net, 2, ada=1, cy=3)
    cut(net, {1, 3})
    assert_undisturbed(net, *hosts)


@pytest.mark.rules("silence_unconfirmed", slots=(1, 2, 3, 4))
def test_a_chain_in_which_no_neighbour_hears_the_other_end_leaves_the_hosts_online(net):
    hosts = watch(net, 1, ada=1, dan=4)
    cut(net, {1, 3}, {1, 4}, {2, 4})
    assert_undisturbed(net, *hosts)


@pytest.mark.full
@pytest.mark.rules(slots=(1, 2, 3, 4, 5))
@pytest.mark.parametrize("link", [{1, 2}, {1, 3}, {3, 5}], ids=str)
def test_a_dead_link_in_a_cluster_leaves_the_hosts_online(net, link):
    for slot in net.slots:
        net.tick(slot, lambda core: core.set_layout(Layout(((1, 2, 3), (3, 4, 5)))))
    hosts = watch(net, 2, ada=1, cy=3, eve=5)
    cut(net, link)
    assert_undisturbed(net, *hosts)


@pytest.mark.rules(slots=(1, 2, 3, 4))
def test_a_dead_link_does_not_hide_a_dead_station(net):
    watcher, _, dan = watch(net, 2, ada=1, dan=4)
    cut(net, {1, 3})
    dan.reach = set()
    net.kill(4)
    net.run(BOUND)
    assert changes(watcher) == [("dan", False)]


def assert_offline_until_the_return(net, *dead):
    watcher, ada = watch(net, 2, ada=1)
    ada.reach = {1}
    for slot in dead:
        net.kill(slot)
    net.run(BOUND)
    assert changes(watcher) == [("ada", False)]
    for slot in dead:
        net.start(slot)
    configure(net, presence=True)
    net.wait_for(lambda: ada.station, 10 * BOUND)
    net.run(BOUND)
    assert changes(watcher) == [("ada", False), ("ada", True)]


@pytest.mark.rules("nobody_stands_in")
def test_the_hosts_of_a_dead_station_go_offline_if_they_reach_no_other(net):
    assert_offline_until_the_return(net, 1)


@pytest.mark.rules("nobody_stands_in", slots=(1, 2))
def test_the_hosts_of_a_dead_station_go_offline_in_a_group_of_two(net):
    assert_offline_until_the_return(net, 1)


@pytest.mark.rules("nobody_stands_in", copies=1)
def test_the_hosts_of_a_dead_station_go_offline_for_a_subscriber_at_the_last_station(net):
    assert_offline_until_the_return(net, 1, 3)


@pytest.mark.rules("minority_publishes", copies=1)
def test_a_station_that_is_cut_off_disturbs_no_host_that_it_has_no_subscriber_for(net):
    hosts = watch(net, 2, ada=2, cy=3)
    cut(net, {1, 2}, {1, 3})
    assert_undisturbed(net, *hosts)


@pytest.mark.rules("uncopied_presence")
def test_a_station_that_is_cut_off_disturbs_no_host_if_it_needs_a_second_copy(net):
    configure(net, presence=True)
    ada, local = net.attach(ada=2, local=1, tokenless="local")
    local.subscribe("$presence/ada")
    ada.hellos.clear()
    cut(net, {1, 2}, {1, 3})
    net.run(3 * BOUND)
    net.lose = nothing
    net.run(BOUND)
    assert ada.hellos == []


@pytest.mark.rules()
def test_the_last_session_of_a_replaced_incarnation_hides_no_presence_of_the_next(net):
    watcher, ada = watch(net, 3, ada=1)
    for slot in (2, 1) * 4:
        ada.move(slot)
        net.run(SECOND)
    ada.suspend()
    ada.disk, ada.misses = AgentImage(), (Ack, Ping)
    ada.boot(1)
    ada.move(2)  # the handoff confirms the first session, which was never online
    ada.suspend()
    net.run(BOUND)
    watcher.deliveries.clear()
    ada.misses = ()
    ada.boot(2)
    net.run(BOUND)
    assert ada.station == 2 and changes(watcher) == [("ada", True)]


@pytest.mark.parametrize("restarts", [False, True])
def test_presence_that_was_lost_with_a_station_does_not_keep_a_host_online(make_net, restarts):
    net = make_net(1, 2, 3, copies=1)
    watcher, ada = watch(net, 1, ada=2)
    net.lose = entries(of=1)
    ada.move(1)
    net.run(SECOND)
    ada.suspend()
    watcher.suspend()
    lose(net, 1)
    if restarts:
        watcher.boot(2)
    else:
        watcher.move(2)
    net.run(4 * BOUND)
    kinds = [each.kind for each in watcher.deliveries if getattr(each, "sender", "") == "ada"]
    assert kinds == [Kind.ONLINE, Kind.OFFLINE]


def test_a_session_outranks_an_earlier_one_whose_station_has_bound_the_host_again(net):
    """Station 2 has stood in for the enrolling station in the host's first session, and its entries arrive late."""
    watcher, ada = watch(net, 3, ada=1)
    ada.boot(1)
    net.run(SECOND)
    host_id = ada.number, ada.disk.incarnation

    def write_late_entries(core):
        order = core.station.next_join_order()
        core.station.write_row(Kind.JOIN, *host_id, number=order, sender_cursor=(1, -1))
        core.presence._write(Kind.OFFLINE, *host_id, order, 1)

    net.tick(2, write_late_entries)
    net.run(BOUND)
    values = [core.station.retained.get(PRESENCE | ada.number) for core in net.cores.values()]
    assert ada.station == 1 and [value.order[1:] for value in values] == [(ada.disk.last_epoch, 0)] * 3
    assert changes(watcher)[-1] == ("ada", True)


@pytest.mark.rules("old_offline_ends_stand_in", presence_grace=3 * SECOND)  # shorter than the time to isolation
def test_a_host_goes_offline_with_its_station_although_an_outdated_offline_entry_came_last(net):
    configure(net, presence=True)
    (ada,) = net.attach(ada=1)
    net.hold = entries(of=1)
    ada.suspend()
    net.run(SECOND)
    ada.boot(1)
    net.wait_for(lambda: ada.station == 1)
    ada.suspend()
    net.run(4 * SECOND)  # the grace period ends while the new session's entry still lacks its second copy
    net.release()
    assert not net.disks[2].last[PRESENCE | ada.number].is_offline
    net.kill(1)
    net.wait_for(lambda: net.disks[2].last[PRESENCE | ada.number].is_offline, within=BOUND)


def is_offline(net, host):
    return net.disks[min(net.cores)].last[PRESENCE | host.number].is_offline


@pytest.mark.parametrize("slots", [(1,), (1, 2, 3)])
@pytest.mark.parametrize("send", [lambda w: w.send("m", "bob"), lambda w: w.send("m"), lambda w: w.publish("m")])
def test_a_host_that_has_vanished_is_offline_once_a_message_is_overdue_but_not_while_it_is_idle(slots, send):
    net = Group(*slots)
    configure(net, presence=True)
    writer, bob = net.attach(writer=1, bob=slots[-1])
    bob.subscribe()
    net.run(100 * SECOND)
    bob.misses = (object,)
    net.run(60 * SECOND)
    send(writer)
    net.run(OVERDUE_AFTER + PROBE_TIMEOUT - SECOND)
    assert not is_offline(net, bob)
    net.run(2 * SECOND)
    assert is_offline(net, bob) and not is_offline(net, writer)
    bob.misses = ()
    net.wait_for(lambda: bob.got[-1] == "m" and not is_offline(net, bob))


@pytest.mark.parametrize("idle_s", [0, 100])
def test_a_host_whose_application_is_slow_to_acknowledge_stays_online(net, idle_s):
    """After a pause, an agent does not ping for a lone message."""
    watcher, bob = watch(net, 2, bob=1)
    net.run(idle_s * SECOND)
    bob.acknowledges = False
    watcher.send("m", to="bob")
    net.run(120 * SECOND)
    assert not watcher.deliveries and not bob.hellos


@pytest.mark.rules("stall_blames_host", slots=(1,))
def test_a_station_that_has_stood_still_does_not_take_its_hosts_for_silent(net):
    configure(net, presence=True)
    writer, bob = net.attach(writer=1, bob=1)
    net.run(100 * SECOND)
    bob.acknowledges = False
    writer.send("m", to="bob")
    bob.misses = (Seen, Ack, Ping)  # they wait unread
    net.run(OVERDUE_AFTER + SECOND)
    net.now += 20 * SECOND
    net.tick(1)
    assert not is_offline(net, bob)
