"""The engine that runs the audit's SQL on Spark. It needs only the DataFrame API, so Spark Connect works too."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, suppress
from typing import TYPE_CHECKING

import pyarrow as pa

from roamcast.analytics.engines.interface import (
    EngineError,
    IndexTask,
    LineWriter,
    PartitionTask,
    Row,
    apply_to_groups,
)
from roamcast.analytics.engines.spark import tuning
from roamcast.analytics.engines.spark.jobs import Jobs
from roamcast.analytics.engines.spark.session import engine_errors, reason, start
from roamcast.analytics.engines.spark.settings import Settings, configured, private_copy
from roamcast.analytics.engines.spark.stores import ArrowTask, ExecutorStore, ParquetStore, Store, StoredTable
from roamcast.analytics.storage.locations import Location
from roamcast.transport.url_secrets import redact_urls

if TYPE_CHECKING:
    from pyspark.sql import DataFrame, SparkSession

FILE_BYTES_MAX = 128 << 20
"""The largest file that is read through the JVM. Stations end a segment at half of that."""

FILE_OPTIONS = {
    "recursiveFileLookup": "true",
    "__globPaths__": "false",
    "ignoredPathSegmentRegex": r"^\.",  # by default, names with _ are hidden too
    "ignoreCorruptFiles": "false",  # a file that cannot be read is not missing
    "ignoreMissingFiles": "true",
}
READING = {
    "spark.sql.files.openCostInBytes": str(128 << 10),
    "spark.sql.execution.arrow.maxRecordsPerBatch": "1",
}
DIALECT = {
    # All kinds of events share their columns, and Spark may evaluate a condition before it has selected the kind. An
    # overflow in the row of another kind must not be an error.
    "spark.sql.ansi.enabled": "false",
    "spark.sql.ansi.enforceReservedKeywords": "false",
    "spark.sql.crossJoin.enabled": "true",
    "spark.sql.groupByAliases": "true",
    "spark.sql.groupByOrdinal": "true",
    "spark.sql.lateralColumnAlias.enableImplicitResolution": "true",
    "spark.sql.orderByOrdinal": "true",
    "spark.sql.parser.escapedStringLiterals": "false",
    "spark.sql.parser.quotedRegexColumnNames": "false",
}
"""The settings for the meaning of SQL text, which the owner of a session may have changed."""

NO_FILE_SYSTEM = ("No FileSystem for scheme", "ClassNotFoundException", "UnsupportedFileSystemException")

_DDL = {pa.int32(): "int", pa.int64(): "long", pa.bool_(): "boolean", pa.string(): "string"}
_DDL |= {pa.list_(pa.int64()): "array<long>"}


class SparkEngine:
    """An `Engine`, `Cluster` and `FileReader` on a Spark session. Close it, or use it as a context manager.

    Args:
        session: The session. Its settings and views are left as they were.
        staging: A directory for intermediate tables, which all executors reach under this path or Hadoop URL. With
            None they stay on the executors' own disks, and the loss of an executor fails the run.
        shares_frames: Whether the caller will use the result of `frame`. The engine then works in `session` itself,
            and leaves it to Spark to free the tables.
        scratch: The default for `staging` if the tasks run on this machine.

    Raises:
        EngineError: Spark is too old, or the staging directory cannot be created.
    """

    hash_function = "xxhash64"
    explain: LineWriter | None = None

    def __init__(
        self,
        session: SparkSession,
        staging: str | None = None,
        *,
        shares_frames: bool = False,
        scratch: str | None = None,
    ) -> None:
        if session.version.startswith("3."):
            raise EngineError(f"Spark {session.version} is too old; use Spark 4, or the local engine")
        self.session = session
        copy = private_copy(session)
        self._is_private = copy is not None and not shares_frames
        self._session = copy if copy and self._is_private else session
        self._context = session.sparkContext if copy else None
        self._is_local = bool(self._context and re.fullmatch(r"local(\[.*)?", str(self._context.master)))
        self._frames: dict[str, DataFrame] = {}
        self._sizes: dict[str, int] = {}
        self._events = tuning.MANY_EVENTS
        self._settings = Settings(self._session)
        self._executors = ExecutorStore(self._is_private)
        self._staging: ParquetStore | None = None
        with ExitStack() as resources:
            if staging := staging or (scratch if self._is_local else None):
                self._staging = ParquetStore(self._session, Location(staging))
                resources.callback(self._staging.close)
            self._jobs = Jobs(self._session, has_jvm=copy is not None)
            for close in (self._settings.restore, self._drop_all, self._jobs.close):
                resources.callback(close)
            self._settings.suggest(tuning.EVERYWHERE)
            self._settings.override(DIALECT | {tuning.CONSTRAINTS: "false"})
            self._resources = resources.pop_all()

    @classmethod
    def started(
        cls,
        scratch: str,
        *,
        master: str | None = None,
        staging: str | None = None,
        conf: Mapping[str, str] | None = None,
        events: int | None = None,
    ) -> SparkEngine:
        """Start a session that ends with the engine, or use the active one.

        Args:
            scratch: A local directory for Spark's own files. With a local master it is also the default for `staging`.
            master: None for the one from spark-submit, the environment or Spark's settings, else a local one.
            staging: See the class.
            conf: Settings of Spark.
            events: About how many events there are to audit, which decides the options of a local JVM.

        Raises:
            EngineError: Java or pyspark is missing, or Spark does not start.
        """
        with ExitStack() as resources:
            session = resources.enter_context(start(master, conf or {}, scratch, events))
            engine = cls(session, staging, scratch=scratch)
            resources.callback(engine._resources.close)
            engine._resources = resources.pop_all()
        return engine

    @property
    def description(self) -> str:
        """See `Engine`."""
        return f"spark {self.session.version}"

    def close(self) -> None:
        """Remove the intermediate tables, and stop the session if `started` has started it."""
        self._resources.close()

    def frame(self, name: str) -> DataFrame:
        """Return a relation. With `shares_frames` and without a staging directory, it stays readable after `close`."""
        return self._frames[name]

    def __enter__(self) -> SparkEngine:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    # ---- Engine ----

    def expect(self, events: int) -> None:
        """See `Engine`. What the session's owner has set stays as it is."""
        self._events = events
        with engine_errors("Spark failed"):
            self._settings.suggest((tuning.for_size if self._is_private else tuning.partitions)(events, self._cores()))

    def labelled(self, step: str) -> AbstractContextManager[None]:
        """See `Engine`."""
        return self._jobs.labelled(step)

    def together[T](self, calls: Sequence[Callable[[], T]]) -> list[T]:
        """See `Engine`."""
        return self._jobs.together(calls)

    def keep(self, name: str, sql: str) -> None:
        """See `Engine`."""
        with engine_errors("Spark failed"):
            self._keep_stored(name, self._store().save(name, self._session.sql(sql)))

    def put(self, name: str, table: pa.Table) -> None:
        """See `Engine`."""
        with engine_errors("Spark failed"):
            # Spark Connect takes no empty Arrow table.
            is_accepted = len(table) > 0 or self._context is not None
            if is_accepted and len(table) <= tuning.SMALL_ROWS:
                self._register(name, self._session.createDataFrame(table.combine_chunks()), len(table))
                if self._is_private:  # `createDataFrame` makes its session the active one, which must be the caller's
                    self.session.createDataFrame(table.slice(0, 0))
                return
        self.generate(name, 1, lambda _: table.to_batches(), table.schema)

    def size(self, name: str) -> int | None:
        """See `Engine`."""
        return self._sizes.get(name)

    def view(self, name: str, sql: str) -> None:
        """See `Engine`."""
        with engine_errors("Spark failed"):
            frame = self._session.sql(sql)
            # A column that passes through a WITH clause keeps its identity, and Spark may then fail to resolve a join
            # with another reader of the same table. Renaming gives the columns new identities.
            self._register(name, frame.toDF(*frame.columns) if "WITH " in sql else frame, None)

    def generate(self, name: str, count: int, task: IndexTask, schema: pa.Schema, sizes: Sequence[int] = ()) -> None:
        """See `Engine`."""

        def run(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
            for batch in batches:
                for number in batch.column(0).to_pylist():
                    for index in assigned[number]:
                        yield from task(index)

        with engine_errors("reading failed"):
            assigned = tuning.files_per_task(sizes or [tuning.TASK_BYTES[0]] * count, self._cores())
            self._keep_mapped(name, self._session.range(0, len(assigned), 1, len(assigned)), run, schema)

    def map_groups(self, name: str, sql: str, task: Callable[[pa.Table], pa.Table], schema: pa.Schema) -> None:
        """See `Engine`."""
        with engine_errors("Spark failed"):
            frame = self._session.sql(sql)
            grouped = frame.repartition(frame.columns[0]).sortWithinPartitions(frame.columns[0])
            self._keep_mapped(name, grouped, lambda batches: apply_to_groups(batches, task), schema)

    def rows(self, sql: str) -> list[Row]:
        """See `Engine`."""
        with engine_errors("Spark failed"):
            return [row.asDict() for row in self._session.sql(sql).collect()]

    def batches(self, sql: str) -> Iterator[pa.RecordBatch]:
        """See `Engine`. The driver holds two compressed partitions at a time."""
        with engine_errors("Spark failed"):
            frame = self._session.sql(sql)
            if (few := self._few_rows(frame)) is not None:
                yield from few
                return
            for row in frame.mapInArrow(_serialize_batches, "batch binary").toLocalIterator(
                prefetchPartitions=self._is_private
            ):
                yield from pa.ipc.open_stream(pa.py_buffer(row[0]))

    def drop(self, name: str) -> None:
        """See `Engine`."""
        self._frames.pop(name, None)
        self._sizes.pop(name, None)
        with suppress(Exception):  # Spark may have ended, and that is reported elsewhere
            self._session.catalog.dropTempView(name)
        self._executors.remove(name)
        if self._staging is not None:
            self._staging.remove(name)

    # ---- Cluster ----

    def in_tasks(self, sql: str, task: PartitionTask) -> tuple[list[str], int]:
        """See `Cluster`. On a small night, a few rows are one partition, for which the driver makes the call."""

        def run(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
            sizes = []

            def count(batch: pa.RecordBatch) -> pa.RecordBatch:
                sizes.append(len(batch))
                return batch

            result = task(counted := map(count, batches))
            deque(counted, maxlen=0)  # Spark cannot reuse a worker that leaves rows unread
            yield pa.RecordBatch.from_pydict({"result": pa.array([result], pa.string()), "rows": [sum(sizes)]})

        with engine_errors("Spark failed"):
            frame = self._session.sql(sql)
            few = self._few_rows(frame)
            done = frame.mapInArrow(run, "result string, rows long").collect() if few is None else []
        if few is not None:
            done = next(run(few)).to_pylist()
        return [row["result"] for row in done if row["result"] is not None], sum(row["rows"] for row in done)

    # ---- FileReader ----

    def list_files(self, root: str) -> dict[str, int] | None:
        """See `FileReader`."""
        try:
            with self.labelled("listing the logs"):
                files = self._files(root).select("path", "length").collect()
        except Exception as error:
            if any(text in str(error) for text in NO_FILE_SYSTEM):
                return None
            problem = "no such directory" if "PATH_NOT_FOUND" in str(error) else f"cannot be listed ({reason(error)})"
            raise EngineError(f"{redact_urls(root)}: {problem}") from None
        return {_relative(url, root): length for url, length in files}

    def read_files(self, root: str, paths: Sequence[str], bytes_max: int) -> list[tuple[str, bytes]]:
        """See `FileReader`."""
        if not paths:
            return []
        with engine_errors("reading failed"), self.labelled("reading the keys"):
            files = self._files([f"{root}/{path}" for path in paths])
            rows = files.selectExpr("path", f"substring(content, 1, {bytes_max})").collect()
        return [(_relative(url, root), bytes(content)) for url, content in rows]

    def generate_from_files(
        self,
        name: str,
        root: str,
        paths: Sequence[str],
        task: Callable[[str, bytes], Iterable[pa.RecordBatch]],
        schema: pa.Schema,
    ) -> None:
        """See `FileReader`."""

        def run(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
            for batch in batches:
                for url, content in zip(*(column.to_pylist() for column in batch.columns), strict=True):
                    yield from task(_relative(url, root), content)

        with engine_errors("reading failed"), configured(self._session, READING):
            files = self._files([f"{root}/{path}" for path in paths]).where(f"length <= {FILE_BYTES_MAX}")
            self._keep_mapped(name, files.select("path", "content"), run, schema)

    def _files(self, urls: str | list[str]) -> DataFrame:
        return self._session.read.format("binaryFile").options(**FILE_OPTIONS).load(urls)

    def _few_rows(self, frame: DataFrame) -> list[pa.RecordBatch] | None:
        """Return a frame's rows if both they and the night are small, and otherwise None."""
        return _collect_if_few(frame) if self._is_private and self._events < tuning.SMALL_ROWS else None

    # ---- where tables are kept ----

    def _cores(self) -> int:
        cores = self._context.defaultParallelism if self._context else 0
        return cores if self._is_local else max(cores, tuning.CLUSTER_CORES_MIN)

    def _store(self, files_from: int = tuning.MANY_EVENTS) -> Store:
        """Return the place for a table. One machine cannot lose an executor, so it uses files only to save memory."""
        is_cheaper = self._is_local and self._events < files_from
        return self._executors if self._staging is None or is_cheaper else self._staging

    def _keep_mapped(self, name: str, frame: DataFrame, task: ArrowTask, schema: pa.Schema) -> None:
        self._keep_stored(name, self._store(tuning.FEW_EVENTS).save_mapped(name, frame, task, ddl(schema)))

    def _keep_stored(self, name: str, stored: StoredTable) -> None:
        # Spark drops the parts of a plan that read a table which it knows to be empty.
        self._register(name, stored.frame if stored.rows else stored.frame.limit(0), stored.rows)

    def _register(self, name: str, frame: DataFrame, rows: int | None) -> None:
        self._frames[name] = frame
        frame.createOrReplaceTempView(name)
        if rows is not None:
            self._sizes[name] = rows

    def _drop_all(self) -> None:
        for name in list(self._frames):
            self.drop(name)


def ddl(schema: pa.Schema) -> str:
    """Return an Arrow schema in Spark's notation."""
    return ", ".join(f"`{field.name}` {_DDL[field.type]}" for field in schema)


def _relative(url: str, root: str) -> str:
    """Return the path of a file below `root`. Hadoop may spell the scheme and authority differently."""
    folder = "/" + root.partition("://")[2].partition("/")[2].strip("/")
    path = "/" + url.partition("://")[2].partition("/")[2] if "://" in url else url.partition(":")[2]
    return path.removeprefix(folder).lstrip("/")


def _collect_if_few(frame: DataFrame) -> list[pa.RecordBatch] | None:
    """Return the rows of a frame without starting a Python task, or None if they are many."""
    from pyspark.sql.pandas.types import to_arrow_type

    rows = frame.take(tuning.SMALL_ROWS + 1)
    if not 0 < len(rows) <= tuning.SMALL_ROWS:
        return None if rows else []
    columns = zip(zip(*rows, strict=True), frame.schema, strict=True)
    return [
        pa.record_batch([pa.array(values, to_arrow_type(each.dataType)) for values, each in columns], frame.columns)
    ]


def _serialize_batches(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    """Turn each batch into one row of bytes, so that the driver need not convert its values one by one."""
    for batch in batches:
        sink = pa.BufferOutputStream()
        with pa.ipc.new_stream(sink, batch.schema, options=pa.ipc.IpcWriteOptions(compression="zstd")) as writer:
            writer.write_batch(batch)
        yield pa.RecordBatch.from_pydict({"batch": [sink.getvalue().to_pybytes()]})
