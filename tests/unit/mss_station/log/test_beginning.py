"""The beginning of a delivery log in pages: every entry is logged once, wherever the station is interrupted."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import pytest

from roamcast.middleware.model.backlog import EVERYBODY, NOBODY, BacklogEntry, Duplicate, MemoryBacklog
from roamcast.middleware.model.delivery_log import BEGINNING, DUPLICATE, ORDER, Logged
from roamcast.middleware.model.rows import Kind, Row
from roamcast.middleware.model.settings import DAY, SECOND
from roamcast.middleware.model.writes import DurableState
from roamcast.mss_station.log import beginning
from roamcast.mss_station.log.beginning import LogBeginning
from roamcast.mss_station.log.files import segment_path, segments
from roamcast.mss_station.store import TailWrite
from roamcast.transport.segment.reader import read_segment
from tests.unit.mss_station.log.log_rig import CARD, LogRig

BACKLOG, TABLE = [2, 3, 7, 8], [10, 11, 12, 13, 14, 15]
FORGOTTEN = 3
"""A duplicate that only a peer still needs."""


def row(n: int, position: int | None) -> Row:
    return Row(1, n, (), n, Kind.BROADCAST, 1, 1, n, (0, 0), 0, None, 1, position)


def image() -> DurableState:
    backlog = MemoryBacklog(
        [BacklogEntry(n, row(n, n), NOBODY if n == FORGOTTEN else EVERYBODY, (0, n), n, n) for n in BACKLOG]
    )
    rows = {(1, 16): row(16, None)} | {(1, n): row(n, n) for n in reversed(TABLE)}
    return DurableState(backlog=backlog, rows=rows, duplicates={(1, 7): Duplicate(1, 7, 7, 1, 1, 3, EVERYBODY)})


def step(rig: LogRig, *, is_committed: bool = True) -> bool:
    def commit(writes: Sequence[TailWrite]) -> bool:
        rig.commit(writes if is_committed else ())
        return is_committed

    return LogBeginning(rig.log, image(), CARD.slot, lambda number: None).step(commit)


def positions(rig: LogRig, event: str) -> list[int]:
    files = (segment_path(rig.directory, seq).read_bytes() for seq in segments(rig.directory))
    return [position for data in files for position in read_segment(data).columns(event).get("position", ())]


def crash(rig: LogRig) -> None:
    rig.start()


def crash_after_the_block_and_another_commit(rig: LogRig) -> None:
    rig.time += SECOND
    rig.log.maintain()
    rig.tick()
    rig.start()


def stop_for_a_day(rig: LogRig) -> None:
    rig.commit(rig.log.close())
    rig.time += DAY
    rig.start()
    rig.log.maintain()
    rig.tick()
    rig.start()


def fail_a_commit(rig: LogRig) -> None:
    step(rig, is_committed=False)


@pytest.mark.parametrize("interrupt", [crash, crash_after_the_block_and_another_commit, stop_for_a_day, fail_a_commit])
def test_a_beginning_continues_after_its_last_page(tmp_path: Path, monkeypatch, interrupt) -> None:
    monkeypatch.setattr(beginning, "PAGE", 3)
    rig = LogRig(tmp_path)
    for reached in (7, 11, 14):
        assert step(rig)
        interrupt(rig)
        assert rig.log.begun_to == reached
    assert not step(rig), "the rest is for the core"
    rig.commit(rig.log.stage([Logged(BEGINNING, (15, False))], True))
    rig.log.end_tick(True, True)
    interrupt(rig)
    assert rig.log.begun_to is None and not step(rig)
    rig.log.close()
    assert positions(rig, ORDER) == [*BACKLOG, *TABLE[:-1]]
    assert (positions(rig, DUPLICATE), positions(rig, BEGINNING)) == ([FORGOTTEN, 7], [7, 11, 14, 15])
