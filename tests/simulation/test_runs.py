"""Full-system runs: the guarantees hold, injected faults are caught, and the command reports both."""

from __future__ import annotations

import random
import signal
import subprocess
import sys
import time

import pytest

from roamcast.middleware.simulator.campaign import campaign
from roamcast.middleware.simulator.cli import main
from roamcast.middleware.simulator.scenarios.runner import play
from roamcast.middleware.simulator.scenarios.stations.options import SCENARIOS, draw
from roamcast.middleware.simulator.scenarios.stations.run import Simulation, run
from roamcast.middleware.station.core import StationCore
from tests.mutation.harness import mutated, use_mutants
from tests.mutation.patches import MUTANTS
from tests.mutation.seeds import KILLS
from tests.tiers import sample_size

COMMAND = [sys.executable, "-m", "roamcast.middleware.simulator.cli"]


@pytest.fixture
def no_real_world(monkeypatch: pytest.MonkeyPatch) -> None:
    """Fail if a run reads a real clock or the global random generator."""

    def forbidden(*arguments: object) -> float:
        raise AssertionError("a simulated run used a real clock or global randomness")

    for name in ("time", "monotonic", "perf_counter", "time_ns", "monotonic_ns", "sleep"):
        monkeypatch.setattr(time, name, forbidden)
    for name in ("random", "randint", "choice", "shuffle", "getrandbits", "uniform"):
        monkeypatch.setattr(random, name, forbidden)


@pytest.mark.quick("mixed", "group", "topics", "failover")
@pytest.mark.usefixtures("no_real_world")
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_guarantees_hold(scenario: str) -> None:
    for seed in range(1, 1 + sample_size(full=1, long=1 if scenario == "long" else 3)):
        result = run(scenario, seed)
        assert (result.rule, result.witness) == ("", []), f"{scenario} seed {seed}"
        assert result.counts["messages"] > 0


@pytest.mark.parametrize("scenario", ["topics", "group"])
def test_guarantees_hold_while_hosts_are_revoked_erased_and_forgotten(scenario: str) -> None:
    overrides = {"hosts": 6, "revocations_count": 4, "erase": 0.5, "forget": 1.0}
    for seed in range(1, 1 + sample_size(full=1, long=10)):
        simulation = Simulation(seed, draw(scenario, seed, overrides))
        result = play(scenario, seed, simulation)
        assert (result.rule, result.witness) == ("", []), f"{scenario} seed {seed}"
        if seed == 1:
            stores = [simulation.stations[slot].disk.state for slot in simulation.group.slots]
            assert simulation.group.forgotten
            assert not [host for host in simulation.group.forgotten for store in stores if host in store.host_states]


@pytest.mark.long
def test_seeds_differ_and_results_come_in_their_order_from_any_number_of_processes() -> None:
    seeds = range(30, 34)
    one = [(result.seed, result.sha256) for result in campaign("few", seeds, jobs=1)]
    two = [(result.seed, result.sha256) for result in campaign("few", seeds, jobs=2)]
    assert one == two
    assert [seed for seed, _ in one] == list(seeds)
    assert len(dict(map(reversed, one))) == 4  # type: ignore[arg-type]


@pytest.mark.parametrize("prefix", ["no_", "late:", "agent-late:"])
def test_a_mutant_or_disk_fault_is_caught_with_evidence(prefix: str) -> None:
    """The first pinned fault of each kind. tests/mutation/test_seeds.py runs all of them."""
    kill = next(kill for kill in KILLS if kill.fault.startswith(prefix))
    if kill.fault in MUTANTS:
        with mutated(kill.fault):
            result = run(kill.scenario, kill.seed, overrides=kill.options)
    else:
        result = run(kill.scenario, kill.seed, disk_faults=frozenset({kill.fault}), overrides=kill.options)
    assert result.rule == kill.violation
    assert result.witness
    assert len(result.tail) == 40
    assert run(kill.scenario, kill.seed, overrides=kill.options).rule == ""


def test_an_exception_in_a_core_is_reported_with_its_location(monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(self: StationCore, slot: int, frame: object) -> None:
        raise ZeroDivisionError("on purpose")

    monkeypatch.setattr(StationCore, "receive_peer", broken)
    result = run("mixed", 1)
    assert result.rule == "exception"
    assert result.witness[0] == "ZeroDivisionError: on purpose"
    assert "broken" in result.witness[1]


def test_the_command_prints_a_failure_and_how_to_reproduce_it(capsys: pytest.CaptureFixture[str]) -> None:
    use_mutants({"no_spool"})
    assert main(["--seed", "3", "--set", "hosts=2", "--set", "away=1.0"]) == 1
    out = capsys.readouterr().out
    assert "FAILED mixed seed 3: " in out
    assert "hosts=2 " in out
    assert "violation: logs do not drain" in out
    assert "reproduce: roamcast-simulate --scenario mixed --seed 3 --set hosts=2 --set away=1.0" in out
    assert "trace sha256 " in out


def test_the_command_prints_banner_digest_and_sum(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--scenario", "few", "--seed", "2", "--count", "2"]) == 0
    captured = capsys.readouterr()
    assert captured.out.count("trace sha256 ") == 2
    assert "few seed 2: stations=" in captured.out
    assert "few: 2 seeds from 2, 0 failed; messages=" in captured.out
    assert "[2/2] 0 failed" in captured.err


@pytest.mark.parametrize(
    "arguments",
    [
        ["--scenario", "huge"],
        ["--count", "0"],
        ["--jobs", "0"],
        ["--seed", "x"],
        ["--set", "hosts"],
        ["--set", "hosts=many"],
        ["--set", "colour=1"],
        ["--mutant", "no_spool"],
    ],
)
def test_a_usage_error_exits_with_2(arguments: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert main(arguments) == 2
    assert capsys.readouterr().err


@pytest.mark.full("15-1")
@pytest.mark.long
@pytest.mark.parametrize("jobs", ["1", "2"])
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_signal_stops_the_command_cleanly(jobs: str, number: signal.Signals) -> None:
    command = [*COMMAND, "--scenario", "live", "--count", "20000", "--jobs", jobs]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        process.stdout.readline()  # wait until it is running
        process.send_signal(number)
        _, err = process.communicate(timeout=30)
    assert process.returncode == 3
    assert "stopped" in err
    assert "Traceback" not in err
