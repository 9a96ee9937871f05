"""No run destroys rows that it cannot rebuild, and days that are audited again leave each row once."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from datetime import date
from pathlib import Path
from typing import Any

import duckdb
import fsspec
import pyarrow.parquet as pq
import pytest

from roamcast.analytics import cli, command
from roamcast.analytics.model.days import span
from roamcast.transport.segment.format import SegmentHeader
from tests.compat.releases import RECORDED_AT, V0_3
from tests.unit.analytics import backlog_world as backlog
from tests.unit.analytics import night_series
from tests.unit.analytics.audit_world import INCARNATION, NOON, STEP, B
from tests.unit.analytics.segment_files import encode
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


@pytest.mark.full
def test_swapped_folders_are_refused(home: Path, capsys: pytest.CaptureFixture[str]) -> None:
    before = contents(home)
    with pytest.raises(SystemExit, match="2"):
        cli.main([f"--logs={home / 'out'}", f"--out={home / 'logs'}", f"--date={DAYS[0]}", "--engine=local"])
    assert "swapped" in capsys.readouterr().err and contents(home) == before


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


def upload_with_a_journal(home: Path, loses_on: int | None = None) -> Path:
    """Upload three days, and return a journal by which bob got a message twice on the first."""
    world = three_days(loses_on=loses_on)
    upload(world, home / "logs")
    events = [row for row in world.journal[B] if row[0] < NOON + 3_600 * STEP]
    header = SegmentHeader(
        writer="journal", group="fleet", id="bob", seq=1, prev=b"", opened=NOON, incarnation=INCARNATION[B]
    )
    (journal := home / "logs/bob.rclog").write_bytes(encode([*events, events[-1]], header, events[-1][0]))
    return journal


@pytest.mark.long
def test_a_violation_does_not_vanish_with_its_journal(tmp_path: Path, refused: Callable[..., str]) -> None:
    upload_with_a_journal(tmp_path)
    assert audit(tmp_path, DAYS[0]) == 1
    delete(tmp_path, "logs/bob.rclog")
    assert "the journal of bob" in refused(tmp_path, DAYS[0])


def test_a_journal_that_was_always_damaged_does_not_prevent_a_repetition(tmp_path: Path) -> None:
    journal = upload_with_a_journal(tmp_path, loses_on=0)
    journal.write_bytes(journal.read_bytes() + b"noise" * 20)
    assert audit(tmp_path, DAYS[0], "--tables=minimal") == 1
    assert "damaged" in pq.read_table(tmp_path / "out" / DAYS[0] / "tables/segments.parquet")["status"].to_pylist()
    assert audit(tmp_path, DAYS[0], "--tables=minimal") == 1


@pytest.mark.long
def test_a_violation_does_not_vanish_with_the_settled_logs_that_proved_it(
    tmp_path: Path, refused: Callable[..., str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cli, "today", lambda: date.max)
    world, day = backlog.bob_sleeps(), night_series.day(backlog.AWAY)
    backlog.replay(world, backlog.MAIL, backlog.EFFECT, backlog.CAUSE, backlog.ON_TOPIC)
    upload(world, tmp_path / "logs", backlog.AWAY + 1)
    assert [audit(tmp_path, each, "--tables=minimal") for each in (DAYS[1], day)] == [0, 1]
    delete(tmp_path, "logs/*/*/00000001.rclog")
    assert "violation at bob" in refused(tmp_path, day)


# ---- days outside the request ----


def interrupt(home: Path, day: str, before: str) -> None:
    """Audit a day, and press Ctrl-C when the run turns to another."""
    audit_night = command.audit_night

    def interrupted(source: Any, each: str, start: Any) -> Any:
        if each == before:
            raise KeyboardInterrupt
        return audit_night(source, each, start)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(command, "audit_night", interrupted)
        assert audit(home, day, "--tables=minimal") == 130


@pytest.mark.long
def test_repeating_an_interrupted_backfill_completes_it(home: Path) -> None:
    expected = rows(home, "deliveries")
    delete(home, "out", "logs/*/south*")
    audit(home, f"{DAYS[0]}..{DAYS[2]}", "--tables=minimal")
    upload(three_days(loses_on=0), home / "logs")
    interrupt(home, DAYS[0], before=DAYS[2])
    audit(home, DAYS[0], "--tables=minimal")
    assert rows(home, "deliveries") == expected


@pytest.mark.long
def test_an_interruption_between_reopened_days_doubles_no_row(home: Path) -> None:
    """An unsigned segment keeps south's log in the same doubt, whichever of its segments have arrived."""
    expected = rows(home, "deliveries")
    delete(home, "out", "logs/*/south*/*.rclog")
    header = SegmentHeader(
        writer="station", group="fleet", id="south", seq=1, prev=b"", opened=NOON, slot=2, generation=2
    )
    (home / "logs/unsigned.rclog").write_bytes(encode([], header, NOON))
    audit(home, f"{DAYS[0]}..{DAYS[1]}", "--tables=minimal")
    upload(three_days(loses_on=0), home / "logs")
    interrupt(home, DAYS[2], before=DAYS[1])
    audit(home, DAYS[2], "--tables=minimal")
    assert len(rows(home, "deliveries")) == len(expected)
    assert rows(home, "deliveries") == expected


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
def test_the_night_after_a_kept_day_does_not_repeat_the_rows_of_a_reopened_one(tmp_path: Path) -> None:
    shutil.rmtree(upload(three_days(), tmp_path / "logs")[2])
    audit(tmp_path, f"{DAYS[0]}..{DAYS[1]}", "--tables=minimal")
    (upload(three_days(), tmp_path / "logs")[1] / "00000002.rclog").unlink()
    audit(tmp_path, DAYS[2], "--tables=minimal")
    assert report(tmp_path, DAYS[2])["run"]["reopened"] == [DAYS[0]]
    of_bob = [row for row in rows(tmp_path, "deliveries") if row["recipient"] == "bob"]
    assert len(of_bob) == len({row["message"] for row in of_bob})
    assert {row["day"] for row in of_bob} == {DAYS[0], DAYS[2]}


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


