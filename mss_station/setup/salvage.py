"""Reading the parts of a damaged store that are still intact. The store is not changed."""

from __future__ import annotations

import shutil
import sqlite3
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from roamcast.middleware.errors import Error
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.known_peers import contacts_of
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.store import STORE_NAME, PutTail
from roamcast.mss_station.store.columns import unsigned
from roamcast.mss_station.store.failures import translate_errors
from roamcast.mss_station.store.lan import load_entries
from roamcast.mss_station.store.locks import Connection, read_header
from roamcast.mss_station.store.mail import load_mail, load_mail_lost
from roamcast.mss_station.store.opening import connect
from roamcast.mss_station.store.schema import stored_columns
from roamcast.mss_station.store.tables import LOG_TAIL
from roamcast.mss_station.system.files import StationInfo
from roamcast.transport.segment.tail import decode_tail

SCRATCH: Final = "salvaging"
FIXED_HEADER: Final = {0: b"SQLite format 3\0\x10\0\2\2\0\x40\x20\x20", 44: b"\0\0\0\4", 56: b"\0\0\0\1"}
"""By offset: the fields of SQLite's header that are the same in every store, and without which it reads nothing."""


@dataclass(frozen=True, slots=True)
class LostMail:
    """The numbers of the station mail that a replaced store held. The fields are keys of `recover --json`."""

    unread: dict[str, list[int]]
    """By sender: the mail that no reader had acknowledged."""
    unconfirmed: dict[str, list[int]]
    """By destination: the mail whose arrival had not been confirmed."""


def salvage_peers(directory: Path, own: StationInfo) -> list[StationInfo] | None:
    """Return the peers in the store's configuration, or None if their records are unreadable."""
    entries = _read(directory, own.generation, lambda connection: load_entries(connection, [schema.STATIONS]))
    return contacts_of(ConfigRegistry(own, entries)) if entries else None


def salvage_tail(directory: Path, own: StationInfo) -> list[PutTail]:
    """Return the tail of the delivery log, up to its first unreadable part."""
    tail: list[PutTail] = []

    def read(connection: Connection) -> None:
        # One query for each row, because rows that are fetched together fail together.
        while row := next(LOG_TAIL.select(connection, "WHERE id > ?", (tail[-1].id if tail else 0,), limit=1), None):
            part = PutTail(*row)
            decode_tail(part.events)
            if tail and part.id != tail[-1].id + 1:
                return
            tail.append(part)

    _read(directory, own.generation, read)
    return tail


def salvage_mail(directory: Path, own: schema.StationRecord, names: dict[int, str]) -> LostMail | None:
    """Return the store's station mail, or None if it is unreadable. `names` has the stations' ids by slot."""

    def by_station(mail: Iterable[tuple[int, int]]) -> dict[str, list[int]]:
        numbers: dict[str, list[int]] = {}
        for slot, number in sorted(mail):
            numbers.setdefault(names.get(slot, f"slot {slot}"), []).append(number)
        return numbers

    def read(connection: Connection) -> LostMail:
        image = load_mail(connection, own.slot)
        sent: list[tuple[int, Iterable[int]]] = [*image.outgoing.items(), *load_mail_lost(connection).items()]
        return LostMail(
            unread=by_station([*image.held, *((item.src, item.number) for item in image.inbox.values())]),
            unconfirmed=by_station((slot, number) for slot, numbers in sent for number in numbers),
        )

    return _read(directory, own.generation, read)


def _read[T](directory: Path, generation: int, read: Callable[[Connection], T]) -> T | None:
    """Return the result of `read`, or None if it fails or the store is another station's."""
    path = directory / STORE_NAME

    def attempt() -> T | None:
        with _with_valid_header(path) as file, closing(connect(file, "ro")) as connection:
            connection.execute("PRAGMA writable_schema = ON")  # tolerates a truncated file and a damaged schema
            connection.has_older_format = "checksum" not in stored_columns(connection, LOG_TAIL.name)
            return None if _is_foreign(connection, generation) else read(connection)

    with suppress(Error, OSError):
        if path.stat().st_size:  # SQLite deletes the write-ahead log of an empty file
            return translate_errors(path, attempt)
    return None


@contextmanager
def _with_valid_header(path: Path) -> Iterator[Path]:
    """Yield the store at `path` or, if SQLite would refuse its header, a corrected copy. Raises OSError."""
    header = read_header(path)
    if header is None or all(header.startswith(field, offset) for offset, field in FIXED_HEADER.items()):
        yield path
        return
    scratch = path.parent / SCRATCH
    scratch.mkdir(mode=0o700, exist_ok=True)
    try:
        for file in path.parent.glob(f"{STORE_NAME}*"):
            shutil.copyfile(file, scratch / file.name)
        with (scratch / STORE_NAME).open("r+b") as copy:
            for offset, field in FIXED_HEADER.items():
                copy.seek(offset)
                copy.write(field)
        yield scratch / STORE_NAME
    finally:
        shutil.rmtree(scratch)


def _is_foreign(connection: Connection, generation: int) -> bool:
    """Return whether the store has a generation that no flipped bit explains."""
    with suppress(sqlite3.Error, TypeError):
        return (unsigned(connection.execute("SELECT generation FROM self").fetchone()[0]) ^ generation).bit_count() > 1
    return False
