"""Exactly the hosts that have been absent, or have acknowledged nothing, for too long expire."""

from __future__ import annotations

import pytest

from roamcast.middleware.mobile_host.state import AgentImage
from roamcast.middleware.model.backlog import MemoryBacklog
from roamcast.middleware.model.delivery_log import MEMBER, Logged
from roamcast.middleware.model.host_frames import Msg
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.state.stream import backlog_size
from tests.unit.middleware.failover.group import COLLECTED, entries

BODY = "x" * 1_000


def discarded(net):
    return [fault.fields["host"] for fault in net.faults if getattr(fault, "event", "") == "backlog-discarded"]


def publish(net, host, count):
    for _ in range(count):
        host.publish(BODY)
    net.run(COLLECTED)


@pytest.mark.rules("topic_counted_in_full")
def test_only_the_messages_of_a_subscription_are_read_and_counted(net, monkeypatch):
    w, a = net.attach(w=1, a=2)
    net.kill(3)
    a.misses = (Msg,)
    publish(net, w, 100)
    a.subscribe()
    w.publish("subscribed")
    a.unsubscribe()
    publish(net, w, 100)
    station = net.cores[2].station
    (record,) = station.records_of(a.number)
    assert backlog_size(station, record)[0] == 3

    read = []
    of_audience = MemoryBacklog.of_audience
    monkeypatch.setattr(MemoryBacklog, "of_audience", lambda *args: read.append(of_audience(*args)) or read[-1])
    a.misses = ()
    a.move(1)
    net.run(SECOND)
    assert a.got == ["+t", "subscribed", "-t"]
    assert sum(map(len, read)) < 30


def test_a_refused_subscription_to_an_unknown_topic_does_not_end_the_broadcasts_in_the_backlog(net):
    w, a = net.attach(w=1, a=2)
    a.misses = (Msg,)
    a.do(lambda core: core.submit(b"", "unknown", Kind.SUB))
    w.send("broadcast")
    net.run(COLLECTED)
    a.misses = ()
    a.move(1)
    net.drain()
    assert a.got == ["-unknown", "broadcast"]


SHORT = {"away_max": 100 * SECOND, "clock_settle": 0}


@pytest.mark.rules("given_counts_as_acknowledged")
def test_the_backlog_of_a_host_that_reconnects_includes_what_it_has_not_acknowledged(net):
    w, a = net.attach(w=1, a=2)
    a.acknowledges = False
    for slot in (3, 2, 3):
        for _ in range(6):
            w.send(BODY, to="a")
        a.move(slot)
    w.send(BODY, to="a")
    net.run(COLLECTED)
    station = net.cores[3].station
    (record,) = station.records_of(a.number)
    assert backlog_size(station, record)[0] == 19


@pytest.mark.rules("slow_unbounded", **SHORT)
def test_a_host_that_roams_and_never_acknowledges_expires(net):
    w, a = net.attach(w=1, a=2)
    a.acknowledges = False
    w.send(BODY, to="a")
    for slot in (3, 2, 3):
        net.run(30 * SECOND)
        a.move(slot)
    net.kill(3)
    net.start(3)
    net.run(5 * SECOND)
    assert not discarded(net)
    net.wait_for(lambda: discarded(net) == ["a"], within=140 * SECOND)


@pytest.mark.rules("slow_unbounded", **SHORT)
def test_an_attached_host_that_acknowledges_nothing_expires_when_a_message_has_waited_long_enough(net):
    w, a = net.attach(w=1, a=2)
    a.acknowledges = False
    net.run(200 * SECOND)
    w.send(BODY, to="a")
    net.run(99 * SECOND)
    assert not discarded(net)
    net.wait_for(lambda: "Discontinuity" in a.got, within=70 * SECOND)
    assert discarded(net) == ["a"]


@pytest.mark.rules("progress_ignored", **SHORT)
def test_a_reader_that_makes_progress_never_expires_however_far_behind_it_is(net):
    w, a = net.attach(w=1, a=2)
    a.acknowledges = False
    for number in range(5):
        w.send(str(number), to="a")
    for number in range(5):
        net.run(90 * SECOND)
        a.do(lambda core, number=number: core.ack(a.deliveries[number].token))
    assert (a.got, discarded(net)) == (list("01234"), [])


@pytest.mark.parametrize("is_reinstalled", [False, True])
@pytest.mark.rules("no_time_for_first_ack", **SHORT)
def test_a_host_that_returns_at_the_last_moment_has_time_to_acknowledge(net, is_reinstalled):
    w, a = net.attach(w=1, a=2)
    a.suspend()
    w.send(BODY, to="a")
    net.run(95 * SECOND)
    a.acknowledges = False
    if is_reinstalled:
        a.disk = AgentImage()
    a.boot(2)
    for _ in range(10):
        w.send("keeps the collections frequent", to="w")
        net.run(5 * SECOND)
    a.acknowledge()
    net.run(200 * SECOND)
    assert (a.got[-1:], discarded(net)) == ([BODY], [])


def test_the_log_of_an_expiry_covers_the_own_entries_that_await_their_second_copy(net):
    w, a = net.attach(w=1, a=1)
    net.hold = entries(of=1)
    w.send("undelivered", to="a")
    effects = net.tick(1, lambda core: core.expire_host(a.number))
    (base,) = [each.values[-1] for each in effects if isinstance(each, Logged) and each.event == MEMBER]
    assert base[1] + 1 == net.cores[1].station.table.origins[1].stored


@pytest.mark.rules("expiry_after_freeze", away_max=60 * SECOND, clock_settle=0)
def test_a_thawed_station_does_not_expire_a_host_that_has_attached_elsewhere(net):
    (a,) = net.attach(a=2)
    a.subscribe()
    a.suspend()
    net.run(12 * SECOND)
    net.freeze(2)
    net.run(4 * SECOND)
    a.move(1)
    net.run(90 * SECOND)
    queued = net.frozen.pop(2)
    net.tick(2, *queued[:4])  # old heartbeats make both peers look live
    for call in queued[4:]:
        net.tick(2, call)
    net.run(COLLECTED)
    assert (a.got, discarded(net)) == (["+t"], [])
