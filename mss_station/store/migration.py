"""The current store format, and the conversion of older stores to it in one transaction.

No step rewrites messages or their payloads, so a migration needs little time and disk space.
"""

from __future__ import annotations

import json
import re
import sqlite3
from collections.abc import Callable
from importlib.resources import files
from typing import Final

from roamcast.middleware.model.writes import UNKNOWN_POSITION, UNREVIEWED, Legacy, PutUnexplained, RecordImage
from roamcast.mss_station.store import columns
from roamcast.mss_station.store.batch import PUT_HELD, PUT_RECORD
from roamcast.mss_station.store.checksums import select_verified, with_checksum
from roamcast.mss_station.store.group import PUT_VIEW
from roamcast.mss_station.store.postponed import write_postponed
from roamcast.mss_station.store.spools import KEY

SCHEMA_VERSION: Final = 8
SCHEMA: Final = files("roamcast.mss_station.store").joinpath("schema.sql").read_text("utf-8")


def migrate(connection: sqlite3.Connection) -> None:
    """Convert an older store to the current format. After an error, the caller must close the connection.

    Raises:
        sqlite3.Error: The store could not be written.
        ValueError, TypeError, struct.error: Its content is corrupt.
    """
    version = connection.execute("PRAGMA user_version").fetchone()[0]
    if version == SCHEMA_VERSION:
        return
    connection.execute("BEGIN IMMEDIATE")
    for step in range(version, SCHEMA_VERSION):
        OLDER_VERSIONS[step](connection)
    connection.execute(f"PRAGMA user_version = {SCHEMA_VERSION}")
    connection.execute("COMMIT")


def _create(connection: sqlite3.Connection, names: str) -> None:
    """Create the tables and indexes of schema.sql whose names match the regular expression `names`."""
    pattern = rf"^CREATE (?:TABLE|INDEX|UNIQUE INDEX) (?:{names}) [^;]*;"
    for statement in re.findall(pattern, re.sub("--.*", "", SCHEMA), re.MULTILINE):
        connection.execute(statement)


def _from_1(connection: sqlite3.Connection) -> None:
    _create(connection, "log_tail")


def _from_2(connection: sqlite3.Connection) -> None:
    connection.execute("DELETE FROM log_tail")  # the encoding changed; no release wrote format 2 events


def _from_3(connection: sqlite3.Connection) -> None:
    connection.execute("ALTER TABLE spool ADD COLUMN topic INTEGER NOT NULL DEFAULT 0")
    connection.execute("ALTER TABLE spool ADD COLUMN sub INTEGER NOT NULL DEFAULT 0")
    _create(connection, r"last_value|mail_\w+")


def _from_4(connection: sqlite3.Connection) -> None:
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

    for one, content in list(select_verified(connection, "group_view", "one, content")):
        members, closed, final, released, _dropped, *rest = json.loads(content)
        successors = [[slot, successor] for slot, successor, _hold in closed]
        connection.execute(PUT_VIEW, with_checksum(one, json.dumps([members, successors, final, released, *rest])))


def _from_5(connection: sqlite3.Connection) -> None:
    for table in ("message", "backlog"):  # the step from format 4 creates the backlog with the column
        if not connection.execute("SELECT 1 FROM pragma_table_info(?) WHERE name = 'expires'", (table,)).fetchone():
            connection.execute(f"ALTER TABLE {table} ADD COLUMN expires INTEGER NOT NULL DEFAULT 0")
    connection.execute("ALTER TABLE self ADD COLUMN clock_lag INTEGER NOT NULL DEFAULT 0")


def _from_6(connection: sqlite3.Connection) -> None:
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


def _from_7(connection: sqlite3.Connection) -> None:
    """Add the drafts of topics, and the unexplained subscriptions, which format 7 stored as partial transfers."""
    _create(connection, "unexplained|topic_draft")
    if connection.execute("SELECT incomplete FROM self").fetchone()[0]:
        write_postponed(connection, [PutUnexplained(UNREVIEWED)])


def _convert_records(connection: sqlite3.Connection, records: list[sqlite3.Row], held: list[sqlite3.Row]) -> None:
    """Store the records of format 4 again. One in the state 'done' is deleted: the next station has its spool."""
    for old in records:
        if old["state"] != "done":
            connection.execute(PUT_RECORD, columns.record_columns(_record(old)))
    for old in held:
        if old["state"] != "done":
            connection.execute(PUT_HELD, (old["origin"], *columns.record_columns(_record(old))))
    keys = [((old["host"], old["incarnation"], old["arr"]), old["state"] == "done") for old in records + held]
    deleted = {key for key, done in keys if done} - {key for key, done in keys if not done}
    connection.executemany(f"DELETE FROM spool WHERE {KEY}", sorted(deleted))


def _record(old: sqlite3.Row) -> RecordImage:
    """Convert a custody record of format 4."""
    if old["lastseq"] is None:
        raise ValueError(f"record {old['host'], old['incarnation'], old['arr']} has no lastseq")
    moved_to = None if old["moved_slot"] is None else (old["moved_slot"], old["moved_epoch"])
    welcomed = old["le"] >= old["arr"]
    promised = moved_to is not None or old["state"] == "moved"
    claiming = old["link"] and old["prev"] == -1
    return RecordImage(
        host_id=(old["host"], columns.unsigned(old["incarnation"])),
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


OLDER_VERSIONS: Final[dict[int, Callable[[sqlite3.Connection], None]]] = {
    1: _from_1,
    2: _from_2,
    3: _from_3,
    4: _from_4,
    5: _from_5,
    6: _from_6,
    7: _from_7,
}
"""The function that converts each older format to the next."""
