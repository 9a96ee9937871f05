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

**What a start loads.** A start loads the state of hosts, of the group and of the configuration, station mail, and the
headers of the recent log (the table `message`). Payloads are read when they are needed.

Older entries that a host or a station still needs are in the table `backlog`, one row per message. A start loads only
the first and last header of each audience, and every later query is an index search. Memory and start-up time therefore
do not grow with the backlog.

At most 64 MiB of payloads stay in memory, and older ones are read back from the store. A host's stream reads payloads
of up to 1 KiB together with their entries, and larger ones when they are sent.

**Integrity.** A flipped bit in `station.db` either has no effect, or stops the station as damaged before it acts on the
data. SQLite checks only the structure of its file, so the store adds these checks:

- Every row has a CRC-32 of its columns, which is verified when the row is read or replaced. A payload has its own, so
  that a header can be verified alone.
- In a table that a start loads, keys must ascend, and the number of rows must equal that in `row_count` or, for the
  log, in `stream`.
- The table `inventory` lists the keys of the backlog and of each index again, as bitmaps. Every search and every trim
  is compared with it, which reveals a row that an index or a page hides.
- The table `self` has a checksum of the tables' definitions and of the format number.
- A start runs SQLite's `quick_check` for broken pages. In a file of more than 64 MiB it omits the backlog and the
  inventory, so that they do not delay the start.

The backlog, payloads, lost+found and older configuration history are verified only when they are read, so damage there
can stay unnoticed for a long time. `backup` and `recover` verify everything. Backlog rows from before store format 9
have only the payload's checksum, and are not in the inventory.

The checks guard against accidents, and not against someone who can write the file. They do not cover the
write-ahead log. SQLite's checksum VFS would protect whole pages, but a program
without it can make the store unreadable merely by opening it after a crash.

**Other programs** may read the store of a running station. locks.py can protect it completely only on Linux. Elsewhere,
a program that embeds `Station` must not open or copy the files `station.db*` while the station runs. If `station.db` or
`station.db-wal` is deleted or replaced, the station notices before it acknowledges anything more, and exits with
code 3.

**Disk space.** Pages that stay free for about 7 seconds are returned to the volume (space.py).
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

from roamcast.mss_station.store.batch import StoreWrite
from roamcast.mss_station.store.mail import DropMailLost, MailStoreWrite, PutMailLost
from roamcast.mss_station.store.opening import STORE_NAME, Durability, StationIdentity
from roamcast.mss_station.store.reading import (
    needs_migration,
    read_entries,
    read_expired,
    read_found,
    read_history,
    read_incomplete,
    read_keys_after,
    read_lan,
    read_minor_versions,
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
    "needs_migration",
    "read_entries",
    "read_expired",
    "read_found",
    "read_history",
    "read_incomplete",
    "read_keys_after",
    "read_lan",
    "read_minor_versions",
    "read_past",
    "read_tail",
    "verify_store",
]
