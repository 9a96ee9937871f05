"""The delivery log writer: exactly the committed events are logged, once, across any crash."""

from __future__ import annotations

import os
import random
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from roamcast.middleware.model.delivery_log import ACK, CLOSED, Logged
from roamcast.middleware.model.settings import DAY, SECOND
from roamcast.mss_station.config.schema import LogHead
from roamcast.mss_station.log import writer as writing
from roamcast.mss_station.log.files import segment_path, segments
from roamcast.mss_station.log.writer import BLOCK_EVENTS
from roamcast.transport.segment.reader import read_segment
from tests.unit.mss_station.log.log_rig import MIDNIGHT, WALL, LogRig, verify


class Died(BaseException):
    """Simulate a crash."""


def test_a_block_is_written_after_a_second_and_the_tail_goes_with_the_next_commit(rig: LogRig) -> None:
    rig.tick(1, 2)
    rig.log.maintain()
    assert not segments(rig.directory) and len(rig.tail) == 1
    rig.time = SECOND
    rig.log.maintain()
    assert rig.logged() == [1, 2] and len(rig.tail) == 1
    rig.tick(3)
    assert len(rig.tail) == 1


def test_a_log_is_new_until_something_was_logged(rig: LogRig) -> None:
    """A joining station commits its snapshot, and reloads, before its log begins."""
    rig.tick()
    assert rig.log.is_new
    rig.tick(1)
    assert not rig.log.is_new
    rig.start()
    assert not rig.log.is_new


def test_many_events_do_not_wait(rig: LogRig) -> None:
    rig.tick(*range(BLOCK_EVENTS))
    rig.log.maintain()
    assert rig.logged() == list(range(BLOCK_EVENTS))


def test_a_stop_within_a_tick_logs_nothing_of_that_tick(rig: LogRig) -> None:
    """The store has failed permanently. Only its tail can show whether the tick was committed."""
    rig.tick(1)
    rig.time = SECOND
    rig.log.maintain()
    for committed in (False, True):
        number = rig.logged()[-1] + 1
        writes = rig.log.stage([Logged(CLOSED, (number, 0, 0))], True)
        assert rig.log.close() == []
        if committed:
            rig.commit(writes)
        rig.start()
        rig.log.close()
        assert rig.logged() == list(range(1, number + committed))


def test_a_rolled_back_tick_is_not_logged(rig: LogRig) -> None:
    rig.tick(1)
    rig.tick(2, committed=False)
    rig.tick(3)
    rig.log.close()
    assert rig.logged() == [1, 3]


def test_a_stop_closes_the_segment_and_the_next_start_begins_another(rig: LogRig) -> None:
    rig.tick(1)
    rig.log.close()
    assert read_segment(segment_path(rig.directory, 1).read_bytes(), verify).status == "closed"
    rig.start()
    rig.tick(2)
    rig.log.close()
    assert rig.logged() == [1, 2] and segments(rig.directory) == [1, 2]


def test_segments_end_with_their_time_and_with_the_day(rig: LogRig) -> None:
    closed = []
    for time in (0, 899 * SECOND, 901 * SECOND, MIDNIGHT - 5 * SECOND, MIDNIGHT):
        rig.time = time
        if time != MIDNIGHT:
            rig.tick(time)
            rig.time += SECOND
        rig.log.maintain()
        closed.append(rig.log.head and rig.log.head[0])
    assert closed == [None, None, 1, 1, 2]
    assert len(rig.logged()) == 4


