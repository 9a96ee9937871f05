"""The limit on messages from hosts that keeps a tenth of the disk free."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import MIB
from roamcast.middleware.state.queue_room import MOVE_COPIES
from roamcast.mss_station.runtime.disk_guard import DISK_LOW, SMALL_STORE_BYTES, DiskGuard
from roamcast.mss_station.store import StationIdentity, Store
from roamcast.mss_station.store.reserve import RESERVE_BYTES, Reserve
from roamcast.mss_station.system.metrics import Metrics


@pytest.fixture
def disk(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    usage = SimpleNamespace(total=100 * MIB, free=70 * MIB)
    monkeypatch.setattr(shutil, "disk_usage", lambda path: usage)
    return usage


@pytest.fixture
def guard(tmp_path: Path) -> Iterator[DiskGuard]:
    identity = StationIdentity("s1", 1, 5)
    Store.create(tmp_path, identity)
    with Store.open(tmp_path, identity) as store:
        yield DiskGuard(tmp_path, store, Metrics())


def test_the_log_may_grow_only_as_far_as_it_can_move_to_the_backlog(guard: DiskGuard, disk: SimpleNamespace) -> None:
    guard.measure(0, 0)
    log_bytes = 60 * MIB // (1 + MOVE_COPIES) + 1
    assert guard.reason is None and not guard.is_used_up(log_bytes - 1, 0) and guard.is_used_up(log_bytes, 0)
    disk.free -= log_bytes
    guard.measure(log_bytes, 0)
    assert guard.reason == DISK_LOW
    guard.measure(0, log_bytes)
    assert guard.reason is None


def test_messages_that_have_moved_to_the_backlog_still_use_up_the_room(guard: DiskGuard, disk: SimpleNamespace) -> None:
    guard.measure(0, 5 * MIB)
    assert not guard.is_used_up(MIB, 62 * MIB)
    assert guard.is_used_up(MIB + 1, 62 * MIB) and guard.is_used_up(0, 65 * MIB + 1)


def test_intake_stops_at_a_tenth_and_resumes_with_a_margin(
    guard: DiskGuard, disk: SimpleNamespace, caplog: pytest.LogCaptureFixture
) -> None:
    reasons = []
    for free_kib in (10_300, 10_200, 10_300, 11_300):
        disk.free = free_kib << 10
        guard.measure(0, 60 * MIB)
        reasons.append(guard.reason)
    assert reasons == [None, DISK_LOW, DISK_LOW, None]
    assert [record.getMessage().partition(":")[0] for record in caplog.records] == ["disk_low", "disk_has_room"]


def test_the_space_of_a_released_reserve_does_not_resume_intake(
    tmp_path: Path, guard: DiskGuard, disk: SimpleNamespace, caplog: pytest.LogCaptureFixture
) -> None:
    disk.free = 0
    guard.measure(0, 60 * MIB)
    assert Reserve(tmp_path).release()
    disk.free += RESERVE_BYTES
    guard.measure(0, 60 * MIB)
    assert guard.reason == DISK_LOW and "disk_has_room" not in caplog.text
    disk.free += 12 * MIB
    guard.measure(0, 60 * MIB)
    assert guard.reason is None


def test_a_small_store_works_on_a_large_disk_that_other_files_have_filled(
    guard: DiskGuard, disk: SimpleNamespace
) -> None:
    disk.total, disk.free = 100_000 * MIB, 1_000 * MIB
    guard.measure(0, SMALL_STORE_BYTES - 1)
    assert guard.reason is None
    guard.measure(0, SMALL_STORE_BYTES)
    assert guard.reason == DISK_LOW


def test_a_disk_that_cannot_be_measured_does_not_stop_intake(tmp_path: Path, guard: DiskGuard) -> None:
    shutil.rmtree(tmp_path)
    guard.measure(0, 0)
    assert guard.reason is None


def test_a_full_disk_takes_a_few_messages_of_peers_and_then_only_acknowledgements(
    guard: DiskGuard, disk: SimpleNamespace
) -> None:
    disk.free = RESERVE_BYTES
    guard.measure(0, 0)
    message, progress = (SimpleNamespace(kind=kind, size=MIB // 4) for kind in (Kind.MAIL, Kind.PROGRESS))
    assert sum(guard.admit_to_reserve([message]) for _ in range(100)) == 5
    assert not guard.admit_to_reserve([progress, message])
    assert sum(guard.admit_to_reserve([progress]) for _ in range(100)) == 10
