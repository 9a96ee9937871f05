"""Lifetimes at the agent when the process freezes, the link is loaded, a clock is set or the state is restored."""

from __future__ import annotations

import copy

from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.effects import Delivered
from roamcast.middleware.model.host_frames import Data, Msg, Ping, Pong, Replaced
from roamcast.middleware.model.rows import Item, Kind
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.mobile_host.phone import MINUTE, STATION, Phone, expiring
from tests.unit.middleware.mobile_host.rig import item


def test_an_old_welcome_is_discarded_although_the_application_runs_first_after_the_freeze():
    phone = Phone()
    welcome = phone.welcome(reading=STATION)
    phone.now += 5 * MINUTE
    phone.core.begin(phone.now)  # a call of `receive`, which runs no timers
    phone.core.flush()
    phone.receive(welcome, Msg(0, 1, ((1, expiring(1, STATION + MINUTE)),)), after=1)
    assert phone.bodies() == []


def behind_a_download(delay):
    """Return a phone whose last two PONGs have waited for `delay`, and the station's clock."""
    phone = Phone()
    phone.open()
    offset = STATION - phone.now
    for _ in range(2):
        phone.tick(AgentCore.probe, after=30 * SECOND)
        reading = phone.now + offset
        phone.receive(Pong(0, reading=reading), after=delay)
    return phone, phone.now + offset


def test_a_delay_of_the_downlink_does_not_shorten_the_lifetime_of_a_sent_message():
    phone, wall = behind_a_download(8 * SECOND)
    phone.tick(lambda core: core.session.liveness.delay.add_round_trip(50_000))
    phone.send(5 * SECOND)
    (frame,) = phone.sent(Data)
    assert wall - frame.arrival < SECOND


def test_a_delay_of_the_downlink_does_not_extend_the_lifetime_of_a_received_message():
    phone, wall = behind_a_download(8 * SECOND)
    phone.msg(0, 2, (1, expiring(1, wall - 7 * SECOND)), (2, item(1, 2)))
    phone.receive(Pong(2))
    assert phone.bodies() == [b"1.2"]


def test_a_message_accepted_after_the_stations_clock_was_set_back_is_delivered():
    phone = Phone()
    phone.open()
    phone.tick(AgentCore.probe, after=4 * MINUTE)
    wall = STATION + 4 * MINUTE - 60 * MINUTE
    phone.receive(Pong(0, reading=wall))
    phone.msg(0, 1, (1, expiring(1, wall + 30 * MINUTE)))
    assert phone.bodies() == [b"1.1"]


def test_a_message_that_another_copy_of_the_state_has_sent_does_not_stay_expired():
    phone = Phone()
    phone.send()
    backup = copy.deepcopy(phone.disk)
    phone.open()
    assert [frame.body for frame in phone.sent(Data)] == [b"x"]
    key = backup.incarnation & 0xFFFFFFFF, 1
    phone.disk = backup
    phone.now += 2 * MINUTE
    phone.crash()
    phone.open(last_number=1)
    assert phone.core.session.outcomes.find(key)[1] == "unknown"


def test_a_message_is_not_skipped_before_a_reading_has_ruled_out_a_step_of_the_stations_clock():
    phone = Phone()
    phone.open()
    wall = STATION - 60 * MINUTE
    phone.msg(0, 3, (1, expiring(1, wall + 30 * MINUTE)), (2, expiring(2, wall - 1)), (3, item(1, 3)))
    assert phone.sent(Ping) and phone.bodies() == []
    phone.receive(Pong(3, reading=wall))
    assert phone.bodies() == [b"1.1", b"1.3"]


def test_a_refusal_that_quotes_the_placeholders_name_is_a_refusal():
    phone = Phone()
    phone.open()
    phone.submit_on(Kind.TOPIC, "offers (expired)", b"x")
    low = phone.disk.incarnation & 0xFFFFFFFF
    phone.msg(0, 1, (1, Item(1, 1, "me", low, 1, Kind.REFUSED, b"no such topic: 'offers (expired)'")))
    assert phone.receipts[-1] == (1, "refused")


def test_parked_messages_come_before_the_end_of_the_membership():
    phone = Phone()
    phone.open()
    phone.msg(0, 2, (1, expiring(1, STATION + 60 * MINUTE)), (2, item(1, 2)))
    taken = phone.take_all()
    phone.tick(lambda core: [core.parking.park(one) for one in taken], lambda core: core.ack(taken[-1].token))
    phone.crash()
    phone.receive(Replaced(0))
    core = phone.core
    event = core.parking.take(core.station_clock) or core.take()
    assert isinstance(event, Delivered)
