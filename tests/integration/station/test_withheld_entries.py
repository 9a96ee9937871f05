"""No station deletes messages while the entry that would save them is known only to a peer."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from examples.support.cluster import Cluster
from examples.support.commands import station_command
from roamcast.mh_agent import Agent, Subscription
from tests.integration.station.catch_up_checks import events_before_the_end, is_ready
from tests.support.waiting import TIMEOUT_S, until
from tests.support.withheld_entries import launch, withheld

KEY = "settings/ephemeral-away-max"
CHANCE_S = 6.5
"""The time that a station gets to make a wrong decision, in a collection. A right result does not depend on it."""


def subscribe_before_a_crash(s1, phone, backend):
    """Let the phone subscribe by a grant that never leaves s1, kill s1, and publish a message."""
    with withheld(s1, "groups/club/phone"), ThreadPoolExecutor() as pool:
        grant = pool.submit(s1.admin.groups.add, "club", ["phone"])
        until(lambda: "club" in [each.name for each in s1.admin.groups.list()], "s1 has the grant")
        phone.subscribe("club")
        phone.receive(timeout=TIMEOUT_S).ack()
        s1.kill()
        grant.exception()
    assert backend.publish("club", "kept").wait(TIMEOUT_S) == "stored"


@pytest.mark.long
@pytest.mark.full("revoked")
@pytest.mark.parametrize("outcome", ["granted", "revoked", "lost"])
def test_a_subscription_waits_for_the_station_that_has_accepted_it(tmp_path, outcome):
    with Cluster(tmp_path, 3, launch=launch) as group:
        s1, s2, s3 = group.stations
        s1.admin.topics.add("club", receive=["@club"])
        backend, phone = group.agent("backend", "s3"), group.agent("phone", "s1")
        subscribe_before_a_crash(s1, phone, backend)
        s2.restart()
        until(lambda: is_ready(s2) and is_ready(s3), "the survivors are ready")
        phone.subscribe("club")
        assert events_before_the_end(phone, backend) == []
        assert s2.status()["catch_up"]["incomplete"] == []
        assert "s1 may have that permission" in station_command("status", s2.directory)

        if outcome == "revoked":
            s1.admin.groups.drop("club", ["phone"])
        if outcome == "lost":
            station_command("stations", "retire", s2.directory, "s1", "--lost", "--force")
        else:
            s1.start()
        events = [e.state if isinstance(e, Subscription) else e for e in events_before_the_end(backend, phone)]
        if outcome == "granted":
            assert events == ["kept", "subscribed"]
        else:
            assert events in (["ended"], ["ended", "ended"]), "s1 may end the first SUB before it has the repeated one"
        until(lambda: not any(each.status()["catch_up"]["awaited"] for each in (s2, s3)), "no station is awaited")


def test_a_host_does_not_expire_by_a_limit_that_a_peer_has_raised(tmp_path):
    settings = {"ephemeral-away-max": "1s"}
    with Cluster(tmp_path, 2, launch=launch, settings=settings) as group, ThreadPoolExecutor() as pool:
        s1, s2 = group.stations
        backend = group.agent("backend", "s1")
        with Agent(s1.admin.hosts.enrol("phone").credential, state=None) as phone:
            assert events_before_the_end(phone, backend) == []
            group.sync()
            with withheld(s2, KEY):
                change = pool.submit(s2.admin.settings.set, "ephemeral-away-max", "1h")
                until(lambda: "1h" in station_command("config", "get", s2.directory, KEY), "s2 has the higher limit")
                phone.suspend()
                assert backend.send("phone", "kept").wait(TIMEOUT_S) == "stored"
                time.sleep(CHANCE_S)
            change.result()
            group.sync()
            phone.resume()
            assert events_before_the_end(backend, phone) == ["kept"]
            phone.suspend()
            s2.admin.settings.set("ephemeral-away-max", "1s")
            backend.send("phone", "discarded")
            until(lambda: s1.status()["host_totals"]["expired"], "the host has expired by the lower limit")
