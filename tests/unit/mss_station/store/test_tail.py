"""The delivery log's tail is committed with the facts that it describes. Older store formats are migrated."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from pathlib import Path

import pytest

from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model.rows import Row, SpoolItem
from roamcast.middleware.model.writes import DropLast, LastValue, PlaceRow, PutLast, PutRow, SpoolAdd
from roamcast.mss_station.store import STORE_NAME, DropTail, PutTail, StationIdentity, Store


def test_events_are_kept_until_they_are_dropped(directory: Path, identity: StationIdentity) -> None:
    tail = [PutTail(1, b"a"), PutTail(2, b"b"), PutTail(3, b"c")]
    with Store.open(directory, identity) as store:
        for each in tail:
            store.commit([each])
        store.commit([DropTail(2)])
        assert store.load_tail() == tail[2:]
    with Store.open(directory, identity) as store:
        assert store.load_tail() == tail[2:]


def test_events_are_rolled_back_with_their_facts(
    directory: Path, identity: StationIdentity, make_row: Callable[..., Row]
) -> None:
    with Store.open(directory, identity) as store:
        with pytest.raises(InvariantError):
            store.commit([PutRow(make_row(1)), PlaceRow(1, 7, 1, 0), PutTail(1, b"a")])
        assert store.load_tail() == []


MAIL_TABLES = ("count", "record", "out", "held", "inbox", "ends", "acked", "retired", "lost")
DOWNGRADES = {
    3: "DROP TABLE last_value; ALTER TABLE spool DROP COLUMN topic; ALTER TABLE spool DROP COLUMN sub;"
    + "".join(f"DROP TABLE mail_{name};" for name in MAIL_TABLES),
    2: "",
    1: "DROP TABLE log_tail;",
}
"""The script that turns the next higher format into this one."""


def downgrade(directory: Path, version: int) -> None:
    """Downgrade the store to an older format."""
    connection = sqlite3.connect(directory / STORE_NAME)
    for each in range(3, version - 1, -1):
        connection.executescript(DOWNGRADES[each])
    connection.executescript(f"PRAGMA user_version = {version}")
    connection.close()


def schema(directory: Path) -> dict[str, list[tuple[object, ...]]]:
    """Return the columns of each table."""
    connection = sqlite3.connect(directory / STORE_NAME)
    tables = [name for (name,) in connection.execute("SELECT name FROM sqlite_master WHERE type = 'table'")]
    found = {name: connection.execute(f"PRAGMA table_info({name})").fetchall() for name in sorted(tables)}
    connection.close()
    return found


@pytest.mark.parametrize("version", [1, 2, 3])
def test_an_older_store_is_migrated_with_its_content(
    directory: Path, identity: StationIdentity, make_row: Callable[..., Row], version: int
) -> None:
    fresh, key = schema(directory), (1 << 32 | 7, 9, 0)
    with Store.open(directory, identity) as store:
        store.commit([PutRow(make_row(1), 1), SpoolAdd(key, ((-1, 1, 1, 0, (0, 0)),), (SpoolItem(1, 1, None, 4),))])
        before = store.load()
    downgrade(directory, version)
    assert schema(directory) != fresh or version == 2
    value = LastValue(7, (5, 1, 0), 1, 1, 1, False)
    for _ in range(2):
        with Store.open(directory, identity) as store:
            assert store.load() == before
            store.commit([PutTail(1, b"a"), DropTail(1), PutLast(value)])
            assert store.load().last == {7: value}
            store.commit([DropLast((7,))])
        assert schema(directory) == fresh


def test_a_tail_of_format_2_is_discarded(directory: Path, identity: StationIdentity) -> None:
    with Store.open(directory, identity) as store:
        store.commit([PutTail(1, b"a")])
    downgrade(directory, 2)
    with Store.open(directory, identity) as store:
        assert store.load_tail() == []
