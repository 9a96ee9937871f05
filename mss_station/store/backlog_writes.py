"""Appending to the backlog and trimming it, inside the caller's transaction.

Rows are keyed by position, so archiving appends to the table. Functions raise sqlite3.Error, or ValueError if the store
is corrupt.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Final

from roamcast.middleware.model.backlog import NOBODY, BacklogEntry, is_asking
from roamcast.middleware.model.rows import FAMILIES_FROM, HOST_BITS, KIND_MASK, Kind
from roamcast.mss_station.store import columns, inventory
from roamcast.mss_station.store.backlog import disagreement
from roamcast.mss_station.store.checksums import Values
from roamcast.mss_station.store.columns import NUMBER_BITS, message_key
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.payloads import ID, find_row
from roamcast.mss_station.store.tables import BACKLOG, MESSAGE

ENTRIES_PER_INSERT: Final = 32
"""Bounds the memory for payloads that are read back from the log."""
_UP_TO: Final = "FROM backlog INDEXED BY backlog_by_audience WHERE audience = ? AND position <= ?"
LISTED: Final = f"position, id, timestamp > 0 AND kind & {KIND_MASK} = {Kind.MAIL:d} AND audience < {NOBODY}"
"""The columns of an entry in `Queues`."""
TRIMMED: Final = f"SELECT {LISTED} {_UP_TO} AND checksum IS NOT NULL"
TRIM: Final = f"DELETE {_UP_TO}"

Queues = Mapping[int, Sequence[tuple[int, int, bool]]]
"""The position, the message key and `is_asking` of some entries, by audience."""


def append_entries(connection: Connection, entries: Sequence[BacklogEntry]) -> None:
    """Insert entries. Raises InvariantError if one has no payload, neither in the write nor in the log."""
    queues = defaultdict(list)
    for start in range(0, len(entries), ENTRIES_PER_INSERT):
        batch = entries[start : start + ENTRIES_PER_INSERT]
        rows = [_row(connection, entry) for entry in batch]
        BACKLOG.insert(connection, rows)
        for entry, row in zip(batch, rows, strict=True):
            queues[row[1]].append((row[0], row[ID], is_asking(entry)))
    inventory.add(connection, lists_of(queues))


def trim_queues(connection: Connection, trims: Mapping[int, int]) -> None:
    """Delete each audience's entries up to a position, if the index and the inventory agree on them."""
    queues = {}
    for audience, upto in trims.items():
        found = queues[audience] = connection.execute(TRIMMED, (audience, upto)).fetchall()
        listed = inventory.following(connection, (inventory.AUDIENCE, audience), 0, len(found) + 1)
        if [position for position, _, _ in found] != listed[: bisect_right(listed, upto)]:
            raise disagreement((inventory.AUDIENCE, audience))
    connection.executemany(TRIM, trims.items())
    inventory.remove(connection, lists_of(queues))


def lists_of(queues: Queues) -> dict[inventory.ListId, list[int]]:
    """Return the keys under which the inventory lists these entries."""
    lists: dict[inventory.ListId, list[int]] = defaultdict(list)
    streams = defaultdict(list)
    for audience, entries in queues.items():
        positions = lists[inventory.AUDIENCE, audience] = [position for position, _, _ in entries]
        lists[inventory.POSITIONS, 0] += positions
        if audience >= FAMILIES_FROM:
            lists[inventory.FAMILY, audience >> HOST_BITS] += positions
        for position, key, asks in entries:
            streams[key >> NUMBER_BITS].append(key)
            if asks:
                lists[inventory.ASKING, audience].append(position)
    return lists | {(inventory.STREAM, slot): keys for slot, keys in streams.items()}


def _row(connection: Connection, entry: BacklogEntry) -> Values:
    position, row, audience, cut = entry[:4]
    logged = find_row(connection, MESSAGE, message_key(row.slot, row.n)) if row.item is None else None
    values = logged or columns.row_columns(row, position)
    return position, audience, columns.vector_blob(cut), *entry[4:], values[0], *values[2:]
