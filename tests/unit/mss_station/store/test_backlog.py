"""The stored backlog: the order of writes in a transaction, the cost of queries, and corruption."""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model.backlog import (
    EVERYBODY,
    NOBODY,
    BacklogEntry,
    Duplicate,
    MemoryBacklog,
    PutBacklog,
    PutBody,
    TrimBacklog,
)
from roamcast.middleware.model.host_state import HostState
from roamcast.middleware.model.rows import Kind, Row, SpoolItem
from roamcast.middleware.model.writes import DropRows, PutDuplicate, PutHostState, PutItems, PutRow
from roamcast.mss_station.errors import StoreDamaged
from roamcast.mss_station.store import (
    STORE_NAME,
    StationIdentity,
    Store,
    backlog,
    backlog_writes,
    inventory,
    opening,
    payloads,
    verification,
)
from tests.unit.mss_station.store.filling import archive
from tests.unit.mss_station.store.tampering import ITEM, edit, flip_a_bit

MakeRow = Callable[..., Row]


@pytest.fixture
def store(directory: Path, identity: StationIdentity) -> Iterator[Store]:
    with Store.open(directory, identity, durability="process") as store:
        yield store


def test_a_payload_is_spooled_from_an_entry_that_the_same_tick_trims(store: Store, make_row: MakeRow) -> None:
    store.commit([archive(make_row(1, item=b"one"))])
    kept = PutItems((SpoolItem(1, 1, None, 3), SpoolItem(1, 2, None, 3)))
    store.commit([archive(make_row(2, item=b"two")), kept, TrimBacklog(EVERYBODY, 2)])
    assert not store.load().backlog.ends()
    assert (store.load_item(1, 1), store.load_item(1, 2)) == (b"one", b"two")


def test_many_archived_payloads_are_read_at_once(store: Store, make_row: MakeRow) -> None:
    header_only = replace(make_row(151), item=None, lean=True)
    store.commit([archive(*(make_row(n, item=b"%d" % n) for n in range(1, 151)), header_only)])
    found = store.load_archived_items([(1, n) for n in range(2, 160)])
    assert found == {(1, n): b"%d" % n for n in range(2, 151)}


def test_a_payload_that_is_not_in_memory_is_also_found_in_the_log(store: Store, make_row: MakeRow) -> None:
    store.commit([PutRow(make_row(1, item=b"one"), 1)])
    state = store.load()
    assert (state.rows[1, 1].item, state.backlog.payload(1, 1)) == (None, b"one")


def test_a_trim_spares_the_entries_that_follow_it(store: Store, make_row: MakeRow) -> None:
    store.commit([archive(make_row(1)), TrimBacklog(EVERYBODY, 9), archive(make_row(2))])
    assert [entry.position for entry in store.load().backlog.following(0, 9)] == [2]


def test_the_queues_with_requests_for_reports_are_listed_until_those_are_trimmed(
    store: Store, make_row: MakeRow
) -> None:
    ada, bob, cy = (-(1 << 32 | number) for number in (1, 2, 3))
    layout = [(ada, 1), (bob, 1 << 32), (ada, 7), (cy, 0), (NOBODY, 1), (ada, 0), (bob, 0)]
    rows = (replace(make_row(n), kind=Kind.MAIL, timestamp=flag, position=n) for n, (_, flag) in enumerate(layout, 1))
    entries = (BacklogEntry(row.n, row, layout[row.n - 1][0], (0, row.n), row.n, 0) for row in rows)
    memory = MemoryBacklog()
    for writes, listed in (
        ([PutBacklog(tuple(entries))], [(bob, (0, 2)), (ada, (0, 3))]),
        ([TrimBacklog(ada, 1), TrimBacklog(bob, 2), TrimBacklog(NOBODY, 5)], [(ada, (0, 3))]),
        ([TrimBacklog(ada, 3)], []),
    ):
        store.commit(writes)
        memory.committed(writes)
        assert list(store.load().backlog.asking()) == memory.asking() == listed
        verification.verify(store._connection, store._path)


