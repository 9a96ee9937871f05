"""Publication of a day's partition of each warehouse table.

A partition is replaced as a whole and has only the rows of its day, so no repeated night or backfill doubles a row.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

from roamcast.analytics.checks.report import Report
from roamcast.analytics.engines.workspace import Phase, Workspace
from roamcast.analytics.model.days import is_day
from roamcast.analytics.model.tables import UNDECIDED
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.nightly.nights import has_recurred, key_of
from roamcast.analytics.report.names import Names
from roamcast.analytics.report.parquet import part_name, row_groups, write_table, written_by_tasks
from roamcast.analytics.report.publish import JSON, TABLES
from roamcast.analytics.report.totals import Totals
from roamcast.analytics.storage.interface import Output
from roamcast.analytics.warehouse import schemas
from roamcast.transport.url_secrets import redact_urls

FOLDER = "warehouse"
NAMES = ("messages", "deliveries", "discards", "findings", "daily")
PART = part_name(0)
LABELS = pa.schema([("id", pa.int64()), ("name", pa.string())])


@dataclass(frozen=True)
class Columns(Phase):
    """The columns that a partition leaves out (see `Partitions._schema_of`)."""

    omitted: Collection[str] = ()


def folder_of(table: str, day: str) -> str:
    """Return the path of a partition."""
    return f"{FOLDER}/{table}/day={day}"


def row_count(output: Output, table: str, day: str) -> int:
    """Return the number of rows that a partition has now. Raises PublishError and OSError."""
    return sum(footer.num_rows for footer in _footers(output, table, day))


def findings_of(output: Output, day: str) -> list[dict[str, Any]]:
    """Return the rows that a day has in the table `findings` now. Raises PublishError and OSError."""
    return _read(output, f"{folder_of('findings', day)}/{PART}")


def _read(output: Output, path: str) -> list[dict[str, Any]]:
    try:
        with output.open(path) as file:
            content = file.read()
    except FileNotFoundError:
        return []
    return list(pq.ParquetFile(pa.BufferReader(content)).read().to_pylist())


def _footers(output: Output, table: str, day: str) -> Iterator[pq.FileMetaData]:
    folder = folder_of(table, day)
    for name in output.files_in(folder):
        with output.open(f"{folder}/{name}") as file, suppress(pa.ArrowInvalid):  # a damaged file has no rows to lose
            yield pq.read_metadata(file)


class Partitions:
    """The partitions of one day. The caller holds `output.locked()`. All methods raise PublishError and OSError."""

    def __init__(self, output: Output, day: str, run: str) -> None:
        self._output = output
        self._day = day
        self._run = run

    def write_traffic(self, report: Report, names: Names, *, with_deliveries: bool) -> None:
        """Replace the messages, discards and deliveries. Without deliveries, a partition without rows gets none."""
        define_labels(report, names)
        self._replace("messages", report.workspace, schemas.MESSAGES)
        self._replace("discards", report.workspace, schemas.DISCARDS)
        if with_deliveries or row_count(self._output, "deliveries", self._day):
            self._replace("deliveries", report.workspace, schemas.DELIVERIES)
        else:
            self._replace_rows("deliveries", [], schemas.DELIVERIES)

    def write_findings(self, report: Report, names: Names, start: CarriedState) -> None:
        """Replace the findings. Each belongs to the first of the consecutive reports that have it.

        `start` is the state from which the night began.
        """
        days = list(filter(is_day, self._output.folders_with(JSON)))
        earlier = max((day for day in days if day < self._day), default=None)
        later = min((day for day in days if day > self._day), default=None)
        repeated = set(map(_identity, _read(self._output, f"{earlier}/{TABLES}/findings.parquet") if earlier else ()))
        for day in self._days_of("findings"):
            if start.day < day < self._day:  # its state has been deleted, so this night has checked it again
                repeated |= {row["finding"] for row in findings_of(self._output, day)}
        found = report.findings.to_pylist()
        rows = [
            _finding(row, names)
            for row in found
            if _identity(row) not in repeated
            if row["severity"] == UNDECIDED or has_recurred(row, report) or key_of(row) not in start.reported
        ]
        self._replace_rows("findings", rows, schemas.FINDINGS)
        if later and found:  # a day that was audited before this one may have been the first to see them
            ours = set(map(_identity, found))
            theirs = findings_of(self._output, later)
            if len(kept := [row for row in theirs if row["finding"] not in ours]) < len(theirs):
                Partitions(self._output, later, self._run)._replace_rows("findings", kept, schemas.FINDINGS)

    def write_daily(self, totals: Totals) -> None:
        """Replace the day's row of totals."""
        self._replace_rows("daily", [asdict(totals)], schemas.DAILY)

    def _schema_of(self, table: str, schema: pa.Schema) -> pa.Schema:
        """Return the columns, without those that the next partition lacks because an earlier release wrote it.

        DuckDB takes a table's columns from its first file, and fails on a later file that has fewer.
        """
        for day in self._days_of(table):
            for footer in _footers(self._output, table, day) if day > self._day else ():
                return pa.schema(field for field in schema if field.name in footer.schema.names)
        return schema

    def _days_of(self, table: str) -> list[str]:
        return list(filter(is_day, (name.removeprefix("day=") for name in self._output.names_in(f"{FOLDER}/{table}"))))

    def _replace_rows(self, table: str, rows: list[dict[str, Any]], columns: pa.Schema) -> None:
        schema = self._schema_of(table, columns)
        with self._output.replacing(folder_of(table, self._day), self._run) as create:
            write_table(create, PART, [pa.Table.from_pylist(rows, schema)], schema)

    def _replace(self, table: str, workspace: Workspace, columns: pa.Schema) -> None:
        workspace.progress("writing the tables for queries")
        step, schema = f"warehouse_{table}", self._schema_of(table, columns)
        workspace.enter(Columns(set(columns.names) - set(schema.names)))
        with self._output.replacing(folder_of(table, self._day), self._run) as create:
            if not written_by_tasks(create, workspace, step, schema, lambda parts: list(map(part_name, range(parts)))):
                write_table(create, PART, row_groups(workspace.stream(step, schema)), schema)


def define_labels(report: Report, names: Names) -> None:
    """Create the relation `labels` (see traffic.sql)."""

    def rows() -> Iterator[tuple[int, str]]:
        yield from ((-slot, name) for slot, name in names.stations.items())
        yield from {**names.hosts, **names.prefixes}.items()

    report.workspace.put("labels", ({"id": number, "name": name} for number, name in rows()), LABELS)


def _identity(finding: Mapping[str, Any]) -> str:
    """Return the id of a row of `tables.FINDINGS`. Only their text tells apart findings that name no message."""
    text = "" if finding["slot"] else finding["witness"]
    return hashlib.sha256(f"{key_of(finding)} {text}".encode()).hexdigest()[:20]


def _finding(row: Mapping[str, Any], names: Names) -> dict[str, Any]:
    return {
        **{name: row[name] for name in ("kind", "severity", "count")},
        "finding": _identity(row),
        "host": row["host"] or None,
        "station": names.stations.get(row["station"], f"#{row['station']}") if row["station"] else None,
        "message": f"{row['slot']}:{row['n']}" if row["slot"] else None,
        "other": f"{row['other_slot']}:{row['other_n']}" if row["other_slot"] else None,
        "occurred_at": row["wall"] or None,
        "witness": redact_urls(names.in_text(row["witness"])),
    }
