"""Live events in the delivery log: bounded, never a cause of a sync, and absent from the tail."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from roamcast.middleware.model.delivery_log import CLOSED, HANDED, HOST, LIVE, MISSED, UNTOLD, Logged
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.log.files import segment_path, segments
from roamcast.mss_station.log.live import PER_SECOND
from roamcast.transport.segment.format import scan
from roamcast.transport.segment.reader import read_segment
from roamcast.transport.segment.tail import decode_tail
from tests.unit.mss_station.log.log_rig import LogRig, verify

HOST_NUMBER = 3 << 32 | 1


class LiveLogRig(LogRig):
    """A log whose ticks contain live events."""

    def record(self, *events: Logged, commits: bool = False, committed: bool = True) -> None:
        writes = self.log.stage(events, commits, lambda number: "ann")
        if committed:
            self.commit(writes)
        self.log.end_tick(committed, commits)

    def logged(self) -> list[int]:
        return [number for seq in segments(self.directory) for number in self.columns(CLOSED, seq)["slot"]]

    def columns(self, event: str, seq: int = 1) -> dict[str, list[Any]]:
        segment = read_segment(segment_path(self.directory, seq).read_bytes(), verify)
        assert segment.status in ("closed", "open")
        return {name: list(values) for name, values in segment.columns(event).items() if values is not None}


def handed(stamp: int) -> Logged:
    return Logged(HANDED, (2, stamp, 7, stamp + 5, 1))


def taken(stamp: int) -> Logged:
    return Logged(LIVE, (stamp, HOST_NUMBER, 9, 1, 0, 0, 0, 500, 400, 10, 0, [2, stamp - 1], [1, 4, 3, 2]))


@pytest.fixture
def rig(tmp_path: Path) -> LiveLogRig:
    return LiveLogRig(tmp_path)


@pytest.fixture
def syncs(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    made: list[int] = []
    real = os.fsync
    monkeypatch.setattr(os, "fsync", lambda file: (made.append(file), real(file))[1])
    return made


def test_live_events_follow_durable_ones_and_bypass_the_tail(rig: LiveLogRig) -> None:
    rig.record(taken(50), handed(49), Logged(CLOSED, (1, 0, 0)), commits=True)
    assert [event[0].event for part in rig.tail for event in decode_tail(part.events).events] == [CLOSED]
    rig.time += SECOND
    rig.log.maintain()
    assert rig.columns(CLOSED)["seq"] == [0]
    assert rig.columns(HOST)["name"] == ["ann"]
    assert rig.columns(LIVE)["past"] == [2, 49]
    assert rig.columns(LIVE)["floor"] == [1, 4, 3, 2]
    assert rig.columns(HANDED)["stamp"] == [49]
    rig.log.close()
    assert rig.logged() == [1]


def test_live_events_cause_no_sync_or_commit(rig: LiveLogRig, syncs: list[int]) -> None:
    rig.tick(1)
    rig.time += SECOND
    rig.log.maintain()
    before, tail = len(syncs), list(rig.tail)
    for stamp in range(1, 4):
        rig.record(taken(stamp), handed(stamp))
        assert rig.log.next_deadline() == rig.time + SECOND
        rig.time += SECOND
        rig.log.maintain()
    assert rig.columns(HANDED)["stamp"] == [1, 2, 3]
    assert len(syncs) == before
    assert rig.tail == tail
    rig.tick(2)
    rig.time += SECOND
    rig.log.maintain()
    assert len(syncs) == before + 1
    rig.log.close()
    assert rig.logged() == [1, 2]


@pytest.mark.parametrize("with_tail", [False, True])
def test_losing_unsynced_blocks_loses_no_durable_event(
    rig: LiveLogRig, with_tail: bool, caplog: pytest.LogCaptureFixture
) -> None:
    """The tail numbers the durable events as following the lost live events."""
    rig.tick(1)
    rig.time += SECOND
    rig.log.maintain()
    path = segment_path(rig.directory, 1)
    synced = path.stat().st_size
    rig.tick()  # synced events leave the tail
    rig.record(taken(5), handed(4))
    rig.time += SECOND
    rig.log.maintain()
    assert path.stat().st_size > synced
    if with_tail:
        rig.tick(2)
        rig.tick(3)
    os.truncate(path, synced)
    rig.start()
    assert "log_incomplete" not in caplog.text
    rig.tick(4)
    for _ in range(2):  # crashes before and after the block
        rig.start()
        rig.tick()
        rig.time += SECOND
        rig.log.maintain()
    rig.log.close()
    assert rig.logged() == [1, *([2, 3] if with_tail else []), 4]


def test_a_log_truncated_below_its_synced_part_is_reported(rig: LiveLogRig, caplog: pytest.LogCaptureFixture) -> None:
    rig.tick(1)
    rig.time += SECOND
    rig.log.maintain()
    rig.record(handed(4))
    rig.time += SECOND
    rig.log.maintain()
    rig.tick(2)
    path = segment_path(rig.directory, 1)
    ends = [end for _, end, _ in scanned(path)]
    os.truncate(path, ends[0])
    rig.start()
    assert "events 0 to 1 are missing" in caplog.text
    rig.tick(3)
    rig.log.close()


def scanned(path: Path) -> Sequence[tuple[int, int, int]]:
    return list(scan(path.read_bytes()))


def test_a_flood_is_counted(rig: LiveLogRig) -> None:
    for stamp in range(3 * PER_SECOND):
        rig.record(handed(stamp), Logged(MISSED, (6, 2, 1)), Logged(MISSED, (11, 0, 2)))
    rig.time += SECOND
    rig.log.maintain()
    assert rig.columns(HANDED)["stamp"] == list(range(PER_SECOND))
    assert rig.columns(UNTOLD)["handed"] == [2 * PER_SECOND]
    assert rig.columns(MISSED)["cause"] == [6, 11]
    assert rig.columns(MISSED)["count"] == [3 * PER_SECOND, 6 * PER_SECOND]
    assert segment_path(rig.directory, 1).stat().st_size < 60 * PER_SECOND
    rig.record(handed(1))
    rig.log.close()
    assert rig.columns(HANDED)["stamp"] == [*range(PER_SECOND), 1]
    assert rig.columns(UNTOLD)["handed"] == [2 * PER_SECOND]


def test_live_events_of_a_rolled_back_tick_are_discarded(rig: LiveLogRig) -> None:
    rig.record(handed(1), Logged(CLOSED, (1, 0, 0)), commits=True, committed=False)
    rig.record(handed(2))
    rig.log.close()
    assert rig.columns(HANDED)["stamp"] == [2]


def test_an_unwritable_disk_stops_nothing(rig: LiveLogRig, monkeypatch: pytest.MonkeyPatch) -> None:
    real = os.write

    def full(file: int, data: bytes) -> int:
        raise OSError(28, os.strerror(28))

    monkeypatch.setattr(os, "write", full)
    for second in range(10):
        for stamp in range(PER_SECOND + 100):
            rig.record(handed(second * 10_000 + stamp))
        rig.time += SECOND
        rig.log.maintain()
    assert rig.log.problem and rig.log.stall_reason is None
    monkeypatch.setattr(os, "write", real)
    rig.time += 10 * SECOND
    rig.log.maintain()
    there, lacking = rig.columns(HANDED)["stamp"], rig.columns(UNTOLD)["handed"]
    assert len(there) + lacking[0] == 10 * (PER_SECOND + 100)
    assert len(there) <= 4 * PER_SECOND
    assert rig.log.problem is None
