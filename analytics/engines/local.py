"""The engine that runs the audit's SQL on DuckDB, in one process and without Java."""

from __future__ import annotations

import glob
import shutil
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from itertools import chain
from pathlib import Path

import duckdb
import pyarrow as pa

from roamcast.analytics.engines.interface import EngineError, IndexTask, LineWriter, Row, apply_to_groups
from roamcast.analytics.engines.parts import PARTITION, write_part
from roamcast.analytics.engines.staging import Staging
from roamcast.transport.container_limits import memory_limit

MEMORY_LIMITS_MB = (512, 1_000, 2_000, 4_000)
"""The limits at which DuckDB spills to the staging directory. A statement that fails is repeated with the next."""

PYTHON_MB = 400
"""The part of a container's memory that DuckDB must leave to the rest of the process."""

THREADS_MAX = 2
"""Each thread needs its own share of the memory limit."""

FEW_EVENTS = 10_000
"""Below this number, handing work to a second thread takes longer than doing it."""

TINY_EVENTS = 3_000
"""Below this number, only `BASIC_OPTIMIZERS` save more time than they take."""

BASIC_OPTIMIZERS = {"expression_rewriter", "filter_pushdown", "empty_result_pullup", "unused_columns", "cte_inlining"}

COSTLY_OPTIMIZER = "compressed_materialization"
"""It costs more than it saves on these columns."""

BATCH_ROWS = 65_536

SPARK_FUNCTIONS = """
    CREATE MACRO shiftleft(value, bits) AS value << bits;
    CREATE MACRO shiftright(value, bits) AS value >> bits;
    CREATE MACRO get(items, index) AS items[index + 1];
    CREATE MACRO size(items) AS len(items);
    CREATE MACRO sequence(low, high) AS generate_series(low, high);
    CREATE MACRO explode(items) AS unnest(items);
    CREATE MACRO collect_list(value) AS coalesce(list(value) FILTER (WHERE value IS NOT NULL), []);
"""


