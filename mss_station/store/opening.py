"""Creating, checking and connecting to a store. A store that is refused is never changed."""

from __future__ import annotations

import logging
import os
import sqlite3
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Literal
from urllib.parse import quote

from roamcast.mss_station.errors import (
    StoreExists,
    StoreForeign,
    StoreIdentity,
    StoreMissing,
    StoreUnwritable,
    StoreVersion,
)
from roamcast.mss_station.store.columns import signed, unsigned
from roamcast.mss_station.store.failures import damaged, unreadable
from roamcast.mss_station.store.locks import HEADER_BYTES, Connection, read_header
from roamcast.mss_station.store.migration import OLDER_VERSIONS, SCHEMA, SCHEMA_VERSION, migrate
from roamcast.mss_station.system.markers import STORE_FILE, repair_remedy
from roamcast.transport.durable_files import sync_folder

STORE_NAME: Final = STORE_FILE
APPLICATION_ID: Final = 0x526F616D
"""ASCII "Roam". It is in the SQLite header, where `file` and other tools find it."""

BUSY_TIMEOUT_MS: Final = 250
WAL_KEPT_BYTES: Final = 8 << 20
"""The size to which a checkpoint shrinks a larger write-ahead log. The reserve must have room for its content."""
FULL_CHECK_BYTES: Final = 64 << 20
"""The size up to which a store is checked as a whole. In a larger one, the backlog is checked as it is read."""

Durability = Literal["power", "process"]
"""The failure that a committed transaction survives: a power loss, or only a crash of the process."""

_log = logging.getLogger("roamcast.station")


@dataclass(frozen=True, slots=True)
class StationIdentity:
    """The station that owns a store. station.toml has the same three values."""

    station_id: str
    slot: int
    generation: int
    """The random id of the station's directory, of up to 64 bits, drawn at its creation; not a counter."""


def connect(path: Path, mode: Literal["ro", "rw"]) -> sqlite3.Connection:
    """Connect to an existing database file. Raises sqlite3.Error."""
    uri = f"file:{quote(os.fsencode(path.absolute()))}?mode={mode}"
    connection = sqlite3.connect(
        uri, uri=True, isolation_level=None, timeout=BUSY_TIMEOUT_MS / 1000, factory=Connection
    )
    connection.register(path)
    connection.execute("PRAGMA temp_store = MEMORY")
    return connection


def connect_for_writing(path: Path, durability: Durability) -> sqlite3.Connection:
    """Return the station's connection, after migrating the store. Raises sqlite3.Error, StoreUnwritable."""
    connection = connect(path, "rw")
    try:
        if connection.execute("PRAGMA journal_mode = WAL").fetchone()[0] != "wal":
            raise StoreUnwritable(f"{path}: a write-ahead log is not possible here; use a local file system")
        connection.execute("PRAGMA fullfsync = ON")
        connection.execute("PRAGMA secure_delete = FAST")  # see secure_deletion.py
        connection.execute("PRAGMA wal_autocheckpoint = 1000")
        connection.execute(f"PRAGMA journal_size_limit = {WAL_KEPT_BYTES}")
        migrate(connection)
        set_durability(connection, durability)
    except BaseException:
        connection.close()  # rolls back an unfinished migration
        raise
    return connection


def set_durability(connection: sqlite3.Connection, durability: Durability) -> None:
    """Choose when SQLite syncs: at every commit for "power", at checkpoints for "process". Raises sqlite3.Error."""
    connection.execute(f"PRAGMA synchronous = {'FULL' if durability == 'power' else 'NORMAL'}")


@contextmanager
def reading(path: Path) -> Iterator[sqlite3.Connection]:
    """Yield a read-only connection to one consistent snapshot of the store. The station may be running.

    Raises:
        StoreMissing, StoreForeign, StoreVersion: The file is not a usable store.
        sqlite3.Error: It could not be read.
    """
    _examine_header(path)
    connection = connect(path, "ro")
    try:
        connection.execute("BEGIN")
        # Check again through SQLite: the write-ahead log may contain a newer header.
        _examine_format(
            path, *(connection.execute(f"PRAGMA {name}").fetchone()[0] for name in ("application_id", "user_version"))
        )
        yield connection
    finally:
        connection.close()


