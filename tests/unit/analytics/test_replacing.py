"""No run destroys rows that it cannot rebuild, and days that are audited again leave each row once."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from datetime import date
from pathlib import Path

import duckdb
import fsspec
import pyarrow.parquet as pq
import pytest

from roamcast.analytics import cli
from roamcast.analytics.model.days import span
from roamcast.transport.segment.format import SegmentHeader
from tests.compat.releases import RECORDED_AT, V0_3
from tests.unit.analytics.audit_world import INCARNATION, NOON, STEP, B
from tests.unit.analytics.test_files import encode
from tests.unit.analytics.uploads import DAYS, audit, report, rows, three_days, upload

pytestmark = pytest.mark.usefixtures("without_charts", "days_are_over")

RELEASED_DAYS = [str(date.fromordinal(RECORDED_AT.toordinal() + index)) for index in range(3)]
_audited: list[Path] = []


@pytest.fixture
def home(tmp_path: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Three audited days, with a violation on the first."""
    if not _audited:
        first = tmp_path_factory.mktemp("audited")
        upload(three_days(loses_on=0), first / "logs")
        assert audit(first, f"{DAYS[0]}..{DAYS[2]}", "--tables=minimal") == 1
        _audited.append(first)
    return shutil.copytree(_audited[0], tmp_path / "home")