class LocalEngine:
    """An `Engine` on DuckDB. Close it, or use it as a context manager.

    Args:
        staging: A local directory for data that exceeds the memory limit. The default is the system's temporary one.

    Raises:
        EngineError: The staging directory cannot be created.
    """

    description = "local"
    hash_function = "hash"
    explain: LineWriter | None = None

    def __init__(self, staging: str | None = None) -> None:
        self._staging = Staging(staging or tempfile.gettempdir())
        self._kinds: dict[str, str] = {}
        self._sizes: dict[str, int] = {}
        self._limits = _memory_limits()
        self._database = duckdb.connect(
            config={
                "memory_limit": self._limits[0],
                "disabled_optimizers": COSTLY_OPTIMIZER,
                "temp_directory": str(self._staging.path),
                "preserve_insertion_order": False,
                "autoinstall_known_extensions": False,
                "python_enable_replacements": False,
            }
        )
        # DuckDB's default is the number of cores within a container's limit.
        [(cores,)] = self._database.execute("SELECT current_setting('threads')").fetchall()
        self._threads = min(THREADS_MAX, cores)
        self._database.execute(f"SET threads = {self._threads}; SET enable_progress_bar = false;" + SPARK_FUNCTIONS)
        self._optimizers = {row[0] for row in self._database.execute("FROM duckdb_optimizers()").fetchall()}

    def close(self) -> None:
        """Release the database and remove its files."""
        self._database.close()
        self._staging.close()

    def __enter__(self) -> LocalEngine:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def expect(self, events: int) -> None:
        """See `Engine`."""
        disabled = self._optimizers - BASIC_OPTIMIZERS if events < TINY_EVENTS else {COSTLY_OPTIMIZER}
        with _translated_errors():
            self._database.execute(f"SET threads = {1 if events < FEW_EVENTS else self._threads}")
            self._database.execute(f"SET disabled_optimizers = '{','.join(disabled)}'")

    def labelled(self, step: str) -> AbstractContextManager[None]:
        """See `Engine`. DuckDB has no place to show the name."""
        return nullcontext()

    def together[T](self, calls: Sequence[Callable[[], T]]) -> list[T]:
        """See `Engine`. The calls run in turn, because each query may need all the memory."""
        return [call() for call in calls]

    def keep(self, name: str, sql: str) -> None:
        """See `Engine`."""
        self._sizes[name] = self._create("TABLE", name, sql)[0]["Count"]

    def put(self, name: str, table: pa.Table) -> None:
        """See `Engine`."""
        self._store(name, iter(table.to_batches()), table.schema)

    def size(self, name: str) -> int | None:
        """See `Engine`."""
        return self._sizes.get(name)

    def view(self, name: str, sql: str) -> None:
        """See `Engine`."""
        self._create("VIEW", name, sql)

    def generate(self, name: str, count: int, task: IndexTask, schema: pa.Schema, sizes: Sequence[int] = ()) -> None:
        """See `Engine`."""
        self._store(name, (batch for index in range(count) for batch in task(index)), schema)

    def map_groups(self, name: str, sql: str, task: Callable[[pa.Table], pa.Table], schema: pa.Schema) -> None:
        """See `Engine`."""
        self._store(name, apply_to_groups(self.batches(f"SELECT * FROM ({sql}) ORDER BY 1"), task), schema)

    def rows(self, sql: str) -> list[Row]:
        """See `Engine`."""
        with _translated_errors():
            return self._execute(sql, self._limits)

    def batches(self, sql: str) -> Iterator[pa.RecordBatch]:
        """See `Engine`."""
        with _translated_errors(), self._database.cursor() as cursor:
            yield from cursor.sql(sql).to_arrow_reader(BATCH_ROWS)

    def drop(self, name: str) -> None:
        """See `Engine`."""
        kind, size = self._kinds.pop(name), self._sizes.pop(name, None)
        with _translated_errors():
            self._database.execute(f"DROP {kind} {name}")
        if kind == "VIEW" and size is not None:
            shutil.rmtree(self._staging.path / name, ignore_errors=True)

    def _create(self, kind: str, name: str, sql: str) -> list[Row]:
        with _translated_errors():
            result = self._execute(f"CREATE {kind} {name} AS {sql}", self._limits)
        self._kinds[name] = kind
        return result

    def _execute(self, sql: str, limits: Sequence[str]) -> list[Row]:
        """Run a statement under the first limit, which is in force, or under a later one if it needs more memory."""
        try:
            result = self._database.execute(sql)
            names = [column[0] for column in result.description]
            return [dict(zip(names, values, strict=True)) for values in result.fetchall()]
        except duckdb.OutOfMemoryException:
            if len(limits) == 1:
                raise
        self._database.execute(f"SET memory_limit = '{limits[1]}'")
        try:
            return self._execute(sql, limits[1:])
        finally:
            self._database.execute(f"SET memory_limit = '{limits[0]}'")

    def _store(self, name: str, batches: Iterator[pa.RecordBatch], schema: pa.Schema) -> None:
        """Store a few rows in memory, and more as Parquet files, which DuckDB reads without holding them."""
        first, rows = [], 0
        while rows <= BATCH_ROWS and (batch := next(batches, None)) is not None:
            first.append(batch)
            rows += len(batch)
        if rows <= BATCH_ROWS:
            self._database.register("incoming", pa.Table.from_batches(first, schema).combine_chunks())
            self.keep(name, "SELECT * FROM incoming")
            self._database.unregister("incoming")
            return
        folder = self._staging.path / name
        with _translated_errors():
            self._sizes[name] = write_part(folder, 0, chain(first, batches), as_deltas=True)
        parts = [_query_of_part(path) for path in folder.rglob("*.parquet")]
        self.view(name, " UNION ALL ".join(parts))


def _memory_limits() -> list[str]:
    """Return `MEMORY_LIMITS_MB` as settings, lowered so that DuckDB spills or fails before a container is killed."""
    most = MEMORY_LIMITS_MB[-1]
    if (container := memory_limit()) is not None:
        most = max(container // 10**6 - PYTHON_MB, container // 10**6 // 4)
    return [f"{limit}MB" for limit in sorted({min(limit, most) for limit in MEMORY_LIMITS_MB})]


def _query_of_part(path: Path) -> str:
    """Return the query that reads one file of `write_part`."""
    column, _, value = path.parent.name.partition("=")
    partition = f", {int(value)} AS {PARTITION}" if column == PARTITION else ""
    literal = glob.escape(str(path)).replace("'", "''")
    return f"SELECT *{partition} FROM read_parquet('{literal}', hive_partitioning = false)"


@contextmanager
def _translated_errors() -> Iterator[None]:
    """Translate the errors that an operator can act on."""
    try:
        yield
    except duckdb.OutOfMemoryException as error:
        reason = str(error).splitlines()[0]
        raise EngineError(
            f"the local engine ran out of memory or staging space ({reason}); use --engine spark"
        ) from None
    except (duckdb.IOException, OSError) as error:
        raise EngineError(f"the staging directory cannot be used ({error}); choose another with --staging") from None
    except duckdb.Error as error:
        raise EngineError(f"the local engine failed: {str(error).splitlines()[0]}") from error
    except RuntimeError as error:
        if isinstance(error.__cause__, KeyboardInterrupt | SystemExit):  # a signal handler ran during the query
            raise error.__cause__ from None
        raise
