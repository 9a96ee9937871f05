"""The writes with which a joining station installs its sponsor's snapshot.

They replace counters and rows instead of raising them, so they cannot be coalesced. Each one is executed on its own,
between the batches that precede and follow it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from roamcast.middleware.model.writes import DropSnapshot, PutStreams
from roamcast.mss_station.store import inventory
from roamcast.mss_station.store.batch import Batch, StoreWrite
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.own_row import change_own
from roamcast.mss_station.store.tables import (
    BACKLOG,
    DUPLICATE,
    HOST,
    HOST_STATE,
    LAST_VALUE,
    MESSAGE,
    SPOOL_ITEM,
    STREAM,
)

SnapshotWrite = PutStreams | DropSnapshot
SNAPSHOT_WRITES: Final = frozenset({PutStreams, DropSnapshot})
SNAPSHOT_TABLES: Final = (MESSAGE, BACKLOG, STREAM, HOST, HOST_STATE, DUPLICATE, LAST_VALUE, SPOOL_ITEM)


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


def write_snapshot(connection: Connection, write: SnapshotWrite) -> None:
    """Execute a snapshot write inside the caller's transaction. Raises sqlite3.Error."""
    match write:
        case PutStreams(streams, last_position, hlc):
            STREAM.put(connection, [(*stream, 0) for stream in streams])
            change_own(connection, last_position=last_position, hlc=hlc)
        case DropSnapshot():
            for table in SNAPSHOT_TABLES:
                table.clear(connection)
            inventory.clear(connection)
            change_own(connection, last_position=0)
