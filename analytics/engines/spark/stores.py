"""The places where Spark keeps the intermediate tables of a run."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Protocol

import pyarrow as pa

from roamcast.analytics.engines.parts import PARTITION, write_part
from roamcast.analytics.engines.staging import Staging, run_folder_name
from roamcast.analytics.storage.locations import Location

if TYPE_CHECKING:
    from pyspark.sql import DataFrame, SparkSession
    from pyspark.sql.types import StructType

ArrowTask = Callable[[Iterable[pa.RecordBatch]], Iterator[pa.RecordBatch]]

WRITING = {"parquet.block.size": 16 << 20, "parquet.enable.dictionary": False}


class Store(Protocol):
    """Named tables that last for one run."""

    def save(self, name: str, frame: DataFrame) -> DataFrame:
        """Compute `frame`, and return a frame that reads the result."""

    def save_mapped(self, name: str, frame: DataFrame, task: ArrowTask, schema: str) -> DataFrame:
        """Like `save`, with what `task` makes of each partition."""

    def remove(self, name: str) -> None:
        """Free the space of a table, if there is one of that name."""

    def close(self) -> None:
        """Free the space of all tables."""


def open_store(session: SparkSession, staging: str | None) -> Store:
    """Return a store in the directory `staging`, or on the executors. Raises EngineError."""
    return ExecutorStore() if staging is None else ParquetStore(session, Location(staging))


class ParquetStore:
    """A `Store` of Parquet files in a directory that all executors reach."""

    def __init__(self, session: SparkSession, parent: Location) -> None:
        self._session = session
        self._local = None if parent.local_path is None else Staging(parent.local_path)
        self._url = f"file:{self._local.path}" if self._local else f"{parent.url.rstrip('/')}/{run_folder_name()}"

    def save(self, name: str, frame: DataFrame) -> DataFrame:
        """See `Store`."""
        writer = frame.write.options(**WRITING)
        (writer.partitionBy(PARTITION) if frame.columns[-1] == PARTITION else writer).parquet(f"{self._url}/{name}")
        return self._read(name, frame.schema)

    def save_mapped(self, name: str, frame: DataFrame, task: ArrowTask, schema: str) -> DataFrame:
        """See `Store`. In a local directory the tasks write the files, so no row passes through the JVM."""
        if self._local is None:
            return self.save(name, frame.mapInArrow(task, schema))
        folder = self._local.path / name
        folder.mkdir()

        def write(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
            from pyspark import TaskContext

            context = TaskContext.get()
            assert context is not None
            write_part(folder, context.partitionId(), task(batches))
            yield from ()

        frame.mapInArrow(write, "nothing int").collect()
        return self._read(name, schema)

    def _read(self, name: str, schema: StructType | str) -> DataFrame:
        return self._session.read.schema(schema).option("__globPaths__", "false").parquet(f"{self._url}/{name}")

    def remove(self, name: str) -> None:
        """See `Store`. Remote tables stay until `close`."""
        if self._local:
            shutil.rmtree(self._local.path / name, ignore_errors=True)

    def close(self) -> None:
        """See `Store`. Spark cannot delete a remote folder, but it can replace it with an empty one."""
        if self._local:
            self._local.close()
            return
        with suppress(Exception):  # Spark may have ended, and that is reported elsewhere
            self._session.range(0).write.parquet(self._url, "overwrite")


def in_driver(frame: DataFrame, rows_max: int) -> DataFrame | None:
    """Compute a frame into the driver's JVM, or return None if it has more rows. Spark Connect cannot do that.

    Spark filters such a table while it plans a query, and drops the parts of a plan that read an empty one. Most probes
    and checks then need no job.
    """
    from pyspark.sql import DataFrame

    rows = frame.limit(rows_max + 1)._jdf.collectAsList()
    if rows.size() > rows_max:
        return None
    session = frame.sparkSession
    return DataFrame(session._jsparkSession.createDataFrame(rows, frame._jdf.schema()), session)


class ExecutorStore:
    """A `Store` on the executors' own disks, which needs no shared storage. Spark frees what is unreferenced."""

    def save(self, name: str, frame: DataFrame) -> DataFrame:
        """See `Store`."""
        # Renaming gives the columns new identities. Spark 3.5 confuses them with those of the source tables otherwise.
        return frame.toDF(*frame.columns).localCheckpoint()

    def save_mapped(self, name: str, frame: DataFrame, task: ArrowTask, schema: str) -> DataFrame:
        """See `Store`."""
        return self.save(name, frame.mapInArrow(task, schema))

    def remove(self, name: str) -> None:
        """See `Store`."""

    def close(self) -> None:
        """See `Store`."""
