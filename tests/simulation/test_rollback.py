"""The scenario `rollback`: its seeds pass, and they reach stops, forks and gaps."""

from __future__ import annotations

import pytest

from roamcast.middleware.simulator.scenarios.stations.rollback import run_rollback
from tests.tiers import sample_size


@pytest.mark.parametrize(
    ("options", "reached"),
    [({"stations": 1}, "stopped"), ({"stations": 2}, "gaps"), ({"stations": 3, "has_witness": True}, "forks")],
    ids=["lone", "pair", "absent peer"],
)
def test_no_loss_is_silent(options: dict[str, int], reached: str) -> None:
    seeds = range(16, 16 + sample_size(full=8, long=60))  # few seeds reach a fork, and these eight have several
    results = [run_rollback(seed, overrides=options) for seed in seeds]
    assert [(result.seed, result.rule, result.witness) for result in results if result.rule] == []
    assert any(result.counts[reached] for result in results)


def test_no_mark_is_false() -> None:
    seeds = range(sample_size(full=3, long=60))
    results = [run_rollback(seed, overrides={"confirm": 1.0, "mail": 0.9}) for seed in seeds]
    assert [(result.seed, result.rule, result.witness) for result in results if result.rule] == []
    assert any(result.counts["marks"] for result in results)
