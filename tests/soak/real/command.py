"""`dev.py soak --real`: run the endurance test or seeds of small groups in temporary directories, and report."""

from __future__ import annotations

import itertools
import shutil
import tempfile
import time
from pathlib import Path

from examples.demo.worker_process import WorkerFailed
from roamcast.mss_station.testing import GroupError
from tests.soak.real.plan import Plan
from tests.soak.real.run import Endurance
from tests.soak.real.small_disk import enter_namespace
from tests.soak.small.run import run
from tests.soak.small.scenario import Scenario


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
    """Run `count` seeds from `first` on, or as many as begin within `seconds`. Return 0 if all have passed.

    The directory of a seed that has passed is removed, unless `keep` is true.
    """
    end = time.monotonic() + seconds
    failed = []
    for done, seed in enumerate(itertools.count(first), 1):
        if not _passes(seed, keep):
            failed.append(seed)
        if done == count or (count is None and time.monotonic() >= end):
            break
    print(f"soak: {done} seeds from {first}, " + (f"failed: {', '.join(map(str, failed))}" if failed else "all passed"))
    return 1 if failed else 0


def _passes(seed: int, keep: bool) -> bool:
    scenario = Scenario.of(seed)
    home = Path(tempfile.mkdtemp(prefix=f"roamcast-soak-{seed}-"))
    print(f"soak: seed {seed}: {scenario}", flush=True)
    print(f"soak: repeat it with: python3 dev.py soak --real --small --seed {seed} --count 1", flush=True)
    result = run(scenario, home)
    if result.failures:
        print(f"soak: seed {seed} FAILED", *result.failures, f"The logs and stores are in {home}", sep="\n", flush=True)
        return False
    if keep:
        print(f"soak: seed {seed} passed; its files are in {home}", flush=True)
    else:
        shutil.rmtree(home)
        print(f"soak: seed {seed} passed", flush=True)
    return True