def test_a_body_completes_an_archived_entry_whose_log_row_awaits_deletion(store: Store, make_row: MakeRow) -> None:
    header_only = replace(make_row(2500), item=None, lean=True)
    store.commit([*(PutRow(make_row(n), n) for n in range(1, 2500)), PutRow(header_only, 2500)])
    store.commit([archive(header_only), DropRows(1, 2500)])
    stored = store.load().backlog
    assert stored.following(0, 1)[0].row.lean and store.load_item(1, 2500) is None
    with pytest.raises(InvariantError):
        stored.payload(1, 2500)
    store.commit([PutBody(header_only, b"body")])
    assert store._connection.execute("SELECT count(*) FROM message").fetchone() == (500,)
    assert not store.remove_dropped()
    assert not stored.following(0, 1)[0].row.lean
    assert stored.payload(1, 2500) == store.load_item(1, 2500) == b"body"


def test_the_body_of_a_trimmed_entry_is_ignored(store: Store, make_row: MakeRow) -> None:
    header_only = replace(make_row(1), item=None, lean=True)
    store.commit([archive(header_only), TrimBacklog(EVERYBODY, 1)])
    store.commit([PutBody(header_only, b"body")])
    assert store.load_item(1, 1) is None


def test_only_an_undelivered_control_entry_is_loaded_with_its_payload(store: Store, make_row: MakeRow) -> None:
    progress = [replace(make_row(n, item=b"[[7,5]]"), kind=Kind.PROGRESS) for n in (1, 2)]
    store.commit([PutRow(progress[0], 1), PutRow(progress[1]), PutRow(make_row(3))])
    assert [row.item for row in store.load().rows.values()] == [None, b"[[7,5]]", None]


STATEMENTS = {
    backlog: "FIRST_OF_NEXT LAST_OF_AUDIENCE OF_AUDIENCE OF_FAMILY MESSAGES_OF_AUDIENCE MESSAGES_OF_FAMILY OF_STREAM"
    " FOLLOWING CUT_AT",
    backlog_writes: "TRIMMED TRIM",
    inventory: "REMOVE_BLOCK REMOVE_BITS HAS_BITS FORWARDS BACKWARDS NEXT_OWNER",
}


@pytest.mark.parametrize(
    "statement",
    [
        *(
            pytest.param(getattr(module, name), id=name)
            for module, names in STATEMENTS.items()
            for name in names.split()
        ),
        *(pytest.param(statement, id=table.name) for table, statement in payloads.FIND.items()),
    ],
)
def test_every_statement_is_one_index_search(store: Store, statement: str) -> None:
    parameters = max(map(int, re.findall(r"\?(\d)", statement)), default=statement.count("?"))
    ((*_, plan),) = store._connection.execute(f"EXPLAIN QUERY PLAN {statement}", [1] * parameters)
    assert plan.startswith("SEARCH"), plan


def test_the_work_of_a_start_and_of_a_query_does_not_grow_with_the_backlog(store: Store, make_row: MakeRow) -> None:
    def count_instructions(last: int) -> int:
        steps: list[None] = []
        store._connection.set_progress_handler(lambda: steps.append(None), 1)
        stored = store.load().backlog
        assert [end.position for _, end in stored.ends()] == [last, last - 2, last - 1]
        assert len(stored.of_audience(0, last - 9, 2)) == len(stored.of_stream(1, last - 9, 2)) == 2
        assert len(stored.following(last - 9, 2)) == 2 and stored.cut_at(last - 9) == (0, last - 9)
        assert store.load_item(1, last) == stored.payload(1, last)
        store._connection.set_progress_handler(None, 1)
        return len(steps)

    short = 3000 - 45 * inventory.BLOCK_KEYS  # both backlogs end at the same place in a block of the inventory
    store.commit([archive(*map(make_row, range(1, short + 1)), audiences=3)])
    few = count_instructions(short)
    store.commit([archive(*map(make_row, range(short + 1, 3001)), audiences=3)])
    assert count_instructions(3000) <= few


