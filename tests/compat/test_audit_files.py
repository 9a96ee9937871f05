"""The current audit reads recorded segments, journals, keys and carried state, and reaches the recorded results."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from typing import Any

import duckdb
import pytest
from pyarrow import parquet

from roamcast.transport.segment import read_segment
from tests.compat import eventful_nights
from tests.compat.conftest import latest_in_ci, only
from tests.compat.deployment import Deployment
from tests.compat.plain_values import without_additions
from tests.compat.releases import RECORDED_AT, RELEASES, SINCE_0_3, SINCE_0_5, Release
from tests.compat.surface import Surface, breaking_changes, json_traits, metrics_surface

FIRST_DAY = str(RECORDED_AT.date())
SECOND_DAY = str(RECORDED_AT.date() + timedelta(days=1))
THIRD_DAY = str(RECORDED_AT.date() + timedelta(days=2))
UNDECIDED = 4
"""The exit code for the third day, on which the recorded logs end at noon."""


@pytest.fixture
def auditor(release: Release, tmp_path: Path) -> Iterator[Deployment]:
    with Deployment(release.unpack("audit", tmp_path), clock=RECORDED_AT + timedelta(days=2)) as deployment:
        yield deployment


def outputs(directory: Path, day: str) -> Surface:
    """Describe the keys of a day's report and the columns and sizes of its tables."""
    surface = {"report.json": json_traits(json.loads((directory / day / "report.json").read_text()))}
    for path in directory.rglob("*.parquet"):
        if day in (name := str(path.relative_to(directory))):
            columns = [f"column {field.name} of {field.type}" for field in parquet.read_schema(path)]
            table = parquet.read_table(path, partitioning=None)
            is_histogram = path.stem == "latencies"  # its buckets have changed; see `without_replication`
            size = f"{sum(table['count'].to_pylist())} durations" if is_histogram else f"{table.num_rows} rows"
            surface[name] = [*columns, size]
    return surface


def without_replication(current: Any, recorded: Any, wait_us: int, key: str = "") -> Any:
    """Undo the one intended change: a latency now starts at the acceptance, and before 0.3.0 it did after the commit.

    A percentile may therefore exceed the recorded one by `wait_us` and a bucket, and a histogram keeps only its total.
    """
    if key == "histogram":
        return recorded if sum(bar[2] for bar in current) == sum(bar[2] for bar in recorded) else current
    if isinstance(current, dict):
        inherited = key if key.endswith("_us") else ""
        return {
            name: without_replication(current[name], recorded[name], wait_us, inherited or name) for name in current
        }
    if isinstance(current, list) and len(current) == len(recorded):
        return [without_replication(*pair, wait_us) for pair in zip(current, recorded, strict=True)]
    if not key.endswith(("p50_us", "p99_us")) or current is None:
        return current
    lowest = recorded or 0  # null if all recorded latencies were negative
    return recorded if lowest <= current <= 1.04 * (1.04 * lowest + wait_us) else current


def check_audit(auditor: Deployment, day: str, keys: str) -> None:
    command = f"roamcast-audit --logs uploaded --out new --date {day} --engine local --deliveries {keys}"
    code, output, errors = auditor.run(command)
    assert code == 0, output + errors
    recorded = json.loads((auditor.home / "audit" / day / "report.json").read_text())
    current = json.loads((auditor.home / "new" / day / "report.json").read_text())
    assert current["coverage"]["counted"] == recorded.get("coverage", {}).get("counted", 0)  # stations count from 0.6.0
    assert current["coverage"]["inferred"]["mismatch"] == 0
    messages = parquet.read_table(auditor.home / "audit" / day / "tables" / "messages.parquet").to_pylist()
    wait_us = max(message["wall"] - message["hlc"] for message in messages)
    for ranking in (report["hosts"][name] for report in (recorded, current) for name in ("worst", "slowest")):
        ranking.sort(key=lambda row: row["host"])  # they are ranked by latency
    for key in ("verdict", "provisional", "counts", "findings", "stations", "hosts", "latency"):
        comparable = without_replication(without_additions(current[key], recorded[key]), recorded[key], wait_us)
        assert comparable == recorded[key], key
    assert breaking_changes(outputs(auditor.home / "audit", day), outputs(auditor.home / "new", day)) == []


