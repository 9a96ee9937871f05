"""`dev.py soak --real`: run the endurance test or the seeds of a soak in temporary directories, and report."""

from __future__ import annotations

import itertools
import shutil
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from examples.demo.worker_process import WorkerFailed
from roamcast.mss_station.testing import GroupError
from tests.soak.real.plan import Plan
from tests.soak.real.run import Endurance
from tests.soak.real.small_disk import enter_namespace
from tests.soak.small.run import run
from tests.soak.small.scenario import Scenario

Play = Callable[[int, Path], list[str]]
"""Runs a seed in an empty directory, and returns its failures."""


def soak_real(plan: Plan) -> int:
    """Run the test, and return 0 if it has passed. After a failure its files are kept."""
    may_mount = enter_namespace()
    print(f"soak: seed {plan.seed}", flush=True)
    if not may_mount:
        print("soak: the full disk is left out, because `unshare --user --mount` does not work here", flush=True)
    home = Path(tempfile.mkdtemp(prefix="roamcast-soak-"))
    endurance = Endurance(home, plan, may_mount=may_mount)
    try:
        endurance.run()
        failures = endurance.delivery_failures + endurance.growth
    except (GroupError, WorkerFailed) as error:
        failures = [str(error)]
    if failures:
        print("\n".join(["soak: FAILED", *failures, f"The logs and stores are in {home}"]))
        return 1
    shutil.rmtree(home)
    print("soak: passed")
    return 0


def soak_small(first: int, count: int | None, seconds: float, keep: bool = False) -> int:
    """Run seeds of small groups, as `run_seeds` describes."""

    def play(seed: int, home: Path) -> list[str]:
        announce(seed, scenario := Scenario.of(seed), "--small")
        return run(scenario, home).failures

    return run_seeds(play, first, count, seconds, keep)


def announce(seed: int, scenario: object, options: str) -> None:
    print(f"soak: seed {seed}: {scenario}", flush=True)
    print(f"soak: repeat it with: python3 dev.py soak --real {options} --seed {seed} --count 1", flush=True)


def run_seeds(play: Play, first: int, count: int | None, seconds: float, keep: bool) -> int:
    """Run `count` seeds from `first` on, or as many as begin within `seconds`. Return 0 if all have passed.

    The directory of a seed that has passed is removed, unless `keep` is true.
    """
    end = time.monotonic() + seconds
    failed = []
    for done, seed in enumerate(itertools.count(first), 1):
        if not _passes(play, seed, keep):
            failed.append(seed)
        if done == count or (count is None and time.monotonic() >= end):
            break
    print(f"soak: {done} seeds from {first}, " + (f"failed: {', '.join(map(str, failed))}" if failed else "all passed"))
    return 1 if failed else 0


def _passes(play: Play, seed: int, keep: bool) -> bool:
    home = Path(tempfile.mkdtemp(prefix=f"roamcast-soak-{seed}-"))
    if failures := play(seed, home):
        print(f"soak: seed {seed} FAILED", *failures, f"The logs and stores are in {home}", sep="\n", flush=True)
        return False
    if keep:
        print(f"soak: seed {seed} passed; its files are in {home}", flush=True)
    else:
        shutil.rmtree(home)
        print(f"soak: seed {seed} passed", flush=True)
    return True
