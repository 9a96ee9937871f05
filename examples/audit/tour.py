"""The example's steps: produce logs, audit them, show the finding, and query the tables."""

from __future__ import annotations

import inspect
import json
import shlex
import tempfile
import textwrap
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from datetime import timedelta
from pathlib import Path

import pyarrow.parquet as pq
from pyspark.sql import SparkSession

from examples.audit.fleet import OFFICE, produce_logs
from examples.audit.query import deliveries_by_day
from roamcast.analytics import cli
from roamcast.analytics.engines.spark.engine import SparkEngine
from roamcast.analytics.engines.spark.session import engine_errors
from roamcast.analytics.model.days import today
from roamcast.analytics.model.verdict import EXIT_CODES

DAYS = 3
LOGS, OUT = "uploaded", "audit"


@contextmanager
def local_spark() -> Iterator[SparkSession]:
    """Start Spark on this machine, whatever cluster is configured. Raises EngineError."""
    with (
        tempfile.TemporaryDirectory(prefix="roamcast-spark-", ignore_cleanup_errors=True) as scratch,
        SparkEngine.started(scratch, master="local[*]", events=0) as engine,
    ):
        engine.session.conf.set("spark.sql.shuffle.partitions", "1")
        yield engine.session


def run(home: Path, engine: str) -> bool:
    """Run all steps in `home`, and return whether the audit found exactly the loss that the applications had."""
    logs, out = home / LOGS, home / OUT
    last = today() - timedelta(days=1)
    days = [last - timedelta(days=back) for back in reversed(range(DAYS))]
    say(f"1. Real stations and agents run through {DAYS} days, on a clock that skips the idle hours.\n")
    with tempfile.TemporaryDirectory(prefix="roamcast-fleet-") as stations:
        lost = produce_logs(Path(stations), logs, days, say)

    say(f"\n2. The audit checks the stations' signed logs{' on Spark' if engine == 'spark' else ''}, day by day.\n")
    with local_spark() if engine == "spark" else nullcontext() as spark:
        _command("--logs", logs, "--out", out, "--date", f"{days[0]}..{last}", "--engine", engine)
        findings = [row for row in pq.read_table(out / "warehouse/findings").to_pylist() if row["severity"] != "info"]
        messages = pq.read_table(out / "warehouse/messages").to_pylist()
        jobs = {row["message"]: row["number"] for row in messages if row["sender"] == OFFICE}
        if [(row["host"], jobs.get(row["message"])) for row in findings] != lost or len(lost) != 1:
            say(
                f"\nUNEXPECTED: the applications lack {lost}, but the audit reports {json.dumps(findings, default=str)}"
            )
            return False

        [finding] = findings
        say(f"\n3. The violation is the PLANTED FAULT: the one job that {finding['host']} never received.\n")
        [key] = [row["key"] for row in messages if row["message"] == finding["message"]]
        _command("--out", out, "--date", finding["day"], "--message", key)
        if spark is not None:
            say("\n4. PySpark queries the Parquet tables that the audit has written.\n")
            say(textwrap.indent(inspect.getsource(deliveries_by_day), "  "))
            with engine_errors("the query failed"):
                deliveries_by_day(spark, str(out)).show()
    say(f"\nThe report of the planted fault: {(out / finding['day'] / 'report.html').resolve().as_uri()}")
    say(f"The index page of all days:      {(out / 'index.html').resolve().as_uri()}")
    return True


def say(text: str) -> None:
    """Print a line at once."""
    print(text, flush=True)


def _command(*arguments: object) -> None:
    """Show a call of `roamcast-audit`, and run it in this process. If it cannot run, exit as it does."""
    words = list(map(str, arguments))
    say(f"$ roamcast-audit {shlex.join(words)}")
    if (code := cli.main(words)) not in EXIT_CODES.values():
        raise SystemExit(code)
