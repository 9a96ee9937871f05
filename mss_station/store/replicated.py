"""The tables that every station derives from the entries that it delivers: host states and duplicates."""

from __future__ import annotations

import sqlite3
import zlib
from collections.abc import Iterable, Mapping
from typing import Final

from roamcast.middleware.model.backlog import Duplicate
from roamcast.middleware.model.host_state import HostState, pack_state, unpack_state
from roamcast.middleware.model.rows import MessageId
from roamcast.mss_station.store.checksums import corrupt, select_verified, with_checksum
from roamcast.mss_station.store.columns import item_columns, message_id, message_key, signed, unsigned

PUT_STATE: Final = "INSERT OR REPLACE INTO host_state (number, checksum, content) VALUES (?,?,?)"
DUPLICATE_NAMES: Final = "id, position, host, incarnation, number, audience"
PUT_DUPLICATE: Final = f"INSERT OR REPLACE INTO duplicate ({DUPLICATE_NAMES}, checksum) VALUES (?,?,?,?,?,?,?)"


def write_host_states(connection: sqlite3.Connection, states: Iterable[HostState]) -> None:
    """Insert or replace host states inside the caller's transaction. Raises sqlite3.Error."""
    connection.executemany(PUT_STATE, [(state.number, *item_columns(pack_state(state))) for state in states])


def load_host_states(connection: sqlite3.Connection, condition: str = "", *parameters: int) -> dict[int, HostState]:
    """Return the host states by host number: all, or those that the WHERE clause `condition` selects.

    Raises:
        sqlite3.Error, ValueError: The table cannot be read, or is corrupt.
    """
    states = {}
    query = f"SELECT number, checksum, content FROM host_state {condition} ORDER BY 1"
    for number, checksum, content in connection.execute(query, parameters):
        if zlib.crc32(content) != checksum or (state := unpack_state(content)).number != number:
            raise corrupt("host_state", number)
        states[state.number] = state
    return states


def load_expired(connection: sqlite3.Connection) -> set[int]:
    """Return the numbers of the expired hosts; none before store format 5. Raises as `load_host_states`."""
    if connection.execute("SELECT 1 FROM sqlite_master WHERE name = 'host_state'").fetchone() is None:
        return set()
    return {number for number, state in load_host_states(connection).items() if state.has_expired}


def write_duplicates(connection: sqlite3.Connection, duplicates: Mapping[MessageId, Duplicate | None]) -> None:
    """Store each duplicate, or delete it if the value is None. Raises sqlite3.Error."""
    deleted = [(message_key(*ident),) for ident, duplicate in duplicates.items() if duplicate is None]
    connection.executemany("DELETE FROM duplicate WHERE id = ?", deleted)
    connection.executemany(PUT_DUPLICATE, [_columns(one) for one in duplicates.values() if one is not None])


def _columns(duplicate: Duplicate) -> tuple[int, ...]:
    slot, n, position, host, incarnation, number, audience = duplicate
    return with_checksum(message_key(slot, n), position, host, signed(incarnation), number, audience)


def load_duplicates(connection: sqlite3.Connection) -> dict[MessageId, Duplicate]:
    """Return the duplicates by id, in log order. Raises sqlite3.Error, or ValueError if the table is corrupt."""
    duplicates = {}
    for key, position, host, incarnation, number, audience in select_verified(
        connection, "duplicate", DUPLICATE_NAMES, "ORDER BY position"
    ):
        slot, n = message_id(key)
        duplicates[slot, n] = Duplicate(slot, n, position, host, unsigned(incarnation), number, audience)
    return duplicates
