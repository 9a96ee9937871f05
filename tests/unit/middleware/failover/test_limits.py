"""The backlog limit and the expiry of absent hosts apply to exactly the hosts that have exceeded them."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.backlog import MemoryBacklog
from roamcast.middleware.model.host_frames import Msg
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.state.stream import backlog_size
from tests.unit.middleware.failover.group import COLLECTED

BODY = "x" * 1_000


def discarded(net):
    return [fault.fields["host"] for fault in net.faults if getattr(fault, "event", "") == "backlog-discarded"]


def publish(net, host, count):
    for _ in range(count):
        host.publish(BODY)
    net.run(COLLECTED)


@pytest.mark.rules("topic_counted_in_full", spool_bytes_max=10_000)
def test_messages_from_before_a_subscription_do_not_count_against_the_limit(net):
    w, a = net.attach(w=1, a=2)
    net.kill(3)  # the others keep every message
    publish(net, w, 30)
    net.run(net.cores[2].retention.due() - net.now - 20 * MS)
    a.subscribe()
    net.run(11 * SECOND)
    assert (a.got, discarded(net)) == (["+t"], [])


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


@pytest.mark.rules("given_counts_as_acknowledged", spool_bytes_max=10_000)
def test_a_host_that_reconnects_and_never_acknowledges_reaches_the_limit(net):
    w, a = net.attach(w=1, a=2)
    a.acknowledges = False
    for slot in (3, 2, 3):
        for _ in range(6):
            w.send(BODY, to="a")
        a.move(slot)
        net.run(COLLECTED)
    assert discarded(net)[:1] == ["a"]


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
