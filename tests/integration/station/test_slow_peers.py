"""No sign-up at two healthy stations fails because the third is slow or busy."""

from __future__ import annotations

import math
import resource
import signal
import time

import pytest

from examples.support.link_profiles import LinkProfile
from roamcast.mh_agent import Agent, generate_keys
from roamcast.mss_station.testing.group import wait_attached
from tests.integration.station.catch_up_checks import events_before_the_end
from tests.integration.station.trios import (
    CHANCE_S,
    PATIENT,
    Trio,
    launch_impatient,
    members,
    next_change,
    sign_up,
    steady_sign_ups,
    subscribe,
)
from tests.support.machine_faults import count_slow_syncs, narrow_links, slow_disk
from tests.support.waiting import TIMEOUT_S, until

OVERFLOW = 12_000
"""More keys than a station queues for a peer."""


@pytest.fixture(autouse=True)
def no_repetitions(monkeypatch):
    """`Admin` would otherwise hide a temporary refusal for 15 s."""
    monkeypatch.setattr("roamcast.mss_station.admin.client.START_WAIT_S", 0)


def assert_same_hosts(group: Trio) -> None:
    group.sync()
    assert len({tuple(station.admin.hosts.list()) for station in group.stations}) == 1


def test_sign_ups_succeed_beside_the_slow_disk_of_a_peer_that_counts_as_up(tmp_path):
    with Trio(tmp_path, PATIENT) as group:
        s1, s2, s3 = group.stations
        slow_disk(s3, math.inf)
        s1.admin.topics.add("weather")
        until(lambda: count_slow_syncs(s3), "s3 waits for its disk")
        sign_up(s1, s2, s1, s2)
        slow_disk(s3, 0)
        assert_same_hosts(group)


@pytest.mark.long
@pytest.mark.parametrize(("sync_s", "syncs"), [(0.3, 20), (1.2, 10), (2.5, 12), (10, 3)])
def test_sign_ups_succeed_beside_a_slow_disk(tmp_path, sync_s, syncs):
    with Trio(tmp_path) as group:
        s1, s2, s3 = group.stations
        backend, _ = group.agent("backend", "s1"), group.agent("ada", "s2")

        def has_synced_enough():
            backend.send("ada", "traffic")
            return count_slow_syncs(s3) >= syncs

        with steady_sign_ups(s1, s2):
            slow_disk(s3, sync_s)
            until(has_synced_enough, "the slow syncs")
        slow_disk(s3, 0)
        assert_same_hosts(group)


def test_a_station_that_pauses_after_its_inquiry_does_not_replace_a_host_from_the_meantime(tmp_path, monkeypatch):
    monkeypatch.setattr("roamcast.mss_station.admin.client.START_WAIT_S", TIMEOUT_S)
    keys = generate_keys()
    with Trio(tmp_path, PATIENT) as group:
        s1, s2, s3 = group.stations
        backend = group.agent("backend", "s2")
        group.sync()
        s1.stop()

        # The signals put the answer of s2 and a message into one tick of s3, whose commit then hangs.
        s2.process.send_signal(signal.SIGSTOP)
        late = group.pool.submit(s3.admin.hosts.enrol, "ann", public_key=keys.public)
        time.sleep(CHANCE_S)
        s3.process.send_signal(signal.SIGSTOP)
        s2.process.send_signal(signal.SIGCONT)
        backend.send("backend", "traffic")
        time.sleep(CHANCE_S)
        slow_disk(s3, math.inf)
        s3.process.send_signal(signal.SIGCONT)
        until(lambda: count_slow_syncs(s3), "s3 waits for its disk")

        s1.start()
        confirmed = s1.admin.hosts.enrol("ann", public_key=keys.public)
        assert backend.send("ann", "welcome").wait(TIMEOUT_S) == "stored"
        slow_disk(s3, 0)
        assert late.result().host == confirmed.host
        with Agent(confirmed.credential, state=tmp_path / "ann.state", secret_key=keys.secret) as phone:
            assert events_before_the_end(backend, phone) == ["welcome"]


