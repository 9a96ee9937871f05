"""`mss-station logs` at a stopped station: verification finds damage, and uploads are complete."""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from roamcast.mss_station.cli import main
from roamcast.mss_station.config.signing import Signer
from roamcast.mss_station.log.files import segment_path
from roamcast.mss_station.system.files import read_signing_key, read_station
from roamcast.transport.segment.keys import KeysFile, StationKeys, keys_text, read_keys
from roamcast.transport.segment.reader import read_header
from roamcast.transport.segment.rows import completed
from tests.unit.analytics.audit_world import C, story
from tests.unit.analytics.pack_world import PackWorld
from tests.unit.analytics.segment_files import encode, write

pytestmark = pytest.mark.full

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


def flip_a_bit(path: Path) -> bytes:
    data = bytearray(path.read_bytes())
    data[-100] ^= 1
    path.write_bytes(data)
    return bytes(data)


def test_a_repair_replaces_a_damaged_copy_and_keeps_it(run: Run, home: Path, tmp_path: Path) -> None:
    run("upload", tmp_path / "to")
    [copy] = (tmp_path / "to").rglob("00000002.rclog")
    damaged = flip_a_bit(copy)
    assert [item["state"] for item in run("upload", tmp_path / "to", "--repair")[1]] == ["there", "repaired", "there"]
    assert copy.read_bytes() == segment_path(home, 2).read_bytes()
    assert [path.read_bytes() for path in copy.parent.glob(".*")] == [damaged]


def test_a_repair_keeps_the_copy_of_a_damaged_original(run: Run, home: Path, tmp_path: Path) -> None:
    run("upload", tmp_path / "to")
    [copy] = (tmp_path / "to").rglob("00000002.rclog")
    intact = copy.read_bytes()
    flip_a_bit(segment_path(home, 2))
    code, _, err = run("upload", tmp_path / "to", "--repair")
    assert code == 3 and "the copy was kept" in err and copy.read_bytes() == intact


@pytest.mark.parametrize(
    ("original", "said"),
    [("misplaced", "or another segment"), ("forged", "`logs verify`"), ("forked", "both are intact and signed")],
)
def test_a_repair_keeps_a_genuine_copy(run: Run, home: Path, tmp_path: Path, original: str, said: str) -> None:
    run("upload", tmp_path / "to")
    [copy] = (tmp_path / "to").rglob("00000002.rclog")
    genuine = copy.read_bytes()
    if original == "misplaced":
        shutil.copy(segment_path(home, 1), segment_path(home, 2))
    else:
        key = read_signing_key(home) if original == "forked" else Ed25519PrivateKey.generate()
        segment_path(home, 2).write_bytes(encode([], read_header(genuine), 1, Signer(key, "g").sign_bytes))
    code, _, err = run("upload", tmp_path / "to", "--repair")
    assert code == 3 and said in err
    assert copy.read_bytes() == genuine and not list(copy.parent.glob(".*"))


def test_a_url_with_one_slash_is_not_taken_for_a_local_folder(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    code, _, err = run("upload", "nope:/user:Xyzzy@bucket/logs")
    assert code == 3 and "begin it with nope://" in err and "Xyzzy" not in err
    assert not (tmp_path / "nope:").exists()


def test_a_segment_is_shown_row_by_row(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    world = story()
    for _ in range(6):  # so that the first half of the log has a message
        world.ack(C)
    path = write(world, tmp_path)[0]
    assert main(["logs", "show", str(path), "--json"]) == 0
    events = json.loads(capsys.readouterr().out)["events"]
    keys = {(event["slot"], event["n"]): event.pop("key") for event in events if "key" in event}
    assert keys == {(1, 3): "ann/4294967291/1"}
    logged = world.logs[1][: len(world.logs[1]) // 2]
    assert [list(event.values()) for event in events] == [
        [row, wall, event, *completed(event, values)] for row, (wall, event, values) in enumerate(logged)
    ]
    assert main(["logs", "show", str(path), "--rows", "1-2"]) == 0
    title, _, member, order = capsys.readouterr().out.splitlines()
    assert title.startswith("segment 1 of station s1 (slot 1) in group g: ")
    assert member.split()[:5] == ["1", "2027-01-15", "12:00:02.000000", "member", "host=ann"] and "kind=ENROL" in order


def test_a_pack_is_shown_with_its_first_and_last_key(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    world = PackWorld()
    world.send_pack(C, 5)
    row = len(world.logs[1]) - 2
    for _ in range(row + 4):  # so that the first half of the log has the pack
        world.ack(C)
    assert main(["logs", "show", str(write(world, tmp_path)[0]), "--rows", str(row)]) == 0
    assert capsys.readouterr().out.endswith(" first_key=cid/12/1 key=cid/12/5\n")


def test_showing_a_bad_file(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = write(story(), tmp_path)[0]
    flip_a_bit(path)
    assert main(["logs", "show", str(path)]) == 1
    assert "host=ann" in capsys.readouterr().out
    path.write_text("no segment")
    assert main(["logs", "show", str(path)]) == 3
    error = capsys.readouterr().err
    assert "is not a log segment" in error and error.count("not a log segment") == 1


def test_rows_that_a_segment_lacks_are_refused(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = write(story(), tmp_path)[0]
    assert main(["logs", "show", str(path), "--rows", "900-910"]) == 3
    assert "has no row 900: its rows are 0 to " in capsys.readouterr().err
    assert main(["logs", "show", str(path), "--rows", "1-910"]) == 0
    with pytest.raises(SystemExit, match="2"):
        main(["logs", "show", str(path), "--rows", "12-10"])
    assert "write 10-12" in capsys.readouterr().err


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


def test_invalid_names_of_topics_leave_the_keys_usable() -> None:
    valid = {7: "news", 1 << 42: "pos.<host>"}
    invalid = {0: "zero", 1 << 32: "a-host", 1 << 62: "presence", 8: "<b>", 9: 9, "x": "y"}
    assert read_keys(keys_text(KeysFile("g", "s1", 5, (), valid | invalid)).encode()).topics == valid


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
