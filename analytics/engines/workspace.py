"""The relations of one audit run on an engine. Each is computed when a query first refers to it."""

from __future__ import annotations

import re
import secrets
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import count
from typing import Any

import pyarrow as pa

from roamcast.analytics.engines.interface import Cluster, Engine, PartitionTask, Row, Say, silent
from roamcast.analytics.engines.steps import Step, all_steps, macros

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


class Workspace:
    """Runs the steps of the SQL files (see steps.py).

    Relations have a unique prefix on the engine, so a run disturbs neither another run nor a caller's own views.
    """

    def __init__(self, engine: Engine, say: Say = silent) -> None:
        self.engine = engine
        self.say = say
        self.group_tasks: dict[str, GroupTask] = {}
        self._prefix = f"audit_{secrets.token_hex(4)}_"
        self._steps = {step.name: step for step in all_steps() if step.kind != "check"}
        self._relations: dict[str, str] = {}
        self._unsent: dict[str, Callable[[str], None]] = {}
        self._sizes: dict[str, int] = {}
        self._answers: dict[tuple[str, str], bool] = {}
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
        store(self._prefix + name)
        self._relations[name] = self._prefix + name

    def put(self, name: str, rows: Iterable[Mapping[str, Any]], schema: pa.Schema) -> None:
        """Define or replace a small relation with the driver's rows."""
        table = pa.Table.from_pylist(list(rows), schema)
        self.offer(
            name, len(table), lambda stored: self.engine.generate(stored, 1, lambda _: table.to_batches(), schema)
        )

    def offer(self, name: str, size: int, store: Callable[[str], None]) -> None:
        """Like `create`, for a relation of `size` rows that is stored only if a query refers to it."""
        self.discard(name)
        self._unsent[name] = store
        self._sizes[name] = size

    def declare(self, name: str, sql: str, size: int) -> None:
        """Add a view whose number of rows is known."""
        self._steps[name] = Step("view", name, "", "true", "", sql)
        self._sizes[name] = size

    # ---- results ----

    def any(self, name: str, where: str = "") -> bool:
        """Return whether a relation has a row, optionally one that satisfies a SQL condition."""
        if name in self._sizes and not (where and self._sizes[name]):
            return self._sizes[name] > 0
        if (name, where) not in self._answers:
            may_have_rows = name not in self._steps or self.applies(self._steps[name])
            self._answers[name, where] = may_have_rows and self._has_row(name, where or "true")
        return self._answers[name, where]

    def count(self, name: str) -> int:
        """Return the number of rows of a relation from `put`, `offer` or `declare`."""
        return self._sizes[name]

    def applies(self, step: Step) -> bool:
        """Return whether a step's condition holds."""
        return bool(step.applies(self._full_scope()))

    def fetch(self, name: str, **parameters: int) -> list[Row]:
        """Return the rows of a `query` step."""
        step = self._steps[name]
        return self.rows(self.render(step, **parameters)) if self.applies(step) else []

    def stream(self, name: str, schema: pa.Schema) -> Iterator[pa.RecordBatch]:
        """Stream the rows of a `query` step, whose columns correspond to those of `schema`."""
        step = self._steps[name]
        if self.applies(step):
            yield from _with_schema(self.engine.batches(self._resolved(self.render(step))), schema)

    def in_tasks(self, name: str, schema: pa.Schema, task: PartitionTask) -> list[str]:
        """Like `stream`, but the rows go to the tasks of a `Cluster`."""
        step = self._steps[name]
        assert isinstance(self.engine, Cluster)
        if not self.applies(step):
            return []
        sql = self._resolved(self.render(step))
        return self.engine.in_tasks(sql, lambda batches: task(_with_schema(batches, schema)))

    def rows(self, sql: str) -> list[Row]:
        """Return the rows of a small query, which names this workspace's relations by `ref`."""
        return self.engine.rows(self._resolved(sql))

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

    def _has_row(self, name: str, where: str) -> bool:
        return bool(self.rows(f"SELECT 1 AS found FROM {ref(name)} WHERE {where} LIMIT 1"))

    def _resolved(self, sql: str) -> str:
        """Compute the relations that `sql` refers to, and insert their names on the engine."""
        for name in _REFERENCE.findall(sql):
            if name in self._unsent:
                self.create(name, self._unsent.pop(name))
            elif name not in self._relations:
                self._build(self._steps[name])
        return _REFERENCE.sub(lambda reference: self._relations[reference[1]], sql)

    def _build(self, step: Step) -> None:
        if step.kind == "fixpoint":
            self._iterate(step)
            return
        sql = self._resolved(self.render(step))
        if not self.applies(step):
            sql = f"SELECT * FROM ({sql}) WHERE false"
        if step.kind == "view":
            self.create(step.name, lambda stored: self.engine.view(stored, sql))
            return
        self.say(f"computing {step.name}")
        if step.kind == "groups":
            self.create(step.name, lambda stored: self.engine.map_groups(stored, sql, *self.group_tasks[step.name]))
        else:
            self.create(step.name, lambda stored: self.engine.keep(stored, sql))

    def _iterate(self, step: Step) -> None:
        for number in count():
            sql = self._resolved(self.render(step, round=number))
            self.say(f"computing {step.name}, round {number}")
            previous = self._relations.get(step.name)
            self.engine.keep(f"{self._prefix}{step.name}_{number}", sql)
            self._relations[step.name] = f"{self._prefix}{step.name}_{number}"
            if previous is not None:
                self.engine.drop(previous)
            if not self._has_row(step.name, "has_changed"):
                return


def _with_schema(batches: Iterable[pa.RecordBatch], schema: pa.Schema) -> Iterator[pa.RecordBatch]:
    for batch in batches:
        columns = [_converted(values, field.type) for values, field in zip(batch.columns, schema, strict=True)]
        yield pa.record_batch(columns, schema=schema)


def _converted(values: pa.Array, kind: pa.DataType) -> pa.Array:
    """Cast a column. Spark has no unsigned integers, so those travel as signed ones with the same bits."""
    return values.cast(pa.int64()).view(kind) if kind == pa.uint64() else values.cast(kind)
