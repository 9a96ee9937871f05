"""The engine that runs the audit's SQL on Spark. It uses only the DataFrame API, so Spark Connect works too."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from typing import TYPE_CHECKING

import pyarrow as pa

from roamcast.analytics.engines.interface import EngineError, PartitionTask, Row, apply_to_groups
from roamcast.analytics.engines.spark import tuning
from roamcast.analytics.engines.spark.session import failing, reason, start
from roamcast.analytics.engines.spark.stores import ArrowTask, Store, in_driver, open_store
from roamcast.transport.url_secrets import shown

if TYPE_CHECKING:
    from pyspark.sql import DataFrame, SparkSession

FILE_BYTES_MAX = 128 << 20
"""The largest file that is read through the JVM. Stations end a segment at half of that."""

FILES_PER_TASK = 16
TASKS_MIN = 8
"""Unless there are fewer files."""

READING = {
    "spark.sql.files.ignoreCorruptFiles": "false",  # a file that cannot be read is not missing
    "spark.sql.files.ignoreMissingFiles": "true",
    "spark.sql.files.openCostInBytes": str(128 << 10),
    "spark.sql.execution.arrow.maxRecordsPerBatch": "1",
}
NO_FILE_SYSTEM = ("No FileSystem for scheme", "ClassNotFoundException", "UnsupportedFileSystemException")

_DDL = {pa.int32(): "int", pa.int64(): "long", pa.bool_(): "boolean", pa.string(): "string"}
_DDL |= {pa.list_(pa.int64()): "array<long>"}


class SparkEngine:
    """An `Engine`, `Cluster` and `FileReader` on a Spark session. Close it, or use it as a context manager.

    Args:
        session: The session. Its settings and views are left as they were.
        staging: A directory for intermediate tables, which all executors reach under this path or Hadoop URL. With
            None they stay on the executors' own disks, and the loss of an executor fails the run.

    Raises:
        EngineError: The staging directory cannot be created.
    """

    hash_function = "xxhash64"

    def __init__(self, session: SparkSession, staging: str | None = None) -> None:
        self.session = session
        self._resources = ExitStack()
        self._store: Store = open_store(session, staging)
        self._frames: dict[str, DataFrame] = {}
        self._tunable: set[str] = set()
        self._is_small = False
        self._resources.callback(self._store.close)
        self._resources.callback(self._drop_all)
        with failing("Spark failed"):
            self._resources.enter_context(self._configured({tuning.CONSTRAINTS: "false"}))

    @classmethod
    def started(
        cls,
        scratch: str,
        *,
        master: str | None = None,
        staging: str | None = None,
        conf: Mapping[str, str] | None = None,
    ) -> SparkEngine:
        """Start a session that ends with the engine, or use the active one.

        Args:
            scratch: A local directory for Spark's own files. With a local master it is also the default for `staging`.
            master: None for the one from spark-submit, the environment or Spark's settings, else a local one.
            staging: See the class.
            conf: Settings of Spark.

        Raises:
            EngineError: Java or pyspark is missing, or Spark does not start.
        """
        with ExitStack() as resources:
            session, is_local, is_borrowed = resources.enter_context(start(master, conf or {}, scratch))
            engine = cls(session, staging or (scratch if is_local else None))
            resources.callback(engine._resources.close)
            if is_local and not is_borrowed:
                engine._tunable = {name for name in tuning.for_size(0, 1) if session.conf.get(name, None) is None}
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
        """Return a relation. Without a staging directory, it stays readable after `close`."""
        return self._frames[name]

    def __enter__(self) -> SparkEngine:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    # ---- Engine ----

    def expect(self, events: int) -> None:
        """See `Engine`. Only a local session from `started` is adjusted, and not in what its user has set."""
        if not self._tunable:
            return
        self._is_small = events < tuning.SMALL_ROWS
        with failing("Spark failed"):
            settings = tuning.for_size(events, self.session.sparkContext.defaultParallelism)
            for name in self._tunable:
                self.session.conf.set(name, settings[name])

    def keep(self, name: str, sql: str) -> None:
        """See `Engine`."""
        with failing("Spark failed"):
            frame = self.session.sql(sql)
            kept = in_driver(frame, tuning.SMALL_ROWS) if self._is_small else None
            self._register(name, self._store.save(name, frame) if kept is None else kept)

    def view(self, name: str, sql: str) -> None:
        """See `Engine`."""
        with failing("Spark failed"):
            self._register(name, self.session.sql(sql))

    def generate(
        self, name: str, count: int, task: Callable[[int], Iterable[pa.RecordBatch]], schema: pa.Schema
    ) -> None:
        """See `Engine`."""

        def run(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
            for batch in batches:
                for index in batch.column(0).to_pylist():
                    yield from task(index)

        tasks = max(1, min(count, TASKS_MIN), count // FILES_PER_TASK)
        with failing("reading failed"):
            self._keep_mapped(name, self.session.range(0, count, 1, tasks), run, schema)

    def map_groups(self, name: str, sql: str, task: Callable[[pa.Table], pa.Table], schema: pa.Schema) -> None:
        """See `Engine`."""
        with failing("Spark failed"):
            frame = self.session.sql(sql)
            grouped = frame.repartition(frame.columns[0]).sortWithinPartitions(frame.columns[0])
            self._keep_mapped(name, grouped, lambda batches: apply_to_groups(batches, task), schema)

    def rows(self, sql: str) -> list[Row]:
        """See `Engine`."""
        with failing("Spark failed"):
            return [row.asDict() for row in self.session.sql(sql).collect()]

    def batches(self, sql: str) -> Iterator[pa.RecordBatch]:
        """See `Engine`. The driver holds one compressed partition at a time."""
        with failing("Spark failed"):
            for row in self.session.sql(sql).mapInArrow(_packed, "batch binary").toLocalIterator():
                yield from pa.ipc.open_stream(pa.py_buffer(row[0]))

    def drop(self, name: str) -> None:
        """See `Engine`."""
        self._frames.pop(name, None)
        with suppress(Exception):  # Spark may have ended, and that is reported elsewhere
            self.session.catalog.dropTempView(name)
            self._store.remove(name)

    # ---- Cluster ----

    def in_tasks(self, sql: str, task: PartitionTask) -> list[str]:
        """See `Cluster`."""

        def run(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
            result = task(batches)
            deque(batches, maxlen=0)  # Spark cannot reuse a worker that leaves rows unread
            if result is not None:
                yield pa.record_batch({"result": [result]})

        with failing("Spark failed"):
            return [row[0] for row in self.session.sql(sql).mapInArrow(run, "result string").collect()]

    # ---- FileReader ----

    def list_files(self, root: str) -> list[str] | None:
        """See `FileReader`."""
        try:
            urls = [row[0] for row in self._files(root).select("path").collect()]
        except Exception as error:
            if any(text in str(error) for text in NO_FILE_SYSTEM):
                return None
            problem = "no such directory" if "PATH_NOT_FOUND" in str(error) else f"cannot be listed ({reason(error)})"
            raise EngineError(f"{shown(root)}: {problem}") from None
        return [_relative(url, root) for url in urls]

    def read_files(self, root: str, paths: Sequence[str], bytes_max: int) -> list[tuple[str, bytes]]:
        """See `FileReader`."""
        if not paths:
            return []
        with failing("reading failed"), self._configured(READING):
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

        with failing("reading failed"), self._configured(READING):
            files = self._files([f"{root}/{path}" for path in paths]).where(f"length <= {FILE_BYTES_MAX}")
            self._keep_mapped(name, files.select("path", "content"), run, schema)

    def _files(self, urls: str | list[str]) -> DataFrame:
        reader = self.session.read.format("binaryFile").options(recursiveFileLookup="true", __globPaths__="false")
        return reader.option("ignoredPathSegmentRegex", r"^\.").load(urls)  # by default, names with _ are hidden too

    def _keep_mapped(self, name: str, frame: DataFrame, task: ArrowTask, schema: pa.Schema) -> None:
        self._register(name, self._store.save_mapped(name, frame, task, ddl(schema)))

    def _register(self, name: str, frame: DataFrame) -> None:
        frame.createOrReplaceTempView(name)
        self._frames[name] = frame

    def _drop_all(self) -> None:
        for name in list(self._frames):
            self.drop(name)

    @contextmanager
    def _configured(self, settings: Mapping[str, str]) -> Iterator[None]:
        """Change settings of the session for a while. One that was not set is unset afterwards."""
        conf = self.session.conf
        before = {name: conf.get(name, None) for name in settings}
        try:
            for name, value in settings.items():
                conf.set(name, value)
            yield
        finally:
            with suppress(Exception):  # the JVM may have died
                for name, old in before.items():
                    if old is None:
                        conf.unset(name)
                    else:
                        conf.set(name, old)


def ddl(schema: pa.Schema) -> str:
    """Return an Arrow schema in Spark's notation."""
    return ", ".join(f"`{field.name}` {_DDL[field.type]}" for field in schema)


def _relative(url: str, root: str) -> str:
    """Return the path of a file below `root`. Hadoop may spell the scheme and authority differently."""
    folder = "/" + root.partition("://")[2].partition("/")[2].strip("/")
    path = "/" + url.partition("://")[2].partition("/")[2] if "://" in url else url.partition(":")[2]
    return path.removeprefix(folder).lstrip("/")


def _packed(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    """Turn each batch into one row of bytes, so that the driver need not convert its values one by one."""
    for batch in batches:
        sink = pa.BufferOutputStream()
        with pa.ipc.new_stream(sink, batch.schema, options=pa.ipc.IpcWriteOptions(compression="zstd")) as writer:
            writer.write_batch(batch)
        yield pa.record_batch({"batch": [sink.getvalue().to_pybytes()]})
