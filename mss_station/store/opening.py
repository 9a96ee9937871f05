"""Creating, checking and connecting to a store. A store that is refused is never changed."""

from __future__ import annotations

import errno
import logging
import os
import sqlite3
import stat
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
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
from roamcast.mss_station.store import tables
from roamcast.mss_station.store.columns import signed, unsigned
from roamcast.mss_station.store.failures import damaged, disk_fault, needing_repair, unreadable
from roamcast.mss_station.store.locks import HEADER_BYTES, Connection, read_header
from roamcast.mss_station.store.migration import OLDER_VERSIONS, migrate
from roamcast.mss_station.store.own_row import OwnRow, load_own
from roamcast.mss_station.store.schema import CHECKED_VERSION, SCHEMA, SCHEMA_VERSION, schema_checksum
from roamcast.mss_station.system.markers import STORE_FILE, repair_remedy
from roamcast.transport.durable_files import sync_folder

STORE_NAME: Final = STORE_FILE
MAGIC: Final = b"SQLite format 3\0"
APPLICATION_ID: Final = 0x526F616D
"""ASCII "Roam". It is in the SQLite header, where `file` and other tools find it."""

BUSY_TIMEOUT_MS: Final = 250
WAL_KEPT_BYTES: Final = 8 << 20
"""The size to which a checkpoint shrinks a larger write-ahead log. The reserve must have room for its content."""
FULL_CHECK_BYTES: Final = 64 << 20
"""The size up to which a store is checked as a whole. In a larger one, the backlog is checked as it is read."""
INDEX_CHECK_BYTES: Final = 8 << 20
"""The size up to which the indexes of a store are checked before its migration, which leaves the backlog as it is."""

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


def connect(path: Path, mode: Literal["ro", "rw"]) -> Connection:
    """Connect to an existing database file. Raises sqlite3.Error."""
    uri = f"file:{quote(os.fsencode(path.absolute()))}?mode={mode}"
    connection = sqlite3.connect(
        uri, uri=True, isolation_level=None, timeout=BUSY_TIMEOUT_MS / 1000, factory=Connection
    )
    connection.register(path)
    connection.execute("PRAGMA temp_store = MEMORY")
    return connection


def connect_for_writing(path: Path, durability: Durability) -> Connection:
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


def set_durability(connection: Connection, durability: Durability) -> None:
    """Choose when SQLite syncs: at every commit for "power", at checkpoints for "process". Raises sqlite3.Error."""
    connection.execute(f"PRAGMA synchronous = {'FULL' if durability == 'power' else 'NORMAL'}")


@contextmanager
def reading(path: Path) -> Iterator[Connection]:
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
        application, version = connection.execute("SELECT * FROM pragma_application_id, pragma_user_version").fetchone()
        _examine_format(path, application, version)
        connection.has_older_format = version < CHECKED_VERSION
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
        check_schema(connection)
        _check_pages(connection, path)
        own = load_own(connection)
    found = StationIdentity(own.station_id, own.slot, unsigned(own.generation))
    if found != identity:
        raise StoreIdentity(
            f"{path}: belongs to station {found.station_id!r}, slot {found.slot}, generation {found.generation}; "
            f"station.toml has {identity.station_id!r}, slot {identity.slot}, generation "
            f"{identity.generation}. Use the store and station.toml of the same station. If this station's store is "
            f"lost, {repair_remedy(path.parent)}"
        )
    if os.name == "posix" and stat.S_IMODE(path.stat().st_mode) & 0o077:
        _log.warning("store_not_private: others can read the messages in %s: chmod 600 %s*", path, path)


def format_of(connection: Connection) -> int:
    """Return the number of the store's format. Raises sqlite3.Error."""
    return int(connection.execute("PRAGMA user_version").fetchone()[0])


def check_schema(connection: Connection, version: int | None = None) -> None:
    """Check the definitions of the tables and indexes, for the format `version` or else the one in the header.

    Raises:
        sqlite3.Error, ValueError: They are corrupt, or cannot be read.
    """
    shared_roots = "SELECT count(*) - count(DISTINCT rootpage) FROM sqlite_master WHERE rootpage"
    expected = 0 if connection.has_older_format else schema_checksum(connection, version or format_of(connection))
    if load_own(connection).schema_checksum != expected or connection.execute(shared_roots).fetchone()[0]:
        raise ValueError("the definitions of its tables, or the number of its format, are corrupt")


