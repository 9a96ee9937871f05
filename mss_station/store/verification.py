"""The check of a whole store, which reads every row and payload. Its memory does not grow with the backlog."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from roamcast.mss_station.store import columns, inventory, older_checksums, opening, tables
from roamcast.mss_station.store.backlog import decode_entry
from roamcast.mss_station.store.backlog_writes import LISTED, lists_of
from roamcast.mss_station.store.checksums import Corrupt
from roamcast.mss_station.store.lan_loading import load_lan
from roamcast.mss_station.store.loading import check_log
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.schema import stored_columns
from roamcast.mss_station.store.table import ROWS_PER_FETCH, Table


def verify(connection: Connection, path: Path) -> None:
    """Check everything that the store's format protects.

    Raises:
        StoreDamaged, sqlite3.Error, ValueError, TypeError: The store at `path` is corrupt, or cannot be read.
    """
    opening.check_schema(connection)
    opening.check_pages_and_indexes(connection, path)
    for table in tables.ALL:
        # Earlier releases ran and took backups with a corrupt row in an archive. The migration deletes it.
        is_exempt = connection.has_older_format and table in tables.ARCHIVES
        if stored_columns(connection, table.name) and not is_exempt:
            _verify_rows(connection, table)
            if table.has_payload:
                _verify_payloads(connection, table)
    if connection.has_older_format:
        load_lan(connection)
    else:
        _verify_rows(connection, tables.BACKLOG_EXCERPT)
        check_log(connection)
        _verify_inventory(connection)


def _verify_rows(connection: Connection, table: Table) -> None:
    for row in table.all(connection):
        if table is tables.BACKLOG:
            decode_entry(row)  # the only check of a row from before format 9


def _verify_payloads(connection: Connection, table: Table) -> None:
    selection = older_checksums.selection(connection, table.name, ["id", "item_checksum", "item"])
    for values in connection.execute(f"SELECT {selection} FROM {table.name}"):
        columns.item(*values)


def _verify_inventory(connection: Connection) -> None:
    keys = 0
    for lists in _stored_keys(connection):
        if not inventory.contains(connection, lists):
            raise Corrupt("the inventory lacks a stored message")
        keys += sum(map(len, lists.values()))
    if keys != inventory.size(connection):
        raise Corrupt("the inventory lists a message that is missing")


def _stored_keys(connection: Connection) -> Iterator[dict[inventory.ListId, list[int]]]:
    cursor = connection.execute(f"SELECT audience, {LISTED} FROM backlog WHERE checksum IS NOT NULL")
    while found := cursor.fetchmany(ROWS_PER_FETCH):
        queues = defaultdict(list)
        for audience, position, key, asks in found:
            queues[audience].append((position, key, asks))
        yield lists_of(queues)
    for (key,) in connection.execute("SELECT id FROM spool_item"):
        yield {(inventory.SPOOLED, 0): [key]}
