"""Expiry of custody, and the gap that is reported to the host."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Ack, Msg, Replaced, Uack, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import DataBatch, Probe, Query, XAck

EXPIRY = {"away_max": 20 * SECOND, "clock_settle": SECOND, "spool_grace": 2 * SECOND}


@pytest.mark.rules("tomb_no_u", **{**EXPIRY, "spool_grace": 60 * SECOND})
def test_a_tombstone_covers_all_that_was_sent(net, pair):
    """A message that was delivered but not acknowledged before the expiry is not delivered again elsewhere."""
    a, b = pair
    net.hold = lambda source, target, frame: target == 2 and isinstance(frame, DataBatch)
    b.write(b"m")
    assert a.got == [b"m"]
    a.cut()
    b.busy(30)
    assert [record.state for record in net.records(1, a)] == ["tomb"]
    assert a.attach(2).gap
    net.release()
    assert a.entries() == []


@pytest.mark.rules(**EXPIRY)
def test_expiry_of_an_unconfirmed_record_whose_host_names_the_old_session(net, pair):
    """The host is notified of the gap, and both tombstones are deleted."""
    a, b = pair
    a.misses = (Welcome, Msg)
    a.hello(2)
    net.deliver()
    a.cut()
    b.busy(60)
    assert [record.state for record in net.records(2, a)] == ["tomb"]
    assert [record.state for record in net.records(1, a)] == ["tomb"]
    a.misses = ()
    assert a.attach(1).gap
    a.ack()
    b.busy(200)
    assert [record.state for record in net.records(1, a)] == ["open"] and not net.records(2, a)


@pytest.mark.rules(**EXPIRY)
def test_expiry_of_an_unconfirmed_record_whose_host_names_the_new_session(net, pair):
    """The host is notified of the gap, and both tombstones are deleted."""
    a, b = pair
    a.attach(2)
    a.cut()
    b.busy(60)
    assert a.attach(2).gap
    a.ack()
    b.busy(200)
    assert [record.state for record in net.records(2, a)] == ["open"] and not net.records(1, a)


@pytest.mark.rules("save:tombstone", **EXPIRY)
def test_a_tombstone_is_durable_before_xack(net, pair):
    """The former station crashes after answering EXPIRE, and still reports the gap later."""
    a, b = pair
    a.misses = (Welcome, Msg)
    a.hello(2)
    net.deliver()
    a.cut()
    b.write(b"m")
    b.busy(60)
    assert XAck(a.host_id, 2) in net.frames(XAck)
    net.restart(1)
    b.attach(1)
    b.busy(10)
    a.misses = ()
    assert a.attach(1).gap


def test_a_host_may_attach_again_after_its_former_station_has_forgotten_it(net, pair):
    """The host missed its WELCOME and the former station's record has expired, so only that session ends."""
    a, _ = pair
    a.misses = (Welcome, Msg)
    a.hello(2)
    net.deliver()
    (record,) = net.cores[1].station.records_of(a.number)
    net.tick(1, lambda core: core.station.drop(record))
    net.run(60 * SECOND)
    assert [answer.epoch for answer in a.frames(Replaced)] == [a.epoch], "epoch 0 would be final"


@pytest.mark.rules(**EXPIRY)
def test_tombstones_send_no_requests(net, pair):
    """The two records of an expired handoff are silent once EXPIRE is acknowledged."""
    a, b = pair
    a.misses = (Welcome, Msg)
    a.hello(2)
    net.deliver()
    a.cut()
    b.busy(30)
    assert XAck(a.host_id, 2) in net.frames(XAck)
    net.sent.clear()
    b.busy(300)
    assert not net.frames(Probe, Query)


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
    """All messages sent while the record was a tombstone are skipped, even those still in the log."""
    a, b = pair
    a.cut()
    b.busy(40)
    assert [record.state for record in net.records(1, a)] == ["tomb"]
    b.send(b"m")
    net.deliver()
    assert net.rows
    assert a.attach(1).gap and a.entries() == []


@pytest.mark.rules(**EXPIRY)
def test_expiry_before_the_host_is_past_its_arrival(net, pair):
    """The host has confirmed, but not acknowledged what the former station retains. Expiry releases that station."""
    a, b = pair
    a.misses = (Msg,)
    b.write(b"m")
    a.attach(2)
    a.transmit(Ack(a.last_epoch, a.received_to))
    net.deliver()
    assert [record.state for record in net.records(1, a)] == ["moved"]
    a.cut()
    b.busy(40)
    assert [record.state for record in net.records(2, a)] == ["tomb"]
    assert not net.records(1, a)


def test_unanswered_requests_back_off(net, pair):
    """The interval of QUERY and PROBE doubles from one second to one minute."""
    a, _ = pair
    a.misses = (Welcome, Msg)
    a.hello(2)
    net.deliver()
    net.lose = lambda source, target, frame: isinstance(frame, (Query, Probe))
    net.sent.clear()
    net.run(600 * SECOND)
    assert 10 <= len(net.frames(Query)) <= 20 and 10 <= len(net.frames(Probe)) <= 20
