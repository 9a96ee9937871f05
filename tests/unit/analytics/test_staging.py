"""What tasks and driver hand to each other through folders comes back as it was; what a dead run left is not used."""

from __future__ import annotations

import os
from pathlib import Path

import numpy as np
import pyarrow.parquet as pq
import pytest

from roamcast.analytics.checks.case import Case, Options
from roamcast.analytics.engines.interface import EngineError
from roamcast.analytics.engines.local import LocalEngine
from roamcast.analytics.engines.spark.events import DAYS_MAX, UNKNOWN_DAY, PartWriter, read_parts
from roamcast.analytics.engines.staging import Folder, Staging, local_path
from roamcast.analytics.ingest.merge import ingest
from roamcast.analytics.model.days import WHOLE
from roamcast.analytics.model.evidence import Segment
from tests.unit.analytics import simulated
from tests.unit.analytics.audit_world import NOON, story


def test_names_of_places() -> None:
    assert local_path("file:///a/b%20c") == local_path("/a/b c") == local_path("file:/a/b%20c") == "/a/b c"
    assert local_path("s3a://bucket/a") is None
    with pytest.raises(EngineError, match="cannot create the staging directory"):
        Staging("nothing://bucket/a")


def test_a_case_comes_back_as_it_was(tmp_path: Path) -> None:
    made, _ = ingest(story().segments())
    case = Case(made, made["orders"], Options())
    folder = Folder(str(tmp_path)).within("a")
    folder.put("case", case.of_clients_only())
    back = folder.get("case")
    for begin, end in case.buckets(1):
        one, other = case.of_clients(begin, end), back.of_clients(begin, end)
        assert one.findings == other.findings and one.gaps[0]["e"].tolist() == other.gaps[0]["e"].tolist()
        assert one.deliveries == other.deliveries and [t.equals(other.latencies[0]) for t in one.latencies] == [True]
    folder.remove()
    folder.remove()
    assert list(tmp_path.iterdir()) == []


def same(one: Segment, other: Segment) -> bool:
    return one.events.keys() == other.events.keys() and all(
        (values is None and other.events[event][name] is None) or list(values) == list(other.events[event][name])
        for event, columns in one.events.items()
        for name, values in columns.items()
    )


def test_segments_come_back_whatever_day_their_rows_are_of(tmp_path: Path) -> None:
    simulation, _ = simulated.run("mixed", 7, messages=150, stations=5, hosts=6, leaves_count=0, wipes_count=0)
    segments = simulated.logs(simulation, 200)
    for i, segment in enumerate(segments):
        for columns in segment.events.values():
            columns["wall"][::2] += simulated.DAY * (i % 3)
    segments[1].events["order"]["stamp"] = segments[1].events["order"]["stamp_len"] = None  # type: ignore[index]
    segments[2].events["order"]["size"] = None  # type: ignore[index]
    orders = [segment.events["order"] for segment in segments[3:] if "order" in segment.events]
    longest = max(orders, key=lambda columns: len(columns["wall"]))
    wild = np.arange(len(longest["wall"])) * 300 * simulated.DAY - 2**62
    longest["wall"] = wild  # type: ignore[index]
    folder = Folder(str(tmp_path))
    for part in (0, 1):
        writer = PartWriter(folder, f"part{part}")
        for i, segment in enumerate(segments):
            if i % 2 == part:
                writer.add(str(i), segment)
        assert writer.close(["skipped"]) == len(segments[part::2]) + 1
    back = read_parts(folder, ["part0", "part1"])
    assert back.pop("skipped") is None
    assert len(back) == len(segments)
    for i, segment in enumerate(segments):
        found = back[str(i)]
        assert found is not None and same(segment, found), i
        assert (found.header, found.count, found.end) == (segment.header, segment.count, segment.end)
    days = {path.name for path in (tmp_path / "events").iterdir()}
    assert len(wild) > DAYS_MAX and f"day={UNKNOWN_DAY}" in days and len(days) <= 2 * DAYS_MAX + 1
    file = next((tmp_path / "events").glob("*/event=order/part0.parquet"))
    os.truncate(file, 0)
    pq.write_table(pq.read_table(next((tmp_path / "events").glob("*/event=order/part1.parquet"))).slice(0, 0), file)
    with pytest.raises(ValueError, match="not all rows were staged"):
        read_parts(folder, ["part0"])


def test_deliveries_of_a_day_are_those_acknowledged_in_it(tmp_path: Path) -> None:
    made, differences = ingest(story().segments())
    walls = []
    for since in (0, NOON + 40_000_000):
        LocalEngine(1, str(tmp_path)).judge(made, differences, made["orders"], Options(since))
        day = "2027-01-15" if since else WHOLE
        rows = pq.read_table(tmp_path / f"day={day}")
        walls.append(sorted(rows.column("wall").to_pylist()))
        assert set(rows.column("host").to_pylist()) <= {"ann", "bob", "cid"}
    assert len(walls[0]) == 16 and walls[1] == [wall for wall in walls[0] if wall >= NOON + 40_000_000]
    assert 0 < len(walls[1]) < 16


def test_deliveries_that_cannot_be_written(tmp_path: Path) -> None:
    made, differences = ingest(story().segments())
    (tmp_path / "file").write_text("")
    with pytest.raises(EngineError, match="cannot create the staging directory"):
        LocalEngine(1, str(tmp_path / "file")).judge(made, differences, made["orders"], Options())
