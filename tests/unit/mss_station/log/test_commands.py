"""`mss-station logs` at a stopped station: verification finds damage, and uploads are complete."""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from roamcast.mss_station.cli import main
from roamcast.mss_station.log.files import segment_path
from roamcast.mss_station.system.files import read_station
from roamcast.transport.segment.keys import StationKeys, read_keys

Run = Callable[..., tuple[int, Any, str]]


@pytest.fixture
def run(home: Path, capsys: pytest.CaptureFixture[str]) -> Run:
    def call(command: str, *arguments: object) -> tuple[int, Any, str]:
        code = main(["logs", command, str(home), "--json", *map(str, arguments)])
        out, err = capsys.readouterr()
        return code, json.loads(out) if out else None, err

    return call


def problems(run: Run) -> dict[int, str]:
    code, found, _ = run("verify")
    result = {item["seq"]: item["problem"] for item in found if item["problem"]}
    assert code == bool(result)
    return result


def test_an_intact_log_passes(run: Run) -> None:
    code, found, _ = run("verify")
    assert code == 0 and [(item["seq"], item["status"], item["problem"]) for item in found] == [
        (seq, "closed", "") for seq in (1, 2, 3)
    ]


@pytest.mark.parametrize("removed", [(3,), (2, 3), (1, 2, 3)])
def test_missing_last_segments_are_detected(run: Run, home: Path, removed: tuple[int, ...]) -> None:
    for seq in removed:
        segment_path(home, seq).unlink()
    assert set(problems(run)) >= {3} and all(problems(run)[seq] == "the file is missing" for seq in removed[-1:])


def test_missing_altered_swapped_and_truncated_segments_are_reported(run: Run, home: Path) -> None:
    path = segment_path(home, 2)
    data = path.read_bytes()
    path.unlink()
    assert problems(run) == {2: "the file is missing"}
    path.write_bytes(data[:-60] + bytes(10) + data[-50:])
    assert 2 in problems(run)
    shutil.copy(segment_path(home, 1), path)
    assert problems(run)[2] == "its header identifies it as segment 1 of s1 in g"
    path.write_bytes(data)
    assert not problems(run)
    os.truncate(segment_path(home, 3), segment_path(home, 3).stat().st_size - 20)
    assert problems(run) == {3: "its end differs from the head that this station announced"}


def test_an_upload_is_complete_and_resumes(run: Run, home: Path, tmp_path: Path) -> None:
    (tmp_path / "to").mkdir()
    done = [[item["state"] for item in run("upload", tmp_path / "to")[1]] for _ in range(2)]
    assert done == [["copied"] * 3, ["there"] * 3]
    (folder,) = (tmp_path / "to" / "g").iterdir()
    assert folder.name.startswith("s1-")
    copies = sorted(folder.glob("*.rclog"))
    assert [path.name for path in copies] == ["00000001.rclog", "00000002.rclog", "00000003.rclog"]
    assert all(path.read_bytes() == segment_path(home, seq).read_bytes() for seq, path in enumerate(copies, 1))
    copies[1].unlink()
    assert [item["state"] for item in run("upload", tmp_path / "to")[1]] == ["there", "copied", "there"]
    copies[1].write_bytes(b"something else")
    code, _, err = run("upload", tmp_path / "to")
    assert code == 3 and "closed segments never change" in err


def test_the_public_keys_go_with_the_segments(run: Run, home: Path, tmp_path: Path) -> None:
    (tmp_path / "to").mkdir()
    for _ in range(2):
        run("upload", tmp_path / "to")
    (path,) = (tmp_path / "to").glob("g/s1-*/keys.json")
    assert not [each for each in path.parent.iterdir() if each.name.startswith(".")]
    result = read_keys(path.read_bytes())
    config = read_station(home)
    assert (result.group, result.station, result.stations) == (
        "g",
        "s1",
        (StationKeys("s1", 1, (config.info.signing_key,)),),
    )
    assert main(["logs", "keys", str(home), "--out", str(tmp_path / "pinned.json")]) == 0
    assert read_keys((tmp_path / "pinned.json").read_bytes()).stations == result.stations
    assert main(["logs", "keys", str(home), "--out", str(tmp_path / "pinned.json")]) == 2


def test_an_unusable_destination_is_reported(run: Run, tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    for dest in (tmp_path / "file", "nowhere://x"):
        code, out, err = run("upload", dest)
        assert (code, out) == (3, None) and "cannot be written" in err


@pytest.mark.parametrize("separator", ["", "/", "@", " ", "#", "?", ":", "::", "%2F", "\\", "\n"])
def test_a_failed_upload_shows_no_password(run: Run, separator: str) -> None:
    code, _, err = run("upload", f"nope://user:Xyzzy{separator}Plugh@127.0.0.1/logs?sig=Frotz")
    assert code == 3 and "nope://127.0.0.1/logs" in err
    assert not any(secret in err for secret in ("Xyzzy", "Plugh", "Frotz"))