def test_a_day_without_events_leaves_a_segment(rig: LogRig) -> None:
    """This includes the day of a start after an earlier stop. A log that never held an event leaves none."""
    rig.log.maintain()
    rig.time = MIDNIGHT
    rig.log.maintain()
    assert not segments(rig.directory)
    rig.tick(1)
    rig.time += SECOND
    rig.log.maintain()
    for day in (1, 2, 3):
        for after in (0, 1, DAY // 2):
            rig.time = MIDNIGHT + day * DAY + after
            rig.log.maintain()
        assert rig.log.head is not None and rig.log.head[0] == day
    rig.log.close()
    rig.time += DAY
    rig.start()
    rig.log.maintain()
    rig.log.maintain()
    found = [read_segment(segment_path(rig.directory, seq).read_bytes(), verify) for seq in segments(rig.directory)]
    assert [(one.events, one.trailer and (one.trailer.closed - WALL - MIDNIGHT) // DAY) for one in found] == [
        (1, 1),
        (0, 2),
        (0, 3),
        (0, 4),
    ]
    assert rig.logged() == [1]


def test_a_full_disk_at_midnight_delays_the_segment(rig: LogRig, monkeypatch: pytest.MonkeyPatch) -> None:
    rig.tick(1)
    rig.time = SECOND
    rig.log.maintain()
    rig.time = MIDNIGHT
    with monkeypatch.context() as patch:
        patch.setattr(os, "fsync", lambda _: (_ for _ in ()).throw(OSError(28, "No space left on device")))
        rig.log.maintain()
        assert rig.log.problem and rig.log.head is None
    rig.time += writing.RETRY
    rig.log.maintain()
    assert rig.log.problem is None and rig.log.head is not None and rig.logged() == [1]


def test_old_segments_go_and_the_newest_stays(rig: LogRig) -> None:
    for number in range(3):
        rig.tick(number)
        rig.log.close()
        rig.start()
    for seq in segments(rig.directory):
        os.utime(segment_path(rig.directory, seq), (1, 1))
    rig.time = writing.PRUNE_INTERVAL
    rig.log.maintain()
    assert segments(rig.directory) == [3]


def test_a_full_disk_loses_nothing_and_is_reported_once(rig: LogRig, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*_: object) -> int:
        raise OSError(28, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(os, "write", full)
        for number in range(3):
            rig.tick(number)
            rig.time += 10 * SECOND
            rig.log.maintain()
        assert rig.log.status()["problem"] == "No space left on device"
        assert rig.metrics.counters["notice.log_failed"] == 1
        patch.setattr(writing, "WAITING_MAX", 3)
        assert rig.log.stall_reason == "the delivery log cannot be written: No space left on device"
    assert len(rig.tail) == 3
    rig.time += 10 * SECOND
    rig.log.maintain()
    assert rig.logged() == [0, 1, 2] and rig.log.stall_reason is None


@pytest.mark.parametrize("count", [0, 10, 150])
def test_a_truncated_segment_is_reported(rig: LogRig, count: int) -> None:
    """The whole file, or its end, is removed after its head was published."""
    rig.tick(1)
    rig.log.close()
    assert rig.log.head is not None
    rig.heads[3] = LogHead(3, 77, *rig.log.head)
    path = segment_path(rig.directory, 1)
    if count:
        os.truncate(path, path.stat().st_size - count)
    else:
        path.unlink()
    rig.start()
    rig.tick(2)
    rig.log.close()
    last = read_segment(segment_path(rig.directory, segments(rig.directory)[-1]).read_bytes(), verify)
    assert last.header.note or last.header.seq == 1


def test_random_crashes_and_rollbacks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    """Committed events are logged once and in order; events of ticks without a transaction at most once."""
    write = os.write
    doomed: list[random.Random] = []

    def dying(file: int, data: bytes) -> int:
        if not doomed:
            return write(file, data)
        write(file, data[: doomed[0].randint(0, len(data))])
        raise Died

    monkeypatch.setattr(os, "write", dying)
    for round_ in range(40):
        rng = random.Random(seed + round_)
        (tmp_path / str(round_)).mkdir()
        rig = LogRig(tmp_path / str(round_))
        committed: list[int] = []
        staged: list[int] = []
        number = 0
        for _ in range(60):
            rig.time += rng.randint(0, 2 * SECOND)
            numbers = list(range(number, number + rng.randint(0, 4)))
            number += len(numbers)
            commits, done = rng.random() < 0.7, rng.random() < 0.9
            rig.tick(*numbers, commits=commits, committed=done or not commits)
            staged += numbers if done or not commits else []
            if commits and done:
                committed = list(staged)
            doomed[:] = [rng] if rng.random() < 0.1 else []
            try:
                rig.log.maintain()
                if rng.random() < 0.05:
                    rig.log.close()
                    raise Died
            except Died:
                doomed.clear()
                rig.start()
                kept = set(committed)
                staged = [each for each in staged if each in kept or each in rig.logged()]
        doomed.clear()
        rig.log.close()
        logged = rig.logged()
        assert logged == sorted(set(logged)), f"seed {seed + round_}"
        assert set(committed) <= set(logged) <= set(staged), f"seed {seed + round_}"


def test_a_segment_is_signed_by_the_key_that_it_names(rig: LogRig) -> None:
    """A segment whose key was replaced stays unsigned."""
    rig.tick(1)
    rig.log.close_segment()
    rig.tick(2)
    rig.time += SECOND
    rig.log.maintain()
    rig.log._signer.renew(Ed25519PrivateKey.from_private_bytes(bytes(32)))
    rig.log.close()
    found = [read_segment(segment_path(rig.directory, seq).read_bytes(), verify).status for seq in (1, 2)]
    assert found == ["closed", "open"]
    rig.start()
    rig.tick(3)
    rig.log.close()
    assert rig.logged() == [1, 2, 3]


def test_hosts_are_named_before_they_are_mentioned(rig: LogRig) -> None:
    for c in (1, 2):
        writes = rig.log.stage([Logged(ACK, (7, 1, 1, c, 1, 0, 0))], True, {7: "ann"}.get)
        rig.commit(writes)
        rig.log.end_tick(True, True)
    rig.log.close()
    segment = read_segment(segment_path(rig.directory, 1).read_bytes())
    assert segment.columns("host")["name"] == ["ann"]
    assert list(segment.columns(ACK)["c"]) == [1, 2]
