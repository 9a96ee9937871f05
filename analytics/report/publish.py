"""Publication of a day's report, state and tables, and of its deliveries.

Tables are streamed from the engine, so the driver never holds one of them. The caller holds `Output.locked`.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import groupby
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

from roamcast.analytics.checks.report import SCHEMAS, Report
from roamcast.analytics.nightly.nights import Night
from roamcast.analytics.report.figures import Figures
from roamcast.analytics.report.names import Names
from roamcast.analytics.report.page import page
from roamcast.analytics.report.reopened import Reopened
from roamcast.analytics.report.summary import About, summary
from roamcast.analytics.storage.interface import Create, Output

JSON = "report.json"
HTML = "report.html"
TABLES = "tables"
DELIVERIES = "deliveries"

ROW_GROUP = 131_072
BUCKET_ROW_GROUPS = 16
"""The number of row groups in one file of deliveries."""

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9-]{0,63}")


def publish(
    output: Output,
    night: Night,
    about: About,
    reopened: Sequence[Reopened] = (),
    names: Names | None = None,
    prepare: Callable[[dict[str, Any]], None] = lambda content: None,
) -> dict[str, Any]:
    """Replace the folder of the day, and return the content of its report.json. See `summary` for `reopened`.

    `prepare` gets that content first. It writes what must be in place before the day counts as audited.

    Raises:
        PublishError: It could not be written. An older report of the day is unchanged.
    """
    if not (_NAME.fullmatch(about.day) and _NAME.fullmatch(about.run)):
        raise ValueError(f"day {about.day!r} or run {about.run!r} is not a valid directory name")
    report = night.report
    figures = Figures(report)
    content = summary(night, about, reopened, figures, names)
    prepare(content)
    with output.replacing(about.day, about.run) as create:
        for name in sorted(SCHEMAS.keys() - {DELIVERIES}):
            report.workspace.say(f"writing {name}")
            _write_table(create, f"{TABLES}/{name}.parquet", _row_groups(report.batches(name)), SCHEMAS[name])
        for name, table in (("findings", report.findings), ("hosts", figures.host_table)):
            _write_table(create, f"{TABLES}/{name}.parquet", [table], table.schema)
        _write_text(create, HTML, page(content))
        for name, data in night.state.files().items():
            with create(name) as file:
                file.write(data)
        _write_text(create, JSON, json.dumps(content, indent=1, ensure_ascii=True, allow_nan=False) + "\n")
    return content


def publish_deliveries(output: Output, report: Report, about: About) -> None:
    """Replace the folder deliveries/day=DAY. Raises PublishError."""
    report.workspace.say("writing deliveries")
    numbered = enumerate(_row_groups(report.batches(DELIVERIES)))
    with output.replacing(f"{DELIVERIES}/day={about.day}", about.run) as create:
        is_empty = True
        for bucket, groups in groupby(numbered, lambda group: group[0] // BUCKET_ROW_GROUPS):
            _write_table(create, f"bucket={bucket}/part.parquet", (table for _, table in groups), SCHEMAS[DELIVERIES])
            is_empty = False
        if is_empty:
            _write_table(create, "bucket=0/part.parquet", [], SCHEMAS[DELIVERIES])


def write_batches(create: Create, path: str, batches: Iterable[pa.RecordBatch], schema: pa.Schema) -> None:
    """Write rows as one Parquet file."""
    _write_table(create, path, _row_groups(batches), schema)


def _row_groups(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.Table]:
    waiting: list[pa.RecordBatch] = []
    for batch in batches:
        waiting.append(batch)
        if sum(map(len, waiting)) >= ROW_GROUP:
            yield pa.Table.from_batches(waiting)
            waiting = []
    if waiting:
        yield pa.Table.from_batches(waiting)


def _write_table(create: Create, path: str, row_groups: Iterable[pa.Table], schema: pa.Schema) -> None:
    with create(path) as file, pq.ParquetWriter(file, schema, compression="zstd", use_dictionary=False) as writer:
        for table in row_groups:
            writer.write_table(table)


def _write_text(create: Create, path: str, text: str) -> None:
    with create(path) as file:
        file.write(text.encode(errors="backslashreplace"))
