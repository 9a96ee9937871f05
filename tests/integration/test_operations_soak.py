"""Seeds of `dev.py soak --real --operations`, on the current code and on a release whose faults it must find."""

from __future__ import annotations

import pytest

from tests.soak.operations.code import Code
from tests.soak.operations.run import run
from tests.soak.operations.scenario import Episode, Scenario

pytestmark = pytest.mark.long


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_operations_lose_nothing_while_stations_catch_up(tmp_path, seed):
    assert run(Scenario.of(seed), tmp_path, Code()) == []


def test_the_soak_fails_stations_that_act_on_a_part_of_their_configuration(tmp_path, tmp_path_factory):
    code = Code.of("0.4.0", tmp_path_factory.mktemp("released"))
    failures = run(Scenario(1, 3, (Episode("stop"), Episode("kill"))), tmp_path, code)
    kinds = {failure.partition(" (")[0] for failure in failures}
    assert kinds >= {"ready too early after a start", "second host number", "ended subscription"}, failures
