"""Failures reported from other messaging systems, played on topics: duplicates, windows, order and loss."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Msg
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.custody.on_topics import RETAINED, TOPIC, configure, subscribe
from tests.unit.middleware.delivery.stored import backlog


@pytest.fixture
def two(make_net):
    """Host a at station 1, with an acknowledged subscription to t, and publisher p at station 2."""

    def build(**settings):
        net = make_net(1, 2, **settings)
        configure(net)
        a, p = net.enrol("a"), net.enrol("p", 2)
        a.arrive(1)
        p.arrive(2)
        subscribe(net, a)
        a.ack()
        return net, a, p

    return build


@pytest.mark.parametrize("on_disk", [False, True])
def test_a_backlog_beyond_the_window_precedes_new_messages(two, on_disk):
    """60 messages wait, the window takes 5, and more are sent meanwhile."""
    net, a, p = two(window_entries=5)
    a.cut()
    sent = [f"m{i}".encode() for i in range(60)]
    for body in sent:
        p.publish(TOPIC, "t", body)
    net.deliver()
    net.run((20 if on_disk else 1) * SECOND)
    assert backlog(net, 1) == (sent if on_disk else [])
    a.attach(1)
    for i in range(30):
        sent.append(f"live {i}".encode())
        p.publish(TOPIC, "t", sent[-1])
        net.deliver()
        a.ack()
        net.deliver()
    assert a.got == [b"+t", *sent]


def test_two_sends_of_one_body_are_two_messages(two):
    net, a, p = two()
    for _ in range(2):
        p.publish(TOPIC, "t", b"same")
    a.arrive(2)
    p.publish(TOPIC, "t", b"same")
    net.deliver()
    assert a.got == [b"+t", b"same", b"same", b"same"]


def test_acknowledged_messages_are_not_repeated_after_a_crash(two):
    net, a, p = two()
    for i in range(20):
        p.publish(TOPIC, "t", f"m{i}".encode())
    net.deliver()
    a.ack()
    net.restart(1)
    configure(net)
    a.attach(1)
    assert a.got == [b"+t", *(f"m{i}".encode() for i in range(20))]


def test_a_stored_topic_message_survives_a_crash_of_its_station(two):
    """The station crashes after a UACK for its only copy, and the message is still delivered."""
    net, a, p = two()
    net.lose = lambda source, target, frame: True
    p.publish(TOPIC, "t", b"m")
    net.wait_for_one_copy(2)
    assert not p.outbox, "it was acknowledged"
    net.restart(2)
    net.lose = lambda source, target, frame: False
    configure(net)
    net.run(5 * SECOND)
    assert a.got == [b"+t", b"m"]


def test_a_receiver_on_a_dead_link_comes_back_elsewhere(two):
    net, a, p = two()
    a.misses = (Msg,)
    for i in range(10):
        p.publish(TOPIC, "t", f"m{i}".encode())
    net.deliver()
    a.misses = ()
    a.attach(2)
    p.publish(TOPIC, "t", b"last")
    net.deliver()
    assert a.got == [b"+t", *(f"m{i}".encode() for i in range(10)), b"last"]


def test_topic_state_does_not_grow_with_departed_hosts(two):
    """Two hundred hosts subscribe and disconnect without unsubscribing. None of them holds back the log."""
    net, _, p = two()
    for i in range(200):
        host = net.enrol(f"x{i}")
        host.arrive(1)
        subscribe(net, host, "u")
        host.ack()
        host.cut()
    p.publish(RETAINED, "u", b"w")
    net.deliver()
    net.run(20 * SECOND)
    net.run(12 * SECOND)
    assert not net.rows
    assert len(net.disks[1].last) == 1
    assert {len(net.disks[1].items), len(net.disks[2].items)} <= {0, 1}
    assert backlog(net, 1) == backlog(net, 2) == [b"w"], "all hosts share one entry"
    assert not any(net.disks[1].spools.values())
