"""The TypeScript core satisfies the simulator's checkers, and fails them with a planted fault."""

import pytest

from roamcast.middleware.simulator.scenarios.stations.options import SCENARIOS
from tests.mutation.typescript import FAULTS
from tests.simulation.typescript.core import node_process
from tests.simulation.typescript.host import RESTLESS, run

KILLS = {
    "undelivered-is-given": ("failover", 1, "order"),
    "acked-unreported": ("failover", 1, "no quiescence"),
    "no-replay-check": ("few", 3, "twice"),
    "no-prev-check": ("few", 15, "order"),
    "no-timeout": ("few", 6, "lost"),
    "no-gap": ("group", 9, "loss not reported"),
}
"""The scenario, the seed and the violation. To find a seed again, run this package with `--restless --fault NAME`."""


@pytest.fixture(scope="module")
def node():
    with node_process() as node:
        yield node


def assert_passes(result):
    assert not result.rule, "\n".join([f"seed {result.seed}: {result.rule}", *result.witness, *result.tail])
    return result


def test_a_seed_determines_the_run(node):
    first, second = (assert_passes(run(node, "few", 3, RESTLESS)) for _ in range(2))
    assert first.sha256 == second.sha256 and first.counts["deliveries"]


@pytest.mark.long
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_the_guarantees_hold(node, scenario, seed):
    seeds = range(seed, seed + {"failover": 6, "long": 1}.get(scenario, 2))
    results = [assert_passes(run(node, scenario, each, options)) for each in seeds for options in (None, RESTLESS)]
    assert any(result.counts["deliveries"] for result in results)
    assert scenario != "failover" or any(result.counts["failovers"] for result in results)


@pytest.mark.long
@pytest.mark.parametrize("fault", KILLS)
def test_a_planted_fault_is_found(node, fault):
    scenario, seed, rule = KILLS[fault]
    assert_passes(run(node, scenario, seed, RESTLESS))
    with node_process([FAULTS[fault]]) as faulty:
        assert run(faulty, scenario, seed, RESTLESS).rule == rule
