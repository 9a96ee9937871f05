"""One of three stations has a wrong clock. Messages with a lifetime still go from one application to another."""

from __future__ import annotations

import time

import pytest

from examples.support.cluster import Cluster
from examples.support.commands import station_command
from roamcast.mss_station.log.files import segments
from tests.integration.outcomes import stored, texts, wait_replicated
from tests.support import machine_faults
from tests.support.machine_faults import shift_clock
from tests.support.waiting import TIMEOUT_S, until

HOUR_S = 3_600
TTL_S = 600
pytestmark = [
    pytest.mark.long,
    pytest.mark.parametrize("lead_s", [HOUR_S, -HOUR_S], ids=["ahead", "behind"]),
]


def exchange(ada, bob):
    for sender, name in ((ada, "bob"), (bob, "ada")):
        stored(sender.send(name, "fresh", ttl=TTL_S), sender.send(name, "end"))
    assert texts(ada) == ["fresh"]
    assert texts(bob) == ["fresh"]


def wait_aside(station):
    until(lambda: station.admin.health().reason == "clock_wrong", f"{station.id} steps aside")


def assert_no_clock_is_ahead(group):
    running = [station for station in group.stations if station.running]
    assert max(station.status()["hlc"] for station in running) / 1e6 < time.time() + TTL_S


@pytest.mark.full("ahead", "behind")
def test_a_station_steps_aside_after_a_step_of_its_clock_and_returns(tmp_path, lead_s):
    with Cluster(tmp_path, 3, launch=machine_faults.launch) as group:
        s1, s2, s3 = group.stations
        ada, bob = group.agent("ada", "s3"), group.agent("bob", "s1")
        exchange(ada, bob)

        shift_clock(s3, lead_s)
        exchange(ada, bob)  # sent before the peers' clocks have been measured again
        wait_aside(s3)
        until(lambda: ada.status["station"] in ("s1", "s2"), "ada has moved")
        exchange(ada, bob)
        assert "clock-wrong" not in s1.output() + s2.output()

        shift_clock(s3, 0)
        until(lambda: s3.admin.health().ready, "s3 returns")
        ada.move("s3")
        until(lambda: "ada" in s3.status()["attached"], "ada is back")
        exchange(ada, bob)
        assert_no_clock_is_ahead(group)


@pytest.mark.full("ahead")
def test_a_host_that_cannot_move_loses_nothing_at_a_station_that_starts_with_a_wrong_clock(tmp_path, lead_s):
    with Cluster(tmp_path, 3, launch=machine_faults.launch) as group:
        _, s2, s3 = group.stations
        ada, bob = group.agent("ada", "s3"), group.agent("bob", "s1")
        exchange(ada, bob)
        ada.suspend()
        stored(bob.send("ada", "stale", ttl=2), bob.send("ada", "waited", ttl=TTL_S))
        s3.stop()
        time.sleep(3)  # outlive the first message
        shift_clock(s3, lead_s)
        s3.spawn()
        until(lambda: s3.admin.health().reason != "stopped", "s3 runs")
        for station in ("s1", "s2"):
            group.cut("ada", station)
        ada.move("s3")
        ada.resume()
        stored(bob.send("ada", "end"))
        wait_aside(s3)
        assert s3.status()["attached"] == []

        s2.kill()
        until(lambda: s3.admin.health().ready, "the remaining pair serves")
        assert texts(ada) == ["waited"]
        assert ada.status["station"] == "s3"
        exchange(ada, bob)
        assert_no_clock_is_ahead(group)
        stored(ada.send("bob", "in a pair", ttl=TTL_S))
        assert bob.receive(TIMEOUT_S).expires_at == pytest.approx(time.time() + TTL_S, abs=TTL_S / 2)


@pytest.mark.full("ahead")
def test_a_wrong_clock_deletes_no_invitation_and_no_log(tmp_path, lead_s):
    with Cluster(tmp_path, 3, launch=machine_faults.launch) as group:
        s3 = group.station("s3")
        ada, bob = group.agent("ada", "s1"), group.agent("bob", "s1")
        station_command("invite", s3.directory)
        for _ in range(2):
            exchange(ada, bob)
            wait_replicated(group.stations)
            s3.restart()  # a stop closes the segment
        s3.stop()
        before = set(segments(s3.directory))
        assert len(before) >= 2  # the newest is never removed
        shift_clock(s3, 10_000 * lead_s)
        s3.spawn()
        until(lambda: s3.admin.health().reason != "stopped" and len(s3.linked_peers()) == 2, "s3 is linked")
        assert before <= set(segments(s3.directory))
        wait_aside(s3)
        assert len(s3.status()["invitations"]) == 1
        assert before <= set(segments(s3.directory))
