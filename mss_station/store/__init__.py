"""The station's durable store: one SQLite file that holds a `DurableState`.

Every write of a running station becomes durable in one place: the COMMIT in `Store._commit`, called by `Store.commit`.

    store.py       `Store`; reading.py has the read-only access for commands
    opening.py     creating and checking the file; SQLite's durability settings
    wal.py         noticing commits that SQLite drops from a damaged write-ahead log
    locks.py       protection of the open files against other programs
    schema.sql     the tables; tables.py has a `Table` for each
    table.py       reading and writing rows with their checksums
    inventory.py   the record that reveals a hidden row of the backlog; verification.py checks a whole store
    migration.py   converting older formats
    batch.py       the writes of one tick, coalesced into SQL statements
    loading.py     reading the state back at startup
    backlog.py     querying the backlog, which is never loaded as a whole; backlog_writes.py changes it
    columns.py     encoding values as columns
    copying.py     copying the store, for a backup or a restore
    collection.py  deleting garbage-collected log entries
    space.py       limiting the file's growth on a nearly full disk, and shrinking it
    reserve.py     disk space set aside for a full disk
    failures.py    SQLite errors translated into `StoreError`

The other modules read and write the tables of one subject each.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

from roamcast.mss_station.store.batch import StoreWrite
from roamcast.mss_station.store.mail import DropMailLost, MailStoreWrite, PutMailLost
from roamcast.mss_station.store.opening import STORE_NAME, Durability, StationIdentity
from roamcast.mss_station.store.reading import (
    read_entries,
    read_expired,
    read_found,
    read_history,
    read_incomplete,
    read_keys_after,
    read_lan,
    read_mentions,
    read_past,
    read_tail,
    verify_store,
)
from roamcast.mss_station.store.reserve import RESERVE_BYTES, RESERVE_NAME
from roamcast.mss_station.store.tail import DropTail, PutTail, TailWrite

if TYPE_CHECKING:
    from roamcast.mss_station.store.store import Store
else:

    def __getattr__(name: str) -> object:
        """Import `Store` on demand, because most commands only read."""
        if name != "Store":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return import_module(f"{__name__}.store").Store


__all__ = [
    "DropMailLost",
    "DropTail",
    "Durability",
    "MailStoreWrite",
    "PutMailLost",
    "PutTail",
    "RESERVE_BYTES",
    "RESERVE_NAME",
    "STORE_NAME",
    "StationIdentity",
    "Store",
    "StoreWrite",
    "TailWrite",
    "read_entries",
    "read_expired",
    "read_found",
    "read_history",
    "read_incomplete",
    "read_keys_after",
    "read_lan",
    "read_mentions",
    "read_past",
    "read_tail",
    "verify_store",
]
