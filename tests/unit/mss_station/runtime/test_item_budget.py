"""The bound on the payloads that a station keeps in memory."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.rows import CONTROL_KINDS, Kind, Row
from roamcast.middleware.model.writes import DropRows, PutRow, PutStart
from roamcast.mss_station.runtime.item_budget import ROW_BYTES, ItemBudget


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
