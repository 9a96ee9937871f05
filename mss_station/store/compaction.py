"""Rebuilding the database of a stopped station, whatever its size. secure_deletion.py explains the need."""

from __future__ import annotations

import sqlite3
from contextlib import suppress
from pathlib import Path

from roamcast.mss_station.errors import StoreBusy, StoreFull
from roamcast.mss_station.store.reserve import free_bytes
from roamcast.mss_station.store.space import FREE_AFTER_ANY_WRITE, Space


def compact(connection: sqlite3.Connection, path: Path, space: Space) -> None:
    """Rebuild the database at `path` in one transaction. It stays the same file, so it does not count as a copy.

    No other thread may use SQLite meanwhile, because the directory for temporary files is a setting of the process.

    Raises:
        StoreFull: The volume has no room for the temporary copy and the write-ahead log.
        StoreBusy: Another program is reading the database.
        sqlite3.Error: The rebuild failed, and was rolled back.
    """
    _empty_log(path, space)
    needed, free = 2 * space.used_bytes() + FREE_AFTER_ANY_WRITE, free_bytes(path.parent)
    if free < needed:
        raise StoreFull(f"{path}: compacting it needs {needed:,} free bytes, not {free:,}; free space on its volume")
    connection.execute("PRAGMA temp_store = FILE")
    with suppress(UnicodeEncodeError):  # SQL cannot name this directory, so the system's one is used
        (directory,) = connection.execute("SELECT quote(?)", (str(path.parent.absolute()),)).fetchone()
        connection.execute(f"PRAGMA temp_store_directory = {directory}")
    try:
        connection.execute("VACUUM")
    finally:
        connection.execute("PRAGMA temp_store_directory = ''")
        connection.execute("PRAGMA temp_store = MEMORY")
    _empty_log(path, space)


def _empty_log(path: Path, space: Space) -> None:
    if not space.truncate_wal():
        raise StoreBusy(f"{path}: another program is reading it, which keeps deleted data; repeat this when it is done")
