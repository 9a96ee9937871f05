"""A few random seeds of each full-system scenario. `dev.py soak` runs them in bulk."""

from __future__ import annotations

import pytest

from roamcast.middleware.simulator.scenarios.stations.run import run


@pytest.mark.long
@pytest.mark.parametrize(
    ("scenario", "count"),
    [
        ("mixed", 3),
        ("few", 4),
        ("long", 1),
        ("group", 3),
        ("topics", 3),
        ("mixed-live", 2),
        ("composite", 1),
        ("failover", 4),
        ("ttl", 2),
        ("upgrade", 3),
        ("arrival", 4),
    ],
)
def test_guarantees_hold_under_random_seeds(scenario: str, count: int, seed: int) -> None:
    for run_seed in range(seed, seed + count):
        result = run(scenario, run_seed)
        replay = f"roamcast-simulate --scenario {scenario} --seed {run_seed}"
        assert not result.rule, "\n".join([result.rule, *result.witness, *result.tail, replay])
