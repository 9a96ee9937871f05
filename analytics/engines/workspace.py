"""The relations of one audit run on an engine. Each is computed when a query first refers to it."""

from __future__ import annotations

import re
import secrets
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from typing import Any

import pyarrow as pa

from roamcast.analytics.engines.interface import Cluster, Engine, LineWriter, PartitionTask, Row, silent
from roamcast.analytics.engines.stages import stage_of
from roamcast.analytics.engines.steps import Step, all_steps, macros
from roamcast.transport.plurals import counted

GroupTask = tuple[Callable[[pa.Table], pa.Table], pa.Schema]
"""The function of a `groups` step, and the schema of its result."""

_REFERENCE = re.compile(r"\$\{(\w+)\}")


def ref(name: str) -> str:
    """Return what stands for a relation in a query. The workspace computes the relation before it runs the query."""
    return "${" + name + "}"


@dataclass(frozen=True)
class Phase:
    """The base of the objects whose fields the templates use by name."""

    def variables(self) -> dict[str, Any]:
        """Return the templates' variables."""
        return dict(vars(self))


@dataclass
class StepRun:
    """One statement that an engine runs. Its time does not include that of the stored tables that it reads."""

    title: str
    sql: str
    """Empty if Python produces the rows."""
    rows: int | None = None
    """None for a view."""
    begun: float = field(default_factory=time.monotonic)

    def text(self) -> str:
        """Describe the statement, which has just ended."""
        rows = "" if self.rows is None else f"{counted(self.rows, 'row')}, "
        sql = re.sub(r"\s*\n", "\n", self.sql.strip())
        return f"-- {self.title}: {rows}{time.monotonic() - self.begun:.2f} s\n" + (f"{sql};\n" if sql else "")


