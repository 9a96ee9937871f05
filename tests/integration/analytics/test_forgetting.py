"""The audit's results lose the name of a host that a real station has erased and forgotten."""

from __future__ import annotations

import json
from pathlib import Path

import pyarrow.parquet as pq
import pytest

from examples.support.commands import station_command
from roamcast.analytics import cli
from roamcast.analytics.model.days import day_of
from tests.integration.outcomes import bodies, stored
from tests.support.passing_days import AgeingGroup, wait_deleted

NAME = "phone-5f1c9a7e"


def has_name(file: Path) -> bool:
    content = pq.ParquetFile(file).read().to_pylist() if file.suffix == ".parquet" else file.read_bytes()
    return NAME in repr(content)


@pytest.mark.long
def test_no_later_result_names_a_forgotten_host(tmp_path: Path) -> None:
    logs, out, days = tmp_path / "logs", tmp_path / "out", []
    with AgeingGroup(tmp_path, 1, days_ago=100, proxies=False) as group:
        [station], office = group.stations, group.agent("office")
        with group.agent(NAME) as phone:
            stored(phone.send("office", "hello"), office.send(NAME, "unread"))
            assert bodies(office) == [b"hello"]
            phone.leave()
        group.admin.hosts.erase(NAME)
        for step in (65, 1, 14, 1):
            group.pass_days(step)
            wait_deleted([station], [NAME])
            days.append(day_of(group.calendar.wall()))
            station_command("logs", "upload", station.directory, logs)
        station.stop()
        station_command("logs", "upload", station.directory, logs)

    for day in days[:3]:
        assert cli.main([f"--logs={logs}", f"--out={out}", "--engine=local", f"--date={day}"]) == 0
    naming = [file.relative_to(out).as_posix() for file in out.rglob("*") if file.is_file() and has_name(file)]
    assert f"{days[0]}/tables/hosts.parquet" in naming
    assert [path for path in naming if days[0] not in path and days[1] not in path] == []
    report = json.loads((out / days[2] / "report.json").read_text())
    assert report["coverage"]["hosts"] == {"checked": 1, "unchecked": 0}
