"""A station may lag behind a confirmed change, or be the only one that has a change. Nothing final goes wrong."""

from __future__ import annotations

import math
from concurrent.futures import wait
from contextlib import ExitStack, suppress

import pytest

from roamcast.mh_agent import Agent, generate_keys
from roamcast.mss_station.errors import NotNow
from roamcast.mss_station.testing.group import wait_attached
from roamcast.mss_station.testing.waiting import poll
from tests.integration.station.catch_up_checks import events_before_the_end, is_ready
from tests.integration.station.trios import CHANCE_S, PATIENT, Trio, members, next_change, steady_sign_ups, subscribe
from tests.support.incoming_links import reconnect
from tests.support.machine_faults import count_slow_syncs, narrow_links, shift_clock, slow_disk
from tests.support.waiting import TIMEOUT_S, until


def enrol_contested(station, name, keys):
    """Enrol a name that another station enrols too. Only such a sign-up may fail temporarily."""

    def attempt():
        with suppress(NotNow):
            return station.admin.hosts.enrol(name, public_key=keys.public)

    return until(attempt, f"{station.id} enrols {name}")


@pytest.mark.parametrize("witness", ["stays", pytest.param("restarts", marks=pytest.mark.long)])
def test_a_message_survives_a_later_enrolment_of_its_recipient_at_a_slow_station(tmp_path, witness):
    keys = generate_keys()
    with Trio(tmp_path, PATIENT) as group:
        s1, s2, s3 = group.stations
        backend = group.agent("backend", "s1")

        def enrol_and_write():
            enrolment = enrol_contested(s1, "ada", keys)
            assert backend.send("ada", "welcome").wait(TIMEOUT_S) == "stored"
            return enrolment

        def is_idle():
            syncs = count_slow_syncs(s3)
            return not poll(lambda: count_slow_syncs(s3) > syncs, CHANCE_S)

        shift_clock(s3, 20)  # so that its version is the later one
        slow_disk(s3, 0.001)
        until(is_idle, "s3 has nothing else to commit")
        syncs = count_slow_syncs(s3)
        slow_disk(s3, math.inf)
        group.cut("s1", "s3", silent=True)
        rival = group.pool.submit(enrol_contested, s3, "ada", keys)
        until(lambda: count_slow_syncs(s3) > syncs, "s3 has heard from s2, and commits its record")
        if witness == "restarts":
            s2.kill()
            s2.start()
            until(lambda: is_ready(s2), "s2 is ready")
        first = group.pool.submit(enrol_and_write)
        wait([first], CHANCE_S if witness == "stays" else 6 * CHANCE_S)
        slow_disk(s3, 0)
        group.restore()

        assert first.result().host == rival.result().host
        with Agent(first.result().credential, state=None, secret_key=keys.secret) as ada:
            assert events_before_the_end(backend, ada) == ["welcome"]


def test_a_lagging_station_refuses_nothing_that_its_peers_have_confirmed(tmp_path):
    with Trio(tmp_path, PATIENT) as group, ExitStack() as stack:
        s1, _, s3 = group.stations
        s1.admin.groups.add("backend", ["office"])
        backend, office, bob = group.agent("backend", "s3"), group.agent("office", "s1"), group.agent("bob", "s3")
        with group.lagging(s3):
            credential = group.route(s1.admin.hosts.enrol("ada", groups=["room"]).credential)
            s1.admin.groups.add("room", ["bob"])
            receipts = [sender.send("ada", sender.name) for sender in (backend, office)]
            bob.subscribe("room")
            for peer in ("s1", "s2"):
                group.cut("ada", peer)
            ada = stack.enter_context(Agent(credential, state=None))
            ada.move("s3")
            ada.subscribe("room")
            until(lambda: group.links.of_hosts["ada", "s3"].bytes_down, "ada has reached s3")
            assert not poll(lambda: ada.status["key_refused"], CHANCE_S)

        assert [receipt.wait(TIMEOUT_S) for receipt in receipts] == ["stored", "stored"]
        assert next_change(bob) == ("room", "subscribed")
        wait_attached(ada, "s3")
        events = [ada.receive(TIMEOUT_S) for _ in range(3)]
        assert {getattr(event, "state", None) or event.text for event in events} == {"backend", "office", "subscribed"}
        backend.publish("room", "hello")
        for phone in (ada, bob):
            assert events_before_the_end(backend, phone) == ["hello"]


