"""The notices to the sender of a live message that its own station refuses or drops."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import PROTOCOL_VERSION, Hello, LiveRefused, Welcome
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.station_frames import Claims, DataBatch
from tests.unit.middleware.live.held_back import hold


def refusals(host):
    """Return (code, tag) of each LIVE_REFUSED that the host has received."""
    return [(frame.code, frame.tag) for frame in host.frames(LiveRefused)]


@pytest.mark.rules()
def test_the_sender_learns_why_a_message_was_refused(net, live_trio):
    a, b, _ = live_trio
    a.live(b"y", "nobody", tag=4)
    a.live(b"y", "nobody")
    a.own, a.outbox[1] = 1, (None, b"row")
    a.live(b"x", tag=5)
    a.live(b"x")
    net.deliver()
    assert refusals(a) == [("unknown", 4), ("unknown", 0), ("unfounded", 5)] and not b.got


def waits(net, b):
    """Let b send an entry at 1 whose second copy is not confirmed there, so that its live messages wait."""
    b.arrive(1)
    net.run(SECOND)
    hold(net, Claims, target=1)
    b.send(b"row")
    net.deliver()


@pytest.mark.rules()
def test_the_sender_learns_that_a_message_expired(net, live_trio):
    """A tagged message passes its deadline, or delta, before its predecessor arrives."""
    a, b, _ = live_trio
    waits(net, b)
    b.live(b"x", tag=1, deadline=100 * MS)
    b.live(b"y", tag=2)
    b.live(b"z")
    net.run(200 * MS)
    net.release()
    assert a.got == [b"row", b"*y", b"*z"] and refusals(b) == [("expired", 1)]


@pytest.mark.rules()
def test_the_sender_learns_that_a_predecessor_never_arrived(net, live_trio):
    a, b, c = live_trio
    waits(net, b)
    b.live(b"x", tag=1)
    b.live(b"y")
    net.run(SECOND)
    net.release()
    assert a.got == [b"row"] and c.got == [b"row", b"*x", b"*y"] and refusals(b) == [("behind", 1)]


@pytest.mark.rules("live_own")
def test_the_sender_learns_that_a_message_was_overtaken(net, live_trio):
    """While x waits at 1, c arrives there with the later live message y."""
    a, b, c = live_trio
    d = net.enrol("d", 3)
    d.arrive(3)
    hold(net, DataBatch, source=1)
    b.arrive(1)
    b.send(b"row")
    b.live(b"x", tag=1)
    net.run(10 * MS)
    d.live(b"y", "c")
    c.attach(1)
    net.release()
    assert refusals(b) == [("overtaken", 1)]
    assert (a.got, c.got) == ([b"row"], [b"*y", b"row"])


@pytest.mark.rules("live_told")
def test_no_other_session_is_notified(net, live_trio):
    """This also holds if the host has attached again on the same connection."""
    _, b, _ = live_trio
    waits(net, b)
    b.live(b"x", tag=1)
    b.epoch += 1
    b.transmit(
        Hello(PROTOCOL_VERSION, b.name, b.incarnation, False, b.epoch, b.last, b.last_epoch, b.cursor, b.own, b.ping_s)
    )
    net.run(SECOND)
    assert b.last_frame(Welcome).epoch == b.epoch and refusals(b) == []
