"""The tables lan_* of the replicated configuration. `LanImage.apply` defines the meaning of each write.

Rows that only operators read (most of the history, and lost+found) are verified when they are read, not at the start.
"""

from __future__ import annotations

import json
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
from roamcast.mss_station.store.columns import signed, unsigned
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.own_row import change_own, load_own
from roamcast.mss_station.store.tables import LAN_ENTRY, LAN_FOUND, LAN_HISTORY

VERSION_COLUMNS: Final = 4
ENTRY_COLUMNS: Final = 12

NEWEST_FIRST: Final = "ORDER BY time DESC, count DESC, node DESC, boot < 0 DESC, boot DESC"
"""`boot` is an unsigned number stored as a signed one, so negative values sort above all others."""
SURPLUS_HISTORY: Final = (
    "WHERE key = ?1 AND (time, count, node, boot) IN"
    f" (SELECT time, count, node, boot FROM lan_history WHERE key = ?1 {NEWEST_FIRST} LIMIT -1 OFFSET {HISTORY_MAX})"
)
LONG_HISTORIES: Final = f"SELECT key FROM lan_history WHERE key IN ({{}}) GROUP BY key HAVING count(*) > {HISTORY_MAX}"
KEYS_PER_QUERY: Final = 500
LAST_FOUND: Final = "WHERE id = (SELECT max(id) FROM lan_found)"
PAST: Final = "WHERE key > ? AND key < ? AND instr(substr(key, ?), '/') = 0 AND value IS NOT NULL"
SINCE: Final = "WHERE key = ? AND time >= ?"


def write_lan(connection: Connection, writes: Sequence[LanWrite]) -> None:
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
                change_own(connection, alive=wall)
            case PutIncomplete(sources):
                change_own(connection, incomplete=" ".join(sorted(sources)))
            case PutFound():
                found.append(write)
            case PutHistory(entry):
                history.setdefault(entry.key, {})[entry.version] = write
            case DropHistory(key):
                history.pop(key, None)
                LAN_HISTORY.delete(connection, "WHERE key = ?", [(key,)])
    LAN_ENTRY.change(connection, {(key,): _entry_columns(entry) if entry else None for key, entry in entries.items()})
    if found:
        last = next((row[0] for row in LAN_FOUND.select(connection, LAST_FOUND)), 0)
        rows = [(id, *_entry_columns(record.entry), record.wall) for id, record in enumerate(found, last + 1)]
        LAN_FOUND.insert(connection, rows)
        LAN_FOUND.delete(connection, "WHERE id <= ?", [(last + len(found) - FOUND_MAX,)])
    if history:
        lines = (line for versions in history.values() for line in versions.values())
        LAN_HISTORY.put(connection, map(_history_columns, lines))
        LAN_HISTORY.delete(connection, SURPLUS_HISTORY, _with_surplus_history(connection, list(history)))


def _with_surplus_history(connection: Connection, keys: Sequence[str]) -> list[tuple[str]]:
    """Return those `keys` that have too many history lines. Few have, and a query for each would slow a transfer."""
    found: list[tuple[str]] = []
    for start in range(0, len(keys), KEYS_PER_QUERY):
        some = keys[start : start + KEYS_PER_QUERY]
        found += connection.execute(LONG_HISTORIES.format(",".join("?" * len(some))), some)
    return found


def load_incomplete(connection: Connection) -> frozenset[str]:
    """Return `LanImage.incomplete`. Raises as `load_lan`."""
    return frozenset(load_own(connection).incomplete.split())


def load_entries(connection: Connection, keys: Iterable[str]) -> dict[str, Entry]:
    """Return the entries of `keys`. A key that ends with a slash selects all keys below it. Raises as `load_lan`."""
    entries = {}
    for key in keys:
        last = _end_of(key) if key.endswith("/") else key
        for columns in LAN_ENTRY.select(connection, "WHERE key BETWEEN ? AND ?", (key, last)):
            if columns[0].startswith(key):
                entries[columns[0]] = _entry(columns)
    return entries


def load_keys(connection: Connection, prefix: str, after: str, limit: int) -> list[str]:
    """Return the first `limit` keys below `prefix` that follow `prefix + after`, without those of deleted entries."""
    clause = "WHERE key > ? AND key < ? AND value IS NOT NULL"
    return [row[0] for row in LAN_ENTRY.select(connection, clause, (prefix + after, _end_of(prefix)), limit)]


def _end_of(prefix: str) -> str:
    """Return the first text that follows all keys below `prefix`, which ends with a slash."""
    return prefix[:-1] + chr(ord("/") + 1)


def load_found(connection: Connection) -> list[PutFound]:
    """Return lost+found, oldest first. Raises as `load_lan`."""
    return [PutFound(_entry(row[1:]), row[-1]) for row in LAN_FOUND.all(connection)]


def load_history(connection: Connection, key: str) -> list[PutHistory]:
    """Return the history of a key, oldest version first. Raises as `load_lan`."""
    return sorted(select_history(connection, SINCE, key, 0), key=lambda record: record.entry.version)


def load_past(connection: Connection, prefix: str) -> list[PutHistory]:
    """Return the history of the keys directly under `prefix`, without deletions. Raises as `load_lan`."""
    return list(select_history(connection, PAST, prefix, prefix.rstrip("/") + chr(ord("/") + 1), len(prefix) + 1))


def select_history(connection: Connection, condition: str, *parameters: str | int) -> Iterator[PutHistory]:
    """Yield the history lines that meet `condition`. Raises as `load_lan`."""
    for columns in LAN_HISTORY.select(connection, condition, parameters):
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
        json.dumps(sorted(entry.holders)) if entry.holders else "[]",
    )


def _history_columns(record: PutHistory) -> tuple[Any, ...]:
    return *_entry_columns(record.entry), record.wall, *_version_columns(record.lost_to)


def _entry(columns: tuple[Any, ...]) -> Entry:
    key, time, count, node, boot, value, *after, signature, holders = columns[:ENTRY_COLUMNS]
    version = Version(time, count, sys.intern(node), unsigned(boot))
    return Entry(key, version, value, version_of(tuple(after)), signature, frozenset(json.loads(holders)))
