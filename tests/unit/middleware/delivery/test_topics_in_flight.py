"""A host without a token gets its unacknowledged messages again from the next station, in the first station's order.

The orders of two stations are therefore never mixed, whether the application acknowledges late or the link loses
frames. A resume token does the same without a spool.
"""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Msg, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import DataBatch, SpoolPart
from tests.unit.middleware.custody.fixtures import with_and_without_token
from tests.unit.middleware.custody.on_topics import RETAINED, SUB, TOPIC, UNSUB, configure, subscribe
from tests.unit.middleware.delivery.stored import kept


def hold(net, *ways):
    """Hold back the log entries on these (source, target) links."""
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch) and (source, target) in ways


@pytest.fixture
def skipped(net, crowd):
    """Host a has received "first", "all" and its SUB at 1. It has skipped m, which follows the SUB at station 3."""
    a, _, _, p = crowd
    a.arrive(3)
    hold(net, (2, 3))
    p.send(b"first")
    p.publish(TOPIC, "t", b"m")
    p.send(b"all")
    net.deliver()
    net.choke(a)
    subscribe(net, a)
    net.report_full(a)
    net.release()
    a.attach(1)
    assert a.got == [b"first", b"all", b"+t"]
    return a


def move(net, a, to):
    """Let host a attach at the station `to`, which admits it once the held frames have arrived."""
    a.hello(to)
    net.deliver()
    net.release()
    net.run(SECOND)
    assert a.frames(Welcome)


@pytest.fixture
def changes_at_1(net, crowd):
    """Host a sends SUB or UNSUB at station 1, while the given links are held."""
    a, _, _, p = crowd

    def change(kind, *ways):
        hold(net, *ways)
        a.publish(kind, "t")
        net.deliver()
        return a, p

    return change


@pytest.mark.rules("order_anew", tokenless="a")
def test_a_message_skipped_before_the_sub_follows_it_at_the_next_station(net, skipped):
    """At 1, m precedes the SUB and is skipped, and its successor "all" is delivered. At 3, m follows the SUB."""
    a = skipped
    move(net, a, to=3)
    assert a.got == [b"first", b"all", b"+t"]


def test_a_token_covers_a_message_skipped_before_the_sub(net, skipped):
    a = skipped
    move(net, a, to=3)
    assert a.got == [b"first", b"all", b"+t"] and a.entries() == []


@pytest.mark.rules("order_anew", tokenless="a")
def test_a_message_skipped_after_the_end_precedes_it_at_the_next_station(net, crowd, changes_at_1):
    subscribe(net, crowd[0])
    a, p = changes_at_1(UNSUB, (1, 2))
    p.publish(TOPIC, "t", b"m")
    p.send(b"all")
    net.deliver()
    assert a.got == [b"+t", b"-t", b"all"]
    move(net, a, to=2)
    assert a.got == [b"+t", b"-t", b"all"]


@pytest.mark.rules("order_anew", tokenless="a")
def test_successors_of_a_message_after_the_sub_are_delivered(net, changes_at_1):
    """At 2 the SUB follows m, but at 1 the host received the SUB and "all", which precedes m."""
    a, p = changes_at_1(SUB, (1, 2))
    p.send(b"all")
    net.deliver()
    assert a.got == [b"+t", b"all"]
    hold(net, (1, 2), (2, 1))
    p.publish(TOPIC, "t", b"m")
    move(net, a, to=2)
    assert a.got == [b"+t", b"all", b"m"]


@pytest.mark.rules("order_anew", tokenless="a")
def test_messages_sent_in_an_earlier_session_keep_their_order(net, skipped):
    """The host has attached here again and missed the answer, so it names the session in which they were sent."""
    a = skipped
    a.misses = (Welcome, Msg)
    a.hello(1)
    net.deliver()
    a.misses = ()
    move(net, a, to=3)
    assert a.got == [b"first", b"all", b"+t"]


@pytest.mark.rules("order_anew", tokenless="a")
def test_a_restarted_station_does_not_know_what_it_sent(net, skipped):
    a = skipped
    net.restart(1)
    configure(net, 1)
    move(net, a, to=3)
    assert a.got == [b"first", b"all", b"+t"]


@with_and_without_token
def test_the_retained_message_is_repeated_with_its_sub(net, crowd):
    a, _, _, p = crowd
    p.publish(RETAINED, "t", b"w")
    net.deliver()
    a.misses = (Msg,)
    subscribe(net, a)
    a.misses = ()
    a.arrive(2)
    assert a.got == [b"+t", b"=w"]


def test_a_host_with_a_token_takes_no_spool_along(net, crowd):
    a, _, _, p = crowd
    subscribe(net, a)
    a.ack()
    net.run(12 * SECOND)
    p.publish(TOPIC, "t", b"m")
    p.send(b"all")
    net.deliver()
    a.attach(3)
    assert a.got == [b"+t", b"m", b"all"] and not net.frames(SpoolPart)


@with_and_without_token
def test_an_entry_is_dropped_when_a_revocation_removes_its_last_recipient(net, crowd):
    """No acknowledgement follows, so the stations would otherwise keep the entry forever."""
    a, _, _, p = crowd
    subscribe(net, a)
    a.ack()
    a.cut()
    p.publish(TOPIC, "t", b"x")
    net.deliver()
    a.misses = (Msg,)
    a.attach(2)
    a.ack()
    net.run(10 * SECOND)
    assert kept(net)
    configure(net, deny=[a])
    net.run(30 * SECOND)
    assert (kept(net), net.records(1, a)) == (0, [])
