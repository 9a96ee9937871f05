"""Bounds on memory and logging: payload bytes, the drop list, token buckets and log lines; also kill points."""

from __future__ import annotations

import logging

import pytest

from roamcast.middleware.model.effects import Reject
from roamcast.middleware.model.rows import CONTROL_KINDS, Kind, Row
from roamcast.middleware.model.writes import DropRows, PutRow, PutStart
from roamcast.mss_station.net.rate_limit import Buckets, DropList
from roamcast.mss_station.runtime.item_budget import ROW_BYTES, ItemBudget
from roamcast.mss_station.system.failpoints import KillPoint
from roamcast.mss_station.system.metrics import KEYS_MAX, Metrics


def row(n: int, size: int, kind: Kind = Kind.BROADCAST) -> Row:
    return Row(1, n, (), 0, kind, 1, 1, n, (1, 0), 0, b"x" * size, size)


def test_the_oldest_committed_items_give_up_their_bytes() -> None:
    budget = ItemBudget(bytes_max=2 * (40 + ROW_BYTES) + 20)
    rows = [row(n, 40) for n in range(1, 6)]
    budget.committed([*(PutRow(one) for one in rows), PutStart(1)])
    assert [one.item is None for one in rows] == [True, True, True, False, False]
    assert [one.size for one in rows] == [40] * 5
    assert budget.bytes_held == 2 * (40 + ROW_BYTES)


def test_collected_entries_are_released() -> None:
    budget = ItemBudget()
    budget.committed([PutRow(row(n, 40)) for n in range(1, 6)])
    budget.committed([DropRows(2, 5), DropRows(1, 3)])
    assert budget.bytes_held == 2 * (40 + ROW_BYTES)
    budget.committed([DropRows(1, 5)])
    assert budget.bytes_held == 0


def test_an_item_without_bytes_is_kept() -> None:
    budget = ItemBudget(bytes_max=10)
    empty = row(1, 0)
    budget.committed([PutRow(empty), PutRow(row(2, 10)), PutRow(row(3, 10))])
    assert empty.item == b""


@pytest.mark.parametrize("kind", sorted(CONTROL_KINDS))
def test_a_control_entry_keeps_the_payload_that_its_delivery_needs(kind: Kind) -> None:
    budget = ItemBudget(bytes_max=10)
    control, message = row(1, 10, kind), row(2, 10)
    budget.committed([PutRow(control), PutRow(message)])
    assert (control.item, message.item) == (b"x" * 10, None)


def test_a_row_too_large_for_the_budget_is_dropped_at_once() -> None:
    budget, large = ItemBudget(bytes_max=10), row(1, 50)
    budget.hold(large)
    assert large.item is None and budget.bytes_held == 0


def test_the_drop_list_keeps_the_newest() -> None:
    dropped = DropList(channels_max=3)
    for name in (b"a", b"b", b"c", b"a", b"d"):
        dropped.add(name, answer=name == b"d")
    assert [name in dropped for name in (b"a", b"b", b"c", b"d")] == [True, False, True, True]
    assert len(dropped) == 3
    assert [dropped.take_answer(b"d"), dropped.take_answer(b"d"), dropped.take_answer(b"a")] == [True, False, False]


def test_a_flood_of_one_event_makes_one_line(caplog: pytest.LogCaptureFixture) -> None:
    metrics = Metrics()
    with caplog.at_level(logging.INFO, "roamcast.station"):
        for i in range(1_000):
            metrics.line(logging.WARNING, "rejected", f"number {i}", "bad-frame")
        metrics.line(logging.WARNING, "rejected", "another kind", "rate")
    assert [record.getMessage() for record in caplog.records] == ["rejected: number 0", "rejected: another kind"]


def test_no_log_line_reveals_a_routing_id(caplog: pytest.LogCaptureFixture) -> None:
    metrics = Metrics()
    for channel in (b"\0abcd", b"\0abce"):
        metrics.reject(Reject(channel, f"bad-{channel[-1]}", "text"))
    first, second = (record.getMessage() for record in caplog.records)
    assert b"abc".hex() not in first and first.rpartition("channel ")[2] != second.rpartition("channel ")[2]


def test_token_buckets_refill_and_are_separate_per_key() -> None:
    buckets = Buckets()
    assert [buckets.take("ann", 0, 2, 10) for _ in range(3)] == [True, True, False]
    assert buckets.take("bob", 0, 2, 10)
    assert [buckets.take("ann", now, 2, 10) for now in (9, 10, 15, 20)] == [False, True, False, True]
    assert [buckets.take("ann", 1_000, 2, 10) for _ in range(3)] == [True, True, False]


def test_the_memory_of_lines_is_bounded() -> None:
    metrics = Metrics()
    for i in range(3 * KEYS_MAX):
        metrics.line(logging.DEBUG, "event", "", i)
    assert len(metrics._lines) <= KEYS_MAX


def test_the_p99_of_commits() -> None:
    metrics = Metrics()
    assert metrics.commit_p99_ms() is None
    for ms in range(1, 101):
        metrics.committed(ms / 1_000)
    assert metrics.commit_p99_ms() == 99.0
    assert metrics.counters == {"commits": 100}


@pytest.mark.parametrize("text", ["x:1", "before-commit", "before-commit:0", "before-commit:x", ":1"])
def test_a_wrong_kill_point_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="ROAMCAST_KILL_POINT"):
        KillPoint(text)


def test_without_a_name_nothing_is_killed() -> None:
    KillPoint("").reached("")


def test_the_buckets_of_past_keys_are_dropped_and_an_empty_one_is_kept():
    buckets, allowed = Buckets(), 0
    for now in range(1_000):
        assert buckets.take(now, now, 2, 8)
        allowed += buckets.take("busy", now, 2, 8)
    assert (len(buckets), allowed) == (1 + 2 * 8, 2 + 999 // 8)
