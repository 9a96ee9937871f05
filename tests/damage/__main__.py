"""Flip one bit of a station's store for each seed, and judge what hosts receive."""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
from pathlib import Path

from tests.damage.search import searching, tally


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.damage", description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="the first seed (default: 1)")
    parser.add_argument("--count", type=int, default=100, help="the number of seeds (default: 100)")
    parser.add_argument("--processes", action="store_true", help="run the stations as processes, in real time")
    parser.add_argument("--samples", type=Path, help="keep the undamaged files in this directory, or reuse those in it")
    options = parser.parse_args()
    home = options.samples or Path(tempfile.mkdtemp(prefix="roamcast-samples-"))
    findings = []
    with searching(home.absolute()) as search:
        for seed in range(options.seed, options.seed + options.count):
            findings.append(finding := search.try_seed(seed, has_processes=options.processes))
            if finding.outcome.is_failure or options.count == 1:
                print(finding, flush=True)
    print(tally(findings))
    if failed := [each.seed for each in findings if each.outcome.is_failure]:
        print(f"{len(failed)} failed. To repeat one: {search.command(failed[0], has_processes=options.processes)}")
    elif options.samples is None:
        shutil.rmtree(home)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
