"""Translation of SQLite's errors into errors that name a cause and a remedy."""

from __future__ import annotations

import re
import sqlite3
import struct
from collections.abc import Callable
from pathlib import Path
from typing import Final

from roamcast.middleware.errors import Error, InvariantError
from roamcast.mss_station.errors import StoreBusy, StoreDamaged, StoreError, StoreFull, StoreUnusable, StoreUnwritable
from roamcast.mss_station.store.checksums import Corrupt
from roamcast.mss_station.store.reserve import free_bytes
from roamcast.mss_station.system.markers import quoted, repair_remedy, with_remedy

FULL_BELOW_BYTES: Final = 1 << 20
"""With less free space, an "I/O error" counts as a full disk (shared memory, delayed allocation, quotas)."""

UNWRITABLE: Final = (sqlite3.SQLITE_IOERR, sqlite3.SQLITE_READONLY, sqlite3.SQLITE_CANTOPEN, sqlite3.SQLITE_PERM)
BUSY: Final = (sqlite3.SQLITE_BUSY, sqlite3.SQLITE_LOCKED, sqlite3.SQLITE_PROTOCOL)
DAMAGED: Final = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)
READ_FAULTS: Final = (sqlite3.SQLITE_IOERR_READ, sqlite3.SQLITE_IOERR | 33 << 8)
"""The second is SQLITE_IOERR_CORRUPTFS, which SQLite returns for EIO, and which not every build of Python names."""
NO_TEXT: Final = "Could not decode to UTF-8"
"""Python's message, without an SQLite error code, for a corrupt text value."""

OTHER_SCHEMA: Final = re.compile(
    r"no such (column|table|index)|table \S+ has (no column|\d+ columns)|ON CONFLICT clause does not match"
    r"|no query solution|unsupported file format|duplicate column name|(table|index) \S+ already exists"
)
"""SQLite's messages for a statement that does not match the tables, which means that the schema is corrupt."""


def translate_errors[T](path: Path, work: Callable[[], T]) -> T:
    """Return the result of `work`, translating SQLite and decoding errors of the store at `path` into StoreError."""
    try:
        return work()
    except Error, UnicodeEncodeError:  # the second is about a parameter, and not about the store
        raise
    except (sqlite3.DataError, ValueError, TypeError, struct.error) as error:  # the first is for an impossible length
        raise damaged(path, str(error)) from error
    except sqlite3.Error as error:
        raise failure(error, path) from error


class Guard:
    """The error handling of an open store. Once damage has been found, nothing more is written."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.unusable: StoreUnusable | None = None
        """The reason for which the store must not be changed."""

    def run[T](self, work: Callable[[], T]) -> T:
        """Return the result of `work`. Raises as `translate_errors`."""
        try:
            return translate_errors(self._path, work)
        except StoreDamaged as error:
            self.unusable = error
            raise

    def translate(self, error: sqlite3.Error | Corrupt) -> Exception:
        """Return the error to raise for a failed transaction."""
        result = damaged(self._path, str(error)) if isinstance(error, Corrupt) else failure(error, self._path)
        if isinstance(result, StoreDamaged):
            self.unusable = result
        return result


def failure(error: sqlite3.Error, path: Path) -> Exception:
    """Return the error to raise for `error`, which the store at `path` caused."""
    code = getattr(error, "sqlite_errorcode", sqlite3.SQLITE_ERROR) & 0xFF
    if code == sqlite3.SQLITE_FULL or (code == sqlite3.SQLITE_IOERR and _is_full(path)):
        return StoreFull(f"{path}: no space left ({error}); free space on its volume")
    if getattr(error, "sqlite_errorcode", None) in READ_FAULTS:
        return disk_fault(path, str(error))
    if code in UNWRITABLE:
        return StoreUnwritable(
            f"{path}: cannot be written ({error}); check the disk, and that this user may write in the directory"
        )
    if code in BUSY:
        return StoreBusy(f"{path}: another process holds its write lock ({error}); end that process or let it finish")
    other_schema = code == sqlite3.SQLITE_ERROR and OTHER_SCHEMA.match(str(error))
    if code in DAMAGED or str(error).startswith(NO_TEXT) or other_schema:
        return damaged(path, str(error))
    return InvariantError(f"{path}: {type(error).__name__}: {error}")


def needing_repair[E: StoreError](kind: type[E], path: Path, diagnosis: str) -> E:
    """Return an error that calls for replacing the store at `path`. The remedy completes the text `diagnosis`."""
    error = kind(with_remedy(f"{path}: {diagnosis}", path.parent))
    error.diagnosis = f"{path}: {diagnosis}"
    return error


def damaged(path: Path, why: str) -> StoreDamaged:
    """Return the error for a corrupt store."""
    return needing_repair(
        StoreDamaged,
        path,
        f"damaged ({why}). Keep the file. Do not start with an empty or older store, which would reuse message "
        "numbers. Check the disk, and",
    )


def disk_fault(path: Path, why: str) -> StoreUnwritable:
    """Return the error for a store that its disk fails to read."""
    return needing_repair(StoreUnwritable, path, f"cannot be read ({why}); check the disk. If the store is lost,")


def unreadable(path: Path, why: str) -> StoreUnwritable:
    """Return the error for a store that this process cannot read, but that may be intact."""
    return StoreUnwritable(f"{path}: cannot be read ({why}); check the file's owner and permissions, and the disk")


def log_replaced(path: Path, is_saved: bool) -> StoreUnusable:
    """Return the error for the lost write-ahead log `path`. `is_saved` says whether the database has its content."""
    cause = f"{path}: was deleted, moved or replaced while the station was running, so further messages would be lost"
    if is_saved:
        return StoreUnusable(
            f"{cause}. Its content has been saved in the database. Keep other programs from changing the station's "
            "directory, and start the station again"
        )
    return StoreUnusable(
        f"{cause}. Its content could not be saved. Put the file back; if it is gone, the store lacks its latest "
        f"changes: run mss-station recover {quoted(path.parent)}"
    )


def database_replaced(path: Path) -> StoreUnusable:
    """Return the error for a database that is no longer at `path`."""
    return StoreUnusable(
        f"{path}: was deleted, moved or replaced while the station was running, so further messages would be lost. "
        "Put the station's own file back, and start the station again. If the store is lost, "
        f"{repair_remedy(path.parent)}"
    )


def _is_full(path: Path) -> bool:
    try:
        return free_bytes(path.parent) < FULL_BELOW_BYTES
    except OSError:
        return False
