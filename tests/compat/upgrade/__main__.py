"""Run simulated upgrades: `python -m tests.compat.upgrade FIRST [LAST]`. The exit code is 1 if a seed fails."""

from __future__ import annotations

import argparse
import sys
from collections import Counter

from tests.compat.upgrade.run import run_upgrade


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.compat.upgrade", description="Run simulated upgrades.")
    parser.add_argument("first", type=int, help="the first seed")
    parser.add_argument("last", type=int, nargs="?", help="the last seed; without it, a failure prints its trace")
    arguments = parser.parse_args()
    seeds = range(arguments.first, (arguments.first if arguments.last is None else arguments.last) + 1)
    if not seeds:
        parser.error("the last seed must not be below the first")
    totals: Counter[str] = Counter()
    failures = 0
    for seed in seeds:
        result = run_upgrade(seed)
        totals.update(result.counts)
        if result.rule:
            failures += 1
            details = [result.options.banner(), *result.tail] if arguments.last is None else []
            print(f"seed {seed}: {result.rule}", *result.witness, *details, sep="\n    ", flush=True)
    print(", ".join(f"{count} {name}" for name, count in totals.items()))
    print(f"{failures} of {len(seeds)} seeds failed")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
