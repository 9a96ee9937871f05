"""The file shrinks in short steps once pages stay unused, and its growth is limited on a nearly full disk."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from roamcast.middleware.model.backlog import EVERYBODY, TrimBacklog
from roamcast.middleware.model.rows import Row
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.writes import DropRows
from roamcast.mss_station.errors import StoreFull
from roamcast.mss_station.store import StationIdentity, Store, space
from tests.unit.mss_station.store.filling import MIB, archive, housekeep, rows

MakeRow = Callable[..., Row]


def test_the_file_shrinks_after_the_backlog_has_drained(
    directory: Path, identity: StationIdentity, make_row: MakeRow
) -> None:
    kept = make_row(101, item=bytes(range(256)) * 400)
    with Store.open(directory, identity) as store:
        store.commit([archive(*(make_row(n, item=bytes(100_000)) for n in range(1, 101)), kept)])
        store.commit([TrimBacklog(EVERYBODY, 100)])
        assert store.log_bytes() > 9 * MIB
        assert max(housekeep(store, 0, 10 * SECOND)) <= MIB // 2
        assert store.log_bytes() + store.wal_bytes() < 2 * MIB
        assert store.load_item(1, 101) == kept.item
        assert store._connection.execute("PRAGMA synchronous").fetchone() == (2,), "commits are still synced"
        assert store.housekeep(10 * SECOND) == 11 * SECOND


def test_the_pages_that_the_log_reuses_are_kept(directory: Path, identity: StationIdentity, make_row: MakeRow) -> None:
    with Store.open(directory, identity, durability="process") as store:
        for second in range(1, 16):
            store.commit(rows(make_row, second, second, MIB))
            assert housekeep(store, second * SECOND, SECOND) == [0]
            if second % 5 == 0:
                store.commit([DropRows(1, second)])
                assert store.unused_bytes() >= 5 * MIB - 8192


def test_housekeeping_finishes_a_large_deletion(directory: Path, identity: StationIdentity, make_row: MakeRow) -> None:
    with Store.open(directory, identity, durability="process") as store:
        store.commit([*rows(make_row, 1, 3500, 1), DropRows(1, 3500)])
        housekeep(store, 0, SECOND // 10)
        assert store._connection.execute("SELECT count(*) FROM message").fetchone() == (0,)


def test_messages_leave_room_for_other_writes(
    directory: Path, identity: StationIdentity, make_row: MakeRow, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Store.open(directory, identity, durability="process") as store:
        monkeypatch.setattr(space, "free_bytes", lambda _: 5 * MIB)
        store.commit(rows(make_row, 1, 1, MIB))
        store.release_reserve()
        with pytest.raises(StoreFull):
            store.commit(rows(make_row, 2, 2, MIB))
        store.commit([archive(make_row(1, item=bytes(MIB))), DropRows(1, 1)])
        monkeypatch.undo()
        store.commit(rows(make_row, 2, 3, 4 * MIB))
        assert store.load_item(1, 1) == bytes(MIB) and len(store.load().rows) == 2
