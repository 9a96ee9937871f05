"""CPU time and peak memory of `roamcast-audit` on both engines, beside a bare Spark job."""

from __future__ import annotations

import io
import json
import os
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import redirect_stderr, redirect_stdout
from datetime import date, timedelta
from itertools import product
from multiprocessing import get_context
from pathlib import Path

import pyarrow.parquet as pq

from benchmarks.rig.child import ChildFailed, Json
from benchmarks.rig.plan import Plan
from roamcast.analytics import cli
from tests.support import spark_event_log, synthetic_logs
from tests.support.cpu import watch
from tests.support.synthetic_logs import Shape

ROOT = Path(__file__).resolve().parents[2]

SPARK = "spark"
LOCAL = "local"
ENGINES = (SPARK, LOCAL)

HEAP = "--driver-memory=1g"
MASTER = "local[2,4]"
NO_ROWS = "--no-delivery-rows"

LARGE_NIGHT = "large night"
FEW_HOSTS = "100 hosts"
MANY_HOSTS = "3,000 hosts"
WITH_ROWS = "3,000 hosts, with a row per delivery"
SMALL_NIGHT = "night of 200 messages"
NIGHTS = {2: "night 2", 30: "night 30"}
BUSY_HOST = "one host has half"
MANY_STATIONS = "50 stations"
CHOSEN = "chosen size"

SMALL_NIGHTS = Shape(400, stations=3, hosts=10, moves=2, direct=0.7, topical=0.1, days=2, sleepers=1)
"""The second of these nights has a carried state and a backlog."""


