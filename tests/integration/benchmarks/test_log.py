"""The delivery log benchmark at a small size."""

from __future__ import annotations

from pathlib import Path

import pytest

from benchmarks.rig.plan import quick_plan
from benchmarks.station import log_cost
from roamcast.middleware.model.delivery_log import ACK, ORDER, Logged

pytestmark = pytest.mark.long


def test_the_same_ticks_with_and_without_the_log(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    ticks = log_cost.ticks_of(10, 40)
    events = [effect.event for tick in ticks for effect in tick if isinstance(effect, Logged)]
    assert (len(ticks), events.count(ORDER), events.count(ACK)) == (4, 40, 10)
    monkeypatch.setattr(log_cost, "MESSAGES", {10: 120})
    results = log_cost.cost(tmp_path, 10, quick_plan((2,)))
    assert results["events"] == 50 and results["bytes_per_event"] > 5
    monkeypatch.setattr(log_cost, "SETTLE_S", 6)  # long enough for a garbage collection
    result = log_cost.logged(tmp_path, 10, quick_plan((2,)))
    assert result["order"] == log_cost.SENT and result["deliveries"] >= 9 * log_cost.SENT
    assert "10 hosts" in log_cost.report({"log": {"cost": [results], "hosts": [result]}})
