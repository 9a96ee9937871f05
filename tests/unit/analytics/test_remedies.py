"""The advice of an undecided report: the real destination, the stations' names and the root cause."""

from __future__ import annotations

import re
import shlex
import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from roamcast.analytics.model.days import WHOLE
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.report import plain
from roamcast.analytics.report.kinds import KINDS
from roamcast.analytics.report.page import page
from roamcast.analytics.report.summary import summary
from roamcast.mss_station.cli import main as mss_station
from roamcast.transport.segment.reader import read_header
from tests.unit.analytics.audit_world import A, B, story
from tests.unit.analytics.auditing import run_night, run_whole
from tests.unit.analytics.midnight import MIDNIGHT
from tests.unit.analytics.reports import DAY, about, summary_of
from tests.unit.analytics.segment_files import encode
from tests.unit.analytics.signed_logs import SECRETS, audited, folder, load, upload

pytestmark = pytest.mark.usefixtures("without_charts")


@pytest.fixture
def logs(tmp_path: Path) -> Path:
    return upload(tmp_path / "my logs")


def reported(logs: Path) -> dict[str, Any]:
    return summary(audited(logs), about(WHOLE, logs=str(logs)))


def damage(path: Path) -> None:
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)


def test_a_missing_station_is_named_with_the_destination(logs: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    shutil.rmtree(folder(logs, 2))
    monkeypatch.chdir(logs / "g")
    made = reported(Path())
    assert "there is no log of station s2" in made["sentence"]
    assert f"logs upload DIR '{logs}'` at station s2" in made["missing"]["remedy"]
    assert "DIR is the station's own directory" in made["missing"]["remedy"]
    assert [row["id"] for row in made["stations"]] == ["s1", "s2"]
    assert plain.text(made).count("segments") == 3 and plain.text(made).count("handoffs") == 2


@pytest.mark.parametrize("open_segments", [0, 1])
def test_the_advice_for_a_lost_station_promises_no_repair(open_segments: int) -> None:
    world = story()
    world.log_closed(2, station=1, cut=4)
    copied = [replace(segment, status="open") for segment in world.segments() if segment.station == 2][:open_segments]
    made = summary(run_whole([*(each for each in world.segments() if each.station == 1), *copied]), about(WHOLE))
    assert made["missing"]["remedy"].startswith("The group has declared station")
    assert "--repair" not in made["missing"]["remedy"]


def test_consequences_refer_to_the_root_cause(logs: Path) -> None:
    damage(folder(logs, 2) / "00000001.rclog")
    made = reported(logs)
    assert f"--repair DIR '{logs}'` at station s2" in made["missing"]["remedy"]
    assert "remove" not in made["missing"]["remedy"]
    consequences = page(made).split('<details class="consequences">')[1]
    assert "Fix the root cause first" in consequences and "logs upload" not in consequences
    assert "custody" not in consequences and "counts as 1" not in consequences


def test_a_damaged_copy_that_no_upload_replaces_must_be_moved(logs: Path) -> None:
    damage(shutil.copytree(folder(logs, 2), logs / "s2.bak") / "00000001.rclog")
    assert reported(logs)["missing"]["remedy"].startswith("Move that file out of the logs")


def test_a_destination_is_shown_without_its_password(logs: Path) -> None:
    shutil.rmtree(folder(logs, 2))
    (logs / "g").rename(logs / "renamed")
    made = summary(audited(logs), about(WHOLE, logs="memory://user:Xyzzy@store/logs"))
    assert "DIR memory://store/logs`" in made["missing"]["remedy"]


def test_every_suggested_command_exists(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    commands = {command for kind in KINDS.values() for command in re.findall(r"`mss-station (.*?)`", kind.remedy)}
    assert len(commands) > 5
    for command in sorted(commands):  # a usage error would raise SystemExit, before the command looks at the directory
        mss_station([str(tmp_path) if word == "DIR" else word for word in shlex.split(command)])
        assert str(tmp_path) in capsys.readouterr().err, command


def test_only_a_station_that_can_start_is_to_be_started() -> None:
    world = story()

    def remedy() -> str:
        segments = [each for each in world.segments() if each.station == 1]
        return str(summary(run_whole(segments), about(WHOLE))["missing"]["remedy"])

    assert remedy().startswith("If a station is down, start it first")
    world.log_retired(2, station=1)
    assert remedy().startswith("Run `mss-station logs upload") and "cannot start again" in remedy()


def test_only_a_run_that_writes_the_table_of_discards_names_it() -> None:
    world = story()
    world.send(A, to=B)
    world.replicate()
    world.log_expired(B, station=2)
    night, whole = summary_of(world), summary(run_whole(world.segments()), about(WHOLE))
    assert "warehouse/discards" in page(night)
    assert "warehouse" not in page(whole) and "audit the day of the discard" in page(whole)


def test_an_undecided_verdict_has_advice_although_no_log_is_missing() -> None:
    world = story()
    world.log_posted(1, station=1, to=2)
    world.now += 200_000_000_000
    for station in (1, 2):
        world.log_host(A, station=station)
    made = summary(run_whole(world.segments()), about(WHOLE))
    assert made["verdict"] == "undecided" and not made["missing"]["count"]
    assert f"What to do: {made['findings'][0]['remedy']}" in plain.text(made)


def test_two_versions_of_a_segment_are_to_be_moved_because_no_repair_replaces_them(logs: Path) -> None:
    original = folder(logs, 2) / "00000001.rclog"
    other = encode(story().logs[2][:-1], read_header(original.read_bytes()), MIDNIGHT, SECRETS[2].sign)
    (shutil.copytree(folder(logs, 2), logs / "restored") / original.name).write_bytes(other)
    made = reported(logs)
    assert made["missing"]["list"][0]["kind"] == "segment_fork"
    assert made["missing"]["remedy"].startswith("Move all copies") and "--repair" not in made["missing"]["remedy"]


def test_pinned_keys_stand_in_for_those_that_a_station_can_no_longer_upload(logs: Path, tmp_path: Path) -> None:
    (folder(logs, 2) / "keys.json").unlink()
    assert "or if a station is gone, export a new file" in reported(logs)["missing"]["remedy"]
    exported = shutil.copy(folder(logs, 1) / "keys.json", tmp_path / "pinned.json")
    assert run_whole(logs, keys=load(logs, exported)[0]).report.verdict == "clean"


def test_a_day_before_the_logs_names_their_first_day(logs: Path) -> None:
    made = summary(run_night(logs, "2027-01-10", CarriedState(), keys=load(logs)[0]), about("2027-01-10"))
    assert made["verdict"] == "undecided" and f"the logs begin on {DAY}" in made["sentence"]
    assert f"`--date {DAY}`" in made["missing"]["remedy"] and "`--date all`" in made["missing"]["remedy"]
