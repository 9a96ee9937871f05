"""CPU time and peak memory of `roamcast-audit` on both engines, beside a bare Spark job and earlier releases."""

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
from contextlib import contextmanager, redirect_stderr, redirect_stdout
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
from tests.support.release import RELEASE_0_3, RELEASE_0_5, ROOT, export
from tests.support.synthetic_logs import Shape

SPARK = "spark"
LOCAL = "local"
ENGINES = (SPARK, LOCAL)
RELEASED = "spark, 0.3.0"
PREVIOUS = {SPARK: "spark, 0.5.0", LOCAL: "local, 0.5.0"}
"""The names of the runs of release 0.5.0, by engine."""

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


def audit(
    logs: Path, engine: str, day: str = "all", rows: bool = False, times_tasks: bool = False, code: Path = ROOT
) -> Json:
    """Run the command on the logs, and return its cost.

    A `day` continues from the state of the day before. With `rows`, its warehouse gets a row per delivery.
    `times_tasks` makes Spark log its events, which costs a little. `code` may be an exported release, which has
    an output directory of its own.
    """
    out, printed = _output_of(logs, code), logs.with_name(f"{logs.name}-{engine}.txt")
    arguments = ["roamcast.analytics.cli", f"--logs={logs}", f"--out={out}", f"--date={day}"]
    arguments += [] if rows else [NO_ROWS]
    arguments += ["--engine=local"] if engine == LOCAL else [f"--master={MASTER}"]
    events = logs.with_name(f"{logs.name}-events")
    cost = _cost(arguments, printed, spark_event_log.options(events) if times_tasks else (), code)
    report = json.loads((out / day / "report.json").read_text())
    if code == ROOT and any(report["coverage"]["inferred"].values()):
        raise ChildFailed(f"the generated logs must count every delivery. {report['coverage']['sentence']}")
    if day == "all":
        shutil.rmtree(out)
    return cost | {
        "deliveries": report["counts"]["deliveries"],
        "delivery_rows": sum(pq.read_metadata(path).num_rows for path in out.glob(f"warehouse/deliveries/*={day}/*")),
        "pending": report["counts"]["pending"],
        "task_shares": spark_event_log.task_shares(events, cost["wall_s"]) if times_tasks else None,
    }


def compare(logs: Path, engine: str, day: str, rows: bool, previous: Path, rounds: int) -> Json:
    """Audit a day with the current code and with release 0.5.0 in turn, and return each one's median run by CPU time.

    Every run starts from the same output directory, and leaves it as it was.
    """
    runs: dict[str, list[Json]] = {engine: [], PREVIOUS[engine]: []}
    for _, (name, code) in product(range(rounds), zip(runs, (ROOT, previous), strict=True)):
        with _restored(_output_of(logs, code)):
            runs[name].append(audit(logs, engine, day, rows, code=code))
    return {name: sorted(costs, key=lambda cost: cost["cpu_s"])[rounds // 2] for name, costs in runs.items()}


@contextmanager
def _restored(folder: Path) -> Iterator[None]:
    folder.mkdir(exist_ok=True)
    saved = shutil.copytree(folder, folder.with_name(f"{folder.name}-saved"), symlinks=True)
    yield
    shutil.rmtree(folder)
    saved.rename(folder)


def _cost(arguments: Sequence[str], printed: Path, submit_options: Sequence[str] = (), code: Path = ROOT) -> Json:
    """Run a Python module, and return the cost of its whole process tree."""
    command = [sys.executable, "-m", *arguments]
    variables = {"PYSPARK_SUBMIT_ARGS": shlex.join([HEAP, *submit_options, "pyspark-shell"])}
    variables["PYTHONDONTWRITEBYTECODE"] = ""  # otherwise only an exported release might have to compile its source
    if code != ROOT:
        variables["PYTHONPATH"] = str(code)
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


def _output_of(logs: Path, code: Path = ROOT) -> Path:
    return logs.with_name(f"{logs.name}-out" if code == ROOT else f"{logs.name}-out-{code.name}")


def _write(shape: Shape, logs: Path) -> None:
    with ProcessPoolExecutor(1, mp_context=get_context("spawn")) as pool:  # so that its memory is returned
        pool.submit(synthetic_logs.write, shape, logs).result()


def _released_code(commit: str, workdir: Path) -> Path:
    try:
        return export(commit, workdir / commit)
    except (OSError, subprocess.CalledProcessError):
        raise ChildFailed("the comparison with earlier releases needs git and a clone with the full history") from None


def measure(workdir: Path, plan: Plan, order_events: int = 0) -> Json:
    """Measure every case, or one night with `order_events`. Spark runs only those that show its own costs."""
    logs = workdir / "logs"
    released, previous = (ROOT if order_events else _released_code(c, workdir) for c in (RELEASE_0_3, RELEASE_0_5))
    cases: Json = {}

    def run(name: str, shape: Shape, day: str = synthetic_logs.FIRST_DAY) -> None:
        cases[name] = {"order_events": shape.messages * shape.stations // shape.days}
        for engine in ENGINES if name in (SMALL_NIGHT, LARGE_NIGHT, WITH_ROWS, CHOSEN) else (LOCAL,):
            rows = name in (SMALL_NIGHT, WITH_ROWS)
            if name in (SMALL_NIGHT, LARGE_NIGHT):
                costs = compare(logs, engine, day, rows, previous, plan.repeats if engine == LOCAL else 1)
            else:
                costs = {engine: audit(logs, engine, day, rows, (name, engine) == (CHOSEN, SPARK))}
            cases[name] |= costs
            for label, cost in costs.items():
                plan.progress(f"{name} on {label}: {cost['cpu_s']:.1f} s of CPU time")

    def run_nights(shape: Shape, names: dict[int, str]) -> None:
        for number, day in enumerate(uploads(shape, logs), 1):
            if number in names:
                run(names[number], shape, day)
                continue
            if SMALL_NIGHT in names.values():  # a release may be unable to read the state of later code
                audit(logs, LOCAL, day, code=previous)
            with redirect_stdout(io.StringIO()) as printed, redirect_stderr(printed):  # a new process costs more
                options = [f"--logs={logs}", f"--out={_output_of(logs)}", f"--date={day}", "--engine=local", NO_ROWS]
                if code := cli.main(options):
                    raise ChildFailed(f"the audit of {day} exited with {code}:\n{printed.getvalue()}")
        clear()

    def clear() -> None:
        shutil.rmtree(logs)
        for code in (ROOT, released, previous):
            shutil.rmtree(_output_of(logs, code), ignore_errors=True)

    bare = _cost(["benchmarks.audit.bare_job", MASTER], workdir / "bare.txt")
    plan.progress(f"bare job: {bare['cpu_s']:.1f} s of CPU time")
    if not order_events:
        run_nights(SMALL_NIGHTS, {2: SMALL_NIGHT})
    chosen = {CHOSEN: shapes(order_events)[LARGE_NIGHT]} if order_events else shapes(plan.audit_order_events)
    for name, shape in chosen.items():
        _write(shape, logs)
        run(name, shape)
        if name == LARGE_NIGHT:
            cases[name][RELEASED] = audit(logs, SPARK, synthetic_logs.FIRST_DAY, code=released)
        if name == MANY_HOSTS:
            run(WITH_ROWS, shape)
        clear()
    if not order_events:
        run_nights(fleet(plan.audit_order_events), NIGHTS)
    return {"audit": cases, "bare_job": bare}
