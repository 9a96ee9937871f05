"""Each read of a damaged store has the right result or raises StoreDamaged, also after further writes.

The damage is done while the store is open, so that the checks of a start cannot find it first.
"""

from __future__ import annotations

import shutil
import struct
import zlib
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import partial
from pathlib import Path

import pytest

from roamcast.middleware.model.backlog import TrimBacklog
from roamcast.middleware.model.config_records import Entry, PutEntry, Version
from roamcast.middleware.model.host_state import HostState
from roamcast.middleware.model.mail_records import PutRetired
from roamcast.middleware.model.writes import DropHost, PutHostState, PutView
from roamcast.mss_station.errors import StoreDamaged
from roamcast.mss_station.store import (
    STORE_NAME,
    PutMailLost,
    PutTail,
    Store,
    opening,
    read_entries,
    tables,
    verify_store,
)
from roamcast.mss_station.store.copying import copy_store as copy_for_backup
from roamcast.mss_station.store.schema import DEFINITIONS, column_types, primary_key
from tests.damage.flips import Flip, choose_flip
from tests.damage.layout import Layout
from tests.unit.mss_station.store.conftest import IDENTITY
from tests.unit.mss_station.store.filling import archive, rows
from tests.unit.mss_station.store.older_stores import copy_store, query
from tests.unit.mss_station.store.tampering import edit
from tests.unit.mss_station.store.ticks import make_mail
from tests.unit.mss_station.store.workload import AUDIENCES, SLOTS, Workload

TABLES = [name for name, statement in DEFINITIONS.items() if statement.startswith("CREATE TABLE")]
WILDCARD = AUDIENCES[-1] >> 42 << 42


class Member(Workload):
    """Writes of a station that has finished joining."""

    def put_view(self):
        return PutView(replace(super().put_view().view, sponsor=0))


def stream(store, audience, after, limit):
    """Return backlog messages with the payloads that a host would get."""
    messages = store._backlog.messages(audience, after, limit)
    return [one._replace(item=one.item or store.load_item(one.slot, one.n)) for one in messages]


@dataclass
class History:
    """A store in which every table has rows, and the writes that follow."""

    directory: Path
    later: list
    messages: list
    positions: list

    def reads(self, store):
        backlog = store._backlog
        yield "state", lambda: replace(store.load(), backlog=None)
        yield "mail", lambda: (store.load_mail(1), store.load_mail_lost())
        yield "ends", backlog.ends
        for after, limit in ((0, 999), *((position, 2) for position in self.positions)):
            yield ("following", after), partial(backlog.following, after, limit)
            yield ("cut", after), partial(backlog.cut_at, after)
            for audience in (*AUDIENCES, WILDCARD):
                yield ("audience", audience, after), partial(backlog.of_audience, audience, after, limit)
                yield ("messages", audience, after), partial(stream, store, audience, after, limit)
        for slot in range(SLOTS):
            yield ("stream", slot), partial(backlog.of_stream, slot, 0, 999)
        for message in self.messages:
            yield ("payload", message), partial(store.load_item, *message)

    def results(self, directory, damage):
        """Return the results of the reads that do not report damage: at once, after the writes, and after a restart."""
        results = {}

        def read_all(store, phase):
            for name, read in self.reads(store):
                with suppress(StoreDamaged):
                    results[phase, name] = read()

        copy_store(self.directory, directory)
        with suppress(StoreDamaged), Store.open(directory, IDENTITY, durability="process") as store:
            damage(directory / STORE_NAME)
            store._connection.execute("PRAGMA shrink_memory")  # empties the page cache
            read_all(store, "at once")
            store._guard.unusable = None  # a station may write before it has read the damaged part
            for writes in self.later:
                store.commit(writes)
            read_all(store, "later")
            store.close()
            with Store.open(directory, IDENTITY, durability="process") as restarted:
                read_all(restarted, "restarted")
        shutil.rmtree(directory)
        return results


@pytest.fixture(scope="module")
def history(tmp_path_factory) -> History:
    directory = tmp_path_factory.mktemp("intact")
    workload = Member(1)
    Store.create(directory, IDENTITY)
    with Store.open(directory, IDENTITY, durability="process") as store:
        store.commit([*make_mail(3), *make_mail(6), PutRetired(9), PutMailLost(9, (1,)), PutTail(1, b"events")])
        while len(workload.image.backlog.entries) < 30 or not all(
            query(directory, f"SELECT 1 FROM {t}") for t in TABLES
        ):
            store.commit(workload.batch())
    positions = [entry.position for entry in workload.image.backlog.following(0, 999)[::8]]
    later = [make_mail(9), *(workload.batch() for _ in range(8))]
    kept = [*workload.complete(), *workload.image.items]  # `load_item` may or may not find a collected payload
    return History(directory, later, kept, positions)


@pytest.mark.full("0")
@pytest.mark.long
@pytest.mark.parametrize("first", range(0, 3000, 150))
def test_a_bit_that_flips_in_an_open_store(history, tmp_path, monkeypatch, first) -> None:
    monkeypatch.setattr(opening, "FULL_CHECK_BYTES", 0)  # as in a large store
    layout = Layout(history.directory / STORE_NAME)
    right = history.results(tmp_path / "right", lambda path: None)
    assert ("restarted", "state") in right
    for seed in range(first, first + 150):
        flip = choose_flip(layout, seed)
        print(seed, flip)
        results = history.results(tmp_path / "flipped", flip.apply)
        assert [name for name, result in results.items() if result != right[name]] == []


