"""Each agent wakes within its number of round trips, which a proxy counts."""

from __future__ import annotations

import sys

import pytest

from benchmarks.wake_up import cpu, round_trips, run

pytestmark = pytest.mark.full


@pytest.mark.parametrize("case", round_trips.TARGETS, ids=str)
def test_a_wake_up_takes_its_round_trips(tmp_path, case):
    target = round_trips.TARGETS[case]
    counts = round_trips.count(tmp_path, case)
    # A Kotlin agent that the application has opened stays attached, so its drain does not close the WebSocket.
    stays_attached = case.agent == "Kotlin" and case.is_relayed
    assert counts == {"new process": target._replace(drain=target.drain - stays_attached), "suspended": target}


def test_a_further_round_trip_fails_the_benchmark():
    def results(drain: int):
        ways = {"suspended": round_trips.Count(4, drain)}
        return {"round_trips": {"Python": {"target": round_trips.Count(4, 5), "ways": ways}}, "cpu_ms": [7.0]}

    assert run.judge(results(5)).passed and not run.judge(results(6)).passed
    assert "Python, suspended" in run.report(results(5))


@pytest.mark.long
@pytest.mark.skipif(sys.platform != "linux", reason="the benchmark reads the CPU clocks of other processes")
def test_wake_ups_cost_the_stations_more_than_idling(tmp_path):
    assert cpu.milliseconds(tmp_path) > 0
