"""The conversion of older stores to the current format, in one transaction.

No step reads or rewrites the backlog, so its size does not affect the time and disk space that a migration needs.
Steps create tables in their current form, so later steps add only the columns that are missing.
"""

from __future__ import annotations

import json
import logging
import re
import sqlite3
from collections.abc import Callable
from typing import Final

from roamcast.middleware.model.rows import HostId
from roamcast.middleware.model.writes import UNKNOWN_POSITION, UNREVIEWED, Legacy, RecordImage
from roamcast.mss_station.store import columns, inventory, tables
from roamcast.mss_station.store.checksums import INTEGER, Values
from roamcast.mss_station.store.lan_loading import load_lan
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.older_checksums import json_checksum
from roamcast.mss_station.store.own_row import change_own
from roamcast.mss_station.store.schema import (
    CHECKED_VERSION,
    DEFINITIONS,
    SCHEMA_VERSION,
    column_types,
    schema_checksum,
    stored_columns,
)
from roamcast.mss_station.store.spools import OF_RECORD
from roamcast.mss_station.store.table import ROWS_PER_FETCH, Table

_log = logging.getLogger("roamcast.station")


def migrate(connection: Connection) -> None:
    """Convert an older store to the current format. After an error, the caller must close the connection.

    Raises:
        sqlite3.Error: The store could not be written.
        ValueError, TypeError, struct.error: Its content is corrupt.
    """
    version = connection.execute("PRAGMA user_version").fetchone()[0]
    if version == SCHEMA_VERSION:
        return
    connection.execute("BEGIN IMMEDIATE")
    if version < CHECKED_VERSION:
        _create(connection, "row_count")  # `Table` needs it in every step
    for step in range(version, SCHEMA_VERSION):
        connection.has_older_format = step < CHECKED_VERSION
        OLDER_VERSIONS[step](connection)
    change_own(connection, schema_checksum=schema_checksum(connection))
    connection.execute(f"PRAGMA user_version = {SCHEMA_VERSION}")
    connection.execute("COMMIT")
    _log.info("store_migrated: from format %d to %d, which earlier releases cannot open", version, SCHEMA_VERSION)


def _create(connection: Connection, names: str) -> None:
    """Create the tables and indexes of schema.sql whose names match the regular expression `names`."""
    for name, statement in DEFINITIONS.items():
        if re.fullmatch(names, name):
            connection.execute(statement)


def _add_column(connection: Connection, table: str, column: str) -> None:
    """Add an integer column of schema.sql, unless the table has it."""
    if column not in stored_columns(connection, table):
        kind = column_types(table)[column]
        connection.execute(f"ALTER TABLE {table} ADD COLUMN {column} {kind}{' DEFAULT 0' if kind == INTEGER else ''}")


def _from_1(connection: Connection) -> None:
    _create(connection, "log_tail")


def _from_2(connection: Connection) -> None:
    connection.execute("DELETE FROM log_tail")  # the encoding changed; no release wrote format 2 events


def _from_3(connection: Connection) -> None:
    connection.execute("ALTER TABLE spool ADD COLUMN topic INTEGER NOT NULL DEFAULT 0")
    connection.execute("ALTER TABLE spool ADD COLUMN sub INTEGER NOT NULL DEFAULT 0")
    _create(connection, r"last_value|mail_\w+")


def _from_4(connection: Connection) -> None:
    """Add the backlog and the replicated tables, which start empty, and convert the custody records and the view."""
    cursor = connection.cursor()
    cursor.row_factory = lambda source, values: sqlite3.Row(source, values)
    records = cursor.execute("SELECT * FROM record LEFT JOIN record_lastseq USING (host, incarnation, arr)").fetchall()
    held = cursor.execute("SELECT * FROM held").fetchall()
    for table in ("record", "record_lastseq", "held"):
        connection.execute(f"DROP TABLE {table}")
    _create(connection, r"record|held|host_state|duplicate|backlog\w*")
    try:
        _convert_records(connection, records, held)
    except IndexError as error:
        raise ValueError("a custody record of store format 4 lacks a column") from error

    connection.execute("ALTER TABLE message ADD COLUMN timestamp INTEGER NOT NULL DEFAULT 0")
    connection.execute("ALTER TABLE stream ADD COLUMN settled INTEGER NOT NULL DEFAULT 0")
    connection.execute("UPDATE stream SET settled = floor")

    for one, content in list(tables.GROUP_VIEW.select(connection)):
        members, closed, final, released, _dropped, *rest = json.loads(content)
        successors = [[slot, successor] for slot, successor, _hold in closed]
        text = json.dumps([members, successors, final, released, *rest])
        connection.execute("UPDATE group_view SET content = ?, checksum = ?", (text, json_checksum((one, text))))


def _from_5(connection: Connection) -> None:
    _add_column(connection, "message", "expires")
    _add_column(connection, "backlog", "expires")
    connection.execute("ALTER TABLE self ADD COLUMN clock_lag INTEGER NOT NULL DEFAULT 0")


def _from_6(connection: Connection) -> None:
    """Add the partial transfers, and the highest number of a forgotten host.

    A station that has joined, but has never been up to date, is in its first transfer. The exception is one that has
    received hosts or topics, but less than a full packet: that transfer is over.
    """
    connection.execute("ALTER TABLE self ADD COLUMN incomplete TEXT NOT NULL DEFAULT ''")
    connection.execute("ALTER TABLE self ADD COLUMN highest_forgotten INTEGER NOT NULL DEFAULT 0")
    connection.execute(
        "UPDATE self SET incomplete = station_id WHERE alive = 0 AND slot > 1 AND NOT"
        " (SELECT count(*) < 100 AND total(key GLOB 'hosts/*' OR key GLOB 'topics/*') FROM lan_entry)"
    )


