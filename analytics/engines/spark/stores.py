"""The places where Spark keeps the intermediate tables of a run."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

import pyarrow as pa
import pyarrow.parquet as pq

from roamcast.analytics.engines.interface import EngineError
from roamcast.analytics.engines.parts import PARTITION, write_part
from roamcast.analytics.engines.staging import Staging, run_folder_name
from roamcast.analytics.storage.locations import Location

if TYPE_CHECKING:
    from pyspark.sql import DataFrame, SparkSession
    from pyspark.sql.types import StructType

ArrowTask = Callable[[Iterable[pa.RecordBatch]], Iterator[pa.RecordBatch]]

SPARE = "spare_column"
WRITING: dict[str, Any] = {"parquet.block.size": 16 << 20, "parquet.enable.dictionary": False, "compression": "lz4_raw"}
"""Unlike LZ4, Snappy needs a native library, which Java cannot load from a temporary folder that is `noexec`."""
READING = {"__globPaths__": False, "ignoreMissingFiles": False, "ignoreCorruptFiles": False}


class StoredTable(NamedTuple):
    """A computed table."""

    frame: DataFrame
    rows: int


class Store(Protocol):
    """Named tables that last for one run."""

    def save(self, name: str, frame: DataFrame) -> StoredTable:
        """Compute and store `frame`."""

    def save_mapped(self, name: str, frame: DataFrame, task: ArrowTask, schema: str) -> StoredTable:
        """Like `save`, with what `task` makes of each partition."""

    def remove(self, name: str) -> None:
        """Free the space of a table, if there is one of that name."""


class ParquetStore:
    """A `Store` of Parquet files in a directory that all executors reach. Raises EngineError."""

    def __init__(self, session: SparkSession, parent: Location) -> None:
        self._session = session
        self._local = None if parent.local_path is None else Staging(parent.local_path)
        self._url = f"file:{self._local.path}" if self._local else f"{parent.url.rstrip('/')}/{run_folder_name()}"

    def save(self, name: str, frame: DataFrame) -> StoredTable:
        """See `Store`."""
        from pyspark.sql import Observation, functions

        written = Observation()
        writer = frame.observe(written, functions.expr("count(*) AS rows")).write.options(**WRITING).mode("overwrite")
        (writer.partitionBy(PARTITION) if frame.columns[-1] == PARTITION else writer).parquet(f"{self._url}/{name}")
        return self._read(name, frame.schema, written.get["rows"])

    def save_mapped(self, name: str, frame: DataFrame, task: ArrowTask, schema: str) -> StoredTable:
        """See `Store`. In a local directory the tasks write the files, so no row passes through the JVM."""
        if self._local is None:
            return self.save(name, frame.mapInArrow(task, schema))
        folder = self._local.path / name
        folder.mkdir()

        def write(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
            from pyspark import TaskContext

            context = TaskContext.get()
            assert context is not None
            if not os.access(folder, os.W_OK):
                raise _not_shared(folder)
            yield pa.RecordBatch.from_pydict({"rows": [write_part(folder, context.partitionId(), task(batches))]})

        return self._read(name, schema, sum(row[0] for row in frame.mapInArrow(write, "rows long").collect()))

    def _read(self, name: str, schema: StructType | str, rows: int) -> StoredTable:
        if self._local:  # Spark does not notice that an executor has written to a disk of its own
            folder = self._local.path / name
            files = (*folder.glob("part-*"), *folder.glob(f"{PARTITION}=*/part-*"))
            if sum(pq.read_metadata(path).num_rows for path in files) != rows:
                raise _not_shared(folder)
        return StoredTable(self._session.read.schema(schema).options(**READING).parquet(f"{self._url}/{name}"), rows)

    def remove(self, name: str) -> None:
        """See `Store`. Remote tables stay until `close`."""
        if self._local:
            shutil.rmtree(self._local.path / name, ignore_errors=True)

    def close(self) -> None:
        """Remove all tables. Spark cannot delete a remote folder, but it can replace it with an empty one."""
        if self._local:
            self._local.close()
            return
        with suppress(Exception):  # Spark may have ended, and that is reported elsewhere
            self._session.range(0).write.parquet(self._url, "overwrite")


def _not_shared(table: Path) -> EngineError:
    return EngineError(
        f"{table.parents[1]}: not every executor can write to this staging directory; "
        "give --staging a Hadoop URL, or a path that all machines mount and use as the same user"
    )


class ExecutorStore:
    """A `Store` in the executors' own memory and disks, which needs no shared storage.

    Without `has_jvm`, Spark frees a table once its frame is unreferenced.
    """

    def __init__(self, has_jvm: bool) -> None:
        self._has_jvm = has_jvm
        self._blocks: dict[str, Any] = {}

    def save(self, name: str, frame: DataFrame) -> StoredTable:
        """See `Store`."""
        # A checkpoint's constraints can name columns that it lacks, on which the optimiser fails if a union reads it
        # directly. The spare column forces a projection in between, which discards them.
        # The aliases give the columns new identities, without which a join with the table's own source may not resolve.
        padded = frame.selectExpr(*(f"`{column}` AS `{column}`" for column in frame.columns), f"0 AS {SPARE}")
        checkpoint = padded.localCheckpoint(eager=not self._has_jvm)
        kept = checkpoint.drop(SPARE)
        if not self._has_jvm:
            return StoredTable(kept, kept.count())
        self._blocks[name] = checkpoint._jdf.queryExecution().logical().rdd()
        try:
            return StoredTable(kept, self._blocks[name].count())
        except BaseException:
            self.remove(name)
            raise

    def save_mapped(self, name: str, frame: DataFrame, task: ArrowTask, schema: str) -> StoredTable:
        """See `Store`."""
        return self.save(name, frame.mapInArrow(task, schema))

    def remove(self, name: str) -> None:
        """See `Store`."""
        if (blocks := self._blocks.pop(name, None)) is not None:
            with suppress(Exception):  # Spark may have ended, and that is reported elsewhere
                blocks.context().unpersistRDD(blocks.id(), False)  # `unpersist` would log a warning for each table