def break_page(directory: Path, table: str) -> None:
    """Overwrite the header of the table's root page."""
    connection = sqlite3.connect(directory / STORE_NAME)
    ((page,),) = connection.execute("SELECT rootpage FROM sqlite_master WHERE name = ?", (table,))
    connection.close()
    with (directory / STORE_NAME).open("r+b") as file:
        file.seek((page - 1) * 4096)
        file.write(b"\xff" * 8)


def test_the_backlog_of_a_large_store_is_checked_when_it_is_read(
    directory: Path, identity: StationIdentity, monkeypatch: pytest.MonkeyPatch
) -> None:
    break_page(directory, "backlog")
    with pytest.raises(StoreDamaged):
        Store.open(directory, identity)
    monkeypatch.setattr(opening, "FULL_CHECK_BYTES", 0)
    with Store.open(directory, identity) as store:
        stored = store.load().backlog
        for query in (lambda: stored.following(0, 1), lambda: stored.cut_at(1)):
            with pytest.raises(StoreDamaged, match="Keep the file"):
                query()
    break_page(directory, "spool_item")
    with pytest.raises(StoreDamaged):
        Store.open(directory, identity)


def test_a_stream_gets_only_small_and_intact_payloads_with_their_entries(store: Store, make_row: MakeRow) -> None:
    items = [bytes(backlog.SMALL_ITEM_BYTES), bytes(backlog.SMALL_ITEM_BYTES + 1), b"intact"]
    store.commit([archive(*(make_row(n, item=item) for n, item in enumerate(items, 1)))])
    store._connection.execute("UPDATE backlog SET item = CAST('broken' AS BLOB) WHERE position = 3")
    messages = store.load().backlog.messages(EVERYBODY, 0, 9)
    assert [message.item for message in messages] == [items[0], None, None]
    assert [message.size for message in messages] == list(map(len, items))
    with pytest.raises(StoreDamaged, match=r"message \(1, 3\)"):
        store.load_item(1, 3)


@pytest.mark.parametrize("part", [b"HEAD", b"BODY"])
def test_a_flipped_bit_of_an_archived_payload_is_detected(
    directory: Path, identity: StationIdentity, make_row: MakeRow, part: bytes
) -> None:
    row = make_row(1, item=ITEM)
    with Store.open(directory, identity) as store:
        store.commit([PutRow(row, 1), archive(replace(row, item=None)), DropRows(1, 1)])
    edit(directory, "VACUUM")  # removes the remains of the log row
    flip_a_bit(directory, part)
    with Store.open(directory, identity) as store:
        stored = store.load().backlog
        assert stored.following(0, 1)[0].row.size == len(ITEM), "headers are read without the payload"
        for read in (stored.payload, store.load_item, lambda *message: store.load_archived_items([message])):
            with pytest.raises(StoreDamaged, match=r"message \(1, 1\)"):
                read(1, 1)


@pytest.mark.parametrize(
    "statement",
    [
        "UPDATE host_state SET content = CAST(replace(content, '77', '78') AS BLOB)",
        "UPDATE host_state SET number = 8",
        "UPDATE duplicate SET number = 8",
        "UPDATE backlog SET kind = 99",
        "UPDATE backlog SET cut = x'01'",
    ],
)
def test_a_changed_value_is_detected(
    directory: Path, identity: StationIdentity, make_row: MakeRow, statement: str
) -> None:
    with Store.open(directory, identity) as store:
        duplicate = Duplicate(2, 1, 2, 7, 5, 1, EVERYBODY)
        store.commit([archive(make_row(1)), PutHostState(HostState(7, (0, 77))), PutDuplicate(duplicate)])
    edit(directory, statement)
    with Store.open(directory, identity) as store, pytest.raises(StoreDamaged):
        store.load().backlog.ends()
