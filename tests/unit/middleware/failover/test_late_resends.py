"""A message that was handed to a dead link, and is resent long after its lifetime has ended."""

from __future__ import annotations

from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.lifetimes import Instant, Lifetime
from roamcast.middleware.model.host_frames import Data, TopicData
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import MS, SECOND
from tests.unit.middleware.failover.group import Group


def lose_on_the_way(net, host, body, to, kind):
    host.misses = (Data, TopicData)
    host.do(lambda core: core.submit(body, to, kind, Lifetime(SECOND, Instant("", net.now))))
    host.suspend()
    host.misses = ()
    net.run(60 * SECOND)


def test_a_late_resend_is_not_delivered_at_a_station_whose_clock_is_slightly_behind():
    net = Group(1, 2, 3)
    net.skews[2] = -MS
    guard, gate = net.attach(guard=1, gate=2)
    lose_on_the_way(net, guard, b"open", "gate", Kind.MAIL)
    guard.do(AgentCore.resume)
    net.run(5 * SECOND)
    assert (guard.receipts, gate.got) == ({1: "stored"}, [])


def test_a_late_resend_does_not_clear_a_newer_retained_message():
    net = Group(1, 2, 3)
    late, other, subscriber = net.attach(late=1, other=1, subscriber=1)
    lose_on_the_way(net, late, b"old", "t", Kind.RETAINED)
    other.publish("newer", retain=True)
    net.run(SECOND)
    late.do(AgentCore.resume)
    net.run(5 * SECOND)
    subscriber.subscribe()
    net.run(SECOND)
    assert subscriber.got == ["+t", "=newer"]
