"""CPU time and peak memory of `roamcast-audit` as the logs grow, on both engines and against the released version."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path

from benchmarks import synthetic_logs
from benchmarks.child import ChildFailed, Json
from benchmarks.cpu import watch
from benchmarks.plan import Plan
from benchmarks.release import RELEASE, export
from benchmarks.synthetic_logs import Shape

SPARK = "spark"
LOCAL = "local"
ENGINES = (SPARK, LOCAL)
SUBMIT_ARGUMENTS = "--driver-memory 1g pyspark-shell"
MASTER = "local[2,4]"

SMALL = "small"
LARGE = "large"
FEW_HOSTS = "100 hosts"
MANY_HOSTS = "3,000 hosts"
BUSY_HOST = "one host has half"
MANY_STATIONS = "50 stations"
CHOSEN = "chosen size"
RELEASED = "large, version 0.1.0"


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


def audit(logs: Path, engine: str, code: Path | None = None) -> Json:
    """Run the command on the logs, and return its cost. `code` is an export of another version."""
    out, printed = logs.with_name(f"{logs.name}-{engine}"), logs.with_name(f"{logs.name}-{engine}.txt")
    command = [sys.executable, "-m", "roamcast.analytics.cli", f"--logs={logs}", f"--out={out}", "--date=all"]
    command += ["--engine=local"] if engine == LOCAL else [f"--master={MASTER}"]
    variables = {"PYSPARK_SUBMIT_ARGS": SUBMIT_ARGUMENTS} | ({"PYTHONPATH": str(code)} if code else {})
    begin = time.monotonic()
    with (
        printed.open("wb") as output,
        subprocess.Popen(command, env=os.environ | variables, stdout=output, stderr=output) as process,
    ):
        try:
            used = watch(process)
        finally:
            process.terminate()
    wall_s = time.monotonic() - begin
    if process.returncode:
        raise ChildFailed(f"the audit of correct logs exited with {process.returncode}:\n{printed.read_text()}")
    report = json.loads((out / "all" / "report.json").read_text())
    shutil.rmtree(out)
    driver = used.pop(process.pid)
    return {
        "deliveries": report["counts"]["deliveries"],
        "wall_s": wall_s,
        "cpu_s": driver.cpu_s + sum(each.cpu_s for each in used.values()),
        "driver_cpu_s": driver.cpu_s,
        "driver_mib": driver.peak_mib,
        "worker_mib": max((each.peak_mib for each in used.values() if each.name.startswith("python")), default=0),
        "jvm_mib": max((each.peak_mib for each in used.values() if each.name == "java"), default=0),
    }


def measure(workdir: Path, plan: Plan, order_events: int = 0) -> Json:
    """Measure every case on both engines, or one with `order_events`."""
    logs = workdir / "logs"
    cases: Json = {}

    def run(name: str, shape: Shape, code: Path | None = None) -> None:
        cases[name] = {"order_events": shape.messages * shape.stations}
        for engine in ENGINES:
            cases[name][engine] = audit(logs, engine, code)
            plan.progress(f"{name} on {engine}: {cases[name][engine]['wall_s']:.0f} s")

    chosen = {CHOSEN: shapes(order_events)[LARGE]} if order_events else shapes(plan.audit_order_events)
    for name, shape in chosen.items():
        with ProcessPoolExecutor(1, mp_context=get_context("spawn")) as pool:  # so that its memory is returned
            pool.submit(synthetic_logs.write, shape, logs).result()
        run(name, shape)
        if name == LARGE:
            try:
                run(RELEASED, shape, export(RELEASE, workdir / "release"))
            except (subprocess.CalledProcessError, FileNotFoundError):
                plan.progress(f"{RELEASED}: left out, because git does not find commit {RELEASE}")
        shutil.rmtree(logs)
    return {"audit": cases}