def examine(path: Path, identity: StationIdentity) -> None:
    """Check that the file is an intact store of a supported format and of this station.

    A warning is logged if other users can read the file, because it contains the messages.

    Raises:
        StoreMissing, StoreForeign, StoreVersion, StoreIdentity, StoreDamaged: The store is refused.
        sqlite3.Error: It could not be read.
    """
    with reading(path) as connection:
        _check_pages(connection, path)
        columns = connection.execute("SELECT station_id, slot, generation FROM self").fetchone()
        if columns is None:
            raise damaged(path, "it has no station identity")
        found = StationIdentity(columns[0], columns[1], unsigned(columns[2]))
    if found != identity:
        raise StoreIdentity(
            f"{path}: belongs to station {found.station_id!r}, slot {found.slot}, generation {found.generation}; "
            f"station.toml has {identity.station_id!r}, slot {identity.slot}, generation "
            f"{identity.generation}. Use the store and station.toml of the same station. If they are, the store is "
            f"damaged, so {repair_remedy(path.parent)}"
        )
    if os.name == "posix" and stat.S_IMODE(path.stat().st_mode) & 0o077:
        _log.warning("store_not_private: others can read the messages in %s: chmod 600 %s*", path, path)


def check_all_pages(connection: sqlite3.Connection, path: Path) -> None:
    """Run SQLite's structural check on the whole file. Raises StoreDamaged, which names `path`."""
    _quick_check(connection, path, "1")  # up to the first problem


def _check_pages(connection: sqlite3.Connection, path: Path) -> None:
    """Run SQLite's structural check. It omits a large store's backlog, whose size must not delay the start."""
    if path.stat().st_size <= FULL_CHECK_BYTES:
        check_all_pages(connection, path)
        return
    tables = "SELECT quote(name) FROM sqlite_master WHERE type = 'table' AND name != 'backlog'"
    for scope in ["sqlite_master", *(name for (name,) in connection.execute(tables))]:  # the first covers free pages
        _quick_check(connection, path, scope)


def _quick_check(connection: sqlite3.Connection, path: Path, scope: str) -> None:
    problem = connection.execute(f"PRAGMA quick_check({scope})").fetchone()[0]
    if problem != "ok":
        raise damaged(path, problem)


def _examine_header(path: Path) -> None:
    # Read the header without SQLite, which may write on opening (log recovery) and on closing (checkpoint).
    try:
        header = read_header(path)
    except FileNotFoundError:
        raise StoreMissing(
            f"{path}: there is no store. Restore this station's own store; an empty one is not created, because it "
            f"would reuse message numbers. If the store is lost, {repair_remedy(path.parent)}"
        ) from None
    except OSError as error:
        raise unreadable(path, str(error.strerror)) from error
    if header is None:
        return  # examined when this process first connected
    if len(header) < HEADER_BYTES or not header.startswith(b"SQLite format 3\0"):
        raise StoreForeign(
            f"{path}: not an SQLite file, or its header is damaged. Restore the station's store. If the store is lost,"
            f" {repair_remedy(path.parent)}"
        )
    _examine_format(path, int.from_bytes(header[68:72], "big"), int.from_bytes(header[60:64], "big", signed=True))


def _examine_format(path: Path, application: int, version: int) -> None:
    if application != APPLICATION_ID:
        raise StoreForeign(
            f"{path}: an SQLite file of another program, or its header is damaged. Put the station's own store back, "
            f"or {repair_remedy(path.parent)}"
        )
    if version != SCHEMA_VERSION and version not in OLDER_VERSIONS:
        newer = "newer than" if version > SCHEMA_VERSION else "not known to"
        raise StoreVersion(
            f"{path}: store format {version} is {newer} this release, which uses format {SCHEMA_VERSION}. Run the "
            "release that wrote it; the file has not been changed. If no such release has run here, the header is "
            f"damaged, so {repair_remedy(path.parent)}"
        )


def create(path: Path, identity: StationIdentity) -> None:
    """Create an empty store atomically, by building it under a temporary name.

    Raises:
        StoreExists: The store already exists.
        StoreUnwritable: The file cannot be created.
        sqlite3.Error: It could not be written.
    """
    if path.exists():
        raise StoreExists(f"{path}: a store already exists and is not overwritten")
    temporary = path.with_name(path.name + ".new")
    try:
        os.close(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600))
    except OSError as error:
        raise StoreUnwritable(f"{temporary}: cannot be created ({error.strerror})") from error
    connection = connect(temporary, "rw")
    try:
        connection.execute("PRAGMA synchronous = EXTRA")
        connection.execute("PRAGMA fullfsync = ON")
        connection.execute("PRAGMA journal_mode = MEMORY")
        connection.execute("PRAGMA auto_vacuum = INCREMENTAL")
        connection.executescript(f"BEGIN;\n{SCHEMA}\nCOMMIT;")
        row = (identity.station_id, identity.slot, signed(identity.generation))
        connection.execute("INSERT INTO self VALUES (1, ?, ?, ?, 0, 0, 0, 0, 0, '', 0)", row)
        connection.execute(f"PRAGMA application_id = {APPLICATION_ID}")
        connection.execute(f"PRAGMA user_version = {SCHEMA_VERSION}")
        connection.execute("PRAGMA journal_mode = WAL")
    finally:
        connection.close()
    temporary.rename(path)
    sync_folder(path.parent)
