"""The dates that schedulers pass, the estimate of a run's size, and `--explain`. DuckDB stands in for Spark."""

from __future__ import annotations

import json
import re
from datetime import UTC, date, datetime, timedelta, timezone
from pathlib import Path

import pytest

from roamcast.analytics import spark as api
from roamcast.analytics.engines.local import LocalEngine
from roamcast.analytics.overview.workload import events_ahead
from tests.unit.analytics.uploads import DAYS, audit, three_days, upload

pytestmark = pytest.mark.usefixtures("without_charts", "days_are_over")


@pytest.fixture(autouse=True)
def without_spark(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api, "today", lambda: date.max)
    monkeypatch.setattr(api, "SparkEngine", lambda session, staging: LocalEngine())


@pytest.mark.parametrize(
    ("given", "days"),
    [
        (datetime(2027, 1, 15, 23, 59), ("2027-01-15", "2027-01-15")),
        (datetime(2027, 1, 15, 20, tzinfo=timezone(timedelta(hours=-10))), ("2027-01-16", "2027-01-16")),
        ("2027-01-15..2027-01-17", ("2027-01-15", "2027-01-17")),
        ((date(2027, 1, 15), datetime(2027, 1, 17, tzinfo=UTC)), ("2027-01-15", "2027-01-17")),
    ],
)
def test_dates_and_ranges(given, days, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def reports(run, on_reopened):
        assert (run._request.day, run._request.last_day) == days
        return [{"day": day, "verdict": "violated" if day == days[0] else "clean"} for day in sorted(set(days))]

    monkeypatch.setattr(api.Audit, "reports", reports)
    (tmp_path / "logs").mkdir()
    report = api.audit(None, tmp_path / "logs", tmp_path / "out", given)
    assert (report["day"], report["verdict"]) == (days[1], "violated"), "a clean last day must not hide a violation"


def test_a_range_is_audited_and_settled_files_leave_the_estimate(tmp_path: Path) -> None:
    upload(three_days(), tmp_path / "logs")
    logs, out = str(tmp_path / "logs"), str(tmp_path / "out")
    before = events_ahead(logs, out, DAYS[2])
    assert api.audit(None, logs, out, (DAYS[0], DAYS[1]))["verdicts"] == dict.fromkeys(DAYS[:2], "clean")
    assert 0 < events_ahead(logs, out, DAYS[2]) < before == events_ahead(logs, out, "all")

    index = json.loads(Path(out, "index.json").read_text())
    index["days"][DAYS[1]]["totals"]["deliveries"] = 10**8
    Path(out, "index.json").write_text(json.dumps(index))
    assert events_ahead(logs, out, DAYS[2]) == 10**8, "a group that mostly broadcasts has small logs"


def test_explain_shows_each_step_after_its_inputs(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    upload(three_days(), tmp_path / "logs")
    assert audit(tmp_path, DAYS[0], "--explain") == 0
    script = capsys.readouterr().err
    steps = re.findall(r"(?m)^-- (\w+ \w+): (?:(\d+) rows?, )?\d+\.\d\d s\n((?:.+\n)*)", script)
    titles = [title for title, _, _ in steps]
    assert (
        titles.index("input events") < titles.index("table position_bitmaps") < titles.index("query warehouse_messages")
    )
    _, rows, sql = steps[titles.index("table order_extents")]
    assert rows == "2" and "FROM position_bitmaps" in sql and sql.endswith(";\n")
    assert "{{" not in script and "${" not in script

    stored = {title.split()[1] for title in titles if title.startswith("table ")}
    assert not stored & set(re.findall(r"FROM (\w+) WHERE true LIMIT 1", script)), "a stored table knows its size"