def check_pages_and_indexes(connection: Connection, path: Path) -> None:
    """Run SQLite's full check, which compares each index with its table. Raises StoreDamaged, which names `path`."""
    _run_check(connection, path, "integrity_check(1)")  # up to the first problem


def _check_pages(connection: Connection, path: Path) -> None:
    """Run SQLite's structural check. It omits a large store's backlog, whose size must not delay the start."""
    size = path.stat().st_size
    if connection.has_older_format and size <= INDEX_CHECK_BYTES:
        check_pages_and_indexes(connection, path)
    elif size <= FULL_CHECK_BYTES:
        _run_check(connection, path, "quick_check(1)")
    else:
        names = "SELECT quote(name) FROM sqlite_master WHERE type = 'table' AND name NOT IN ('backlog', 'inventory')"
        for scope in ["sqlite_master", *(name for (name,) in connection.execute(names))]:  # the first covers free pages
            _run_check(connection, path, f"quick_check({scope})")


def _run_check(connection: Connection, path: Path, pragma: str) -> None:
    problem = connection.execute(f"PRAGMA {pragma}").fetchone()[0]
    if problem != "ok":
        raise damaged(path, problem)


def _examine_header(path: Path) -> None:
    # Read the header without SQLite, which may write on opening (log recovery) and on closing (checkpoint).
    try:
        header = read_header(path)
    except FileNotFoundError:
        raise needing_repair(
            StoreMissing,
            path,
            "there is no store. Restore this station's own store; an empty one is not created, because it would reuse "
            "message numbers. If the store is lost,",
        ) from None
    except OSError as error:
        raise (disk_fault if error.errno == errno.EIO else unreadable)(path, str(error.strerror)) from error
    if header is None:
        return  # examined when this process first connected
    if _differ_in_one_bit(int.from_bytes(header[: len(MAGIC)]), int.from_bytes(MAGIC)):
        raise damaged(path, "its header is corrupt")
    if len(header) < HEADER_BYTES or not header.startswith(MAGIC):
        raise needing_repair(
            StoreForeign,
            path,
            "not an SQLite file, or its header is damaged. Restore the station's store. If the store is lost,",
        )
    _examine_format(path, int.from_bytes(header[68:72], "big"), int.from_bytes(header[60:64], "big", signed=True))
    if header[18] > 2:  # the write version, with which SQLite would take the file to be read-only
        raise damaged(path, "its header is corrupt")


def _differ_in_one_bit(first: int, second: int) -> bool:
    return (first ^ second).bit_count() == 1


def _has_format(path: Path, version: int) -> bool:
    """Return whether the file has the format `version`, whatever its header says. A later one has another checksum."""
    with suppress(sqlite3.Error, ValueError), closing(connect(path, "ro")) as connection:
        check_schema(connection, version)
        return True
    return False


def _examine_format(path: Path, application: int, version: int) -> None:
    if _differ_in_one_bit(application, APPLICATION_ID):
        raise damaged(path, "its header is corrupt")
    if application != APPLICATION_ID:
        raise StoreForeign(
            f"{path}: an SQLite file of another program, or its header is damaged. Put the station's own store back, "
            f"or move {STORE_NAME}* to another folder and {repair_remedy(path.parent)}"
        )
    if version != SCHEMA_VERSION and version not in OLDER_VERSIONS:
        checked = range(CHECKED_VERSION, SCHEMA_VERSION + 1)
        if any(_differ_in_one_bit(version & 0xFFFF_FFFF, each) and _has_format(path, each) for each in checked):
            raise damaged(path, "the number of its format is corrupt")
        newer = "newer than" if version > SCHEMA_VERSION else "not known to"
        raise StoreVersion(
            f"{path}: store format {version} is {newer} this release, which uses format {SCHEMA_VERSION}. Run the "
            "release that wrote it; the file has not been changed. If no such release has run here, the header is "
            f"damaged, so move {STORE_NAME}* to another folder and {repair_remedy(path.parent)}"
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
        connection.executescript(f"BEGIN;\n{SCHEMA}")
        own = OwnRow(1, identity.station_id, identity.slot, signed(identity.generation))
        tables.SELF.insert(connection, [own._replace(schema_checksum=schema_checksum(connection))])
        for table in tables.ALL:
            table.start_count(connection)
        connection.execute("COMMIT")
        connection.execute(f"PRAGMA application_id = {APPLICATION_ID}")
        connection.execute(f"PRAGMA user_version = {SCHEMA_VERSION}")
        connection.execute("PRAGMA journal_mode = WAL")
    finally:
        connection.close()
    temporary.rename(path)
    sync_folder(path.parent)
