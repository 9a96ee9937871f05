"""The benchmark of a fleet's return runs."""

from __future__ import annotations

import sys
from functools import partial

import pytest

from benchmarks.station import restart
from tests.support.tools import find_tool

pytestmark = pytest.mark.long


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux, for /proc")
def test_a_small_fleet_returns(tmp_path):
    find_tool("ps")
    cases = {"share": partial(restart.by_share, 0.5), "slices": partial(restart.by_slices, 0.025)}
    results = restart.measure(tmp_path, 20, cases) | {"machine": {}}  # the command adds keys of its own
    for name in cases:
        case = results["cases"][name]
        assert case["back"] == 20 and case["handshakes_per_host"] >= 1
    assert "20 of 20 hosts back" in restart.report(results)
    assert not restart.judge(results | {"cases": {"slices": case | {"back": 19}}}).passed
