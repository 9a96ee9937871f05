"""A host whose state was rolled back can ask to keep its subscriptions."""

from __future__ import annotations

from copy import deepcopy

import pytest

from roamcast.middleware.model.host_frames import Ack, Ping
from tests.unit.middleware.failover.group import COLLECTED, PROMISED


def roll_back(net, *, asks, misses=()):
    office, phone = net.attach(office=1, phone=3)
    office.subscribe()
    net.run(COLLECTED)
    backup = deepcopy(office.disk)
    office.send("forgotten", to="phone")
    office.suspend()
    phone.publish("waiting")
    office.disk, office.reach, office.misses = backup, set(), misses
    office.boot(1)
    if asks:
        office.core.keep_subscriptions()
    office.move(1)
    net.wait_for(lambda: office.station == 1, 4 * PROMISED)
    return office, phone


@pytest.mark.parametrize(("asks", "expected"), [(True, ["waiting", "later"]), (False, [])])
def test_only_a_host_that_asks_gets_the_topic_messages(net, asks, expected):
    office, phone = roll_back(net, asks=asks)
    phone.publish("later")
    net.drain()
    assert office.got == ["+t", "StateLost", *expected]


@pytest.mark.parametrize(("restarts", "next_station"), [(True, 1), (True, 2), (False, 2)])
def test_the_request_survives_the_failure_of_the_station_in_the_middle_of_the_join(net, restarts, next_station):
    office, phone = roll_back(net, asks=True, misses=(Ack, Ping))
    assert any(record.join for record in net.cores[1].station.records_of(office.number))
    office.reach = set()
    net.kill(1)
    if restarts:
        net.start(1)
    office.misses = ()
    office.move(next_station)
    net.wait_for(lambda: office.station == next_station, 4 * PROMISED)
    phone.publish("later")
    net.run(PROMISED)
    assert office.got == ["+t", "StateLost", "waiting", "later"]
