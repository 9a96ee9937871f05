"""The SQL steps, their macros, and the workspace that runs them."""

from __future__ import annotations

import random
import re
from collections import Counter
from dataclasses import dataclass
from itertools import accumulate

import pyarrow as pa
import pytest

from roamcast.analytics.engines.interface import apply_to_groups
from roamcast.analytics.engines.local import LocalEngine
from roamcast.analytics.engines.steps import all_steps, parse
from roamcast.analytics.engines.workspace import Phase, Workspace
from roamcast.analytics.model.options import Sizes
from roamcast.analytics.nightly.nights import audit_whole
from tests.unit.analytics.audit_world import story
from tests.unit.analytics.auditing import audit, engine, source

POINTS = pa.schema([(name, pa.int64()) for name in ("owner", "position", "value")])


@dataclass(frozen=True)
class Bits(Phase):
    block_bits: int = 0
    bucket_bits: int = 0
    bucket_count: int = 0


def query(workspace: Workspace, sql: str) -> list[dict[str, int]]:
    [step] = parse("test", f"-- query test\n{sql}")
    return workspace.rows(workspace.render(step))


def test_relations_have_distinct_names_that_no_subquery_takes() -> None:
    relations = Counter(step.name for step in all_steps() if step.kind != "check")
    assert max(relations.values()) == 1
    subqueries = {name for step in all_steps() for name in re.findall(r"(?m)(?:^|WITH )(\w+) AS \(", step.source)}
    assert len(subqueries) > 50 and not subqueries & {*relations, "clients", "files", "wanted"}


def test_every_check_says_what_it_found() -> None:
    assert all(step.says for step in all_steps() if step.kind == "check")


@pytest.mark.parametrize("block_bits", [0, 3, 16])
@pytest.mark.parametrize("backward", [False, True])
def test_a_scan_is_a_running_maximum_whatever_the_blocks(block_bits: int, backward: bool, seed: int) -> None:
    rng = random.Random(seed)
    positions = sorted(rng.sample(range(-50, 200), 60), reverse=backward)
    rows = [{"owner": owner, "position": at, "value": rng.randrange(1000)} for owner in (1, 2) for at in positions]
    workspace = Workspace(engine())
    workspace.enter(Bits(block_bits))
    workspace.put("points", rows, POINTS)
    found = query(
        workspace,
        f"""SELECT highest
        FROM {{{{ scan(ref('points'), 'owner', 'position', max={{'highest': 'value'}}, backward={backward}) }}}}
        ORDER BY owner, position {"DESC" if backward else ""}""",
    )
    expected = [top for owner in (1, 2) for top in accumulate((r["value"] for r in rows if r["owner"] == owner), max)]
    assert [row["highest"] for row in found] == expected


def test_an_absurd_range_has_few_buckets_and_matches_each_point_once() -> None:
    workspace = Workspace(engine())
    workspace.enter(Bits(bucket_bits=2, bucket_count=5))
    workspace.put("points", [{"position": at} for at in (1, 7, 30, 1 << 38)], POINTS)
    ranges = "(SELECT {{ buckets(1, 2**39) }} AS bucket)"
    assert len(query(workspace, f"SELECT * FROM {ranges}")) == 5
    joined = f"""select position from {{{{ ref('points') }}}}
        join {ranges} on {{{{ in_bucket('position', 'bucket') }}}} order by 1"""
    assert [row["position"] for row in query(workspace, joined)] == [1, 7, 30, 1 << 38]


def test_groups_may_span_batches() -> None:
    batches = [pa.RecordBatch.from_pydict({"key": keys}) for keys in ([1, 1, 2], [2], [2, 3, 4])]
    sizes = apply_to_groups(batches, lambda group: pa.table({"size": [group.num_rows]}))
    assert [batch["size"][0].as_py() for batch in sizes] == [2, 3, 1, 1]


def test_a_clean_night_without_spools_needs_no_closure(monkeypatch: pytest.MonkeyPatch) -> None:
    steps: list[str] = []
    monkeypatch.setattr(engine(), "explain", lambda text: steps.append(text.splitlines()[0]))
    assert audit(story().segments(), sizes=Sizes()).verdict == "clean"
    assert any("table unproved_stations" in step for step in steps) and not any("pasts" in step for step in steps)


def test_closing_a_workspace_drops_its_relations() -> None:
    own = LocalEngine()

    def relations() -> int:
        return len(own.rows("SELECT table_name FROM information_schema.tables"))

    report = audit_whole(source(story().segments(), engine=own)).report
    assert relations() > 10
    report.workspace.close()
    assert relations() == 0
