"""The decoded logs as Spark DataFrames, one per kind of event."""

from __future__ import annotations

import secrets
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from roamcast.analytics.engines.spark.engine import SparkEngine
from roamcast.analytics.engines.spark.session import engine_errors
from roamcast.analytics.ingest import keys
from roamcast.analytics.ingest.decoding import EVENT_CODES, LAYOUTS, READ, SKIP, SUMMARY, Decoder, parse_summary
from roamcast.analytics.ingest.folders import LogFolder
from roamcast.analytics.model.days import DAY
from roamcast.analytics.model.evidence import FOREIGN, SegmentFile, without_copies
from roamcast.transport.url_secrets import redact_urls

if TYPE_CHECKING:
    from pyspark.sql import DataFrame, SparkSession

SEGMENTS = "file long, writer string, segment long, status string, events long, path string"
UTC_DAY = f"date_from_unix_date(CAST((wall - pmod(wall, {DAY})) DIV {DAY} AS INT)) AS day"


def event_frames(
    spark: SparkSession, logs: str, group: str | None, pinned: Path | None, period: tuple[int, int] | None
) -> dict[str, DataFrame]:
    """See `roamcast.analytics.spark.read_events`. `period` has the begin and the end of its days."""

    def wanted(header: Mapping[str, Any]) -> int:
        if header and period and not period[0] - DAY < header["opened"] < period[1]:  # no segment spans more than a day
            return SKIP
        return READ if group is None or header.get("group", group) == group else SKIP

    name = f"events_{secrets.token_hex(4)}"
    with SparkEngine(spark, shares_frames=True) as engine, engine.labelled("events"):
        folder = LogFolder(engine, logs)
        folder.decode(engine, name, range(len(folder)), Decoder(wanted, keys.load(folder, pinned)[0]))
        rows = engine.frame(name)
        with engine_errors("reading failed"):
            summaries = rows.where(f"event = {SUMMARY}").select("file", "text").collect()
    files = without_copies(file for row in summaries if (file := parse_summary(*row)).status != FOREIGN)
    if len(groups := sorted({file.header["group"] for file in files if file.used and file.is_station})) > 1:
        raise ValueError(f"found logs of the groups {' and '.join(map(ascii, groups))}: choose one with `group`")
    segments = spark.createDataFrame(list(map(_row, files)), SEGMENTS)
    if period:
        rows = rows.where(f"wall >= {period[0]} AND wall < {period[1]}")
    named = rows.join(segments.select("file", "writer", "segment").hint("broadcast"), "file")
    common = ("writer", "station", "segment", "off AS seq", "timestamp_micros(wall) AS wall")
    frames = {
        event: named.where(f"event = {EVENT_CODES[event]}").selectExpr(
            *common, *(f"{column} AS `{name}`" for name, column in layout.items()), UTC_DAY
        )
        for event, layout in LAYOUTS.items()
    }
    return frames | {"segments": segments.drop("file")}


def _row(file: SegmentFile) -> tuple[Any, ...]:
    header = file.header
    return file.file, header.get("id"), header.get("seq"), file.status, sum(file.used.values()), redact_urls(file.path)
