"""Tasks write the tables. Here they are calls in this process, each with a few rows."""

from __future__ import annotations

import shutil
import uuid
from collections.abc import Iterator
from itertools import cycle
from pathlib import Path
from typing import Any

import fsspec
import pyarrow.parquet as pq
import pytest

from roamcast.analytics import cli
from roamcast.analytics.engines.interface import EngineError, PartitionTask
from roamcast.analytics.engines.local import LocalEngine
from roamcast.analytics.storage.interface import PublishError, SharedFolder
from roamcast.analytics.storage.locations import Location
from roamcast.analytics.storage.outputs import open_output
from tests.unit.analytics.uploads import DAYS, three_days, upload

pytestmark = pytest.mark.usefixtures("without_charts", "days_are_over")

MEMORY = fsspec.filesystem("memory")
DAY = DAYS[0]


class Tasks(LocalEngine):
    """A `Cluster` that runs every task twice, as Spark may, and has an empty partition."""

    def in_tasks(self, sql: str, task: PartitionTask) -> tuple[list[str], int]:
        rows = [batch.slice(at, 1) for batch in self.batches(sql) for at in range(len(batch))]
        partitions = [rows[at : at + 4] for at in range(0, len(rows), 4)]
        results = [(task(partition), task(partition))[1] for partition in [[], *partitions]]
        return [result for result in results if result is not None], len(rows)


class Barred(Tasks):
    """Its tasks lack the package for the output's scheme."""

    def in_tasks(self, sql: str, task: PartitionTask) -> tuple[list[str], int]:
        with pytest.MonkeyPatch.context() as patch:
            patch.delattr(Location, "open")
            return super().in_tasks(sql, task)


class Failing(Tasks):
    def in_tasks(self, sql: str, task: PartitionTask) -> tuple[list[str], int]:
        super().in_tasks(sql, task)
        raise EngineError("Spark failed")


@pytest.fixture
def out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    monkeypatch.chdir(tmp_path)
    upload(three_days(), tmp_path / "logs")
    MEMORY.makedirs(url := f"memory://{uuid.uuid4().hex}")
    yield url
    MEMORY.rm(url, recursive=True)


def audit(out: str, engine: type[LocalEngine]) -> int:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cli, "_engine", lambda options, say: engine())
        return cli.main(["--logs=logs", f"--out={out}", f"--date={DAY}", "--deliveries"])


def files(out: str) -> list[str]:
    return [path.split("/", 2)[2] for path in MEMORY.find(out)]


def tables(out: str) -> dict[str, Any]:
    """Return each table as a reader of Parquet sees it. Only those of the warehouse have no order."""
    found = {path: pq.read_table(path, filesystem=MEMORY) for path in MEMORY.ls(f"{out}/{DAY}/tables", detail=False)}
    result: dict[str, Any] = {Path(path).name: table for path, table in found.items()}
    for name in ("deliveries", "warehouse/messages", "warehouse/deliveries"):
        table = pq.read_table(f"/{out.removeprefix('memory://')}/{name}", filesystem=MEMORY)
        table = table.select([column for column in table.column_names if column != "bucket"])
        result[name] = table.schema, sorted(table.to_pylist(), key=repr)
    return result


def test_parts_have_the_rows_of_the_drivers_files_and_replace_them(
    out: str, capsys: pytest.CaptureFixture[str]
) -> None:
    def timeline() -> str:
        capsys.readouterr()
        assert cli.main([f"--out={out}", f"--date={DAY}", "--host=bob"]) == 0
        return capsys.readouterr().out

    assert audit(out, LocalEngine) == 0
    single, expected = files(out), (tables(out), timeline())
    assert audit(out, Tasks) == 0
    assert (tables(out), timeline()) == expected
    assert set(files(out)) >= {
        f"{DAY}/tables/sessions.parquet",
        f"{DAY}/tables/posts.parquet",
        f"{DAY}/tables/orders.parquet/part-00001.parquet",
        f"warehouse/messages/day={DAY}/part-00001.parquet",
        f"warehouse/deliveries/day={DAY}/part-00001.parquet",
        f"deliveries/day={DAY}/bucket=1/part.parquet",
    }
    assert not [name for name in files(out) if name.startswith(".") or "/." in name]

    assert audit(out, Barred) == 0
    assert (files(out), tables(out)) == (single, expected[0])


class Elsewhere(Tasks):
    """Every other task runs on a machine that has a directory of its own under the output's path."""

    def in_tasks(self, sql: str, task: PartitionTask) -> tuple[list[str], int]:
        is_away = cycle([False, False, False, False, True, True])

        def somewhere(batches: Any) -> str | None:
            if not next(is_away):
                return task(batches)
            Path("out").rename("shared")
            Path("out").mkdir()
            try:
                return task(batches)
            finally:
                shutil.rmtree("out")
                Path("shared").rename("out")

        return super().in_tasks(sql, somewhere)


@pytest.mark.long
@pytest.mark.usefixtures("out")
def test_tasks_write_to_a_directory_only_if_all_of_them_share_it() -> None:
    def published(engine: type[LocalEngine]) -> tuple[int, dict[str, Any]]:
        assert audit("out", engine) == 0
        assert not list(Path("out").rglob("*.part"))
        found = {path.name: pq.ParquetFile(path).read() for path in Path("out", DAY, "tables").iterdir()}
        found["rows"] = sorted(pq.read_table("out/warehouse/deliveries").to_pylist(), key=repr)
        return len(list(Path("out/warehouse/deliveries").glob("*/*.parquet"))), found

    _, expected = published(LocalEngine)
    parts, found = published(Tasks)
    assert parts > 1 and found == expected
    assert published(Elsewhere) == (1, expected)


def test_logs_that_a_task_does_not_see_are_not_taken_for_deleted(out: str, capsys: pytest.CaptureFixture[str]) -> None:
    class Unmounted(LocalEngine):
        def generate(self, *arguments: Any) -> None:
            shutil.rmtree("logs")
            Path("logs").mkdir()
            super().generate(*arguments)

    assert audit(out, Unmounted) == 3
    assert "mount them on every worker" in capsys.readouterr().err and files(out) == []


def test_a_failed_job_leaves_no_parts(out: str) -> None:
    assert audit(out, Failing) == 3
    assert files(out) == ["index.json", f"sources/{DAY}/sources.json"]


def test_the_parts_of_a_committed_upload_are_listed(out: str, monkeypatch: pytest.MonkeyPatch) -> None:
    MEMORY.pipe({f"{out}/day/table/{name}": b"old" for name in "abc"})
    monkeypatch.setattr(type(MEMORY), "cp_file", lambda *_: 1 / 0)
    with (
        pytest.raises(PublishError, match="the next run does that"),
        open_output(out).replacing("day", "run") as create,
    ):
        for name in ("table/b", "table/a", "other"):
            with create(name) as file:
                file.write(b"new")
    assert [open_output(out).files_in(f"day/{name}") for name in ("table", "other")] == [["a", "b"], []]


def test_a_task_that_sees_another_store_does_not_write(out: str) -> None:
    with open_output(out).replacing("day", "run") as create:
        assert isinstance(create, SharedFolder)
        remote = create.remote()
        assert remote.can_create("one")
        MEMORY.rm(MEMORY.find(out))
        assert not remote.can_create("two")
