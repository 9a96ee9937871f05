"""Directories of real segment files that are intact, truncated or changed, or that are no segments at all."""

from __future__ import annotations

import random
import sys
from pathlib import Path

import pytest

from roamcast.analytics.engines.interface import EngineError
from roamcast.analytics.nightly.carried import CarriedState
from tests.tiers import sample_size
from tests.unit.analytics.audit_world import NAMES, A, story
from tests.unit.analytics.auditing import audit, deliveries, run_night
from tests.unit.analytics.reports import DAY
from tests.unit.analytics.segment_files import write
from tests.unit.analytics.states import load_before, path_of, provisional_days, save


def test_files_give_the_same_result_as_segments_in_memory(tmp_path: Path) -> None:
    write(story(), tmp_path)
    report = audit(tmp_path)
    assert report.findings.to_pylist() == [] and report.verdict == "clean"
    same = audit(story().segments())
    for name in ("messages", "sessions", "acks", "members", "clients", "stamps", "handoffs"):
        one, other = report.table(name), same.table(name)
        where = [column for column in ("seg", "off") if column in one.column_names]
        one, other = one.drop_columns(where), other.drop_columns(where)
        assert one.equals(other), name


def test_a_violation_in_files_is_found(tmp_path: Path) -> None:
    world = story()
    world.change(2, "session", {"host": A, "e": 2}, base=[0, 5, 3])
    write(world, tmp_path)
    report = audit(tmp_path)
    assert report.verdict == "violated"
    assert {row["host"] for row in report.hosts.to_pylist() if row["verdict"] != "clean"} == {NAMES[A]}


def test_a_file_cut_or_changed_anywhere_is_never_clean(tmp_path: Path, seed: int) -> None:
    rng = random.Random(seed)
    paths = write(story(), tmp_path)
    for _ in range(sample_size(full=4, long=30, soak=60)):
        path = rng.choice(paths)
        whole = path.read_bytes()
        at = rng.randrange(len(whole))
        cut = rng.random() < 0.5
        path.write_bytes(
            whole[:at] if cut else whole[:at] + bytes([whole[at] ^ 1 << rng.randrange(8)]) + whole[at + 1 :]
        )
        report = audit(tmp_path)
        path.write_bytes(whole)
        print(path.name, "cut" if cut else "changed", at, report.verdict)
        assert report.verdict != "clean"
        named = [row["witness"] for row in report.findings.to_pylist() if row["kind"].startswith(("segment", "chain"))]
        assert named


def test_bad_files_are_listed_and_the_others_audited(tmp_path: Path) -> None:
    write(story(), tmp_path)
    (tmp_path / "empty.rclog").write_bytes(b"")
    (tmp_path / "noise.rclog").write_bytes(bytes(range(256)) * 9)
    (tmp_path / ".upload-1234").write_bytes(b"half a fi")
    report = audit(tmp_path)
    assert report.verdict == "undecided"
    bad = [row["witness"] for row in report.findings.to_pylist() if row["kind"] == "segment_damaged"]
    assert len(bad) == 2 and any("noise" in text for text in bad) and any("empty" in text for text in bad)
    assert deliveries(report) == 16
    assert {row["verdict"] for row in report.hosts.to_pylist()} == {"clean"}


def test_a_night_of_files(tmp_path: Path) -> None:
    logs, states = tmp_path / "logs", tmp_path / "states"
    logs.mkdir()
    paths = write(story(), logs)
    first = run_night(logs, DAY, load_before(states, DAY))
    assert first.report.verdict == "clean" and not first.state.provisional
    save(states, first.state)
    text = path_of(states, DAY).read_text()
    assert run_night(logs, DAY, load_before(states, DAY)).state.text() == text
    paths[0].unlink()
    again = run_night(logs, DAY, load_before(states, DAY))
    assert again.report.verdict == "undecided"
    save(states, again.state)
    assert provisional_days(states, "2027-01-16") == [DAY]


def test_foreign_files_are_listed_and_change_nothing(tmp_path: Path) -> None:
    write(story(), tmp_path)
    (tmp_path / "_SUCCESS").write_bytes(b"")
    (tmp_path / "Thumbs.db").write_bytes(bytes(range(256)))
    night = run_night(tmp_path, DAY, CarriedState())
    assert night.report.verdict == "clean" and not night.state.provisional and night.state.floor
    assert [(row["kind"], row["witness"]) for row in night.report.findings.to_pylist()] == [
        ("file_ignored", f"{tmp_path / name} is not a log segment") for name in ("Thumbs.db", "_SUCCESS")
    ]


def test_a_segment_counts_under_any_name(tmp_path: Path) -> None:
    paths = write(story(), tmp_path)
    renamed = paths[0].rename(tmp_path / "_part-0000")
    assert audit(tmp_path).findings.to_pylist() == []
    renamed.write_bytes(renamed.read_bytes()[:20])
    assert "segment_damaged" in audit(tmp_path).findings.column("kind").to_pylist()


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux: the unreadable file is in /proc")
def test_a_file_that_cannot_be_read_stops_the_audit(tmp_path: Path) -> None:
    write(story(), tmp_path)
    (tmp_path / "unreadable.rclog").symlink_to("/proc/self/mem")  # permissions do not stop root
    with pytest.raises(EngineError, match=r"unreadable\.rclog: cannot be read"):
        audit(tmp_path)