@pytest.fixture
def released(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Two days that release 0.3.0 has audited."""
    monkeypatch.setattr(cli, "today", lambda: date.max)
    V0_3.unpack("audit", tmp_path)
    (tmp_path / "uploaded").rename(tmp_path / "logs")
    (tmp_path / "audit").rename(tmp_path / "out")
    return tmp_path


@pytest.fixture
def refused(capsys: pytest.CaptureFixture[str]) -> Callable[..., str]:
    """Audit, check that the run fails and changes nothing, and return its message."""

    def run(home: Path, day: str, *options: str) -> str:
        before = contents(home / "out")
        assert audit(home, day, *options) == 3
        assert contents(home / "out") == before
        return capsys.readouterr().err

    return run


def contents(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.rglob("[!.]*") if path.is_file()}


def delete(home: Path, *patterns: str) -> None:
    for pattern in patterns:
        paths = list(home.glob(pattern))
        assert paths, pattern
        for path in paths:
            shutil.rmtree(path) if path.is_dir() else path.unlink()


DELETED = {
    "report-and-logs": (f"out/{DAYS[2]}", "logs/*/*/*.rclog"),
    "earlier-states": ("out/2027-01-1[56]", "logs/*/*/*[12].rclog"),
    "keys": (f"out/{DAYS[2]}", "logs/*/*/keys.json"),
}


@pytest.mark.full("report-and-logs")
@pytest.mark.long
@pytest.mark.parametrize("patterns", DELETED.values(), ids=DELETED)
def test_a_day_without_its_sources_is_kept(home: Path, refused: Callable[..., str], patterns: tuple[str, ...]) -> None:
    delete(home, *patterns)
    assert f"{DAYS[2]} is kept as it is, because it rests on segment" in refused(home, DAYS[2])


@pytest.mark.long
def test_the_remedy_replaces_the_day_but_not_those_after_it(home: Path, refused: Callable[..., str]) -> None:
    delete(home, f"out/{DAYS[0]}", "logs/*/*/*1.rclog")
    folders = refused(home, DAYS[1]).strip().rpartition(": ")[2].split(", ")
    delete(home / "out", *folders)
    last = contents(home / f"out/warehouse/deliveries/day={DAYS[2]}")
    assert audit(home, DAYS[1]) == 4
    assert "segment 1 of station north" in refused(home, DAYS[2])
    assert contents(home / "out").items() >= last.items()


@pytest.mark.long
def test_without_any_state_the_logs_rebuild_a_day(home: Path) -> None:
    before = {table: rows(home, table) for table in ("messages", "deliveries", "findings")}
    delete(home, "out/2027-*")
    assert audit(home, DAYS[2]) == 1
    assert {table: rows(home, table) for table in before} == before


@pytest.mark.full("True")
@pytest.mark.long
@pytest.mark.parametrize("has_reports", [True, False])
def test_another_group_is_refused(home: Path, refused: Callable[..., str], has_reports: bool) -> None:
    delete(home, "logs", *(() if has_reports else ("out/2027-*", "out/index.json")))
    upload(three_days(), home / "logs", group="other")
    assert "of group 'fleet', but this run is for group 'other'" in refused(home, DAYS[0])


def test_a_day_on_an_object_store_is_kept(home: Path, capsys: pytest.CaptureFixture[str]) -> None:
    delete(home, *DELETED["report-and-logs"])
    store = fsspec.filesystem("memory")
    before = {str(path): content for path, content in contents(home / "out").items()}
    store.pipe(before)
    assert audit(home, DAYS[2], f"--out=memory://{home}/out") == 3
    assert "is kept as it is" in capsys.readouterr().err
    assert store.cat(store.find(f"{home}/out")) == before
    store.rm(f"{home}/out", recursive=True)


def test_turning_delivery_rows_off_keeps_those_that_exist(home: Path) -> None:
    before = rows(home, "deliveries")
    assert audit(home, DAYS[1], "--no-delivery-rows", "--tables=minimal") == 0
    assert rows(home, "deliveries") == before


@pytest.mark.long
def test_a_violation_does_not_vanish_with_its_journal(tmp_path: Path, refused: Callable[..., str]) -> None:
    world = three_days()
    upload(world, tmp_path / "logs")
    events = [row for row in world.journal[B] if row[0] < NOON + 3_600 * STEP]
    header = SegmentHeader(
        writer="journal", group="fleet", id="bob", seq=1, prev=b"", opened=NOON, incarnation=INCARNATION[B]
    )
    (tmp_path / "logs/bob.rclog").write_bytes(encode([*events, events[-1]], header, events[-1][0]))
    assert audit(tmp_path, DAYS[0]) == 1
    delete(tmp_path, "logs/bob.rclog")
    assert "the journal of bob" in refused(tmp_path, DAYS[0])


# ---- days outside the request ----


@pytest.mark.long
def test_a_reopened_day_is_kept_and_the_night_goes_on(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    shutil.rmtree(upload(three_days(), tmp_path / "logs")[1])
    assert audit(tmp_path, DAYS[0], "--tables=minimal") == 4 and rows(tmp_path, "deliveries")
    before = contents(tmp_path / "out/warehouse")
    (upload(three_days(), tmp_path / "logs")[2] / "00000001.rclog").unlink()
    assert audit(tmp_path, DAYS[1], "--tables=minimal") == 4
    assert f"{DAYS[0]} is kept as it is" in capsys.readouterr().err
    assert contents(tmp_path / "out/warehouse").items() >= before.items()


@pytest.mark.long
def test_late_logs_reach_their_day_while_an_earlier_day_still_waits(home: Path) -> None:
    expected = rows(home, "deliveries")
    delete(home, "out", "logs/*/south*/*[23].rclog")
    (home / "logs/noise.rclog").write_bytes(b"noise")
    audit(home, f"{DAYS[0]}..{DAYS[1]}")
    upload(three_days(loses_on=0), home / "logs")
    audit(home, DAYS[2])
    assert report(home, DAYS[2])["run"]["reopened"] == [DAYS[1]]
    assert rows(home, "deliveries") == expected


def test_a_backfill_also_corrects_the_start_of_the_next_day(tmp_path: Path) -> None:
    world = three_days()
    midnight = span(DAYS[0])[1]
    # South's clock is back in the first day while it logs the second day's acknowledgements.
    late = [row for row in world.logs[2] if row[1] == "ack" and row[0] in range(*span(DAYS[1]))]
    upload(world, tmp_path / "logs", clock=lambda row: midnight - STEP if row in late else row[0])
    assert audit(tmp_path, DAYS[1], "--tables=minimal") == audit(tmp_path, DAYS[0], "--tables=minimal") == 0
    given = [row[2] for row in world.journal[B] if row[1] == "given" and row[0] < span(DAYS[1])[1]]
    delivered = [row["message"] for row in rows(tmp_path, "deliveries") if row["recipient"] == "bob"]
    assert sorted(delivered) == sorted(f"{values[2]}:{values[3]}" for values in given)


# ---- the output of a release ----


def test_the_partitions_of_a_release_are_kept(released: Path, refused: Callable[..., str]) -> None:
    delete(released, f"out/{RELEASED_DAYS[0]}", "logs/*/*/*.rclog")
    assert "rows, and this run finds 0" in refused(released, RELEASED_DAYS[0])


@pytest.mark.long
def test_old_and_new_partitions_can_be_read_together(released: Path) -> None:
    before = rows(released, "deliveries")
    for day in RELEASED_DAYS[:2]:
        assert audit(released, day) == 0
        table = duckdb.sql(f"SELECT * FROM '{released}/out/warehouse/deliveries/*/*.parquet'").to_arrow_table()
        assert len(table) == len(before) and rows(released, "deliveries") == before
    assert "offline_us" in pq.read_table(released / f"out/warehouse/deliveries/day={day}").column_names
