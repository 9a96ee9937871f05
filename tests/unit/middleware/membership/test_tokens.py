"""Hosts with a resume token when their station retires or is lost."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Ask, Msg, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import DataBatch
from tests.unit.middleware.custody.on_topics import TOPIC, configure, subscribe
from tests.unit.middleware.delivery.stored import kept
from tests.unit.middleware.fake_host import GAP
from tests.unit.middleware.membership.conftest import with_one_copy


@pytest.fixture
def subscribed(make_net, copies):
    """Three stations. Host a subscribes to t at the first; w sends at the third."""
    net = make_net(1, 2, 3, copies=copies)
    configure(net)
    a, w = net.enrol("a"), net.enrol("w", home=3)
    a.arrive(1)
    w.arrive(3)
    subscribe(net, a)
    a.ack()
    net.run(6 * SECOND)
    return net, a, w


@pytest.mark.parametrize("is_lost", [False, True], ids=["retired", "lost"])
def test_an_absent_host_keeps_its_messages_and_subscriptions(subscribed, is_lost):
    net, a, w = subscribed
    w.publish(TOPIC, "t", b"unacknowledged")
    net.deliver()
    a.misses = (Msg,)
    w.publish(TOPIC, "t", b"in flight")
    net.deliver()
    a.cut()
    a.misses = ()
    w.write(b"waiting", to="a")
    net.run(20 * SECOND)
    if is_lost:
        net.lose_station(1)
    else:
        net.hand_over(1, 2)
        net.end(1, 2)
    w.publish(TOPIC, "t", b"later")
    net.deliver()
    a.arrive(3)
    assert a.entries() == [b"in flight", b"waiting", b"later"]
    assert (a.got, a.frames(Ask)) == ([b"+t", b"unacknowledged", b"in flight", b"waiting", b"later"], [])
    w.ack()
    net.run(30 * SECOND)
    assert (kept(net), net.records(2, a)) == (0, [])


@with_one_copy
def test_a_host_whose_acknowledged_message_was_lost_is_told_so_and_resends_the_rest(subscribed):
    net, a, w = subscribed
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and source == 1
    a.send(b"acknowledged", "w")
    net.crash(1)
    a.send(b"unacknowledged", "w")
    a.hello(2)
    net.run(5 * SECOND)
    assert not a.frames(Welcome), "the station may return with the message"
    net.lose_station(1)
    welcome = a.last_frame(Welcome)
    assert (welcome.last_number, welcome.absent) == (2, (2,))
    a.resend()
    w.arrive(3)
    assert w.got == [GAP, b"unacknowledged"]
