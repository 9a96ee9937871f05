"""The tables that every station derives from the entries that it delivers: host states and duplicates."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from roamcast.middleware.model.backlog import Duplicate
from roamcast.middleware.model.host_state import HostState, pack_state, unpack_state
from roamcast.middleware.model.rows import MessageId
from roamcast.mss_station.store.columns import message_id, message_key, signed, unsigned
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.schema import stored_columns
from roamcast.mss_station.store.tables import DUPLICATE, HOST_STATE


def write_host_states(connection: Connection, states: Iterable[HostState]) -> None:
    """Insert or replace host states inside the caller's transaction. Raises sqlite3.Error."""
    HOST_STATE.put(connection, [(state.number, pack_state(state)) for state in states])


def load_host_states(connection: Connection, condition: str = "", *parameters: int) -> dict[int, HostState]:
    """Return the host states by host number: all, or those that the WHERE clause `condition` selects.

    Raises:
        sqlite3.Error, ValueError: The table cannot be read, or is corrupt.
    """
    states = (unpack_state(content) for _, content in HOST_STATE.select(connection, condition, parameters))
    return {state.number: state for state in states}


def load_expired(connection: Connection) -> set[int]:
    """Return the numbers of the expired hosts; none before store format 5. Raises as `load_host_states`."""
    if not stored_columns(connection, HOST_STATE.name):
        return set()
    return {number for number, state in load_host_states(connection).items() if state.has_expired}


def load_minor_versions(connection: Connection) -> tuple[dict[int, int], set[int]]:
    """Return `HostState.minor_version` by host number, and the hosts that have left. Raises as `load_host_states`."""
    states = load_host_states(connection) if stored_columns(connection, HOST_STATE.name) else {}
    left = {number for (number,) in connection.execute("SELECT number FROM host WHERE gone")}
    return {number: state.minor_version for number, state in states.items()}, left


def write_duplicates(connection: Connection, duplicates: Mapping[MessageId, Duplicate | None]) -> None:
    """Store each duplicate, or delete it if the value is None. Raises sqlite3.Error."""
    DUPLICATE.change(connection, {(message_key(*id),): one and _columns(one) for id, one in duplicates.items()})


def _columns(duplicate: Duplicate) -> tuple[int, ...]:
    slot, n, position, host, incarnation, number, audience = duplicate
    return message_key(slot, n), position, host, signed(incarnation), number, audience


def load_duplicates(connection: Connection) -> dict[MessageId, Duplicate]:
    """Return the duplicates by id, in log order. Raises sqlite3.Error, or ValueError if the table is corrupt."""
    duplicates = {}
    for key, position, host, incarnation, number, audience in sorted(DUPLICATE.all(connection), key=lambda row: row[1]):
        slot, n = message_id(key)
        duplicates[slot, n] = Duplicate(slot, n, position, host, unsigned(incarnation), number, audience)
    return duplicates
