"""The export of `--deliveries`."""

from __future__ import annotations

from pathlib import Path

import pyarrow.parquet as pq
import pytest

from roamcast.analytics.model.options import Options
from roamcast.analytics.report import parquet, publish
from roamcast.analytics.storage.directory import DirectoryOutput
from roamcast.analytics.storage.interface import PublishError
from tests.unit.analytics.audit_world import story
from tests.unit.analytics.auditing import audit
from tests.unit.analytics.reports import DAY, about


def exported(out: Path, since: int = 0) -> list[int]:
    publish.publish_deliveries(DirectoryOutput(out), audit(story().segments(), Options(since)), about())
    assert [path.name for path in (out / "deliveries").iterdir()] == [f"day={DAY}"]
    return sorted(pq.read_table(out / "deliveries").column("wall").to_pylist())


def test_the_deliveries_of_a_day_are_those_acknowledged_in_it(tmp_path: Path) -> None:
    walls = exported(tmp_path)
    assert len(walls) == 16
    assert exported(tmp_path, since=walls[-1]) == [wall for wall in walls if wall == walls[-1]]
    assert exported(tmp_path, since=walls[-1] + 1) == []


def test_many_deliveries_are_split_into_buckets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("roamcast.analytics.engines.local.BATCH_ROWS", 3)
    monkeypatch.setattr(parquet, "ROW_GROUP", 3)
    monkeypatch.setattr(publish, "BUCKET_ROW_GROUPS", 2)
    assert len(exported(tmp_path)) == 16
    assert sorted(path.parent.name for path in tmp_path.rglob("*.parquet")) == ["bucket=0", "bucket=1", "bucket=2"]


def test_deliveries_that_cannot_be_written(tmp_path: Path) -> None:
    (tmp_path / "deliveries").write_text("a file")
    with pytest.raises(PublishError, match="could not be written"):
        exported(tmp_path)
