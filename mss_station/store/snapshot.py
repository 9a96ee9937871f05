"""The writes with which a joining station installs its sponsor's snapshot.

They replace counters and rows instead of raising them, so they cannot be coalesced. Each one is executed on its own,
between the batches that precede and follow it.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from typing import Final

from roamcast.middleware.model.writes import DropSnapshot, PutStreams
from roamcast.mss_station.store.batch import Batch, StoreWrite

SnapshotWrite = PutStreams | DropSnapshot
SNAPSHOT_WRITES: Final = frozenset({PutStreams, DropSnapshot})
SNAPSHOT_TABLES: Final = ("message", "backlog", "stream", "host", "host_state", "duplicate", "last_value", "spool_item")


def steps(writes: Sequence[StoreWrite]) -> list[Batch | SnapshotWrite]:
    """Split the writes of a transaction into steps. Without a snapshot write, the result is a single batch."""
    if SNAPSHOT_WRITES.isdisjoint(map(type, writes)):
        return [Batch(writes)]
    result: list[Batch | SnapshotWrite] = []
    gathered: list[StoreWrite] = []
    for write in writes:
        if isinstance(write, PutStreams | DropSnapshot):
            result += [Batch(gathered), write]
            gathered = []
        else:
            gathered.append(write)
    return [*result, Batch(gathered)]


def write_snapshot(connection: sqlite3.Connection, write: SnapshotWrite) -> None:
    """Execute a snapshot write inside the caller's transaction. Raises sqlite3.Error."""
    match write:
        case PutStreams(streams, last_position, hlc):
            statement = "INSERT OR REPLACE INTO stream (slot, stored, delivered, floor) VALUES (?,?,?,?)"
            connection.executemany(statement, streams)
            connection.execute("UPDATE self SET last_position = ?, hlc = ?", (last_position, hlc))
        case DropSnapshot():
            for table in SNAPSHOT_TABLES:
                connection.execute(f"DELETE FROM {table}")
            connection.execute("UPDATE self SET last_position = 0")
