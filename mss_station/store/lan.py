"""The tables lan_* of the replicated configuration. `LanImage.apply` defines the meaning of each write.

Every row has a checksum over all its columns, and readers raise ValueError if it is wrong. Skipping or trusting a
corrupt entry could readmit a revoked host, so the store is refused as damaged. Rows that only operators read (most of
the history, and lost+found) are verified when they are read.
"""

from __future__ import annotations

import json
import sqlite3
import sys
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

from roamcast.middleware.model.config_records import (
    FOUND_MAX,
    HISTORY_MAX,
    DropEntry,
    DropHistory,
    Entry,
    LanWrite,
    PutAlive,
    PutEntry,
    PutFound,
    PutHistory,
    PutIncomplete,
    Version,
)
from roamcast.mss_station.store.checksums import select_verified, with_checksum
from roamcast.mss_station.store.columns import signed, unsigned

VERSION_COLUMNS: Final = 4
ENTRY_COLUMNS: Final = 12
ENTRY_NAMES: Final = (
    "key, time, count, node, boot, value, after_time, after_count, after_node, after_boot, signature, holders"
)
FOUND_NAMES: Final = f"{ENTRY_NAMES}, wall"
HISTORY_NAMES: Final = f"{ENTRY_NAMES}, wall, lost_time, lost_count, lost_node, lost_boot"

DROP_ENTRY: Final = "DELETE FROM lan_entry WHERE key = ?"
PUT_ENTRY: Final = f"INSERT OR REPLACE INTO lan_entry ({ENTRY_NAMES}, checksum) VALUES ({','.join('?' * 13)})"
PUT_FOUND: Final = f"INSERT INTO lan_found ({FOUND_NAMES}, checksum) VALUES ({','.join('?' * 14)})"
PRUNE_FOUND: Final = f"DELETE FROM lan_found WHERE id <= (SELECT max(id) FROM lan_found) - {FOUND_MAX}"
PUT_HISTORY: Final = f"INSERT OR REPLACE INTO lan_history ({HISTORY_NAMES}, checksum) VALUES ({','.join('?' * 18)})"
NEWEST_FIRST: Final = "ORDER BY time DESC, count DESC, node DESC, boot < 0 DESC, boot DESC"
"""`boot` is an unsigned number stored as a signed one, so negative values sort above all others."""
PRUNE_HISTORY: Final = (
    "DELETE FROM lan_history WHERE key = ?1 AND (time, count, node, boot) IN"
    f" (SELECT time, count, node, boot FROM lan_history WHERE key = ?1 {NEWEST_FIRST} LIMIT -1 OFFSET {HISTORY_MAX})"
)
PAST: Final = "WHERE key > ? AND key < ? AND instr(substr(key, ?), '/') = 0 AND value IS NOT NULL"
SINCE: Final = "WHERE key = ? AND time >= ?"


def write_lan(connection: sqlite3.Connection, writes: Sequence[LanWrite]) -> None:
    """Execute configuration writes inside the caller's transaction. Raises sqlite3.Error."""
    entries: dict[str, Entry | None] = {}
    history: dict[str, dict[Version, PutHistory]] = {}
    found: list[PutFound] = []
    for write in writes:
        match write:
            case PutEntry(entry):
                entries[entry.key] = entry
            case DropEntry(key):
                entries[key] = None
            case PutAlive(wall):
                connection.execute("UPDATE self SET alive = ?", (wall,))
            case PutIncomplete(sources):
                connection.execute("UPDATE self SET incomplete = ?", (" ".join(sorted(sources)),))
            case PutFound():
                found.append(write)
            case PutHistory(entry):
                history.setdefault(entry.key, {})[entry.version] = write
            case DropHistory(key):
                history.pop(key, None)
                connection.execute("DELETE FROM lan_history WHERE key = ?", (key,))
    connection.executemany(DROP_ENTRY, [(key,) for key, entry in entries.items() if entry is None])
    connection.executemany(
        PUT_ENTRY, [with_checksum(*_entry_columns(entry)) for entry in entries.values() if entry is not None]
    )
    if found:
        connection.executemany(
            PUT_FOUND, [with_checksum(*_entry_columns(record.entry), record.wall) for record in found]
        )
        connection.execute(PRUNE_FOUND)
    if history:
        lines = (line for versions in history.values() for line in versions.values())
        connection.executemany(PUT_HISTORY, list(map(_history_columns, lines)))
        connection.executemany(PRUNE_HISTORY, [(key,) for key in history])


