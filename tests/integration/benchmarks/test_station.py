"""The default benchmark at a small size."""

from __future__ import annotations

from dataclasses import replace

import pytest

from benchmarks.rig.plan import quick_plan
from benchmarks.rig.rounds import alternate
from benchmarks.station import arrival, run
from tests.support.tools import find_tool

pytestmark = pytest.mark.long


def test_the_cases_take_turns():
    steps = []
    results = alternate("ab", 2, lambda case: steps.append(case) or len(steps), steps.append)
    assert steps == ["round 1 of 2", "a", "b", "round 2 of 2", "a", "b"]
    assert results == {"a": [2, 5], "b": [3, 6]}


def test_every_table_is_measured(tmp_path):
    find_tool("ps")
    results = run.measure(tmp_path, replace(quick_plan((4,)), round_s=0.3, latency_s=0.5, moves=4, headers_at=(4,)))
    [fan_out] = results["fan_out"]
    assert {"station saturated", "bare saturated", "station paced", "bare paced"} < set(fan_out["best"])
    assert all(paths["two"]["p50"] > 0 for paths in results["latency"].values())
    assert run.judge(results).passed and "Header bytes per message" in run.report(results)


def test_arrival_reports_are_measured_with_and_without_requests(monkeypatch, capsys):
    sizes = ["--rate", "20", "--seconds", "1", "--repeats", "1", "--hosts", "3", "--discarded", "500"]
    monkeypatch.setattr("sys.argv", ["arrival", *sizes])
    arrival.main()
    _, plain, asking, mark, *discards = capsys.readouterr().out.splitlines()
    assert plain.endswith("1.000") and asking.startswith("this version, asking") and mark.startswith("from ack()")
    assert ["all outcomes" in line for line in discards] == [False, True]
