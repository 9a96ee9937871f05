"""The benchmark of scrubbing runs."""

from __future__ import annotations

import sys

import pytest

from benchmarks.station import scrubbing

pytestmark = [pytest.mark.long, pytest.mark.skipif(sys.platform != "linux", reason="only Linux counts written bytes")]


def test_only_a_store_with_erasures_writes_more(tmp_path):
    results = scrubbing.measure(tmp_path, scrubbing.QUICK_SECONDS)
    runs = {run["case"]: run for run in results["scrubbing"] if run["size"] == 256 << 10}
    assert runs["no erasure"]["written"] <= 1.01 * runs["secure_delete off"]["written"]
    assert runs["no erasure"]["remains"] > runs["one erasure"]["remains"] == 0
    assert all(case in scrubbing.report(results) for case in scrubbing.CASES)
