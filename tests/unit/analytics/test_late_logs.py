"""A violation that only late logs show reaches the exit code, once, whatever happens to the run that finds it."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from roamcast.analytics.engines.interface import EngineError
from roamcast.analytics.warehouse.partitions import Partitions
from tests.unit.analytics.uploads import DAYS, audit, report, rows, three_days, upload

pytestmark = pytest.mark.usefixtures("without_charts", "days_are_over")


@pytest.fixture
def home(tmp_path: Path) -> Path:
    """The first night lacked the logs of the faulty station, which have arrived now."""
    world = three_days(loses_on=0)
    shutil.rmtree(upload(world, tmp_path / "logs")[2])
    assert audit(tmp_path, DAYS[0]) == 4
    upload(world, tmp_path / "logs")
    return tmp_path


def test_the_night_that_reopens_the_day_is_violated(home: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for _ in range(2):  # a repeated night says the same
        assert audit(home, DAYS[1]) == 1
        made, said = report(home, DAYS[1]), capsys.readouterr().out
        assert (made["verdict"], made["day_verdict"]) == ("violated", "clean")
        assert made["reopened"] == [{"day": DAYS[0], "verdict": "violated", "new_violations": 1}]
        assert f"VIOLATED: Late logs show 1 violation on {DAYS[0]}. On {DAYS[1]} no violation was found" in said
        assert f"{DAYS[0]}/report.html" in said
    for page in (f"{DAYS[1]}/report.html", "index.html"):
        assert "<h1>Violated</h1>" in (home / "out" / page).read_text()
    assert audit(home, DAYS[2]) == 0
    assert {row["day"]: row["violations"] for row in rows(home, "daily")} == dict(zip(DAYS, (1, 0, 0), strict=True))
    assert [(row["day"], row["kind"]) for row in rows(home, "findings")] == [(DAYS[0], "missing")]


@pytest.mark.long
def test_the_terminal_says_who_missed_what_on_the_reopened_day(home: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert audit(home, DAYS[1]) == 1
    sentence = report(home, DAYS[0])["sentence"]
    assert " missed the " in sentence and f"{DAYS[0]} again: violated\n  {sentence}\n" in capsys.readouterr().out


@pytest.mark.long
def test_the_next_night_reports_what_a_failed_one_has_found(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write = Partitions.write_daily

    def fail_on_the_second_day(partitions: Partitions, totals: object) -> None:
        if partitions._day == DAYS[1]:
            raise EngineError("no memory")
        write(partitions, totals)

    with monkeypatch.context() as patch:
        patch.setattr(Partitions, "write_daily", fail_on_the_second_day)
        assert audit(home, DAYS[1]) == 3
    assert 'verdict="violated"} 1' in (home / "out" / "metrics.prom").read_text()
    assert audit(home, DAYS[2]) == 1
    assert [each["day"] for each in report(home, DAYS[2])["reopened"]] == [DAYS[0]]


@pytest.mark.long
def test_a_violation_that_the_day_already_had_is_not_new(tmp_path: Path) -> None:
    world = three_days(loses_on=0)
    upload(world, tmp_path / "logs")
    (noise := tmp_path / "logs" / "noise.rclog").write_bytes(b"noise")
    assert audit(tmp_path, DAYS[0]) == 1 and report(tmp_path, DAYS[0])["provisional"]
    noise.unlink()
    assert audit(tmp_path, DAYS[1]) == 0
    made = report(tmp_path, DAYS[1])
    assert made["reopened"] == [{"day": DAYS[0], "verdict": "violated", "new_violations": 0}]
    assert made["sentence"].endswith(f"With late logs, {DAYS[0]} is violated.")
