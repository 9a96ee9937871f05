"""Play and audit one seed: ``python -m tests.soak.weeks SEED DIR``."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from roamcast.analytics.engines.local import LocalEngine
from roamcast.analytics.engines.spark.engine import SparkEngine
from tests.soak.weeks.history import FILE, History
from tests.soak.weeks.nights import check_nights
from tests.soak.weeks.plan import Plan
from tests.soak.weeks.run import run


def main() -> int:
    """Return 0 if every night agrees with the applications, and 1 otherwise."""
    parser = argparse.ArgumentParser(prog="python -m tests.soak.weeks", description="Audit two weeks of real stations.")
    parser.add_argument("seed", type=int)
    parser.add_argument("folder", type=Path, help="gets a directory per seed; a finished run in it is audited again")
    parser.add_argument("--spark", action="store_true", help="audit on Spark instead of the local engine")
    arguments = parser.parse_args()
    home = arguments.folder / f"seed-{arguments.seed}"
    history = History.load(home) if (home / FILE).exists() else run(Plan.of(arguments.seed), home)
    print(history.plan, flush=True)
    with SparkEngine.started(str(home / "spark"), events=0) if arguments.spark else LocalEngine() as engine:
        failures = check_nights(history, home, engine)
    print(*(f"FAILED: {text}\n" for text in failures), sep="", end="")
    return int(bool(failures))


if __name__ == "__main__":
    sys.exit(main())
