"""The store equals a `DurableState` after the same writes."""

from __future__ import annotations

import dataclasses
import random
from pathlib import Path
from typing import Any

import pytest

from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model.backlog import Backlog, BacklogEntry, MemoryBacklog, PutBacklog
from roamcast.middleware.model.config_records import HISTORY_MAX, Entry, LanImage, PutEntry, PutHistory, Version
from roamcast.middleware.model.rows import Kind, Row, SpoolItem
from roamcast.middleware.model.writes import (
    DropRows,
    DurableState,
    PlaceRow,
    PutItems,
    PutRow,
    PutStart,
    SpoolAdd,
    Write,
)
from roamcast.mss_station.store import StationIdentity, Store, read_found, read_history, read_lan, verify_store
from roamcast.mss_station.store.backlog import SMALL_ITEM_BYTES
from tests.unit.mss_station.store.conftest import is_empty
from tests.unit.mss_station.store.images import ALL, headers, stored_form
from tests.unit.mss_station.store.workload import AUDIENCES, LAN_KEYS, SLOTS, Joining, Workload

UNKNOWN_ENTRY = BacklogEntry(7, Row(2, 2, (), 1, Kind.BROADCAST, 1, 1, 1, (0, 0), 0, None, 4, 7), 0, (), 0, 0)


def check_backlog(stored: Backlog, model: MemoryBacklog, rng: random.Random) -> None:
    """Compare every query, with arguments at, next to and beyond the entries."""
    entries = headers(model)
    expected = MemoryBacklog(entries)
    assert stored.following(0, ALL) == entries
    assert list(stored.ends()) == expected.ends()
    sample = rng.sample(entries, min(2, len(entries)))
    limit = rng.choice((1, 3, ALL))
    for position in (0, 1 << 62, *(entry.position + step for entry in sample for step in (-1, 0, 1))):
        assert stored.following(position, limit) == expected.following(position, limit)
        assert stored.cut_at(position) == expected.cut_at(position)
        for audience in (*AUDIENCES, 1 << 62, 3 << 42):
            assert stored.of_audience(audience, position, limit) == expected.of_audience(audience, position, limit)
            assert stored.messages(audience, position, limit) == [
                one if one.size <= SMALL_ITEM_BYTES else one._replace(item=None)
                for one in model.messages(audience, position, limit)
            ]
    for audience in AUDIENCES:
        assert [one._replace(item=None) for one in stored.refusals(audience, limit)] == [
            one._replace(item=None) for one in model.refusals(audience, limit)
        ]
    for first in (0, 1 << 40, *(entry.row.n + step for entry in sample for step in (0, 1))):
        for slot in range(SLOTS):
            assert stored.of_stream(slot, first, limit) == expected.of_stream(slot, first, limit)
    for entry in entries:
        if not entry.row.lean:
            assert stored.payload(*entry.row.id) == model.payload(*entry.row.id)


def check(store: Store, directory: Path, workload: Any) -> set[str]:
    """Compare the store with the model, and return the names of the fields that are not empty."""
    image = store.load()
    loaded, expected = stored_form(image), stored_form(workload.image)
    assert image.rows == expected["rows"], "only the payloads of undelivered control entries are loaded"
    check_backlog(image.backlog, workload.image.backlog, workload.rng)
    for name, value in expected.items():
        assert loaded[name] == value, name
    lan = workload.image.lan
    expected |= {f"lan.{field.name}": getattr(lan, field.name) for field in dataclasses.fields(LanImage)}
    expected["lan.learned"] = expected["lan"].learned
    expected["invitations"] = expected["invitations"].invitations
    verify_store(directory)
    assert read_lan(directory) == loaded["lan"]
    assert read_found(directory) == lan.found and store.found_count() == len(lan.found)
    for key in LAN_KEYS:
        assert read_history(directory, key) == [line for _, line in sorted(lan.history.get(key, {}).items())]
    kept = {*workload.complete(), *workload.image.items}
    for message, item in workload.bytes_of.items():
        assert store.load_item(*message) == (item if message in kept else None), message
    return {name for name, value in expected.items() if value}


@pytest.mark.quick("1")
@pytest.mark.full("None")
@pytest.mark.long
@pytest.mark.parametrize("known_seed", [1, 2, 3, 4, 6, None])
def test_same_as_the_image_after_random_writes(
    directory: Path, identity: StationIdentity, known_seed: int | None, seed: int
) -> None:
    seed = known_seed or seed
    workload = Workload(seed)
    seen: set[str] = set()
    store = Store.open(directory, identity, durability="process")
    for step in range(150):
        store.commit(workload.batch())
        if workload.rng.random() < 0.1:
            store.close()
            store = Store.open(directory, identity, durability="process")
        if step % 10 == 0:
            seen |= check(store, directory, workload)
    check(store, directory, workload)
    entry = Entry("hosts/usual", Version(5, 0, "a", 1), b"")
    for write in (PutEntry(entry), PutHistory(entry, 6)):  # random writes rarely give a key just this one line
        workload.image.lan.apply(write)
        store.commit([write])
    seen |= check(store, directory, workload)
    store.close()
    lan = {f"lan.{field.name}" for field in dataclasses.fields(LanImage)}
    if known_seed is None:
        return  # only the pinned seeds are known to reach every field
    assert seen == {field.name for field in dataclasses.fields(DurableState)} | lan
    assert any(len(lines) == HISTORY_MAX for lines in workload.image.lan.history.values())


