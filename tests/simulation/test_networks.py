"""The scenario `networks` passes with the default timers, and fails with the fixed timeouts of host link 1.1."""

import pytest

from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.simulator.cli import main
from roamcast.middleware.simulator.scenarios.networks.run import run_networks

FAST = {
    "round_trip": 2 * MS,
    "jitter": 0,
    "up_rate": 10_000_000,
    "down_rate": 10_000_000,
    "stall": 0,
    "large_bytes": 200_000,
    "backlog": 60,
    "small_bytes": 1_000,
}
WORST = {"round_trip": 3 * SECOND, "jitter": 200 * MS, "up_rate": 10_000, "down_rate": 10_000, "stall": 6 * SECOND}


@pytest.mark.parametrize("seed", range(1, 5))
def test_default_timers_work_on_random_links(seed):
    result = run_networks(seed)
    assert not result.rule, result.witness
    assert result.counts["deliveries"] == result.counts["messages"] > 180


@pytest.mark.parametrize(
    ("link", "violation"),
    [
        ({}, ""),
        ({"round_trip": 500 * MS}, "no attachment"),
        ({"down_rate": 64_000}, "working link dropped"),
        ({"up_rate": 64_000}, "working link dropped"),
        ({"down_rate": 20_000, "large_bytes": 100}, "working link dropped"),
        (WORST, "no attachment"),
    ],
    ids=["fast", "delayed", "slow-down", "slow-up", "backlog", "worst"],
)
def test_fixed_timeouts_work_on_fast_links_only(link, violation):
    assert run_networks(1, FAST | link | {"fixed_timeouts": True}).rule == violation
    assert run_networks(1, FAST | link).rule == ""


def test_a_seed_gives_the_same_trace_again():
    assert run_networks(3, FAST).sha256 == run_networks(3, FAST).sha256 != run_networks(4, FAST).sha256


def test_the_command_rejects_an_impossible_link(capsys):
    assert main(["--scenario", "networks", "--set", "up_rate=0"]) == 2
    assert "up_rate is 0; it must be at least 1" in capsys.readouterr().err
