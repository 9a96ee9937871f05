"""A station whose configuration has partly arrived does nothing final because an entry is missing."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import pytest

from examples.support.cluster import Station
from examples.support.commands import station_command
from roamcast.mh_agent import Agent, generate_keys
from roamcast.mss_station.testing.group import wait_attached
from roamcast.mss_station.testing.waiting import poll
from tests.integration.station.catch_up_checks import events_before_the_end, is_ready
from tests.support.incoming_links import hold, reconnect, throttle
from tests.support.late_stations import LateGroup, repeated
from tests.support.waiting import TIMEOUT_S, until

PHONES = [f"phone-{number}" for number in range(6)]
TOPICS = ["news", "offers", "roads", "weather"]
HOLD_S = 4.5
"""Long enough for a station to take its silent peer for down."""

KILLED = pytest.param("killed", marks=pytest.mark.long)
returns = pytest.mark.parametrize("how", ["restart", pytest.param("partition", marks=pytest.mark.long), KILLED])
joins = pytest.mark.parametrize("how", ["join", KILLED])


def hosts_at(station: Station) -> set[tuple[str, bool]]:
    return {(host.name, host.erased) for host in station.admin.hosts.list()}


def retire(station: Station, successor: Station) -> None:
    """Retire a station as early as the command allows, and wait for its exit."""
    repeated(lambda: station_command("stations", "retire", station.directory, station.id, "--heir", successor.id))
    assert station.wait_end() == 0
    station.retired = True


def sleeping_subscribers(group: LateGroup, backend: Agent, station: Station) -> list[Agent]:
    """Return phones that sleep at `station`. On each topic for `@phones`, a message waits for them."""
    group.admin.groups.add("phones", PHONES)
    for topic in TOPICS:
        group.admin.topics.add(topic, receive=["@phones"])
    group.enrol(PHONES, station.id)
    phones = [group.agent(name, station.id) for name in PHONES]
    for phone in phones:
        for topic in TOPICS:
            phone.subscribe(topic)
            event = phone.receive(timeout=TIMEOUT_S)
            assert event.state == "subscribed"
            event.ack()
        phone.suspend()
    for topic in TOPICS:
        assert backend.publish(topic, f"old {topic}").wait(TIMEOUT_S) == "stored"
    return phones


def assert_still_subscribed(backend: Agent, phones: list[Agent]) -> None:
    for topic in TOPICS:
        backend.publish(topic, f"new {topic}")
    for phone in phones:
        phone.resume()
    for phone in phones:
        assert events_before_the_end(backend, phone) == [f"{age} {topic}" for age in ("old", "new") for topic in TOPICS]


@returns
def test_a_repeated_enrolment_at_a_returning_station_keeps_the_host_and_its_messages(tmp_path, how):
    keys = {name: generate_keys() for name in PHONES}
    with LateGroup(tmp_path, 2) as group, ThreadPoolExecutor(len(PHONES)) as pool:
        s1, s2 = group.stations
        backend = group.agent("backend", "s1")

        def enrol_at(station):
            def enrol(name):
                return repeated(lambda: station.admin.hosts.enrol(name, public_key=keys[name].public))

            return list(pool.map(enrol, PHONES))

        with group.missed_by(s2, how):
            group.enrol_crowd(600)
            first = enrol_at(s1)
            assert {backend.send(name, "first").wait(TIMEOUT_S) for name in PHONES} == {"stored"}
        group.wait_for_a_part(s2)
        second = enrol_at(s2)
        assert [each.host for each in second] == [each.host for each in first]

        throttle(group, s2)
        wait_attached(backend, "s2")
        assert {backend.send(name, "second").wait(TIMEOUT_S) for name in PHONES} == {"stored"}
        for name, enrolment in zip(PHONES, second, strict=True):
            with Agent(enrolment.credential, state=tmp_path / f"{name}.state", secret_key=keys[name].secret) as phone:
                assert events_before_the_end(backend, phone) == ["first", "second"]


@joins
def test_moving_a_lone_station_keeps_every_host_and_erasure(tmp_path, how):
    with LateGroup(tmp_path, 1) as group:
        (old,) = group.stations
        old.admin.hosts.erase(group.enrol_crowd(100)[::4])
        group.add_readers(3_000)
        hosts = hosts_at(old)
        new = group.join_slowly(how)
        retire(old, new)
        until(lambda: is_ready(new), "the successor is ready")
        assert hosts_at(new) == hosts


@joins
def test_a_successor_that_has_just_joined_keeps_the_subscriptions_of_sleeping_hosts(tmp_path, how):
    with LateGroup(tmp_path, 2) as group:
        old = group.station("s1")
        backend = group.agent("backend", "s2")
        group.add_readers(4_000)
        phones = sleeping_subscribers(group, backend, old)
        new = group.join_slowly(how)
        retire(old, new)
        until(lambda: is_ready(new), "the successor is ready")
        assert_still_subscribed(backend, phones)


@returns
def test_a_returning_station_keeps_subscriptions_that_were_always_permitted(tmp_path, how):
    with LateGroup(tmp_path, 2) as group:
        s1, s2 = group.stations
        backend = group.agent("backend", "s1")
        phones = sleeping_subscribers(group, backend, s2)
        with group.missed_by(s2, how):
            for topic in TOPICS:
                s1.admin.topics.grant(topic, "receive", ["@readers"])
            group.add_readers(500)
            s1.admin.groups.add("readers", PHONES)
            for topic in TOPICS:
                s1.admin.topics.revoke(topic, "receive", ["@phones"])
        group.sync()
        assert_still_subscribed(backend, phones)


@returns
def test_a_returning_station_refuses_no_message_to_a_host_that_its_peer_knows(tmp_path, how):
    with LateGroup(tmp_path, 2) as group:
        s1, s2 = group.stations
        backend = group.agent("backend", "s2")
        group.cut("backend", "s1")
        with group.missed_by(s2, how):
            crowd = group.enrol_crowd(400)
        backend.network_changed()
        receipts = [backend.send(name, "welcome") for name in crowd[::20]]
        if how == "partition":
            assert is_ready(s2)
        else:
            until(lambda: is_ready(s2), "the station is ready")
            assert hosts_at(s2) == hosts_at(s1)
        assert {(receipt.wait(TIMEOUT_S), receipt.reason) for receipt in receipts} == {("stored", "")}


@joins
def test_a_new_station_is_not_ready_while_its_transfer_pauses(tmp_path, how):
    with LateGroup(tmp_path, 1) as group:
        group.enrol_crowd(100)
        group.add_readers(2_000)
        hosts = hosts_at(group.station("s1"))
        new = group.join_slowly(how)
        until(lambda: new.serves() or len(hosts_at(new)) > 50, "the transfer is under way")
        hold(group, new)
        if not poll(lambda: is_ready(new), HOLD_S):
            throttle(group, new)
            reconnect(group, new)
            until(lambda: is_ready(new), "the station is ready")
        assert hosts_at(new) == hosts