@pytest.mark.long
def test_the_first_night_with_uploaded_keys(auditor: Deployment) -> None:
    check_audit(auditor, FIRST_DAY, keys="")


@latest_in_ci(*RELEASES)
def test_the_second_night_continues_from_the_recorded_state(release: Release, auditor: Deployment) -> None:
    shutil.copytree(auditor.home / "audit" / FIRST_DAY, auditor.home / "new" / FIRST_DAY)
    # Only the carried state says that this segment is settled and no longer needed.
    min(auditor.home.glob("uploaded/fleet/north-*/*.rclog")).unlink()
    check_audit(auditor, SECOND_DAY, keys="--keys keys.json")
    if release in SINCE_0_3:
        metrics = [metrics_surface((auditor.home / out / "metrics.prom").read_text()) for out in ("audit", "new")]
        assert breaking_changes(*metrics) == []


def warehouse(home: Path, columns: dict[str, list[str]]) -> dict[str, Any]:
    """Return the recorded days of each table, as a query over all its partitions finds them."""
    query = "SELECT {} FROM read_parquet(?, hive_partitioning = true) WHERE day <= ?::date ORDER BY ALL"
    with duckdb.connect() as db:
        return {
            table: db.sql(
                query.format(", ".join(f'"{name}"' for name in names)),
                params=[f"{home}/audit/warehouse/{table}/*/*.parquet", SECOND_DAY],
            ).to_arrow_table()
            for table, names in columns.items()
        }


@pytest.mark.long
@only(*SINCE_0_3)
def test_the_warehouse_keeps_its_rows_when_a_night_is_added_or_repeated(release: Release, tmp_path: Path) -> None:
    out = release.unpack("audit", tmp_path) / "audit"
    columns = {
        path.parents[1].name: ["day", *parquet.read_schema(path).names] for path in out.glob("warehouse/*/*/*.parquet")
    }
    recorded = warehouse(tmp_path, columns)
    assert recorded["messages"] and recorded["deliveries"] and len(recorded["daily"]) == 2
    with Deployment(tmp_path, clock=RECORDED_AT + timedelta(days=3)) as auditor:
        for day, expected in {THIRD_DAY: UNDECIDED, SECOND_DAY: 0}.items():
            options = f"--date {day} --keys keys.json --engine local"
            code, output, errors = auditor.run(f"roamcast-audit --logs uploaded --out audit {options}")
            assert code == expected, output + errors
            assert warehouse(tmp_path, columns) == recorded, day
    days = parquet.read_table(out / "warehouse/daily")["day"].to_pylist()
    assert sorted(days) == [FIRST_DAY, SECOND_DAY, THIRD_DAY]


@pytest.mark.parametrize("output", ["settled", pytest.param("provisional", marks=pytest.mark.long)])
@latest_in_ci(*SINCE_0_5)
def test_discards_are_counted_once_and_explain_a_later_gap(release: Release, output: str, tmp_path: Path) -> None:
    with Deployment(release.unpack("eventful-nights", tmp_path), clock=eventful_nights.AUDITED_AT) as auditor:
        eventful_nights.check(auditor, output)


@pytest.mark.parametrize("release", RELEASES, ids=str)
def test_the_segments_of_each_release_have_its_columns_and_no_others(release: Release, tmp_path: Path) -> None:
    paths = [path for name in ("audit", "group") for path in release.unpack(name, tmp_path / name).rglob("*.rclog")]
    segments = [read_segment(path.read_bytes()) for path in paths]
    assert {(segment.departure(), *segment.skipped) for segment in segments} == {("",)}
