"""Soak test with random seeds and a time limit: ``python3 dev.py soak [--minutes N] [--seed N]``.

The simulator runs a batch of seeds of each scenario in turn. The first failure stops the soak; ``roamcast-simulate``
prints the violation and the command that reproduces it. With ``--tests``, the soak repeats the seeded tests instead.
With ``--real``, it runs the endurance test in the package `real`. With ``--small`` or ``--operations`` as well, it runs
the seeds of the package of that name.
"""

from __future__ import annotations

import argparse
import os
import secrets
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from tests.soak.real.command import soak_real, soak_small
from tests.soak.real.plan import Plan

BATCHES = {
    "mixed": 100,
    "few": 100,
    "long": 10,
    "group": 60,
    "topics": 40,
    "mixed-live": 40,
    "composite": 15,
    "failover": 30,
    "ttl": 30,
    "revocations": 30,
    "arrival": 30,
    "upgrade": 30,
    "rollback": 30,
    "networks": 15,
    "lan": 200,
    "cmd": 1000,
    "live": 1000,
    "clusters": 15,
}
"""The number of seeds in a batch of each scenario, chosen so that all batches take about equally long."""
SIMULATE = Path(sys.executable).with_name("roamcast-simulate")


def soak(seed: int, seconds: float, batches: dict[str, int], jobs: int) -> tuple[int, int]:
    """Run batches from `seed` on, for `seconds` or until one fails. Return (last exit code, number of seeds run)."""
    end = time.monotonic() + seconds
    done = 0
    while True:
        for scenario, count in batches.items():
            numbers = {"--seed": seed + done, "--count": count, "--jobs": jobs}
            options = [str(word) for pair in numbers.items() for word in pair]
            code = subprocess.run([SIMULATE, "--scenario", scenario, "--quiet", *options]).returncode
            done += count
            left = end - time.monotonic()
            print(f"soak: {done:,} seeds, {max(0.0, left):.0f} s left", flush=True)
            if code or left <= 0:
                return code, done


def soak_tests(seed: int, seconds: float, paths: Sequence[str], jobs: int) -> tuple[int, int]:
    """Run the seeded tests once per seed, for `seconds` or until one fails. Return (last exit code, seeds run)."""
    end = time.monotonic() + seconds
    done = 0
    command = [sys.executable, "-m", "pytest", "-q", "-m", "seeded", "-n", str(jobs), "--dist", "loadfile", *paths]
    while True:
        print(f"soak: ROAMCAST_SEED={seed + done}", flush=True)
        code = subprocess.run(command, env={**os.environ, "ROAMCAST_SEED": str(seed + done)}).returncode
        done += 1
        if code or time.monotonic() >= end:
            return code, done


def main(argv: Sequence[str]) -> int:
    """Run the soak. Return the exit code of the simulator or of pytest, 0 when every seed passed."""
    parser = argparse.ArgumentParser(
        prog="dev.py soak", description="Run the simulator on random seeds, or a real fleet under faults."
    )
    parser.add_argument("--minutes", type=float, default=10.0, help="time limit (default: 10)")
    parser.add_argument("--seed", type=int, default=None, help="first seed (default: random; it is printed)")
    parser.add_argument(
        "--jobs", type=int, default=os.cpu_count() or 1, help="number of processes (default: all cores)"
    )
    subject = parser.add_mutually_exclusive_group()
    subject.add_argument(
        "--tests", nargs="*", metavar="PATH", help="run the seeded tests instead (default: all but tests/integration)"
    )
    subject.add_argument("--scenario", choices=sorted(BATCHES), help="run only this scenario (default: all in turn)")
    subject.add_argument("--real", action="store_true", help="run three stations and real agents under faults instead")
    parser.add_argument("--enrolled", type=int, default=Plan.enrolled, help="with --real (default: %(default)s)")
    parser.add_argument("--attached", type=int, default=Plan.attached, help="with --real (default: %(default)s)")
    kind = parser.add_mutually_exclusive_group()
    kind.add_argument("--small", action="store_true", help="with --real: run seeds of small groups under all faults")
    kind.add_argument(
        "--operations", action="store_true", help="with --real: run seeds of routine operations on thousands of hosts"
    )
    parser.add_argument("--count", type=int, help="with --small or --operations: run this many seeds, however long")
    parser.add_argument("--keep", action="store_true", help="with --small or --operations: keep passed seeds' files")
    parser.add_argument(
        "--stations-from", metavar="SOURCE", help="with --operations: a source tree, or a recorded release's version"
    )
    options = parser.parse_args(argv)
    has_seeds = options.small or options.operations
    if options.keep and not has_seeds:
        parser.error("--keep needs --real --small or --real --operations")
    if has_seeds and not options.real:
        parser.error(f"{'--small' if options.small else '--operations'} needs --real")
    if options.count is not None and not (has_seeds and options.count > 0):
        parser.error("--count needs --real --small or --real --operations, and must be at least 1")
    if options.stations_from and not options.operations:
        parser.error("--stations-from needs --real --operations")
    if not Plan.processes <= options.attached <= options.enrolled:
        parser.error(f"--attached must be from {Plan.processes} to --enrolled")
    seed = secrets.randbits(40) if options.seed is None else options.seed
    batches = {options.scenario: BATCHES[options.scenario]} if options.scenario else BATCHES
    signal.signal(signal.SIGTERM, lambda signum, _frame: sys.exit(128 + signum))
    if options.small:
        return soak_small(seed, options.count, 60 * options.minutes, options.keep)
    if options.operations:
        from tests.soak.operations.command import soak_operations  # only this soak needs the extra `test`

        return soak_operations(seed, options.count, 60 * options.minutes, options.keep, options.stations_from)
    if options.real:
        return soak_real(
            Plan(seed=seed, faults_s=60 * options.minutes, enrolled=options.enrolled, attached=options.attached)
        )
    print(f"soak: first seed {seed}", flush=True)
    if options.tests is None:
        code, done = soak(seed, 60 * options.minutes, batches, options.jobs)
    else:
        paths = options.tests or ["tests", "--ignore=tests/integration"]
        code, done = soak_tests(seed, 60 * options.minutes, paths, options.jobs)
    print(f"soak: {done:,} seeds, " + ("all passed" if code == 0 else f"stopped by a failure (exit code {code})"))
    return code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
