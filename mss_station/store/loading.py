"""Loading of the store into a `DurableState`."""

from __future__ import annotations

import sqlite3
from typing import Final

from roamcast.middleware.model.backlog import Backlog
from roamcast.middleware.model.rows import CONTROL_KINDS, SpoolItem
from roamcast.middleware.model.writes import DurableState, Stream
from roamcast.mss_station.store import columns
from roamcast.mss_station.store.group import load_group
from roamcast.mss_station.store.lan_loading import load_lan
from roamcast.mss_station.store.loaded_hosts import LoadedHosts
from roamcast.mss_station.store.postponed import load_postponed
from roamcast.mss_station.store.replicated import load_duplicates
from roamcast.mss_station.store.retained import load_values

SELECT_ROWS: Final = f"SELECT {columns.HEADER_COLUMNS} FROM message WHERE id BETWEEN ? AND ? ORDER BY id"
ROW_ITEM: Final = f"SELECT {columns.ITEM_COLUMNS} FROM message WHERE id = ?"


def load_state(
    connection: sqlite3.Connection, backlog: Backlog, *, with_lan: bool = True, hosts: LoadedHosts | None = None
) -> DurableState:
    """Load everything except the backlog and payloads: entries have their size, and `item` is None.

    Empty payloads are loaded, and so are those of undelivered control entries, which the core decodes at delivery.
    An empty spool has no key in `spools`. With `hosts`, only the hosts that have changed are read.

    Raises:
        sqlite3.Error, ValueError, struct.error: The store is corrupt.
    """
    state = DurableState(backlog=backlog)
    state.starts, state.last_position, state.hlc, state.clock_lag, state.highest_forgotten = connection.execute(
        "SELECT starts, last_position, hlc, clock_lag, highest_forgotten FROM self"
    ).fetchone()
    for slot, *counters in connection.execute("SELECT slot, stored, delivered, floor, settled FROM stream"):
        state.streams[slot] = Stream(*counters)
    for slot, stream in sorted(state.streams.items()):
        keys = (columns.message_key(slot, stream.floor + 1), columns.message_key(slot, columns.NUMBER_MASK))
        for values in connection.execute(SELECT_ROWS, keys):
            row = columns.row(values)
            if row.position is None and row.kind in CONTROL_KINDS:
                row.item = columns.item(slot, row.n, *connection.execute(ROW_ITEM, values[:1]).fetchone())
            state.rows[row.id] = row
    hosts = hosts or LoadedHosts(connection)
    hosts.refresh()
    state.host_states, state.hosts, shared = dict(hosts.states), dict(hosts.entries), hosts.shared
    for values in connection.execute(f"SELECT {columns.RECORD_COLUMNS} FROM record ORDER BY host, incarnation, arr"):
        image = columns.record_image(values, shared)
        state.records[image.key] = image
    for origin, *rest in connection.execute(
        f"SELECT origin, {columns.RECORD_COLUMNS} FROM held ORDER BY host, incarnation, arr"
    ):
        image = columns.record_image(rest, shared)
        state.held[image.key] = origin, image
    for host, incarnation, arrival_epoch, pos, message, topic, sub in connection.execute(
        "SELECT host, incarnation, arr, pos, message, topic, sub FROM spool ORDER BY host, incarnation, arr, pos"
    ):
        entries = state.spools.setdefault((host, columns.unsigned(incarnation), arrival_epoch), [])
        entries.append((pos, *columns.message_id(message), topic, columns.message_id(sub)))
    for key, size, checksum in connection.execute("SELECT id, length(item), checksum FROM spool_item ORDER BY id"):
        slot, n = columns.message_id(key)
        state.items[slot, n] = SpoolItem(slot, n, columns.item_unread(slot, n, size, checksum), size)
    state.duplicates = load_duplicates(connection)
    state.last = load_values(connection)
    load_group(connection, state)
    load_postponed(connection, state)
    if with_lan:
        state.lan = load_lan(connection)
    return state
