"""Failures known from other systems' logs: truncation, concurrent reads, rotation under load, outside tools."""

from __future__ import annotations

import os
import shutil
import stat
from collections.abc import Callable
from pathlib import Path

import pytest

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.log import writer as writing
from roamcast.mss_station.log.files import segment_path, segments
from roamcast.mss_station.log.upload import upload
from roamcast.mss_station.log.verify import SegmentReport, verify_log
from roamcast.mss_station.log.writer import SEGMENT_AGE
from roamcast.transport.segment import read_segment, writer
from roamcast.transport.segment.files import end_of
from roamcast.transport.segment.format import scan
from roamcast.transport.segment.tail import decode_tail
from tests.unit.mss_station.log.log_rig import CARD, SECRET, LogRig, verify

PUBLIC = SECRET.public_key().public_bytes_raw()


def verdicts(rig: LogRig) -> list[SegmentReport]:
    """Return the current result of `mss-station logs verify`."""
    reach = max((decode_tail(each.events).reach for each in rig.tail[:1]), default=(0, 0))
    return list(verify_log(rig.directory, CARD, [PUBLIC], rig.heads.get(3), reach, lambda _: None))


def problems(rig: LogRig) -> dict[int, str]:
    return {one.seq: one.problem for one in verdicts(rig) if one.problem}


def blocks(rig: LogRig, *numbers: int) -> None:
    """Write one block per number, each followed by a commit without events."""
    for number in numbers:
        rig.tick(number)
        rig.time += 2 * SECOND
        rig.log.maintain()
    rig.tick()


def stop(rig: LogRig) -> None:
    """Close the log and commit its final tail writes, as a stopping station does."""
    rig.commit(rig.log.close())


def without_last(data: bytes, count: int) -> bytes:
    """Remove the last data blocks of a file."""
    ends = [end for _, end, _ in scan(data)]
    return data[: ends[-1 - count]]


# ---- other users ----


@pytest.mark.parametrize("umask", [0o022, 0o077], ids=oct)
def test_an_upload_is_readable_by_its_owner_and_group_only(rig: LogRig, tmp_path: Path, umask: int) -> None:
    def modes() -> set[tuple[bool, int]]:
        list(upload(rig.directory, CARD, str(tmp_path / "to"), "{}", lambda _: None))
        return {(path.is_dir(), stat.S_IMODE(path.stat().st_mode)) for path in tmp_path.glob("to/**/*")}

    blocks(rig, 1)
    stop(rig)
    before = os.umask(umask)
    try:
        assert modes() == {(True, 0o750), (False, 0o640)}
        (segment,) = tmp_path.glob("to/**/*.rclog")
        segment.parent.chmod(0o755)  # as an older release has left it
        assert modes() == {(True, 0o750), (False, 0o640)}
    finally:
        os.umask(before)


# ---- lost ends ----


@pytest.mark.parametrize("gone", [1, 10, 20])
@pytest.mark.parametrize("goes_on", [False, True])
def test_the_last_entries_of_a_killed_station_are_missed(rig: LogRig, gone: int, goes_on: bool) -> None:
    """The last 1, 10 or all blocks of the open segment are lost. The next segment records the gap."""
    blocks(rig, *range(20))
    path = segment_path(rig.directory, 1)
    if gone == 20:
        path.unlink()
    else:
        path.write_bytes(without_last(path.read_bytes(), gone))
    if not goes_on:
        expected = {1: "the file is missing"} if gone == 20 else {1: f"events {20 - gone} to 19 are missing"}
        assert problems(rig) == expected
        return
    rig.start()
    assert rig.metrics.counters["notice.log_incomplete"] == 1
    rig.tick(100)
    rig.time += 2 * SECOND
    rig.log.maintain()
    second = read_segment(segment_path(rig.directory, 2).read_bytes(), verify)
    assert second.header.note == f"segment 1: events {20 - gone} to 19 are missing"
    if gone < 20:
        assert problems(rig)[1].startswith("it was not closed: intact up to byte")
    assert list(second.columns("closed")["slot"]) == [100] and set(problems(rig)) <= {1, 2}


@pytest.mark.parametrize("gone", [1, 10, 20])
@pytest.mark.parametrize("goes_on", [False, True])
def test_the_last_segments_of_a_stopped_station_are_missed(rig: LogRig, gone: int, goes_on: bool) -> None:
    """This includes segments whose head was never published."""
    for number in range(20):
        rig.tick(number)
        stop(rig)
        rig.start()
    stop(rig)
    for seq in range(21 - gone, 21):
        segment_path(rig.directory, seq).unlink()
    if goes_on:
        rig.start()
        rig.tick(100)
        stop(rig)
        assert segments(rig.directory)[-1] == 21
    if gone == 20 and goes_on:
        assert problems(rig) == {21: "it is not chained to segment 20"}
    else:
        assert problems(rig) == dict.fromkeys(range(21 - gone, 21), "the file is missing")
    assert rig.metrics.counters.get("notice.log_incomplete", 0) == goes_on


def test_a_segment_that_ended_by_its_age_is_missed_too(rig: LogRig) -> None:
    blocks(rig, 1)
    rig.time += SEGMENT_AGE
    rig.log.maintain()
    rig.tick()
    segment_path(rig.directory, 1).unlink()
    assert problems(rig) == {1: "the file is missing"}