@pytest.mark.full("1")
@pytest.mark.long
@pytest.mark.parametrize("known_seed", [1, 2, 3, None])
def test_same_as_the_image_of_a_joining_station(
    directory: Path, identity: StationIdentity, known_seed: int | None, seed: int
) -> None:
    seed = known_seed or seed
    workload = Joining(seed)
    seen: set[str] = set()
    store = Store.open(directory, identity, durability="process")
    joining = [workload.put_view()]
    workload.image.apply(joining)
    store.commit(joining)
    for step in range(150):
        store.commit(workload.batch())
        if workload.rng.random() < 0.1:
            store.close()
            store = Store.open(directory, identity, durability="process")
        if step % 4 == 0:
            seen |= check(store, directory, workload)
    store.close()
    fields = "rows streams last_position hlc hosts view last items backlog host_states duplicates"
    assert known_seed is None or seen >= set(fields.split())


def test_a_tick_may_accept_spool_and_drop_one_row(directory: Path, identity: StationIdentity, make_row: Any) -> None:
    key = (1 << 32 | 7, 9, 0)
    with Store.open(directory, identity) as store:
        row = make_row(1)
        store.commit(
            [PutRow(row, 1), SpoolAdd(key, ((1, 1, 1, 7, (2, 3)),), (SpoolItem(1, 1, None, 4),)), DropRows(1, 1)]
        )
        image = store.load()
        assert image.rows == {} and image.streams[1].floor == 1
        assert image.spools == {key: [(1, 1, 1, 7, (2, 3))]} and image.items == {(1, 1): SpoolItem(1, 1, None, 4)}
        assert store.load_item(1, 1) == b"item"


@pytest.mark.parametrize(
    "second",
    [
        pytest.param(PlaceRow(1, 2, 2, 5), id="place a row that is not there"),
        pytest.param(PutBacklog((UNKNOWN_ENTRY,)), id="backlog entry from nowhere"),
        pytest.param(SpoolAdd((1, 1, 1), ((1, 2, 2, 0, (0, 0)),), (SpoolItem(2, 2, None, 1),)), id="item from nowhere"),
        pytest.param(PutItems((SpoolItem(2, 2, None, 1),)), id="last value from nowhere"),
        pytest.param(
            SpoolAdd((1, 1, 1), ((1, 1, 1, 0, (0, 0)), (1, 1, 1, 0, (0, 0))), ()), id="two entries at one position"
        ),
    ],
)
def test_writes_that_contradict_the_store_are_a_bug_and_change_nothing(
    directory: Path, identity: StationIdentity, make_row: Any, second: Write
) -> None:
    with Store.open(directory, identity) as store:
        store.commit([PutRow(make_row(1), 1)])
        before = store.load()
        with pytest.raises(InvariantError):
            store.commit([PutRow(make_row(3, slot=2), 2), PutStart(9), second])
        assert store.load() == before


def test_a_position_is_assigned_once(directory: Path, identity: StationIdentity, make_row: Any) -> None:
    with Store.open(directory, identity) as store:
        store.commit([PutRow(make_row(1), 1)])
        with pytest.raises(InvariantError):
            store.commit([PutRow(make_row(2), 1)])
        with pytest.raises(InvariantError):
            store.commit([PutRow(make_row(1), 2)])
        assert store.load().last_position == 1


def test_an_entry_without_a_payload_or_with_an_oversize_id_is_a_bug(
    directory: Path, identity: StationIdentity, make_row: Any
) -> None:
    with Store.open(directory, identity) as store:
        for bad in (dataclasses.replace(make_row(1), item=None), make_row(1 << 40), make_row(1, slot=1 << 23)):
            with pytest.raises(InvariantError):
                store.commit([PutRow(bad)])
        assert is_empty(store)


def test_collected_entries_vanish_at_once_and_are_deleted_gradually(
    directory: Path, identity: StationIdentity, make_row: Any
) -> None:
    def count(store: Store) -> int:
        (rows,) = store._connection.execute("SELECT count(*) FROM message").fetchone()
        return int(rows)

    store = Store.open(directory, identity)
    store.commit([PutRow(make_row(n), n) for n in range(1, 3001)])
    store.commit([PutRow(make_row(1, slot=2), 3001), DropRows(1, 2990), DropRows(2, 1)])
    assert 1000 < count(store) < 3000
    expected = [(1, n) for n in range(2991, 3001)]
    assert sorted(store.load().rows) == expected
    store.commit([DropRows(1, 2980)])
    assert store.load().streams[1].floor == 2990
    store.close()
    with Store.open(directory, identity) as store:
        assert sorted(store.load().rows) == expected
        assert count(store) > len(expected)
        steps = 1
        while store.remove_dropped():
            steps += 1
        assert steps < 4 and count(store) == len(expected)
        store.commit([DropRows(1, 5)])
        assert not store.remove_dropped()
        assert sorted(store.load().rows) == expected