def load_incomplete(connection: sqlite3.Connection) -> frozenset[str]:
    """Return `LanImage.incomplete`. A command may read a store from before format 7, which lacks the column."""
    cursor = connection.execute("SELECT * FROM self")
    columns = dict(zip((column[0] for column in cursor.description), cursor.fetchone(), strict=True))
    return frozenset(str(columns.get("incomplete", "")).split())


def load_entries(connection: sqlite3.Connection, keys: Iterable[str]) -> dict[str, Entry]:
    """Return the entries of `keys`. A key that ends with a slash selects all keys below it. Raises as `load_lan`."""
    entries = {}
    for key in keys:
        last = _end_of(key) if key.endswith("/") else key
        for columns in select_verified(connection, "lan_entry", ENTRY_NAMES, "WHERE key BETWEEN ? AND ?", (key, last)):
            if columns[0].startswith(key):
                entries[columns[0]] = _entry(columns)
    return entries


def load_keys(connection: sqlite3.Connection, prefix: str, after: str, limit: int) -> list[str]:
    """Return the first `limit` keys below `prefix` that follow `prefix + after`, without those of deleted entries."""
    query = "SELECT key FROM lan_entry WHERE key > ? AND key < ? AND value IS NOT NULL ORDER BY key LIMIT ?"
    return [key for (key,) in connection.execute(query, (prefix + after, _end_of(prefix), limit))]


def load_mentions(connection: sqlite3.Connection, prefixes: Iterable[str], text: str) -> dict[str, Entry]:
    """Return the entries below `prefixes` whose key ends with /`text`, or whose value has it. Raises as `load_lan`."""
    condition = "WHERE key > ? AND key < ? AND (substr(key, ?) = ? OR instr(value, ?))"
    wanted = (-len(text) - 1, f"/{text}", text.encode())
    return {
        columns[0]: _entry(columns)
        for prefix in prefixes
        for columns in select_verified(
            connection, "lan_entry", ENTRY_NAMES, condition, (prefix, _end_of(prefix), *wanted)
        )
    }


def _end_of(prefix: str) -> str:
    """Return the first text that follows all keys below `prefix`, which ends with a slash."""
    return prefix[:-1] + chr(ord("/") + 1)


def load_found(connection: sqlite3.Connection) -> list[PutFound]:
    """Return lost+found, oldest first. Raises as `load_lan`."""
    records = select_verified(connection, "lan_found", FOUND_NAMES, "ORDER BY id")
    return [PutFound(_entry(columns), columns[ENTRY_COLUMNS]) for columns in records]


def load_history(connection: sqlite3.Connection, key: str) -> list[PutHistory]:
    """Return the history of a key, oldest version first. Raises as `load_lan`."""
    return sorted(select_history(connection, SINCE, key, 0), key=lambda record: record.entry.version)


def load_past(connection: sqlite3.Connection, prefix: str) -> list[PutHistory]:
    """Return the history of the keys directly under `prefix`, without deletions. Raises as `load_lan`."""
    return list(select_history(connection, PAST, prefix, prefix.rstrip("/") + chr(ord("/") + 1), len(prefix) + 1))


def select_history(connection: sqlite3.Connection, condition: str, *parameters: str | int) -> Iterator[PutHistory]:
    """Yield the history lines that meet `condition`. Raises as `load_lan`."""
    for columns in select_verified(connection, "lan_history", HISTORY_NAMES, condition, parameters):
        yield PutHistory(_entry(columns), columns[ENTRY_COLUMNS], version_of(columns[ENTRY_COLUMNS + 1 :]))


def _version_columns(version: Version | None) -> tuple[Any, ...]:
    return (None,) * VERSION_COLUMNS if version is None else (*version[:-1], signed(version.boot))


def version_of(columns: tuple[Any, ...]) -> Version | None:
    """Decode the four columns of a version."""
    time, count, node, boot = columns
    return None if time is None else Version(time, count, sys.intern(node), unsigned(boot))


def _entry_columns(entry: Entry) -> tuple[Any, ...]:
    return (
        entry.key,
        *_version_columns(entry.version),
        entry.value,
        *_version_columns(entry.after),
        entry.signature,
        json.dumps(sorted(entry.holders)),
    )


def _history_columns(record: PutHistory) -> tuple[Any, ...]:
    return with_checksum(*_entry_columns(record.entry), record.wall, *_version_columns(record.lost_to))


def _entry(columns: tuple[Any, ...]) -> Entry:
    key, time, count, node, boot, value, *after, signature, holders = columns[:ENTRY_COLUMNS]
    version = Version(time, count, sys.intern(node), unsigned(boot))
    return Entry(key, version, value, version_of(tuple(after)), signature, frozenset(json.loads(holders)))
