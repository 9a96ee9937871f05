"""The `Engine` protocol: what the audit needs from Spark or DuckDB to run its SQL."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager
from typing import Any, Protocol, runtime_checkable

import pyarrow as pa

Row = dict[str, Any]

IndexTask = Callable[[int], Iterable[pa.RecordBatch]]

PartitionTask = Callable[[Iterable[pa.RecordBatch]], str | None]

LineWriter = Callable[[str], None]
"""Receives text for the operator, such as a line of progress."""


def silent(_text: str) -> None:
    """Discard a line of progress."""


class EngineError(Exception):
    """The audit cannot run. The message gives the cause and a remedy."""


class Engine(Protocol):
    """A SQL engine with named relations. Statements are Spark SQL, and functions must be picklable.

    Every method raises `EngineError` if the engine fails.
    """

    explain: LineWriter | None
    """If set, it receives the SQL, the rows and the seconds of each step."""

    @property
    def description(self) -> str:
        """The engine's name and version, for the report."""

    @property
    def hash_function(self) -> str:
        """The SQL function that makes a 64-bit hash of any number of values."""

    def expect(self, events: int) -> None:
        """Prepare for a run with so many events."""

    def labelled(self, step: str) -> AbstractContextManager[None]:
        """Name the work that this thread gives the engine."""

    def together[T](self, calls: Sequence[Callable[[], T]]) -> list[T]:
        """Return the results of calls that may run at once. If one fails, all have ended before this raises."""

    def keep(self, name: str, sql: str) -> None:
        """Compute a query and store its result as the relation `name`."""

    def put(self, name: str, table: pa.Table) -> None:
        """Store rows that the driver has."""

    def size(self, name: str) -> int | None:
        """Return the number of rows that were stored as a relation, without a query. A view has None."""

    def view(self, name: str, sql: str) -> None:
        """Name a query without computing it."""

    def generate(self, name: str, count: int, task: IndexTask, schema: pa.Schema, sizes: Sequence[int] = ()) -> None:
        """Store what `task` yields for 0 to `count` - 1. A column `event` becomes the storage partition.

        `sizes` has the bytes that each call reads, if they are known.
        """

    def map_groups(self, name: str, sql: str, task: Callable[[pa.Table], pa.Table], schema: pa.Schema) -> None:
        """Store what `task` returns for each group of the query's rows with the same first column."""

    def rows(self, sql: str) -> list[Row]:
        """Return the result of a query, which must be small."""

    def batches(self, sql: str) -> Iterator[pa.RecordBatch]:
        """Stream the result of a query in its order, without holding all of it."""

    def drop(self, name: str) -> None:
        """Remove a relation and its storage."""


@runtime_checkable
class Cluster(Protocol):
    """An engine whose tasks may run on other machines."""

    def in_tasks(self, sql: str, task: PartitionTask) -> tuple[list[str], int]:
        """Call `task` with each partition of a query.

        Returns:
            The results other than None, in the query's order, and the number of the query's rows.
        """


@runtime_checkable
class FileReader(Protocol):
    """An engine with file systems of its own, such as Hadoop's."""

    def list_files(self, root: str) -> dict[str, int] | None:
        """Return the size of each file below a URL by relative path, or None if the engine lacks that file system."""

    def read_files(self, root: str, paths: Sequence[str], bytes_max: int) -> list[tuple[str, bytes]]:
        """Return the path and the first bytes of a few files."""

    def generate_from_files(
        self,
        name: str,
        root: str,
        paths: Sequence[str],
        task: Callable[[str, bytes], Iterable[pa.RecordBatch]],
        schema: pa.Schema,
    ) -> None:
        """Like `Engine.generate`, with the path and content of each readable file."""


def apply_to_groups(
    batches: Iterable[pa.RecordBatch], task: Callable[[pa.Table], pa.Table]
) -> Iterator[pa.RecordBatch]:
    """Call `task` for each group of rows with the same first column. `batches` is sorted by that column."""
    group: list[pa.RecordBatch] = []
    for batch in batches:
        start = 0
        for run in batch.column(0).value_counts().to_pylist():
            if group and group[0].column(0)[0].as_py() != run["values"]:
                yield from task(pa.Table.from_batches(group)).to_batches()
                group = []
            group.append(batch.slice(start, run["counts"]))
            start += run["counts"]
    if group:
        yield from task(pa.Table.from_batches(group)).to_batches()