@pytest.mark.long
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


def test_the_totals_of_a_release_outlive_its_larger_tables(released: Path, refused: Callable[..., str]) -> None:
    delete(released, "out/20*", "out/warehouse/messages", "out/warehouse/deliveries", "logs/*/*/*.rclog")
    assert "is kept as it is" in refused(released, RELEASED_DAYS[0])


@pytest.mark.long
def test_late_logs_do_not_make_up_for_the_state_that_a_release_had(home: Path, refused: Callable[..., str]) -> None:
    delete(home, f"out/{DAYS[2]}", f"out/warehouse/*/day={DAYS[2]}", "logs/*/south*/*3.rclog")
    assert audit(home, DAYS[2], "--tables=minimal") == 4
    upload(three_days(loses_on=0), home / "logs")
    delete(home, "out/sources", "out/2027-01-1[56]", "logs/*/*/*1.rclog")
    assert "rows, and this run finds" in refused(home, DAYS[2])


@pytest.mark.long
def test_old_and_new_partitions_can_be_read_together(released: Path) -> None:
    before = {name: rows(released, name) for name in ("deliveries", "messages")}
    for day in RELEASED_DAYS[:2]:
        assert audit(released, day) == 0
        for name, expected in before.items():
            table = duckdb.sql(f"SELECT * FROM '{released}/out/warehouse/{name}/*/*.parquet'").to_arrow_table()
            assert len(table) == len(expected) and rows(released, name) == expected
    assert "key" in pq.read_table(released / f"out/warehouse/messages/day={day}").column_names
    assert "offline_us" in pq.read_table(released / f"out/warehouse/deliveries/day={day}").column_names
