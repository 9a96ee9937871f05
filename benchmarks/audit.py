"""CPU cost of the audit, compared with Spark reading the same deliveries, shuffling them by host and sorting them.

All methods alternate in one run, and the lowest CPU time of each counts: user and system time of the driver, the JVM
and the Python workers. The input is a set of correct logs of 50 stations and 200 hosts from synthetic_logs.py.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa  # type: ignore[import-untyped]
import pyarrow.parquet as pq  # type: ignore[import-untyped]

from benchmarks import audit_sql, synthetic_logs
from benchmarks.child import Json
from benchmarks.cpu import Cost, measured, peak_mib
from benchmarks.plan import Plan
from roamcast.analytics.checks.case import Case, Options
from roamcast.analytics.engines.interface import Engine, Report, silent
from roamcast.analytics.engines.local import LocalEngine
from roamcast.analytics.engines.spark.engine import SparkEngine
from roamcast.analytics.ingest.merge import ingest
from roamcast.analytics.model.verdict import CLEAN
from roamcast.analytics.nightly.nights import everything

STATIONS = 50
HOSTS = 200
MOVES = 6
COLUMNS = ("client", "place", "slot", "n", "station", "wall")
"""Columns that the baseline reads. The rows are stored in time order."""

FLOOR = "Spark: read, shuffle by host, sort (floor)"
CHECKS = "audit on Spark, checks"
WHOLE = "audit on Spark, from files"
TARGETS = {CHECKS: 0.6, WHOLE: 1.5}
"""Target CPU time, as a multiple of the baseline `FLOOR`."""

CPU_LIMITS = {CHECKS: 1.0, WHOLE: 2.0}
"""CPU time, as a multiple of the baseline, above which the benchmark fails. Figures vary by a fifth between runs."""

CONF = {"spark.driver.memory": "1g", "spark.sql.shuffle.partitions": "32"}
MASTER = "local[2,4]"


class NotClean(Exception):
    """The audit reported findings on correct logs."""


class Setup:
    """The input of one size: segment files, ingested tables, and the deliveries as Parquet."""

    def __init__(self, workdir: Path, messages: int, plan: Plan) -> None:
        self.logs = workdir / "logs"
        self.deliveries = workdir / "deliveries.parquet"
        self.logs.mkdir(parents=True)
        segments = synthetic_logs.logs(messages, STATIONS, HOSTS, MOVES, 7)
        self.events = synthetic_logs.write(segments, self.logs)
        plan.progress(f"{self.events:,} events of {STATIONS} stations written")
        self.made, self.differences = ingest(LocalEngine().read(str(self.logs), everything, None))
        case = Case(self.made, self.made["orders"], Options())
        rows = case.deliveries(0, len(case.names))
        self.count = len(rows["place"])
        by = np.argsort(rows["wall"], kind="stable")  # in time order
        columns = {name: rows[name][by] for name in COLUMNS}
        pq.write_table(pa.table(columns), self.deliveries, compression="zstd")
        facts = self.made["messages"].select(["client", "number", "hlc", "slot", "n"])
        pq.write_table(facts, workdir / "messages.parquet")
        self.messages = workdir / "messages.parquet"

    def run_checks(self, engine: Engine) -> Report:
        """Run only the checks, on the ingested tables."""
        return checked(engine.judge(self.made, self.differences, self.made["orders"], Options(), silent))


def run_audit(logs: Path, engine: Engine) -> Report:
    """Run the whole audit, from files to verdict."""
    made, differences = ingest(engine.read(str(logs), everything, None, silent))
    return checked(engine.judge(made, differences, made["orders"], Options(), silent))


def checked(report: Report) -> Report:
    """Return `report`, or raise NotClean."""
    if report.verdict != CLEAN:
        raise NotClean(str(report.findings.slice(0, 3).to_pylist()))
    return report


def floor(session: Any, deliveries: Path, sort: bool) -> None:
    """Run the baseline: read with Spark and, if `sort` is true, shuffle by host and sort by (host, place)."""
    frame = session.read.parquet(str(deliveries)).select(*COLUMNS)
    if sort:
        frame = frame.repartition("client").sortWithinPartitions("client", "place")
    frame.write.format("noop").mode("overwrite").save()


def measure_size(workdir: Path, messages: int, repeats: int, spark: SparkEngine, plan: Plan) -> Json:
    """Measure all methods at one size."""
    setup = Setup(workdir, messages, plan)
    local = LocalEngine()
    methods: dict[str, Callable[[], object]] = {
        "Spark: read": lambda: floor(spark.session, setup.deliveries, sort=False),
        FLOOR: lambda: floor(spark.session, setup.deliveries, sort=True),
        CHECKS: lambda: setup.run_checks(spark),
        WHOLE: lambda: run_audit(setup.logs, spark),
        "audit in one process, checks": lambda: setup.run_checks(local),
        "audit in one process, from files": lambda: run_audit(setup.logs, local),
        "DuckDB: read, sort": lambda: audit_sql.sort(setup.deliveries),
        "DuckDB: part of the checks in SQL": lambda: audit_sql.checks(setup.deliveries, setup.messages),
    }
    best: dict[str, Cost] = {}
    for turn in range(1 + repeats):
        for name, work in methods.items():
            cost = measured(work)
            if turn:  # the first one warms up
                old = best.get(name)
                best[name] = cost if old is None or cost.cpu_s < old.cpu_s else old
        plan.progress(f"{setup.count:,} deliveries: round {turn} of {repeats}")
    return {
        "deliveries": setup.count,
        "events": setup.events,
        "ways": {name: {"wall_s": cost.wall_s, "cpu_s": cost.cpu_s} for name, cost in best.items()},
        "peak_mib": peak_mib(),
    }


def measure_hard(workdir: Path, plan: Plan) -> list[Json]:
    """Measure the stress cases: one host with half of all deliveries, and very many small files.

    Each case is generated in one fresh process and audited in another, so that peak memory belongs to that audit alone.
    """
    scale = plan.audit_hard
    results = []
    shapes = {
        "one host has half of all": ((int(2_500_000 * scale), 2, 10, 0, 7, 0.89), 1 << 62),
        "very many small files": ((int(5_000 * scale), STATIONS, HOSTS, MOVES, 7), 13),
    }
    for i, (name, shape) in enumerate(shapes.items()):
        logs = workdir / f"hard{i}"
        in_fresh_process(make, logs, *shape)
        results.append({"name": name, **in_fresh_process(hard, logs)})
        plan.progress(f"{name}: {results[-1]['wall_s']:.0f} s")
        shutil.rmtree(logs)
    return results


def in_fresh_process(work: Callable[..., Any], *arguments: Any) -> Any:
    """Call `work` in a fresh process and return its result."""
    with ProcessPoolExecutor(1, mp_context=get_context("spawn")) as pool:
        return pool.submit(work, *arguments).result()


def make(logs: Path, about: tuple[Any, ...], size: int) -> None:
    """Write the segment files of one stress case."""
    logs.mkdir()
    synthetic_logs.write(synthetic_logs.logs(*about), logs, size)


def hard(logs: Path) -> Json:
    """Audit one stress case in a Spark session of its own."""
    with SparkEngine(str(logs.with_suffix(".staging")), master=MASTER, conf=CONF) as spark:
        results: list[Report] = []
        cost = measured(lambda: results.append(run_audit(logs, spark)))
        result = {"deliveries": results[0].outcome.deliveries, "files": sum(1 for _ in logs.iterdir())}
        return result | {"wall_s": cost.wall_s, "cpu_s": cost.cpu_s, "peak_mib": peak_mib()}


def measure(workdir: Path, plan: Plan) -> Json:
    """Measure all sizes and the stress cases."""
    with SparkEngine(str(workdir / "staging"), master=MASTER, conf=CONF) as spark:
        results = [measure_size(workdir / str(size), size, plan.repeats, spark, plan) for size in plan.audit_messages]
    return {"audit": results, "hard": measure_hard(workdir, plan)}
