"""Spark accepts every SQL step.

Running a step on Spark takes about a second, so these audits run on DuckDB while Spark only analyses their statements.
test_spark.py compares results.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import Any

import pyarrow as pa
import pytest

from roamcast.analytics.checks import findings
from roamcast.analytics.checks.report import SCHEMAS
from roamcast.analytics.derived.counting import NextNight
from roamcast.analytics.engines.local import LocalEngine
from roamcast.analytics.engines.spark.engine import SparkEngine, ddl
from roamcast.analytics.engines.steps import Step, all_steps
from roamcast.analytics.engines.workspace import Workspace
from roamcast.analytics.model.days import DAY
from roamcast.analytics.model.doubts import Doubt
from roamcast.analytics.model.options import LogContext, Options
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.report.names import Names
from roamcast.analytics.report.summary import summary
from roamcast.analytics.warehouse.partitions import Columns, define_labels
from tests.integration.analytics.histories import DAYS, eventful
from tests.unit.analytics.audit_world import A, C, story
from tests.unit.analytics.auditing import run_night, run_whole
from tests.unit.analytics.counting_world import CountingWorld, three_messages
from tests.unit.analytics.logged_group import daily_segments, resent_in_a_split_pair
from tests.unit.analytics.reports import about


class Mirrored(LocalEngine):
    """A local engine that also lets Spark analyse each statement, on empty relations."""

    def __init__(self, spark: SparkEngine) -> None:
        super().__init__()
        self._spark = spark.session.newSession()
        self._schemas: dict[tuple[str, ...], str] = {}
        self._mirrored: dict[str, str] = {}

    def keep(self, name: str, sql: str) -> None:
        if "incoming" not in sql:
            columns = self._analysed(sql)
            names = re.findall(r"`(\w+)`", columns)
            assert not re.search(r"\bvoid\b", columns) and len(set(names)) == len(names), "Parquet must accept a table"
            self._declare(name, columns)
        super().keep(name, sql)

    def view(self, name: str, sql: str) -> None:
        self._declare(name, self._analysed(sql))
        super().view(name, sql)

    def generate(self, name: str, count: int, task: Callable[..., Any], schema: pa.Schema, sizes: Any = ()) -> None:
        self._declare(name, ddl(schema))
        super().generate(name, count, task, schema)

    def put(self, name: str, table: pa.Table) -> None:
        self._declare(name, ddl(table.schema))
        super().put(name, table)

    def size(self, name: str) -> None:
        """Pretend not to know, so that the probes of empty tables are analysed too."""

    def map_groups(self, name: str, sql: str, task: Callable[..., Any], schema: pa.Schema) -> None:
        self._declare(name, ddl(schema))
        super().map_groups(name, sql, task, schema)

    def rows(self, sql: str) -> list[dict[str, Any]]:
        self._analysed(sql)
        return super().rows(sql)

    def batches(self, sql: str) -> Iterator[pa.RecordBatch]:
        self._analysed(sql)
        return super().batches(sql)

    def _declare(self, name: str, columns: str) -> None:
        name = _without_run(name)
        if self._mirrored.get(name) != columns:
            self._mirrored[name] = columns
            self._spark.sql(f"SELECT inline(from_json('[]', 'array<struct<{columns}>>'))").createOrReplaceTempView(name)

    def _analysed(self, sql: str) -> str:
        sql = _without_run(sql)
        key = (sql, *(self._mirrored[name] for name in re.findall(r"\bmirror_\w+", sql)))
        if key not in self._schemas:
            print(sql)  # the last statement shown is the one that failed
            fields = self._spark.sql(sql).schema
            self._schemas[key] = ", ".join(f"`{field.name}` {field.dataType.simpleString()}" for field in fields)
        return self._schemas[key]


def _without_run(sql: str) -> str:
    return re.sub(r"audit_[0-9a-f]{8}_", "mirror_", sql)


@pytest.fixture(scope="module")
def engine(spark: SparkEngine) -> Iterator[Mirrored]:
    """One engine for all tests, so that Spark analyses only once what their audits have in common."""
    with Mirrored(spark) as mirrored:
        yield mirrored


@pytest.mark.long
def test_spark_accepts_the_steps_without_journals_after_a_loss(engine: Mirrored) -> None:
    world = story()
    world.log_closed(3, station=1, cut=0)
    world.attach(C, 1, gap=True)
    for _ in range(2):
        world.log_expiry(world.send(C), station=1, expires=world.now)
        world.number[C] += 1
    world.replicate()
    night = run_whole(world.segments(), Options(before=LogContext(ended=frozenset({3}))), engine=engine)
    assert [group["kind"] for group in summary(night, about())["findings"]] == ["send_lost", "discontinuity"]


@pytest.mark.long
def test_spark_accepts_the_steps_for_a_resent_message_from_a_lost_station(engine: Mirrored) -> None:
    net, _ = resent_in_a_split_pair()
    night = run_whole(daily_segments(net.logs, net.midnights), engine=engine)
    assert night.report.verdict == "clean"
    assert len(night.report.workspace.fetch("received_from_lost_station")) == 1


@pytest.mark.long
def test_spark_accepts_the_steps_for_a_lost_body_and_a_retirement(engine: Mirrored) -> None:
    world = CountingWorld()
    messages = three_messages(world)
    world.log_retired(2, station=1)
    world.log_lossy(2, station=1)
    world.log_closed(2, station=1)
    world.log_body_lost(messages[2], station=1)
    world.attach(A, 1, gap=True)
    world.ack(A, lambda entries: entries[1:2])
    night = run_whole(world.days(1), engine=engine)
    assert [group["kind"] for group in summary(night, about())["findings"]] == ["not_sent", "discontinuity"]


def test_spark_accepts_every_step(engine: Mirrored, monkeypatch: pytest.MonkeyPatch) -> None:
    segments = eventful(restated=True)
    state = run_night(segments, DAYS[0], CarriedState(), margin=DAY // 6).state
    assert state.floor
    state.ignored_later_subs = True
    state.doubts = (
        Doubt(station=1, cause="segment_missing", witness="", since=DAYS[0], last_unknown=1).final(state.cutoff),
    )
    rendered: set[Step] = set()
    render = Workspace.render

    def recorded(workspace: Workspace, step: Step, **variables: Any) -> str:
        rendered.add(step)
        return render(workspace, step, **variables)

    # With every condition true, no step and no optional clause is left out.
    monkeypatch.setattr(Workspace, "render", recorded)
    monkeypatch.setattr(Workspace, "applies", lambda workspace, step: True)
    monkeypatch.setattr(
        Workspace, "any", lambda workspace, name, where="": workspace._has_row(name, where or "true") or True
    )
    monkeypatch.setattr(findings, "ROWS_MAX", 0)
    night = run_night(segments, DAYS[1], state, margin=DAY // 6, engine=engine)
    summary(night, about())
    for name in SCHEMAS:
        night.report.table(name)
    for step in all_steps():
        if step.file == "positions":
            night.report.workspace.fetch(step.name)
    night.report.workspace.fetch("gap_extents")
    night.report.workspace.any("early_bases")  # a condition asks for it only if there are no journals
    define_labels(night.report, Names.of(night.report))
    night.report.workspace.enter(Columns())
    night.report.workspace.enter(NextNight(is_settled=night.state.provisional))  # the other form of the positions
    for name in (
        "counted_positions",
        "received_from_lost_station",
        "warehouse_sizes",
        "warehouse_messages",
        "warehouse_deliveries",
        "warehouse_discards",
    ):
        night.report.workspace.fetch(name)
    assert [step.name for step in all_steps() if step not in rendered and step.file != "timeline"] == []
