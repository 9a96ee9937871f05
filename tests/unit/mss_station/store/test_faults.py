"""Commits fail as a whole, name the cause, and work again when the cause is gone."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from pathlib import Path

import pytest

from roamcast.middleware.model.rows import Row
from roamcast.middleware.model.writes import DropRows, PutStart
from roamcast.mss_station.errors import StoreFull
from roamcast.mss_station.store import RESERVE_NAME, STORE_NAME, StationIdentity, Store
from tests.unit.mss_station.store.filling import MIB, rows


def test_a_full_file_rolls_back_and_accepts_rows_again(
    directory: Path, identity: StationIdentity, make_row: Callable[..., Row]
) -> None:
    with Store.open(directory, identity) as store:
        store.commit(rows(make_row, 1, 10, 3000))
        store._connection.execute("PRAGMA max_page_count = 30")
        before = store.load()
        with pytest.raises(StoreFull, match="free space"):
            store.commit([PutStart(5), *rows(make_row, 11, 60, 3000)])
        assert store.load() == before
        store.commit([DropRows(1, 10)])
        assert store.unused_bytes() > 0
        store.commit(rows(make_row, 11, 20, 3000))
        assert sorted(store.load().rows) == [(1, n) for n in range(11, 21)]


def test_the_reserve_is_restored_when_there_is_space(directory: Path, identity: StationIdentity) -> None:
    with Store.open(directory, identity) as store:
        free = store.free_space()
        assert store.has_reserve() and store.release_reserve()
        assert not (directory / RESERVE_NAME).exists() and not store.has_reserve()
        assert store.free_space() > free - MIB
        assert store.restore_reserve() and store.has_reserve()


def test_log_is_bounded_and_shrinks_after_a_reader_outside(
    directory: Path, identity: StationIdentity, make_row: Callable[..., Row]
) -> None:
    with Store.open(directory, identity, durability="process") as store:
        for n in range(1, 601, 2):
            store.commit(rows(make_row, n, n + 1, 9000))
        assert store.log_bytes() > 2 * MIB
        assert store.wal_bytes() < 6 * MIB, "our own readers hold nothing"
        reader = sqlite3.connect(directory / STORE_NAME, isolation_level=None)
        reader.execute("BEGIN")
        reader.execute("SELECT count(*) FROM message").fetchall()
        for n in range(601, 901, 10):
            store.commit(rows(make_row, n, n + 9, 250_000))
        assert store.wal_bytes() > 70 * MIB
        assert not store.checkpoint(), "the reader still holds it"
        reader.execute("COMMIT")
        store.commit(rows(make_row, 901, 901, 10))
        store.commit(rows(make_row, 902, 902, 10))
        assert store.wal_bytes() <= 8 * MIB, "it shrinks by itself"
        assert store.checkpoint()
        assert store.wal_bytes() == 0
        reader.close()
        assert len(store.load().rows) == 902


def test_the_stores_own_reads_do_not_block_a_checkpoint(
    directory: Path, identity: StationIdentity, make_row: Callable[..., Row]
) -> None:
    with Store.open(directory, identity) as store:
        store.commit(rows(make_row, 1, 50, 100))
        store.load()
        assert store.load_item(1, 7) is not None and store.load_item(1, 99) is None
        outside = sqlite3.connect(directory / STORE_NAME, isolation_level=None, timeout=0)
        assert outside.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()[0] == 0
        outside.close()


@pytest.mark.parametrize(("durability", "synchronous"), [("power", 2), ("process", 1)])
def test_settings_of_the_connection(
    directory: Path, identity: StationIdentity, durability: str, synchronous: int
) -> None:
    with Store.open(directory, identity, durability=durability) as store:  # type: ignore[arg-type]
        settings = {
            name: store._connection.execute(f"PRAGMA {name}").fetchone()[0]
            for name in ("synchronous", "journal_mode", "wal_autocheckpoint", "journal_size_limit", "busy_timeout")
        }
        assert settings == {
            "synchronous": synchronous,
            "journal_mode": "wal",
            "wal_autocheckpoint": 1000,
            "journal_size_limit": 8 * MIB,
            "busy_timeout": 250,
        }