def test_an_edit_at_a_lagging_station_does_not_restore_a_removed_name(tmp_path):
    with Trio(tmp_path, PATIENT) as group:
        s1, _, s3 = group.stations
        s1.admin.topics.add("desk", receive=["ada", "eve"])
        s1.admin.groups.set("staff", ["ada", "bob", "eve"])
        group.sync()
        with group.lagging(s3):
            s1.admin.topics.revoke("desk", "receive", ["eve"])
            s1.admin.groups.drop("staff", ["eve"])
            grant = group.pool.submit(s3.admin.topics.grant, "desk", "receive", ["bob"])
            drop = group.pool.submit(s3.admin.groups.drop, "staff", ["bob"])
        grant.result()
        drop.result()
        group.sync()
        for station in group.stations:
            assert station.admin.topics.get("desk").receive == ("ada", "bob")
            assert members(station, "staff") == ("ada",)


def test_a_subscription_survives_on_a_membership_that_only_a_slow_station_has(tmp_path):
    with Trio(tmp_path, PATIENT) as group:
        s1, _, s3 = group.stations
        backend, phones = group.agent("backend", "s1"), [group.agent("ada", "s1"), group.agent("bob", "s2")]
        for phone in phones:
            subscribe(phone, "news")
        narrow_links(group, s3, round_trip_s=1.5)
        addition = group.pool.submit(s3.admin.groups.add, "readers", ["ada", "bob"])
        until(lambda: members(s3, "readers"), "s3 has the membership")
        with group.lagging(s3):
            s1.admin.topics.grant("news", "receive", ["@readers"], only=True)
            assert backend.publish("news", "during").wait(TIMEOUT_S) == "stored"
            narrow_links(group, s3)
        addition.result()
        group.sync()
        backend.publish("news", "after")
        for phone in phones:
            assert events_before_the_end(backend, phone) == ["during", "after"]


@pytest.mark.parametrize("absence", ["stop", pytest.param("partition", marks=pytest.mark.long)])
def test_a_returning_station_keeps_the_hosts_that_only_a_slow_peer_can_tell_it_of(tmp_path, absence):
    keys = {f"phone-{number}": generate_keys() for number in range(6)}
    with Trio(tmp_path) as group:
        s1, s2, s3 = group.stations
        group.cut("s3")
        if absence == "stop":
            s3.stop()
            group.begin_bulk_change(s1, 1_000).result()
        first = [s1.admin.hosts.enrol(name, public_key=keys[name].public).host for name in keys]
        s2.stop()

        narrow_links(group, s1, round_trip_s=0.25)
        reconnect(group, s3)
        s3.start()
        until(lambda: "s1" in s3.linked_peers(), "the link is open")
        again = group.pool.map(enrol_contested, [s3] * len(keys), keys, keys.values())
        assert [enrolment.host for enrolment in again] == first
        narrow_links(group, s1)
        group.start()
        for station in group.stations:
            assert list(station.admin.hosts.list()) == first


@pytest.mark.parametrize("count", [30, pytest.param(1_000, marks=pytest.mark.long)])
def test_every_refusal_arrives_while_all_stations_write_and_refuse(tmp_path, count):
    with Trio(tmp_path) as group:
        group.admin.groups.add("backend", [f"backend-{station.id}" for station in group.stations])
        backends = [group.agent(f"backend-{station.id}", station.id) for station in group.stations]
        for station in group.stations:
            narrow_links(group, station, round_trip_s=0.02)
        with steady_sign_ups(*group.stations):
            receipts = [backend.send(f"nobody-{number}", "hello") for number in range(count) for backend in backends]
            for receipt in receipts:
                assert receipt.wait(TIMEOUT_S) == "refused"
            for sender, recipient in zip(backends, backends[1:] + backends[:1], strict=True):
                assert events_before_the_end(sender, recipient) == []