def one_row(table: str) -> str:
    key = ", ".join(primary_key(table))
    return f"WHERE ({key}) IN (SELECT {key} FROM {table} ORDER BY 1 DESC LIMIT 1)"


@pytest.mark.full
@pytest.mark.parametrize("table", TABLES)
def test_a_backup_notices_a_change_to_any_column(history, tmp_path, table) -> None:
    for column, kind in column_types(table).items():
        if column != "one":  # which SQLite keeps from changing
            directory = copy_store(history.directory, tmp_path / column)
            other = f"coalesce({column}, 0) + 1234567" if "INTEGER" in kind else f"CAST('other' AS {kind.split()[0]})"
            assert edit(directory, f"UPDATE {table} SET {column} = {other} {one_row(table)}") == 1
            (directory / "backup").mkdir()
            with pytest.raises(StoreDamaged):
                copy_for_backup(directory, directory / "backup")


@pytest.mark.full
@pytest.mark.parametrize("table", sorted(set(TABLES) - {"log_tail"}))  # the audit notices a gap in the delivery log
def test_a_row_that_has_vanished_is_noticed(history, tmp_path, table) -> None:
    directory = copy_store(history.directory, tmp_path / "copy")
    verify_store(directory)
    assert edit(directory, f"DELETE FROM {table} {one_row(table)}") == 1
    with pytest.raises(StoreDamaged):
        verify_store(directory)


@pytest.mark.parametrize(("length", "hidden"), [(1, 0), (5, 0), (5, 2), (5, 4)], ids=["only", "first", "third", "last"])
@pytest.mark.parametrize("index", ["backlog_by_audience", "backlog_by_family", "backlog_by_id"])
def test_a_row_that_an_index_hides_is_noticed(directory, make_row, index, length, hidden) -> None:
    write = archive(*map(make_row, range(1, length + 1)))
    with Store.open(directory, IDENTITY) as store:
        store.commit([replace(write, entries=tuple(one._replace(audience=AUDIENCES[-1]) for one in write.entries))])
    cell = Layout(directory / STORE_NAME).spans[index]["leaf cell"][hidden]
    Flip(index, "first byte of the key", cell[4], 2).apply(directory / STORE_NAME)
    with Store.open(directory, IDENTITY) as store:
        backlog = store.load().backlog
        search = {
            "backlog_by_audience": partial(backlog.messages, AUDIENCES[-1]),
            "backlog_by_family": partial(backlog.messages, WILDCARD),
            "backlog_by_id": partial(backlog.of_stream, 1),
        }
        with pytest.raises(StoreDamaged):
            search[index](0, 9)
        with pytest.raises(StoreDamaged):
            store.commit([DropHost(4)])
    if index != "backlog_by_family":  # a trim does not search that one, and newer SQLite repairs it when it deletes
        with Store.open(directory, IDENTITY) as store, pytest.raises(StoreDamaged):
            store.commit([TrimBacklog(AUDIENCES[-1], length)])
    assert len(query(directory, "SELECT item FROM backlog")) == length


@pytest.mark.parametrize("write", [PutHostState(HostState(5, ())), DropHost(5)])
def test_a_write_does_not_destroy_a_row_whose_key_has_changed(directory, write) -> None:
    with Store.open(directory, IDENTITY) as store:
        store.commit([PutHostState(HostState(4, ()))])
        edit(directory, "UPDATE host_state SET number = 5")
        with pytest.raises(StoreDamaged):
            store.commit([write])


def test_damage_is_not_reported_as_a_full_disk(directory, make_row) -> None:
    """A damaged page number can make SQLite report a full disk, as the page limit does here."""
    with Store.open(directory, IDENTITY) as store:
        store.commit([PutHostState(HostState(4, ()))])
        edit(directory, "UPDATE host_state SET number = 5")
        store._connection.execute("PRAGMA max_page_count = 1")
        with pytest.raises(StoreDamaged):
            store.commit(rows(make_row, 1, 60, 3000))


@pytest.mark.full
def test_each_bit_of_the_header_is_harmless_or_damage(directory) -> None:
    with Store.open(directory, IDENTITY) as store:
        store.commit([PutHostState(HostState(4, ()))])
    for bit in range(72 * 8):  # the other bytes are reserved, or name SQLite's version
        copy = copy_store(directory, directory / "copy")
        Flip("file", "header", *divmod(bit, 8)).apply(copy / STORE_NAME)
        with suppress(StoreDamaged), Store.open(copy, IDENTITY, durability="process") as store:
            store.commit([PutHostState(HostState(5, ()))])
            assert list(store.load().host_states) == [4, 5]
        shutil.rmtree(copy)


def test_the_checksum_is_the_one_that_stores_hold() -> None:
    row = ("k\u00e9y", 1, -2, "n", 3, b"\x00'", None, None, None, 4, b"sig", "[]")
    content = struct.pack("<3q", 1, -2, 3) + b"sig" + rb"""('k\xe9y', 'n', b"\x00'", None, None, None, 4, '[]')"""
    assert tables.LAN_ENTRY.checksums([row]) == [zlib.crc32(content)]


def test_unusual_values_do_not_look_like_damage(directory) -> None:
    key = StrEnum("Keys", {"ADA": "hosts/ada"}).ADA
    with Store.open(directory, IDENTITY) as store:
        store.commit([PutEntry(Entry(key, Version(2, 0, "north", 1), bytearray(b"1"), Version(1, True, "north", 1)))])
    assert read_entries(directory, [key])[key].value == b"1"
    with pytest.raises(UnicodeEncodeError):
        read_entries(directory, ["hosts/\udcff"])
