"""A short campaign of each scenario. `dev.py soak --tests` repeats it with other seeds."""

from __future__ import annotations

import pytest

from roamcast.middleware.simulator.scenarios.stations.run import run


@pytest.mark.parametrize(
    ("scenario", "count"),
    [("mixed", 30), ("few", 40), ("long", 3), ("group", 30), ("topics", 30), ("mixed-live", 30), ("composite", 12)],
)
def test_promises_are_kept_under_random_seeds(scenario: str, count: int, seed: int) -> None:
    for run_seed in range(seed, seed + count):
        result = run(scenario, run_seed)
        replay = f"roamcast-simulate --scenario {scenario} --seed {run_seed}"
        assert not result.rule, "\n".join([result.rule, *result.witness, *result.tail, replay])
