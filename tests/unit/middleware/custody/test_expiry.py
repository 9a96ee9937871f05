"""Expiry of hosts, and the gap that is reported to the host."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Ack, Msg, Uack, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Claims, DataBatch
from tests.unit.middleware.fake_host import GAP

pytestmark = pytest.mark.full

EXPIRY = {"away_max": 20 * SECOND, "clock_settle": SECOND, "spool_grace": 2 * SECOND}


def has_expired(net, host) -> bool:
    """Return whether every station has stored the host's expiry and keeps no record of it."""
    states = (disk.host_states[host.number] for disk in net.disks.values())
    return all(state.has_expired for state in states) and not any(net.records(slot, host) for slot in net.slots)


@pytest.mark.rules("gap_unreported", **{**EXPIRY, "spool_grace": 60 * SECOND})
def test_an_expiry_covers_all_that_was_sent(net, pair):
    """A message that was delivered but not acknowledged before the expiry is not delivered again elsewhere."""
    a, b = pair
    net.hold = lambda source, target, frame: target == 2 and isinstance(frame, DataBatch)
    b.write(b"m")
    assert a.got == [b"m"]
    a.cut()
    b.busy(30)
    assert net.disks[1].host_states[a.number].has_expired
    a.hello(2)
    net.deliver()
    net.release()
    assert a.last_frame(Welcome).gap and a.entries() == []


@pytest.mark.rules(**EXPIRY)
def test_expiry_of_an_unconfirmed_record_whose_host_names_the_old_session(net, pair):
    """The host is notified of the gap, and ends with one record."""
    a, b = pair
    a.misses = (Welcome, Msg)
    a.hello(2)
    net.deliver()
    a.cut()
    b.write(b"waits")
    b.busy(60)
    assert has_expired(net, a)
    a.misses = ()
    assert a.attach(1).gap
    a.ack()
    b.busy(200)
    assert len(net.records(1, a)) == 1 and not net.records(2, a)


@pytest.mark.rules(**EXPIRY)
def test_expiry_of_an_unconfirmed_record_whose_host_names_the_new_session(net, pair):
    """The host is notified of the gap, and ends with one record."""
    a, b = pair
    a.attach(2)
    a.cut()
    b.write(b"waits")
    b.busy(60)
    assert a.attach(2).gap
    a.ack()
    b.busy(200)
    assert len(net.records(2, a)) == 1 and not net.records(1, a)


@pytest.mark.rules(**EXPIRY)
def test_a_host_expires_only_when_a_message_has_waited_for_the_limit(net, pair):
    a, b = pair
    a.cut()
    b.busy(100)
    b.write(b"waits", to="a")
    b.busy(16)
    assert not has_expired(net, a)
    b.busy(16)
    assert has_expired(net, a)


@pytest.mark.rules(**EXPIRY)
def test_an_expiry_survives_a_crash(net, pair):
    """The former station crashes after the expiry, and still reports the gap later."""
    a, b = pair
    a.misses = (Welcome, Msg)
    a.hello(2)
    net.deliver()
    a.cut()
    b.write(b"m")
    b.busy(60)
    assert has_expired(net, a)
    net.restart(1)
    b.attach(1)
    b.busy(10)
    a.misses = ()
    assert a.attach(1).gap


@pytest.mark.rules(**EXPIRY)
def test_an_expired_host_causes_no_traffic(net, pair):
    """Both stations of an unfinished handoff are silent after the expiry."""
    a, b = pair
    a.misses = (Welcome, Msg)
    a.hello(2)
    net.deliver()
    a.cut()
    b.write(b"waits")
    b.busy(40)
    assert has_expired(net, a)
    net.run(20 * SECOND)
    net.sent.clear()
    net.run(300 * SECOND)
    assert {type(frame) for _, _, frame in net.sent} == {Claims}


@pytest.mark.rules(**EXPIRY)
def test_a_second_expiry_before_the_gap_is_confirmed(net, pair):
    """The gap is reported for each expiry, and no more once it is confirmed."""
    a, b = pair
    a.cut()
    b.write(b"m1")
    b.busy(30)
    a.misses = (Welcome, Msg)
    a.hello(1)
    a.cut()
    b.write(b"m2")
    b.busy(30)
    a.misses = ()
    assert a.attach(1).gap
    a.ack()
    b.write(b"m3")
    assert not a.attach(1).gap
    assert [body for body in a.got if body.startswith(b"m")] == [b"m3"]


@pytest.mark.rules(**EXPIRY)
def test_the_hosts_own_messages_survive_expiry(net, pair):
    """The host is notified of a gap, and none of its own messages is lost or duplicated."""
    a, b = pair
    a.misses = (Uack, Msg)
    a.send(b"x")
    a.cut()
    b.busy(40)
    a.misses = ()
    welcome = a.attach(2)
    assert welcome.gap and welcome.last_number == 1
    a.resend()
    a.send(b"y")
    net.deliver()
    assert [body for body in b.got if body != b"-"] == [b"x", b"y"]


@pytest.mark.rules(**EXPIRY)
def test_nothing_from_before_the_return_comes_after_the_gap(net, pair):
    """All messages sent after the expiry are skipped, even those still in the log."""
    a, b = pair
    a.cut()
    b.write(b"waits")
    b.busy(40)
    assert has_expired(net, a)
    b.send(b"m")
    net.deliver()
    assert net.rows
    assert a.attach(1).gap and a.entries() == []


@pytest.mark.rules(**EXPIRY)
def test_expiry_right_after_a_move(net, pair):
    """The host has confirmed its session, but not acknowledged its backlog. No station keeps that."""
    a, b = pair
    a.misses = (Msg,)
    b.write(b"m")
    a.attach(2)
    a.transmit(Ack(a.last_epoch, a.received_to))
    net.deliver()
    a.cut()
    b.busy(40)
    net.run(20 * SECOND)
    assert has_expired(net, a)
    assert not any(net.backlog(slot) for slot in net.slots)


@pytest.mark.rules("gap_forgotten", **EXPIRY)
@pytest.mark.parametrize("slot", [1, 2, 3])
def test_a_gap_is_reported_until_the_host_has_confirmed_it(net, pair, slot):
    """The WELCOME at station 2 is lost, and the host tries again at any station."""
    a, b = pair
    a.cut()
    b.write(b"missed")
    b.busy(40)
    a.misses = (Welcome, Msg)
    a.hello(2)
    net.run(12 * SECOND)
    a.misses = ()
    assert a.attach(slot).gap
    a.ack()
    b.write(b"new")
    assert a.got == [GAP, b"new"]
    assert not a.attach(1).gap
