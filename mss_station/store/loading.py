"""Loading of the store into a `DurableState`."""

from __future__ import annotations

from typing import Final

from roamcast.middleware.model.backlog import Backlog
from roamcast.middleware.model.rows import CONTROL_KINDS
from roamcast.middleware.model.writes import DurableState, Stream
from roamcast.mss_station.store import columns
from roamcast.mss_station.store.checksums import Corrupt
from roamcast.mss_station.store.group import load_group, load_view
from roamcast.mss_station.store.lan_loading import load_lan
from roamcast.mss_station.store.loaded_hosts import LoadedHosts
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.own_row import load_own
from roamcast.mss_station.store.payloads import find_payload
from roamcast.mss_station.store.postponed import load_postponed
from roamcast.mss_station.store.replicated import load_duplicates
from roamcast.mss_station.store.retained import load_values
from roamcast.mss_station.store.runs import load_runs
from roamcast.mss_station.store.tables import HELD, MESSAGE, RECORD, SPOOL, SPOOL_ITEM, STREAM

ABOVE_FLOOR: Final = "WHERE id > ? AND id <= ?"
COUNT_ROWS: Final = f"SELECT count(*) FROM message {ABOVE_FLOOR}"


def load_state(
    connection: Connection, backlog: Backlog, *, with_lan: bool = True, hosts: LoadedHosts | None = None
) -> DurableState:
    """Load everything except the backlog and payloads: entries have their size, and `item` is None.

    Empty payloads are loaded, and so are those of undelivered control entries, which the core decodes at delivery.
    An empty spool has no key in `spools`. With `hosts`, only the hosts that have changed are read.

    Raises:
        sqlite3.Error, ValueError, struct.error: The store is corrupt.
    """
    state = DurableState(backlog=backlog)
    own = load_own(connection)
    state.starts, state.last_position, state.hlc = own.starts, own.last_position, own.hlc
    state.clock_lag, state.highest_forgotten = own.clock_lag, own.highest_forgotten
    state.streams = {slot: Stream(*counters) for slot, *counters in STREAM.all(connection)}
    state.runs = load_runs(connection)
    check_log(connection)
    for slot, stream in state.streams.items():
        for values in MESSAGE.select(connection, ABOVE_FLOOR, _above_floor(slot, stream.floor)):
            row = columns.row(values[0], values[1], values[2:])
            if row.position is None and row.kind in CONTROL_KINDS:
                row.item = find_payload(connection, values[0], [MESSAGE])
            state.rows[row.id] = row
    hosts = hosts or LoadedHosts(connection)
    hosts.refresh()
    state.host_states, state.hosts, shared = dict(hosts.states), dict(hosts.entries), hosts.shared
    for values in RECORD.all(connection):
        image = columns.record_image(values, shared)
        state.records[image.key] = image
    for *rest, origin in HELD.all(connection):
        image = columns.record_image(rest, shared)
        state.held[image.key] = origin, image
    for host, incarnation, arrival_epoch, pos, message, topic, sub in SPOOL.all(connection):
        entries = state.spools.setdefault((host, columns.unsigned(incarnation), arrival_epoch), [])
        entries.append((pos, *columns.message_id(message), topic, columns.message_id(sub)))
    for key, checksum, size in SPOOL_ITEM.all(connection):
        state.items[columns.message_id(key)] = columns.spool_item(key, checksum, size)
    state.duplicates = load_duplicates(connection)
    state.last = load_values(connection)
    load_group(connection, state)
    load_postponed(connection, state)
    if with_lan:
        state.lan = load_lan(connection)
    return state


def check_log(connection: Connection) -> None:
    """Check that the log has as many entries as the counters say. Raises as `load_state`."""
    view = load_view(connection)
    if view is not None and view.sponsor:
        return  # the counters of a joining station are valid only when its snapshot is complete
    for slot, stored, _, floor, _ in STREAM.all(connection):
        (count,) = connection.execute(COUNT_ROWS, _above_floor(slot, floor)).fetchone()
        if count < stored - floor:
            raise Corrupt(f"the log has {count} messages of slot {slot} instead of {stored - floor}")


def _above_floor(slot: int, floor: int) -> tuple[int, int]:
    return columns.message_key(slot, floor), columns.message_key(slot, columns.NUMBER_MASK)
