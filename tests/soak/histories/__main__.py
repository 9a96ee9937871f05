"""Audit generated histories: ``python -m tests.soak.histories SEED [--count N] [--spark]``."""

from __future__ import annotations

import argparse
import sys
import tempfile
from collections import Counter
from collections.abc import Iterable
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

from roamcast.analytics.engines.spark.engine import SparkEngine
from tests.soak.histories.checker import COMPLETE, WITH_GAPS, Outcome, check_on, check_or_report

MANY_SMALL_NIGHTS = {
    "spark.buffer.pageSize": "1m",
    "spark.driver.memory": "3g",
    "spark.sql.codegen.cache.maxEntries": "20000",
}
"""Settings with which the audits of one session share their compiled code."""


def _show(outcomes: Iterable[Outcome], record: Path | None) -> int:
    failed, tally = 0, Counter[str]()
    for outcome in outcomes:
        print(*outcome.summaries, *(f"  FAILED: {text}" for text in outcome.failures), sep="\n", flush=True)
        failed += bool(outcome.failures)
        tally += outcome.tally
        if record and outcome.failed:
            record.mkdir(parents=True, exist_ok=True)
            outcome.failed.save(record / f"{outcome.failed.seed}.json.xz")
    for name, count in sorted(tally.items()):
        print(f"{name} ({count})")
    for logs in (COMPLETE, WITH_GAPS):
        if total := tally[f"deliveries {logs}"]:
            print(f"{tally[f'deliveries {logs}: checked'] / total:.1%} of the deliveries {logs} were checked")
    print(f"{failed} failed")
    return int(bool(failed))


def main() -> int:
    """Return 0 if the audit is right about every history, and 1 otherwise."""
    parser = argparse.ArgumentParser(prog="python -m tests.soak.histories", description="Audit generated histories.")
    parser.add_argument("seed", type=int, help="the first seed")
    parser.add_argument("--count", type=int, default=1, help="number of seeds (default: 1)")
    parser.add_argument("--jobs", type=int, help="number of processes for the local engine (default: all cores)")
    parser.add_argument("--spark", action="store_true", help="audit signed files on Spark, and compare the engines")
    parser.add_argument("--record", type=Path, metavar="FOLDER", help="save each history that fails in this folder")
    arguments = parser.parse_args()
    seeds = range(arguments.seed, arguments.seed + arguments.count)
    if not arguments.spark:
        with ProcessPoolExecutor(arguments.jobs) as pool:
            return _show(pool.map(check_or_report, seeds), arguments.record)
    with (
        tempfile.TemporaryDirectory() as folder,
        SparkEngine.started(f"{folder}/spark", conf=MANY_SMALL_NIGHTS) as engine,
    ):
        return _show((check_on(engine, seed, Path(folder, str(seed))) for seed in seeds), arguments.record)


if __name__ == "__main__":
    sys.exit(main())
