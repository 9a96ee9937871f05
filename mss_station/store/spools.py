"""The spool table: the replay list of each custody record."""

from __future__ import annotations

import sqlite3
from typing import Final

from roamcast.middleware.model.writes import (
    DropHeld,
    DropRecord,
    SpoolAdd,
    SpoolDrop,
    SpoolMove,
    SpoolRenumber,
    SpoolTrim,
)
from roamcast.mss_station.store.columns import message_key, record_key

SpoolWrite = SpoolAdd | SpoolTrim | SpoolDrop | SpoolRenumber | SpoolMove | DropRecord | DropHeld

KEY: Final = "host = ? AND incarnation = ? AND arr = ?"
ADD_ENTRY: Final = "INSERT INTO spool (host, incarnation, arr, pos, message, topic, sub) VALUES (?,?,?,?,?,?,?)"


def write_spool(connection: sqlite3.Connection, writes: list[SpoolWrite]) -> None:
    """Execute spool writes in order, inside the caller's transaction. Consecutive additions share one statement."""
    entries: list[tuple[int, ...]] = []
    for write in writes:
        if isinstance(write, SpoolAdd):
            key = record_key(write.key)
            entries.extend(
                (*key, pos, message_key(slot, n), topic, message_key(*sub))
                for pos, slot, n, topic, sub in write.entries
            )
            continue
        connection.executemany(ADD_ENTRY, entries)
        entries.clear()
        match write:
            case DropRecord(dropped) | DropHeld(dropped):
                connection.execute(f"DELETE FROM spool WHERE {KEY}", record_key(dropped))
            case SpoolTrim(trimmed, upto):
                connection.execute(f"DELETE FROM spool WHERE {KEY} AND pos <= ?", (*record_key(trimmed), upto))
            case SpoolDrop(owner, positions):
                parameters = [(*record_key(owner), pos) for pos in positions]
                connection.executemany(f"DELETE FROM spool WHERE {KEY} AND pos = ?", parameters)
            case SpoolRenumber(renumbered):
                _renumber(connection, record_key(renumbered))
            case SpoolMove(source, target):
                moved = (*record_key(target), *record_key(source))
                connection.execute(f"DELETE FROM spool WHERE {KEY}", record_key(target))
                connection.execute(f"UPDATE spool SET host = ?, incarnation = ?, arr = ? WHERE {KEY}", moved)
    connection.executemany(ADD_ENTRY, entries)


def _renumber(connection: sqlite3.Connection, key: tuple[int, int, int]) -> None:
    """Renumber a spool of L entries as -L to -1. Rows are reinserted, because an UPDATE would collide with its keys."""
    old = connection.execute(f"SELECT pos, message, topic, sub FROM spool WHERE {KEY} ORDER BY pos", key).fetchall()
    if not old or (old[0][0] == -len(old) and old[-1][0] == -1):
        return
    connection.execute(f"DELETE FROM spool WHERE {KEY}", key)
    connection.executemany(ADD_ENTRY, [(*key, i - len(old), *entry[1:]) for i, entry in enumerate(old)])
