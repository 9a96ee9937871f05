"""CPU time and peak memory of the audit as the logs grow, on both engines.

Each case is generated in one fresh process and audited in another, from signed files to the published report, so that
peak memory belongs to that audit alone.
"""

from __future__ import annotations

import os
import shutil
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path
from typing import Any

from benchmarks import synthetic_logs
from benchmarks.child import Json
from benchmarks.cpu import cpu_s, peak_mib
from benchmarks.plan import Plan
from benchmarks.synthetic_logs import Shape
from roamcast.analytics.command import Audit, Request
from roamcast.analytics.engines.local import LocalEngine
from roamcast.analytics.engines.spark.engine import SparkEngine
from roamcast.analytics.model.days import WHOLE
from roamcast.analytics.model.verdict import CLEAN
from roamcast.analytics.storage.directory import DirectoryOutput

SPARK = "spark"
LOCAL = "local"
CONF = {"spark.driver.memory": "1g"}
MASTER = "local[2,4]"

SMALL = "small"
LARGE = "large"
FEW_HOSTS = "100 hosts"
MANY_HOSTS = "3,000 hosts"
BUSY_HOST = "one host has half"
MANY_STATIONS = "50 stations"


class NotClean(Exception):
    """The audit reported findings on correct logs."""


def shapes(order_events: int) -> dict[str, Shape]:
    """Return the cases. The largest ones have `order_events`."""
    return {
        SMALL: Shape(order_events // 100),
        LARGE: Shape(order_events // 10),
        FEW_HOSTS: Shape(order_events // 50, hosts=100, direct=1.0),
        MANY_HOSTS: Shape(order_events // 50, hosts=3_000, direct=1.0),
        BUSY_HOST: Shape(order_events // 10, busiest=0.5),
        MANY_STATIONS: Shape(order_events // 50, stations=50),
    }


def audit(logs: Path, engine_name: str) -> Json:
    """Audit the logs in this process, and return the cost."""
    out = logs.with_name(f"{logs.name}-{engine_name}")
    staging = str(out / ".staging")
    begin = time.monotonic()
    with (
        SparkEngine.started(staging, master=MASTER, conf=CONF)
        if engine_name == SPARK
        else LocalEngine(staging) as engine
    ):
        report = Audit(engine, DirectoryOutput(out), Request(logs=str(logs), day=WHOLE)).run()
        peaks, total = peak_mib(), cpu_s()
    shutil.rmtree(out)
    if report["verdict"] != CLEAN:
        raise NotClean(report["sentence"])
    driver = next(name for name in peaks if name.endswith(f" {os.getpid()}"))
    return {
        "deliveries": report["counts"]["deliveries"],
        "wall_s": time.monotonic() - begin,
        "cpu_s": total,
        "driver_cpu_s": time.process_time(),
        "driver_mib": peaks.pop(driver),
        "worker_mib": max((mib for name, mib in peaks.items() if name.startswith("python")), default=0),
        "jvm_mib": max((mib for name, mib in peaks.items() if name.startswith("java")), default=0),
    }


def in_fresh_process(work: Callable[..., Any], *arguments: Any) -> Any:
    """Call `work` in a fresh process and return its result."""
    with ProcessPoolExecutor(1, mp_context=get_context("spawn")) as pool:
        return pool.submit(work, *arguments).result()


def measure(workdir: Path, plan: Plan) -> Json:
    """Measure every case on both engines."""
    cases = {}
    for name, shape in shapes(plan.audit_order_events).items():
        logs = workdir / "logs"
        in_fresh_process(synthetic_logs.write, shape, logs)
        cases[name] = {"order_events": shape.messages * shape.stations}
        for engine in (SPARK, LOCAL):
            cases[name][engine] = in_fresh_process(audit, logs, engine)
            plan.progress(f"{name} on {engine}: {cases[name][engine]['wall_s']:.0f} s")
        shutil.rmtree(logs)
    return {"audit": cases}
