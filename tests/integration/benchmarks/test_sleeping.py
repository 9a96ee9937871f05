"""The benchmark of sleeping hosts runs, and each of its cases has the state that its name says."""

from __future__ import annotations

import sqlite3
import sys
from contextlib import closing

import pytest

from benchmarks.station import sleeping
from roamcast.mss_station.store import STORE_NAME

pytestmark = [pytest.mark.long, pytest.mark.skipif(sys.platform != "linux", reason="the benchmark reads /proc")]

HOSTS = 20


def test_the_fleet_passes_through_all_cases(tmp_path):
    results = sleeping.measure(tmp_path, HOSTS, rounds=1, settle_s=0)
    cases = results["sleeping"]
    assert [row["entries"] // HOSTS for row in cases.values()] == [0, 2, 2, 3, 4]
    assert all(row["resident_mib"] > 0 and row["start_cpu_s"] > 0 for row in cases.values())
    for case in sleeping.CASES:
        with closing(sqlite3.connect(tmp_path / case / STORE_NAME)) as store:
            (sessions,) = store.execute("SELECT count(*) FROM record WHERE session_epoch > 0").fetchone()
        assert sessions == (HOSTS if case == "attached once" else 0)
        assert case in sleeping.report(results)