class Workspace:
    """Runs the steps of the SQL files (see steps.py).

    Relations have a unique prefix on the engine, so a run disturbs neither another run nor a caller's own views.
    The calls of `Engine.together` may ask for results at once. Inputs and phases change only between such calls.
    """

    def __init__(self, engine: Engine, progress: LineWriter = silent) -> None:
        self.engine = engine
        self.progress = progress
        self.group_tasks: dict[str, GroupTask] = {}
        self._prefix = f"audit_{secrets.token_hex(4)}_"
        self._steps = {step.name: step for step in all_steps() if step.kind != "check"}
        self._relations: dict[str, str] = {}
        self._deferred: dict[str, Callable[[str], None]] = {}
        self._sizes: dict[str, int] = {}
        self._any_results: dict[tuple[str, str], bool] = {}
        self._locks: dict[object, threading.RLock] = {}
        self._variables: dict[str, Any] = {"ref": ref, "any": self.any, "count": self.count, "vector": self._vector}
        self._scope: dict[str, Any] | None = None

    def enter(self, phase: Phase) -> None:
        """Make a phase's variables available to the steps that have not run yet."""
        self._variables |= phase.variables()
        self._scope = None

    def close(self) -> None:
        """Drop all relations."""
        while self._relations:
            self.engine.drop(self._relations.popitem()[1])

    def discard(self, *names: str) -> None:
        """Drop some relations, so that they are computed again when a query refers to them."""
        for name in names:
            if name in self._relations:
                self.engine.drop(self._relations.pop(name))

    # ---- inputs ----

    def create(self, name: str, store: Callable[[str], None]) -> None:
        """Create the relation `name` by calling `store` with its name on the engine."""
        self._relations[name] = self._stored(name, f"input {name}", "", lambda stored, _: store(stored))

    def put(self, name: str, rows: Iterable[Mapping[str, Any]], schema: pa.Schema) -> None:
        """Define or replace a small relation with the driver's rows."""
        table = pa.Table.from_pylist(list(rows), schema)
        self.offer(name, len(table), lambda stored: self.engine.put(stored, table))

    def offer(self, name: str, size: int, store: Callable[[str], None]) -> None:
        """Like `create`, for a relation of `size` rows that is stored only if a query refers to it."""
        self.discard(name)
        self._deferred[name] = store
        self._sizes[name] = size

    def declare(self, name: str, sql: str, size: int) -> None:
        """Add a view whose number of rows is known."""
        self._steps[name] = Step("view", name, "", "true", "", sql)
        self._sizes[name] = size

    def extend(self, additions: Mapping[str, str]) -> None:
        """Append a table to each of some declared views. The tables may read those views as they were before."""
        counts = ", ".join(f"(SELECT count(*) FROM {ref(table)}) AS {name}" for name, table in additions.items())
        [sizes] = self.rows(f"SELECT {counts}", "query additions")
        self.discard(*(name for name, step in self._steps.items() if step.kind == "view"))
        for name in filter(sizes.get, additions):
            sql = f"{self.render(self._steps[name])} UNION ALL SELECT * FROM {ref(additions[name])}"
            self.declare(name, sql, self._sizes[name] + sizes[name])

    # ---- results ----

    def any(self, name: str, where: str = "") -> bool:
        """Return whether a relation has a row, optionally one that satisfies a SQL condition."""
        if name in self._sizes and not (where and self._sizes[name]):
            return self._sizes[name] > 0
        if (name, where) not in self._any_results:
            with self._lock((name, where)):
                if (name, where) not in self._any_results:
                    may_have_rows = name not in self._steps or self.applies(self._steps[name])
                    self._any_results[name, where] = may_have_rows and self._has_row(name, where or "true")
        return self._any_results[name, where]

    def count(self, name: str) -> int:
        """Return the number of rows of a relation from `put`, `offer` or `declare`."""
        return self._sizes[name]

    def applies(self, step: Step) -> bool:
        """Return whether a step's condition holds."""
        return step.condition == "true" or bool(step.applies(self._full_scope()))

    def fetch(self, name: str, **parameters: int) -> list[Row]:
        """Return the rows of a `query` step."""
        step = self._steps[name]
        return self.rows(self.render(step, **parameters), f"query {name}") if self.applies(step) else []

    def stream(self, name: str, schema: pa.Schema) -> Iterator[pa.RecordBatch]:
        """Stream the rows of a `query` step, whose columns correspond to those of `schema`."""
        step = self._steps[name]
        if self.applies(step):
            with self._running(f"query {name}", self.render(step)) as (sql, run):
                run.rows = 0
                for batch in _with_schema(self.engine.batches(sql), schema):
                    run.rows += len(batch)
                    yield batch

    def in_tasks(self, name: str, schema: pa.Schema, task: PartitionTask) -> list[str]:
        """Like `stream`, but the rows go to the tasks of a `Cluster`."""
        step = self._steps[name]
        assert isinstance(self.engine, Cluster)
        if not self.applies(step):
            return []
        with self._running(f"query {name}", self.render(step)) as (sql, run):
            results, run.rows = self.engine.in_tasks(sql, lambda batches: task(_with_schema(batches, schema)))
        return results

    def rows(self, sql: str, title: str = "query") -> list[Row]:
        """Return the rows of a small query, which names this workspace's relations by `ref`."""
        with self._running(title, sql) as (resolved, run):
            rows = self.engine.rows(resolved)
            run.rows = len(rows)
        return rows

    def render(self, step: Step, **variables: Any) -> str:
        """Return the SQL of a step."""
        return step.template.render(self._full_scope(), **variables)

    # ---- evaluation ----

    def _full_scope(self) -> dict[str, Any]:
        if self._scope is None:
            module = vars(macros().make_module(self._variables))
            self._scope = self._variables | {name: macro for name, macro in module.items() if not name.startswith("_")}
        return self._scope

    def _vector(self, name: str, value: str) -> dict[str, str]:
        """Return {name: value} for each slot, with the slot in place of `#`."""
        return {name.replace("#", str(slot)): value.replace("#", str(slot)) for slot in self._variables["slots"]}

    def _lock(self, key: object) -> threading.RLock:
        return self._locks.setdefault(key, threading.RLock())

    def _has_row(self, name: str, where: str) -> bool:
        self._require(name)
        return self._probe(self._relations[name], where)

    def _probe(self, stored: str, where: str) -> bool:
        size = self.engine.size(stored)
        if size == 0 or (size and where == "true"):
            return size > 0
        title = f"probe {stored.removeprefix(self._prefix)}"
        return bool(self.rows(f"SELECT 1 AS found FROM {stored} WHERE {where} LIMIT 1", title))

    @contextmanager
    def _running(self, title: str, sql: str) -> Iterator[tuple[str, StepRun]]:
        """Yield a statement as the engine can run it, and the record of its run."""
        sql = self._resolved(sql)
        run = StepRun(title, sql.replace(self._prefix, ""))
        with self.engine.labelled(title):
            yield sql, run
        if self.engine.explain is not None:
            self.engine.explain(run.text())

    def _resolved(self, sql: str) -> str:
        """Compute the relations that `sql` refers to, and insert their names on the engine."""
        missing = (name for name in dict.fromkeys(_REFERENCE.findall(sql)) if name not in self._relations)
        self.engine.together([partial(self._require, name) for name in missing])
        return _REFERENCE.sub(lambda reference: self._relations[reference[1]], sql)

    def _require(self, name: str) -> None:
        with self._lock(name):
            if name in self._deferred:
                self.create(name, self._deferred[name])
                del self._deferred[name]
            elif name not in self._relations:
                step = self._steps[name]
                self._relations[name] = self._iterated(step) if step.kind == "fixpoint" else self._built(step)

    def _stored(self, name: str, title: str, sql: str, store: Callable[[str, str], None]) -> str:
        """Call `store` with a relation's name on the engine and its query, and return that name."""
        stored = self._prefix + name
        with self._running(title, sql) as (resolved, run):
            store(stored, resolved)
            run.rows = self.engine.size(stored)
        return stored

    def _built(self, step: Step) -> str:
        applies = self.applies(step)

        def store(stored: str, sql: str) -> None:
            if step.kind == "view":
                self.engine.view(stored, sql)
                return
            if applies:
                self.progress(stage_of(step))
            if step.kind == "groups":
                self.engine.map_groups(stored, sql, *self.group_tasks[step.name])
            else:
                self.engine.keep(stored, sql)

        sql = self.render(step) if applies else f"SELECT * FROM ({self.render(step)}) WHERE false"
        return self._stored(step.name, f"{step.kind} {step.name}", sql, store)

    def _iterated(self, step: Step) -> str:
        stored = ""
        for number in count():
            previous, title = stored, f"{step.name}, round {number}"
            sql = self._resolved(self.render(step, round=number).replace(ref(step.name), previous))
            self.progress(stage_of(step))
            stored = self._stored(f"{step.name}_{number}", f"fixpoint {title}", sql, self.engine.keep)
            if previous:
                self.engine.drop(previous)
            if not self._probe(stored, "has_changed"):
                break
        return stored


def _with_schema(batches: Iterable[pa.RecordBatch], schema: pa.Schema) -> Iterator[pa.RecordBatch]:
    for batch in batches:
        columns = [_converted(values, field.type) for values, field in zip(batch.columns, schema, strict=True)]
        yield pa.record_batch(columns, schema=schema)


def _converted(values: pa.Array, kind: pa.DataType) -> pa.Array:
    """Cast a column. Spark has no unsigned integers, so those travel as signed ones with the same bits."""
    return values.cast(pa.int64()).view(kind) if kind == pa.uint64() else values.cast(kind)
