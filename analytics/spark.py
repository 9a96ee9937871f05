"""The audit and the decoded logs as functions, for notebooks and schedulers that have a Spark session of their own."""

from __future__ import annotations

import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

from roamcast.analytics.command import Audit, Request
from roamcast.analytics.engines.interface import EngineError
from roamcast.analytics.engines.spark.engine import SparkEngine
from roamcast.analytics.model.days import WHOLE, parse_days, span, today
from roamcast.analytics.model.tables import UNDECIDED
from roamcast.analytics.model.verdict import CLEAN, VIOLATED
from roamcast.analytics.spark_events import event_frames
from roamcast.analytics.storage.interface import PublishError
from roamcast.analytics.storage.locations import UnsupportedLocation, check_apart
from roamcast.analytics.storage.outputs import open_output

if TYPE_CHECKING:
    from pyspark.sql import DataFrame, SparkSession

__all__ = ["EngineError", "PublishError", "UnsupportedLocation", "audit", "read_events"]

Day = str | datetime.date


def audit(
    spark: SparkSession,
    logs: str | Path,
    out: str | Path,
    date: Day | tuple[Day, Day] = "yesterday",
    *,
    group: str | None = None,
    keys: str | Path | None = None,
    staging: str | Path | None = None,
    deliveries: bool = False,
    delivery_rows: bool = True,
    metrics: str | Path | None = None,
    tables: str = "all",
) -> dict[str, Any]:
    """Audit a day or a range of days as `roamcast-audit` does, and publish the reports.

    Args:
        spark: A classic or Spark Connect session. It keeps running, with its settings and views unchanged.
        logs: The directory or URL to which the stations upload their logs.
        out: The directory or URL of the reports and the carried state.
        date: A UTC day that is over, `"yesterday"`, a range as `"FROM..TO"` or as a pair, or `"all"` for all logs in
            one run. A `datetime` stands for its day in UTC, and one without a time zone is taken as UTC.
        group: The group to audit, if `logs` has several.
        keys: A file from `mss-station logs keys`. Only its keys are then trusted.
        staging: A directory or Hadoop URL for intermediate tables that all executors reach. By default they stay on
            the executors, and the loss of one fails the run.
        deliveries: Whether to export every delivery by log position as well.
        delivery_rows: False leaves the day's partition of `warehouse/deliveries` empty, unless it has rows already.
        metrics: A local file that gets a copy of `metrics.prom`.
        tables: The working tables to keep: `"all"`, `"no-orders"`, `"timelines"` or `"minimal"`.

    Returns:
        The content of report.json. Its `verdict` is `"clean"`, `"violated"` or `"undecided"`. It is `"violated"`
        also if late logs show a new violation in one of the earlier days that `reopened` lists. For a range it is
        the last day's report, except that `verdict` is the worst of all days, and `verdicts` has that of each.
        `published` is false for a day before the first log and before every audited day, of which nothing is written.

    Raises:
        ValueError: An argument, the pinned keys or the carried state is invalid.
        UnsupportedLocation: A URL is malformed, or no installed package serves it.
        EngineError: Spark failed, or the logs cannot be listed or reached.
        PublishError: `out` cannot be reached or written, or another audit is running in it. Or it belongs to another
            group, or has a published day that this run could not rebuild.
        OSError: Access to a file in `out`, or to `keys`, is refused.
    """
    days = parse_days(_text(date), today())
    staging = None if staging is None else str(staging)
    check_apart(str(logs), out=str(out), staging=staging, metrics=metrics)
    request = Request(
        logs=str(logs),
        day=days[0],
        last_day=days[-1],
        group=group,
        keys=Path(keys) if keys else None,
        deliveries=deliveries,
        delivery_rows=delivery_rows,
        metrics=Path(metrics) if metrics else None,
        tables=tables,
    )
    output = open_output(out)
    with output.locked(), SparkEngine(spark, staging) as engine:
        verdicts = {}
        for report in Audit(engine, output, request).reports(lambda day, verdict: None):
            verdicts[report["day"]] = report["verdict"]
    if ".." not in _text(date):
        return report
    return report | {"verdict": max(verdicts.values(), key=(CLEAN, UNDECIDED, VIOLATED).index), "verdicts": verdicts}


def read_events(
    spark: SparkSession,
    logs: str | Path,
    date: Day | tuple[Day, Day] = "all",
    *,
    group: str | None = None,
    keys: str | Path | None = None,
) -> dict[str, DataFrame]:
    """Decode and verify the delivery logs and journals in a folder, and return their events.

    The files are read once, by this call, and the rows stay on the executors. Copies of a segment count once. A
    station's segment without a valid signature has no events.

    Args:
        spark: A classic or Spark Connect session. Its settings and views are left unchanged.
        logs: The directory or URL to which the stations upload their logs.
        date: The days whose events are returned, as for `audit`. Of segments that cannot have any, only the header is
            decoded.
        group: The group to read, if `logs` has several.
        keys: A file from `mss-station logs keys`. Only its keys are then trusted.

    Returns:
        A DataFrame for each event of the delivery log, such as `"order"` and `"ack"`. It has the columns `writer` (the
        name of the station or host), `station` (its slot, or 0 for a journal), `segment`, `seq`, `wall` (a timestamp),
        those of the event, and `day` (the date of `wall` in UTC, whatever the session's time zone). `incarnation` is
        signed, with the same bits. The DataFrame `"segments"` has the `writer`, `segment`, `status`, `events` and
        `path` of each file.

    Raises:
        ValueError: The date or the pinned keys are invalid, or the logs belong to several groups.
        UnsupportedLocation: The URL is malformed, or no installed package serves it.
        EngineError: Spark failed, or the logs cannot be listed or read.
    """
    days = parse_days(_text(date), today())
    period = None if days == [WHOLE] else (span(days[0])[0], span(days[-1])[1])
    return event_frames(spark, str(logs), group, Path(keys) if keys else None, period)


def _text(date: Day | tuple[Day, Day]) -> str:
    """Return a day or a range as `--date` takes it."""
    if isinstance(date, tuple | list) and len(date) == 2:
        return "..".join(map(_text, date))
    if isinstance(date, datetime.datetime):
        return (date if date.utcoffset() is None else date.astimezone(datetime.UTC)).date().isoformat()
    return str(date)
