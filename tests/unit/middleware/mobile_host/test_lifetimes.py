"""Lifetimes at the agent: the outbox across restarts and reboots, and the order around skipped messages."""

from __future__ import annotations

import pytest

from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.model.host_frames import EXPIRED, Ack, Data, Msg, Pong, Reset, Uack
from roamcast.middleware.model.rows import Item, Kind
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.mobile_host.phone import MINUTE, STATION, Phone, expiring
from tests.unit.middleware.mobile_host.rig import item


@pytest.mark.parametrize(
    ("boot", "monotonic", "wall", "left"),
    [
        ("first", 20, 20, 40),
        ("first", 20, 9_999, 40),
        ("first", 20, -9_999, 40),
        ("second", -900, 20, 40),
        ("second", -900, -9_999, 60),
        ("", 20, 30, 30),
    ],
)
def test_the_wall_clock_counts_only_across_a_reboot(boot, monotonic, wall, left):
    phone = Phone()
    phone.send()
    phone.boot = boot
    phone.now += monotonic * SECOND
    phone.wall_minus_now += (wall - monotonic) * SECOND
    phone.crash()
    phone.open()
    assert [frame.lifetime for frame in phone.sent(Data)] == [left * SECOND]


def test_an_unsent_retained_message_becomes_a_placeholder_that_clears_nothing():
    phone = Phone()
    phone.send(SECOND // 10, kind=Kind.RETAINED)
    phone.send(None)
    assert phone.core.next_deadline() == phone.now + SECOND // 10
    phone.tick(after=SECOND // 10)
    assert phone.receipts == [(1, "expired")]
    phone.crash()
    phone.open()
    assert [(frame.number, frame.to, frame.body) for frame in phone.sent(Data)] == [(1, EXPIRED, b""), (2, "you", b"x")]
    phone.receive(Uack(phone.epoch, 2, 1, 2))
    assert phone.receipts == [(2, "stored")]
    refusal = Item(1, 1, "me", phone.disk.incarnation & 0xFFFFFFFF, 1, Kind.REFUSED, b"no right to send")
    phone.msg(0, 1, (1, refusal))
    assert phone.receipts == []


def test_an_expired_message_is_listed_at_its_place_among_the_pending_ones():
    phone = Phone()
    for ttl in (None, 1, None):
        phone.send(ttl)
    phone.tick(after=1)
    assert [number for _, number in phone.core.session.outcomes.not_stored()] == [1, 2, 3]


def test_a_message_that_may_have_been_sent_is_resent_with_what_remains():
    phone = Phone()
    phone.open()
    phone.send(SECOND // 10)
    phone.send(MINUTE)
    phone.tick(lambda core: core.link_lost("cut"), after=10 * SECOND)
    phone.open()
    assert phone.receipts == []
    assert [(frame.body, frame.lifetime) for frame in phone.sent(Data)] == [(b"x", 1), (b"x", 50 * SECOND)]


def test_a_new_incarnation_keeps_lifetimes_and_drops_placeholders():
    phone = Phone()
    phone.send(1)
    phone.send(MINUTE)
    phone.tick(after=1)
    phone.receive(Reset(phone.epoch))
    assert phone.receipts == [(2, "renumbered")]
    phone.crash()
    phone.open()
    assert [(frame.number, frame.lifetime) for frame in phone.sent(Data)] == [(1, MINUTE - 1)]


def test_a_station_with_a_slower_clock_cannot_replay_a_skipped_message_after_its_successor():
    phone = Phone(grants=False)
    phone.open()
    entries = ((1, item(1, 1)), (2, expiring(2, STATION - 1)), (3, item(1, 3)))
    phone.msg(0, 3, *entries)
    phone.receive(Pong(3, reading=STATION))
    first, third = phone.take_all()
    assert (first.body, third.body) == (b"1.1", b"1.3")
    phone.reattach(reading=STATION - MINUTE)
    phone.msg(0, 3, *entries)
    assert phone.bodies() == []
    phone.ack(third)
    assert phone.disk.cursor == 3


def test_a_placeholder_is_acknowledged_at_once():
    phone = Phone()
    phone.open()
    phone.msg(0, 1, (1, expiring(1, STATION + MINUTE).as_of(STATION + MINUTE)))
    phone.tick(AgentCore.take)
    assert [frame.cursor for frame in phone.sent(Ack)] == [1]


def test_a_late_pong_does_not_set_the_clock_back():
    phone = Phone()
    phone.open()
    phone.tick(AgentCore.probe)
    phone.receive(Msg(0, 1, ((1, expiring(1, STATION + MINUTE)),)), Pong(1, reading=STATION + 1), after=2 * MINUTE)
    assert phone.bodies() == []


def test_a_welcome_that_has_waited_in_a_frozen_process_is_discarded():
    phone = Phone()
    welcome = phone.welcome(reading=STATION)
    phone.receive(welcome, Msg(0, 1, ((1, expiring(1, STATION + MINUTE)),)), after=60 * MINUTE)
    assert phone.bodies() == [] and phone.core.status()["state"] != "open"