def shapes(order_events: int) -> dict[str, Shape]:
    """Return the cases of one night with `order_events`."""
    messages = order_events // 10
    return {
        LARGE_NIGHT: Shape(messages, days=1),
        FEW_HOSTS: Shape(messages, hosts=100, direct=0.98, topical=0.01, days=1),
        MANY_HOSTS: Shape(messages, hosts=3_000, direct=0.98, topical=0.01, days=1),
        BUSY_HOST: Shape(messages, busiest=0.5, days=1),
        MANY_STATIONS: Shape(order_events // 50, stations=50, days=1),
    }


def fleet(order_events: int) -> Shape:
    """Return the group whose nights are compared. One host in a hundred is away for weeks."""
    days = max(NIGHTS)
    return Shape(
        days * (order_events // 200), 3, hosts=1_000, moves=1, direct=0.98, topical=0.01, days=days, sleepers=10
    )


def audit(logs: Path, engine: str, day: str = "all", rows: bool = False, times_tasks: bool = False) -> Json:
    """Run the command on the logs, and return its cost.

    A `day` continues from the state of the day before. With `rows`, its warehouse gets a row per delivery.
    `times_tasks` makes Spark log its events, which costs a little.
    """
    out, printed = _output_of(logs), logs.with_name(f"{logs.name}-{engine}.txt")
    arguments = ["roamcast.analytics.cli", f"--logs={logs}", f"--out={out}", f"--date={day}"]
    arguments += [] if rows else [NO_ROWS]
    arguments += ["--engine=local"] if engine == LOCAL else [f"--master={MASTER}"]
    events = logs.with_name(f"{logs.name}-events")
    cost = _cost(arguments, printed, spark_event_log.options(events) if times_tasks else ())
    report = json.loads((out / day / "report.json").read_text())
    if any(report["coverage"]["inferred"].values()):
        raise ChildFailed(f"the generated logs must count every delivery. {report['coverage']['sentence']}")
    if day == "all":
        shutil.rmtree(out)
    return cost | {
        "deliveries": report["counts"]["deliveries"],
        "delivery_rows": sum(pq.read_metadata(path).num_rows for path in out.glob(f"warehouse/deliveries/*={day}/*")),
        "pending": report["counts"]["pending"],
        "task_shares": spark_event_log.task_shares(events, cost["wall_s"]) if times_tasks else None,
    }


def _cost(arguments: Sequence[str], printed: Path, submit_options: Sequence[str] = ()) -> Json:
    """Run a Python module, and return the cost of its whole process tree."""
    command = [sys.executable, "-m", *arguments]
    variables = {"PYSPARK_SUBMIT_ARGS": shlex.join([HEAP, *submit_options, "pyspark-shell"])}
    begin = time.monotonic()
    with (
        printed.open("wb") as output,
        subprocess.Popen(command, cwd=ROOT, env=os.environ | variables, stdout=output, stderr=output) as process,
    ):
        try:
            used = watch(process)
        finally:
            process.terminate()
    wall_s = time.monotonic() - begin
    if process.returncode:
        raise ChildFailed(f"{arguments[0]} exited with {process.returncode}:\n{printed.read_text()}")
    driver = used.pop(process.pid)
    return {
        "wall_s": wall_s,
        "cpu_s": driver.cpu_s + sum(each.cpu_s for each in used.values()),
        "driver_cpu_s": driver.cpu_s,
        "driver_mib": driver.peak_mib,
        "worker_mib": max((each.peak_mib for each in used.values() if each.name.startswith("python")), default=0),
        "jvm_mib": max((each.peak_mib for each in used.values() if each.name == "java"), default=0),
    }


def uploads(shape: Shape, logs: Path) -> Iterator[str]:
    """Fill `logs` day by day, and yield each day that is complete.

    Segments of earlier days are emptied once they are settled, so a night that opens one is not clean.
    """
    written = logs.with_name(f"{logs.name}-all")
    _write(shape, written)
    shutil.copytree(written, logs, ignore=shutil.ignore_patterns("*.rclog"))
    folders = [path.relative_to(written) for path in written.glob("*/*")]
    for number in range(shape.days):
        for folder, seq in product(folders, range(24 * number + 1, 24 * number + 25)):
            (written / folder / f"{seq:08}.rclog").rename(logs / folder / f"{seq:08}.rclog")
            if seq > 24 + 1:
                (logs / folder / f"{seq - 24 - 1:08}.rclog").write_bytes(b"")
        yield str(date.fromisoformat(synthetic_logs.FIRST_DAY) + timedelta(number))
    shutil.rmtree(written)


def _output_of(logs: Path) -> Path:
    return logs.with_name(f"{logs.name}-out")


def _write(shape: Shape, logs: Path) -> None:
    with ProcessPoolExecutor(1, mp_context=get_context("spawn")) as pool:  # so that its memory is returned
        pool.submit(synthetic_logs.write, shape, logs).result()


def measure(workdir: Path, plan: Plan, order_events: int = 0) -> Json:
    """Measure every case, or one night with `order_events`. Spark runs only those that show its own costs."""
    logs = workdir / "logs"
    cases: Json = {}

    def run(name: str, shape: Shape, day: str = synthetic_logs.FIRST_DAY) -> None:
        cases[name] = {"order_events": shape.messages * shape.stations // shape.days}
        for engine in ENGINES if name in (SMALL_NIGHT, LARGE_NIGHT, WITH_ROWS, CHOSEN) else (LOCAL,):
            rows = name in (SMALL_NIGHT, WITH_ROWS)
            cost = cases[name][engine] = audit(logs, engine, day, rows, (name, engine) == (CHOSEN, SPARK))
            plan.progress(f"{name} on {engine}: {cost['cpu_s']:.1f} s of CPU time")

    def run_nights(shape: Shape, names: dict[int, str]) -> None:
        for number, day in enumerate(uploads(shape, logs), 1):
            if number in names:
                run(names[number], shape, day)
                continue
            with redirect_stdout(io.StringIO()) as printed, redirect_stderr(printed):  # a new process costs more
                options = [f"--logs={logs}", f"--out={_output_of(logs)}", f"--date={day}", "--engine=local", NO_ROWS]
                if code := cli.main(options):
                    raise ChildFailed(f"the audit of {day} exited with {code}:\n{printed.getvalue()}")
        clear()

    def clear() -> None:
        shutil.rmtree(logs)
        shutil.rmtree(_output_of(logs), ignore_errors=True)

    bare = _cost(["benchmarks.audit.bare_job", MASTER], workdir / "bare.txt")
    plan.progress(f"bare job: {bare['cpu_s']:.1f} s of CPU time")
    if not order_events:
        run_nights(SMALL_NIGHTS, {2: SMALL_NIGHT})
    chosen = {CHOSEN: shapes(order_events)[LARGE_NIGHT]} if order_events else shapes(plan.audit_order_events)
    for name, shape in chosen.items():
        _write(shape, logs)
        run(name, shape)
        if name == MANY_HOSTS:
            run(WITH_ROWS, shape)
        clear()
    if not order_events:
        run_nights(fleet(plan.audit_order_events), NIGHTS)
    return {"audit": cases, "bare_job": bare}
