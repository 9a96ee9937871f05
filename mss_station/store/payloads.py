"""Reading payloads by message key, from the log, the backlog and the spools.

The row is verified with its payload, because a damaged key or index can lead to the intact payload of another message.
Functions raise sqlite3.Error, or ValueError if the store is corrupt.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from roamcast.mss_station.store import columns, inventory
from roamcast.mss_station.store.checksums import Corrupt, Values
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.table import Table
from roamcast.mss_station.store.tables import BACKLOG, MESSAGE, SPOOL_ITEM, STREAM

KEYS_PER_QUERY: Final = 64
FIND: Final = {
    table: f"SELECT {table.selection}, item FROM {table.name} WHERE id = ?" for table in (MESSAGE, BACKLOG, SPOOL_ITEM)
}
FIND_ARCHIVED: Final = f"SELECT {BACKLOG.selection}, item FROM backlog WHERE id IN ({','.join('?' * KEYS_PER_QUERY)})"
ID: Final = BACKLOG.columns.index("id")


def find_row(connection: Connection, table: Table, key: int) -> Values | None:
    """Return the row of a message, followed by its payload, or None if the table does not have the message."""
    found = connection.execute(FIND[table], (key,)).fetchall()
    if not found:
        if _was_stored(connection, table, key):
            raise Corrupt(f"message {columns.message_id(key)} is missing from {table.name}")
        return None
    table.verify(connection, found)
    *row, _, content = found[0]
    return *row, columns.item(key, row[-2], content) or b""


def find_payload(connection: Connection, key: int, tables: Sequence[Table] = tuple(FIND)) -> bytes | None:
    """Return a payload from the first of `tables` that has it, or None."""
    for table in tables:
        if row := find_row(connection, table, key):
            checksum, _, item = row[-3:]
            if checksum >= 0:
                return bytes(item)
    return None


def find_archived(connection: Connection, keys: Sequence[int]) -> dict[int, bytes]:
    """Return the payloads that a few queries find in the backlog. Only `find_payload` proves that one is absent."""
    items = {}
    for start in range(0, len(keys), KEYS_PER_QUERY):
        some = keys[start : start + KEYS_PER_QUERY]
        found = connection.execute(FIND_ARCHIVED, [*some, *[0] * (KEYS_PER_QUERY - len(some))]).fetchall()
        BACKLOG.verify(connection, found)
        for values in found:
            if (item := columns.item(values[ID], values[-4], values[-1])) is not None:
                items[values[ID]] = item
    return items


def _was_stored(connection: Connection, table: Table, key: int) -> bool:
    slot, n = columns.message_id(key)
    if table is MESSAGE:
        _, stored, _, floor, _ = STREAM.get(connection, slot) or (slot, 0, 0, 0, 0)
        return bool(floor < n <= stored)
    listed = (inventory.STREAM, slot) if table is BACKLOG else (inventory.SPOOLED, 0)
    return inventory.contains(connection, {listed: [key]})
