"""A host that changes its subscriptions without reading the events costs a bounded amount of work."""

from __future__ import annotations

from roamcast.middleware.custody.retention_limits import RetentionLimits
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.state.host_rules import after_change
from tests.unit.calls import counting_calls
from tests.unit.middleware.custody.on_topics import configure
from tests.unit.middleware.failover.group import COLLECTED, Group

LIMIT = 20


def subscribe(host, count):
    host.do(lambda core: [core.submit(b"", "t", Kind.SUB) for _ in range(count)])


def changes(net, host):
    return [len(core.station.registry.state(host.number).changes) for core in net.cores.values()]


def test_changes_beyond_the_limit_wait_until_the_host_reads():
    net = Group(1, 2, 3, subscription_changes_max=LIMIT)
    configure(net)
    w, reader = net.attach(w=1, reader=1)
    w.acknowledges = False
    subscribe(w, 2 * LIMIT + 1)
    w.send("later", "reader")
    reader.subscribe()
    net.run(2 * COLLECTED)
    assert changes(net, w) == [LIMIT] * 3 and reader.got == ["+t"]
    assert net.cores[1].limited_senders() == [{"host": "w", "action": "slowed", "setting": "subscription-changes-max"}]
    w.acknowledge()
    net.run(3 * COLLECTED)
    assert w.got == ["+t"] * (2 * LIMIT + 1) and reader.got == ["+t", "later"] and w.hellos == [1]


def test_a_move_gains_nothing_and_other_messages_pass_at_the_limit():
    net = Group(1, 2, 3, subscription_changes_max=LIMIT)
    configure(net)
    w, reader = net.attach(w=1, reader=1)
    w.acknowledges = False
    subscribe(w, LIMIT)
    w.move(2)
    w.publish("on a topic", "u")
    w.send("direct", "reader")
    w.unsubscribe()
    net.run(COLLECTED)
    assert changes(net, w) == [LIMIT] * 3 and reader.got == ["direct"]


def test_a_host_that_reads_goes_on_while_a_station_is_down():
    net = Group(1, 2, 3, subscription_changes_max=LIMIT)
    configure(net)
    (w,) = net.attach(w=1)
    net.kill(3)
    subscribe(w, 3 * LIMIT)
    net.run(3 * COLLECTED)
    assert w.got == ["+t"] * 3 * LIMIT


def calls_for(count):
    """Return the calls that store one more change after `count`, and those that decide to keep its entry."""
    net = Group(1)
    configure(net)
    (w,) = net.attach(w=1)
    w.acknowledges = False
    subscribe(w, count)
    station = net.cores[1].station
    state = station.registry.state(w.number)
    row = station.table.row_at(state.changes[-1].position)
    needs = RetentionLimits(station, station.vector())
    assert len(state.changes) == count and needs.is_needed(row, -w.number)
    with counting_calls() as calls:
        assert needs.is_needed(row, -w.number)
        station.registry.put(after_change(state, row))
    return calls.count


def test_storing_and_keeping_a_change_costs_the_same_however_many_wait():
    assert calls_for(5) == calls_for(50)
