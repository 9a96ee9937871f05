"""Spark checks arrival reports like the local engine, and carries the same requests."""

from __future__ import annotations

import json

import pytest

from roamcast.analytics.engines.spark.engine import SparkEngine
from roamcast.analytics.report.summary import summary
from tests.unit.analytics.auditing import engine, run_night
from tests.unit.analytics.night_series import day, nights, violations
from tests.unit.analytics.reporting_world import with_every_fault
from tests.unit.analytics.reports import about


@pytest.mark.long
def test_a_night_with_false_and_missing_reports(spark: SparkEngine) -> None:
    segments = with_every_fault().all_days()
    [first] = nights(segments, [0])
    one, other = (run_night(segments, day(2), first.state, engine=each) for each in (spark, engine()))
    assert sorted(kind for kind, _, _ in violations(one)) == [*["report_false"] * 3, "report_missing"]
    assert one.report.findings.to_pylist() == other.report.findings.to_pylist()
    assert one.state.requests and one.state.text() == other.state.text()
    assert json.dumps(summary(one, about())) == json.dumps(summary(other, about()))