@pytest.mark.parametrize("is_revoking", [False, pytest.param(True, marks=pytest.mark.long)])
def test_messages_pass_while_a_slow_peer_is_catching_up(tmp_path, is_revoking):
    with Trio(tmp_path) as group:
        s1, _, s3 = group.stations
        s1.admin.groups.add("room", ["ada"])
        backend, ada = group.agent("backend", "s1"), group.agent("ada", "s1")
        subscribe(ada, "room")
        group.begin_bulk_change(s1, 3_000).result()
        group.sync()
        s3.stop()
        s1.admin.groups.add("missed", [f"name-{number}" for number in range(1_000)])
        narrow_links(group, s3, round_trip_s=0.3, bits_per_s=16_000)
        s3.spawn()
        until(lambda: s1.status()["catch_up"]["behind"], "the comparison begins")
        assert backend.send("nobody", "refused").wait(TIMEOUT_S) == "refused"
        if is_revoking:
            s1.admin.groups.drop("room", ["ada"])
            assert next_change(ada) == ("room", "ended")
        assert events_before_the_end(backend, ada) == []
        assert s1.status()["catch_up"]["behind"]


def test_a_subscription_ends_while_a_slow_peer_in_step_relays_what_the_station_has_already(tmp_path):
    """The mark of s3 queues behind minutes of relayed entries. s3 never falls silent, and nobody is behind it."""
    with Trio(tmp_path, PATIENT, launch_impatient) as group:
        s1, s2, _ = group.stations
        s1.admin.groups.add("room", ["ada"])
        backend, ada = group.agent("backend", "s1"), group.agent("ada", "s2")
        subscribe(ada, "room")
        group.sync()
        for proxy in group.links.select("s1", "s3"):
            proxy.shape(LinkProfile(up_bits_per_s=32_000, down_bits_per_s=32_000))
        group.begin_bulk_change(s2, 6_000).result()
        ada.move("s1")
        wait_attached(ada, "s1")

        s1.admin.groups.drop("room", ["ada"])
        assert next_change(ada) == ("room", "ended")
        assert events_before_the_end(backend, ada) == []
        assert not s1.status()["catch_up"]["behind"]


@pytest.mark.long
def test_sign_ups_succeed_beside_a_narrow_link(tmp_path):
    with Trio(tmp_path) as group:
        s1, s2, s3 = group.stations
        narrow_links(group, s3, round_trip_s=0.3, bits_per_s=32_000)
        with steady_sign_ups(s1, s2):
            group.begin_bulk_change(s1, 2_000).result()
        narrow_links(group, s3)
        assert_same_hosts(group)


@pytest.mark.parametrize("names", [50, pytest.param(OVERFLOW, marks=pytest.mark.long)])
def test_sign_ups_succeed_while_a_slow_peer_falls_silent_misses_changes_and_rolls_back(tmp_path, names):
    with Trio(tmp_path) as group:
        s1, s2, s3 = group.stations
        with steady_sign_ups(s1, s2):
            slow_disk(s3, math.inf)
            group.begin_bulk_change(s1, names).result()
            until(lambda: any(link["heard_s"] > 3 for link in s1.status()["links"]), "s3 misses its heartbeats")

            limits = resource.prlimit(s3.process.pid, resource.RLIMIT_FSIZE)
            resource.prlimit(s3.process.pid, resource.RLIMIT_FSIZE, (0, limits[1]))
            slow_disk(s3, 0.3)
            until(lambda: s3.admin.health().reason == "store_failed", "a commit of s3 fails")
            sign_up(s1, s2)

            resource.prlimit(s3.process.pid, resource.RLIMIT_FSIZE, limits)
            until(lambda: s3.admin.health().reason != "store_failed", "s3 commits again")
        slow_disk(s3, 0)
        assert_same_hosts(group)
        assert len(members(s3, "all")) == names


@pytest.mark.parametrize(
    ("names", "round_trip_s", "arrived"), [(800, 0.3, 200), pytest.param(8_000, 0.08, 8_000, marks=pytest.mark.long)]
)
def test_sign_ups_succeed_during_a_bulk_change_at_a_peer(tmp_path, names, round_trip_s, arrived):
    with Trio(tmp_path) as group:
        s1, s2, s3 = group.stations
        narrow_links(group, s2, 0.08)
        narrow_links(group, s1, round_trip_s)
        change = group.begin_bulk_change(s1, names)
        until(lambda: len(members(s2, "all")) > 50, "the change is under way")
        with steady_sign_ups(s2, s3):
            until(lambda: len(members(s3, "all")) >= arrived, "the change arrives", 300)
        narrow_links(group, s1)
        change.result()
        assert_same_hosts(group)
        assert [len(members(station, "all")) for station in (s2, s3)] == [names, names]