def _from_7(connection: Connection) -> None:
    """Add the drafts of topics, and the unexplained subscriptions, which format 7 stored as partial transfers."""
    _create(connection, "unexplained|topic_draft")
    if connection.execute("SELECT incomplete FROM self").fetchone()[0]:
        connection.execute("INSERT INTO unexplained VALUES (?,?,?,?)", (*UNREVIEWED, json_checksum(UNREVIEWED)))


def _from_8(connection: Connection) -> None:
    """Give every row outside the backlog a checksum of the one kind, and start the counts and the inventory."""
    _create(connection, "inventory")
    _add_column(connection, "self", "schema_checksum")
    for table in tables.ARCHIVES:
        _delete_corrupt_rows(connection, table)
    for table in tables.ALL:
        if table is tables.RUN:
            continue
        if table.has_payload and "item_checksum" not in stored_columns(connection, table.name):
            connection.execute(f"ALTER TABLE {table.name} RENAME COLUMN checksum TO item_checksum")
        for column in table.checksum_columns:
            _add_column(connection, table.name, column)
        if missing := set(column_types(table.name)) - stored_columns(connection, table.name):
            raise ValueError(f"the table {table.name} lacks the column {min(missing)}")
        if not table.has_older_rows:
            _renew_checksums(connection, table)
        table.start_count(connection)
    spooled = [key for (key,) in connection.execute("SELECT id FROM spool_item")]
    inventory.add(connection, {(inventory.SPOOLED, 0): spooled})


def _from_9(connection: Connection) -> None:
    """Add the runs. All that the store holds belongs to the run 0, which ends where the first one begins."""
    _create(connection, "run")
    tables.RUN.start_count(connection)


def _delete_corrupt_rows(connection: Connection, table: Table) -> None:
    """Delete the corrupt rows of an archive. They did not stop earlier releases, and must not prevent an upgrade."""
    found = connection.execute(f"SELECT {table.selection} FROM {table.name}")
    if keys := [table.key_of(row) for row in found if not table.is_intact(connection, row[:-1], row[-1])]:
        load_lan(connection)  # raises if the station needs one of them
        connection.executemany(f"DELETE FROM {table.name} {table.by_key}", keys)
        _log.warning("history_damaged: deleting %d corrupt rows of %s; check the disk", len(keys), table.name)


def _renew_checksums(connection: Connection, table: Table) -> None:
    """Replace the checksums of a table's rows. The older ones are verified, so that no damage is made valid."""
    after_key = f"WHERE ({', '.join(table.key)}) > ({','.join('?' * len(table.key))})"
    last: Values = ()
    while rows := list(table.select(connection, after_key if last else "", last, ROWS_PER_FETCH)):
        keys = list(map(table.key_of, rows))
        if keys[0] <= last:
            raise ValueError(f"the rows of {table.name} are out of order")
        changes = [(checksum, *key) for checksum, key in zip(table.checksums(rows), keys, strict=True)]
        connection.executemany(f"UPDATE {table.name} SET checksum = ? {table.by_key}", changes)
        last = keys[-1]


def _convert_records(connection: Connection, records: list[sqlite3.Row], held: list[sqlite3.Row]) -> None:
    """Store the records of format 4 again. One in the state 'done' is deleted: the next station has its spool."""
    for old in records:
        if old["state"] != "done":
            tables.RECORD.insert(connection, [columns.record_columns(_record(old))])
    for old in held:
        if old["state"] != "done":
            tables.HELD.insert(connection, [(*columns.record_columns(_record(old)), old["origin"])])
    keys = [((old["host"], old["incarnation"], old["arr"]), old["state"] == "done") for old in records + held]
    deleted = {key for key, done in keys if done} - {key for key, done in keys if not done}
    connection.executemany(f"DELETE FROM spool {OF_RECORD}", sorted(deleted))


def _record(old: sqlite3.Row) -> RecordImage:
    """Convert a custody record of format 4."""
    if old["lastseq"] is None:
        raise ValueError(f"record {old['host'], old['incarnation'], old['arr']} has no lastseq")
    moved_to = None if old["moved_slot"] is None else (old["moved_slot"], old["moved_epoch"])
    welcomed = old["le"] >= old["arr"]
    promised = moved_to is not None or old["state"] == "moved"
    claiming = old["link"] and old["prev"] == -1
    return RecordImage(
        host_id=HostId(old["host"], columns.unsigned(old["incarnation"])),
        arrival_epoch=old["arr"],
        last_epoch=old["le"],
        session_epoch=old["sess"],
        highest_epoch=old["ep"],
        base=columns.vector(old["base"]),
        base_cursor=old["base_c"],
        sent=UNKNOWN_POSITION,
        past=columns.vector(old["sdep"]),
        moved_to=moved_to,
        join=old["joining"],
        gap=bool(old["gap"]),
        ephemeral=bool(old["ephemeral"]),
        away_since=old["away_since"],
        shift=old["shift"],
        legacy=Legacy(
            sole=welcomed and not (promised or old["joining"] or claiming),
            expired=old["state"] == "tomb" or old["joining"] != 0,
            last_number=old["lastseq"],
            extensions=columns.extensions(json.loads(old["ext"])),
        ),
    )


OLDER_VERSIONS: Final[dict[int, Callable[[Connection], None]]] = {
    1: _from_1,
    2: _from_2,
    3: _from_3,
    4: _from_4,
    5: _from_5,
    6: _from_6,
    7: _from_7,
    8: _from_8,
    9: _from_9,
}
"""The function that converts each older format to the next."""