# ---- verification during writes ----


def test_a_log_that_is_written_killed_or_started_again_is_never_called_damaged(rig: LogRig, tmp_path: Path) -> None:
    (tmp_path / "to").mkdir()

    def fine() -> list[str]:
        results = verdicts(rig)
        assert not [one for one in results if one.problem], results
        states = [one.state for one in upload(rig.directory, CARD, str(tmp_path / "to"), "{}", lambda _: None)]
        assert all(
            (one.status == "closed") == (state != "not closed") for one, state in zip(results, states, strict=True)
        )
        return [one.status for one in results]

    blocks(rig, 1, 2)
    assert fine() == ["open"] and verdicts(rig)[0].note.startswith("incomplete: intact up to byte ")
    path = segment_path(rig.directory, 1)
    whole = path.read_bytes()
    for cut in (1, 5, 9, 40):  # killed within a block
        path.write_bytes(whole + whole[-50 : -50 + cut])
        assert fine() in (["torn"], ["open"]) and "incomplete" in verdicts(rig)[0].note
    rig.start()
    assert fine() == ["open"]
    blocks(rig, 3)
    stop(rig)
    assert fine() == ["closed"]
    rig.start()
    blocks(rig, 4)
    stop(rig)
    assert fine() == ["closed", "closed"] and rig.logged() == [1, 2, 3, 4]
    segment_path(rig.directory, 3).write_bytes(b"")  # killed before it wrote anything
    assert fine() == ["closed", "closed", "torn"]
    rig.start()
    blocks(rig, 5)
    assert fine() == ["closed", "closed", "open"]


# ---- rotation and outside tools ----


def test_fifty_rotations_at_a_high_rate(rig: LogRig, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(writer, "SEGMENT_BYTES", 4_000)
    monkeypatch.setattr(writing, "BLOCK_EVENTS", 64)
    number = 0
    while len(segments(rig.directory)) < 51:
        rig.tick(*range(number, number + 100))
        number += 100
        rig.time += 1_000
        rig.log.maintain()
    stop(rig)
    assert rig.logged() == list(range(number)) and number > 10_000
    assert not problems(rig)


def copy_and_truncate(path: Path) -> None:
    shutil.copy(path, path.with_name(path.name + ".1"))
    os.truncate(path, 0)


def cut_a_bit(path: Path) -> None:
    os.truncate(path, path.stat().st_size - 7)


def move_away(path: Path) -> None:
    path.rename(path.with_name("old"))


def replace(path: Path) -> None:
    data = path.read_bytes()
    path.unlink()
    path.write_bytes(data)


@pytest.mark.parametrize("tool", [copy_and_truncate, cut_a_bit, move_away, replace])
@pytest.mark.parametrize("waiting", [False, True])
def test_a_tool_that_cuts_the_file_that_is_written(rig: LogRig, tool: Callable[[Path], None], waiting: bool) -> None:
    """The cut is reported, a new segment begins, no waiting event is lost, and no file has a hole."""
    blocks(rig, 1, 2)
    if waiting:
        rig.tick(3)
    path = segment_path(rig.directory, 1)
    tool(path)
    rig.time += 2 * SECOND
    rig.log.maintain()
    if waiting:
        assert segments(rig.directory) in ([1], []) and rig.log.next_deadline() is None
        assert decode_tail(rig.tail[0].events)[0] == 1
        rig.tick()  # the waiting events are durable under their new numbers before the file exists
        assert [decode_tail(each.events)[:2] for each in rig.tail] == [(2, 0)]
        rig.log.maintain()
    blocks(rig, 4)
    stop(rig)
    assert rig.metrics.counters["notice.log_incomplete"] == 1
    second = read_segment(segment_path(rig.directory, 2).read_bytes(), verify)
    assert second.status == "closed" and "was cut or replaced by another process" in second.header.note
    assert list(second.columns("closed")["slot"]) == ([3, 4] if waiting else [4])
    if path.exists():
        data = path.read_bytes()
        assert not data or end_of(data)[1] or data.count(0) != len(data)
        assert 1 in problems(rig)
    rig.start()
    blocks(rig, 5)
    assert read_segment(segment_path(rig.directory, 3).read_bytes(), verify).header.prev == second.end


def test_bytes_appended_by_a_tool_are_removed(rig: LogRig) -> None:
    blocks(rig, 1)
    with segment_path(rig.directory, 1).open("ab") as file:
        file.write(b"rotated\n")
    blocks(rig, 2)
    stop(rig)
    assert rig.logged() == [1, 2] and not problems(rig)


def test_a_crash_between_the_new_tail_and_the_new_file(rig: LogRig) -> None:
    blocks(rig, 1)
    rig.tick(2)
    copy_and_truncate(segment_path(rig.directory, 1))
    rig.time += 2 * SECOND
    rig.log.maintain()
    rig.tick(3)
    rig.start()
    rig.time += 2 * SECOND
    rig.log.maintain()
    second = read_segment(segment_path(rig.directory, 2).read_bytes(), verify)
    assert list(second.columns("closed")["slot"]) == [2, 3]
