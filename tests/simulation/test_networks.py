"""The scenario `networks` passes with the default timers, and fails with wrong ones."""

import pytest

from roamcast.middleware.mobile_host import liveness
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.simulator.cli import main
from roamcast.middleware.simulator.scenarios.networks import run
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
FAILOVER = FAST | {"large_bytes": 30_000, "stall_every": 15 * SECOND}
NARROW = {"up_rate": 10_000, "down_rate": 10_000, "small_bytes": 20}
SLOW_BACKLOG = {"down_rate": 20_000, "large_bytes": 100}
FIXED_TIMEOUTS = AgentSettings(allowance_max=0, timeout_backoff_max=0, slowest_bytes_per_s=1 << 60)
"""Timeouts that make no allowance for the delay or the rate of the link."""


@pytest.mark.quick("3")
@pytest.mark.long("1", "2", "4")
@pytest.mark.parametrize("seed", [1, 2, 3, 4, 28, 42])
def test_default_timers_work_on_random_links(seed):
    result = run_networks(seed)
    assert not result.rule, result.witness
    assert result.counts["deliveries"] == result.counts["messages"] > 180


@pytest.mark.full("fast", "slow-up")
@pytest.mark.long
@pytest.mark.parametrize(
    "link",
    [{}, {"round_trip": 500 * MS}, {"down_rate": 64_000}, {"up_rate": 64_000}, SLOW_BACKLOG, WORST],
    ids=["fast", "delayed", "slow-down", "slow-up", "backlog", "worst"],
)
def test_default_timers_work_on_slow_links(link):
    assert run_networks(1, FAST | link).rule == ""


@pytest.mark.full("backlog")
@pytest.mark.long
@pytest.mark.parametrize(
    ("link", "violation"),
    [({}, ""), (SLOW_BACKLOG, "working link dropped"), (WORST, "no attachment")],
    ids=["fast", "backlog", "worst"],
)
def test_fixed_timeouts_work_on_fast_links_only(monkeypatch, link, violation):
    monkeypatch.setattr(run, "AgentSettings", lambda: FIXED_TIMEOUTS)
    assert run_networks(1, FAST | link).rule == violation


@pytest.mark.full("short-stalls", "long-stalls")
@pytest.mark.long
@pytest.mark.parametrize(
    ("link", "reconnects"),
    [
        ({}, False),
        ({"stall": 2_900 * MS}, False),
        ({"stall": 6 * SECOND}, True),
        ({"stall": 6 * SECOND, "round_trip": 500 * MS}, False),
        (NARROW, False),
        (WORST | NARROW, False),
    ],
    ids=["fast", "short-stalls", "long-stalls", "delayed-long-stalls", "narrow", "worst"],
)
def test_only_a_stall_beyond_the_timeout_costs_a_reconnect(link, reconnects):
    result = run_networks(1, FAILOVER | link)
    assert not result.rule, result.witness
    assert bool(result.counts["reconnects"]) == reconnects
    assert result.counts["deliveries"] == result.counts["messages"] > 180


@pytest.mark.full("FAILOVER_TIMEOUT-4000000-link1-dead link not noticed")
@pytest.mark.long
@pytest.mark.parametrize(
    ("constant", "value", "link", "violation"),
    [
        ("FAILOVER_TIMEOUT", 2 * SECOND, {"stall": 2_900 * MS}, "working link dropped"),
        ("FAILOVER_TIMEOUT", 4 * SECOND, {}, "dead link not noticed"),
        ("FAILOVER_ROUND_TRIPS", 0, {"stall": 6 * SECOND, "round_trip": 500 * MS}, "working link dropped"),
        (
            "FAILOVER_GAPS",
            0,
            {"stall": 6 * SECOND, "down_rate": 64_000, "large_bytes": 200_000},
            "working link dropped",
        ),
    ],
)
def test_a_wrong_failover_timeout_is_detected(monkeypatch, constant, value, link, violation):
    assert run_networks(1, FAILOVER | link).rule == ""
    monkeypatch.setattr(liveness, constant, value)
    assert run_networks(1, FAILOVER | link).rule == violation


def test_a_seed_gives_the_same_trace_again():
    assert run_networks(3, FAST).sha256 == run_networks(3, FAST).sha256 != run_networks(4, FAST).sha256


def test_the_command_rejects_an_impossible_link(capsys):
    assert main(["--scenario", "networks", "--set", "up_rate=0"]) == 2
    assert "up_rate is 0; it must be at least 1" in capsys.readouterr().err
