"""Header-only log entries in the store: they load without a payload, and can be completed once."""

from __future__ import annotations

import random
import sqlite3
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model.backlog import PutBody
from roamcast.middleware.model.rows import Row, SpoolItem
from roamcast.middleware.model.writes import DropRows, DurableState, PlaceRow, PutItems, PutRow, Write
from roamcast.mss_station.errors import StoreDamaged
from roamcast.mss_station.runtime.item_budget import ROW_BYTES, ItemBudget
from roamcast.mss_station.store import StationIdentity, Store

MakeRow = Callable[..., Row]


@pytest.fixture
def store(directory: Path, identity: StationIdentity) -> Iterator[Store]:
    with Store.open(directory, identity) as store:
        yield store


@pytest.fixture
def header_only(make_row: MakeRow) -> Row:
    return replace(make_row(1), item=None, size=4, lean=True)


def model(*writes: Write) -> DurableState:
    state = DurableState()
    state.apply(writes)
    return state


def without_items(state: DurableState) -> dict[tuple[int, int], Row]:
    return {ident: replace(row, item=None) for ident, row in state.rows.items()}


def test_a_header_only_entry_loads_without_a_payload(store: Store, header_only: Row, make_row: MakeRow) -> None:
    writes = (PutRow(header_only), PutRow(make_row(2)), PlaceRow(1, 1, 1, 9))
    store.commit(writes)
    assert without_items(store.load()) == without_items(model(*writes))
    assert store.load().rows[1, 1].lean
    assert store.load_item(1, 1) is None
    assert store.load_item(1, 2) == b"item"


@pytest.mark.parametrize("ticks", [1, 2])
def test_a_body_completes_the_entry(store: Store, header_only: Row, ticks: int) -> None:
    writes: tuple[Write, ...] = (PutRow(header_only), PutBody(header_only, b"body"))
    for part in (writes,) if ticks == 1 else ((writes[0],), (writes[1],)):
        store.commit(part)
    assert without_items(store.load()) == without_items(model(*writes))
    assert not store.load().rows[1, 1].lean
    assert store.load_item(1, 1) == b"body"


@pytest.mark.parametrize("seed", range(4))
def test_random_rows_and_bodies_are_as_in_the_model(
    store: Store, directory: Path, identity: StationIdentity, make_row: MakeRow, seed: int
) -> None:
    rng, state = random.Random(seed), DurableState()
    bodies: dict[tuple[int, int], bytes] = {}
    stored = floor = 0
    for _ in range(40):
        writes: list[Write] = []
        for _ in range(rng.randint(1, 6)):
            waiting = [row for row in state.rows.values() if row.lean]
            if waiting and rng.random() < 0.4:
                row = rng.choice(waiting)
                writes.append(PutBody(row, bodies[row.id]))
            elif stored - floor > 9:
                floor += rng.randint(1, 5)
                writes.append(DropRows(1, floor))
            else:
                stored += 1
                row = make_row(stored, item=rng.randbytes(rng.choice((1, 20, 9_000))))
                bodies[row.id] = row.item or b""
                is_header_only = rng.random() < 0.6
                writes.append(PutRow(replace(row, item=None, lean=True) if is_header_only else row, stored))
            state.apply((writes[-1],))
        store.commit(writes)
        loaded = store.load()
        assert without_items(loaded) == without_items(state)
        for ident, row in state.rows.items():
            assert store.load_item(*ident) == (None if row.lean else bodies[ident])


def test_a_mismatched_or_repeated_body_is_a_bug(store: Store, header_only: Row) -> None:
    store.commit((PutRow(header_only),))
    with pytest.raises(InvariantError):
        store.commit((PutBody(header_only, b"longer"),))
    store.commit((PutBody(header_only, b"body"),))
    with pytest.raises(InvariantError):
        store.commit((PutBody(header_only, b"ydob"),))
    assert store.load_item(1, 1) == b"body"


def test_only_a_header_only_entry_may_lack_its_payload(store: Store, make_row: MakeRow) -> None:
    with pytest.raises(InvariantError):
        store.commit((PutRow(replace(make_row(1), item=None)),))


def test_the_empty_payload_of_a_header_only_entry_is_not_copied_to_a_spool(store: Store, header_only: Row) -> None:
    store.commit((PutRow(header_only),))
    with pytest.raises(InvariantError):
        store.commit((PutItems((SpoolItem(1, 1, None, 4),)),))
    store.commit((PutItems((SpoolItem(1, 1, b"body", 4),)),))
    assert store.load_item(1, 1) == b"body", "a spool has it, which came with custody"
    assert store.load().rows[1, 1].lean


def test_a_header_only_entry_is_collected_like_any_other(store: Store, header_only: Row, make_row: MakeRow) -> None:
    store.commit((PutRow(header_only), PutRow(make_row(2)), PlaceRow(1, 1, 1, 9), PlaceRow(1, 2, 2, 9)))
    store.commit((DropRows(1, 1),))
    assert list(store.load().rows) == [(1, 2)]


def test_a_header_only_entry_with_a_payload_is_corrupt(
    directory: Path, identity: StationIdentity, make_row: MakeRow
) -> None:
    with Store.open(directory, identity) as store:
        store.commit((PutRow(make_row(1)),))
    with sqlite3.connect(directory / "station.db") as connection:
        connection.execute("UPDATE message SET checksum = -4")
    connection.close()
    with Store.open(directory, identity) as store, pytest.raises(StoreDamaged):
        store.load()


def test_a_received_body_counts_towards_the_payload_budget(header_only: Row, make_row: MakeRow) -> None:
    budget = ItemBudget(2 * ROW_BYTES + 7)
    budget.committed([PutRow(header_only)])
    assert budget.bytes_held == 0
    header_only.item, header_only.lean = b"body", False
    budget.committed([PutBody(header_only, b"body")])
    assert budget.bytes_held == ROW_BYTES + 4
    budget.committed([PutRow(make_row(2))])
    assert (header_only.item, header_only.size) == (None, 4)
