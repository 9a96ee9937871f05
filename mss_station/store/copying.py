"""Copying a store, for a backup or for a new station that continues from it."""

from __future__ import annotations

import os
from contextlib import closing
from pathlib import Path
from typing import Final

from roamcast.mss_station.store import opening, tables
from roamcast.mss_station.store.columns import signed
from roamcast.mss_station.store.failures import translate_errors
from roamcast.mss_station.store.opening import STORE_NAME, StationIdentity
from roamcast.mss_station.store.own_row import change_own
from roamcast.mss_station.store.verification import verify
from roamcast.transport.durable_files import open_private

OWN_TABLES: Final = (
    tables.INVITATION,
    tables.LOG_TAIL,
    tables.MAIL_ACKED,
    tables.MAIL_COUNT,
    tables.MAIL_HELD,
    tables.MAIL_OUT,
    tables.MAIL_RECORD,
    tables.MAIL_RETIRED,
)
"""The tables whose content is only valid for the station that wrote it."""


def copy_store(source: Path, target: Path) -> None:
    """Copy one committed state of the store in the directory `source` into the directory `target`, and verify it.

    The station may be running. The copy only reads, so it delays no commit.

    Raises:
        StoreError: The store is missing or damaged, or the copy cannot be written.
    """
    path, copy = source / STORE_NAME, target / STORE_NAME

    def run() -> None:
        with opening.reading(path) as connection:
            os.close(open_private(copy, os.O_WRONLY | os.O_CREAT | os.O_EXCL))
            with closing(opening.connect(copy, "rw")) as destination:
                connection.backup(destination)
                destination.has_older_format = connection.has_older_format
                verify(destination, path)

    translate_errors(path, run)


def reassign_store(directory: Path, identity: StationIdentity) -> None:
    """Make the closed store in `directory`, of the current format, belong to another station. Raises StoreError."""
    path = directory / STORE_NAME

    def run() -> None:
        with closing(opening.connect_for_writing(path, "power")) as connection:
            connection.execute("BEGIN")
            generation = signed(identity.generation)
            change_own(connection, station_id=identity.station_id, slot=identity.slot, generation=generation, starts=0)
            for table in OWN_TABLES:
                table.clear(connection)
            connection.execute("COMMIT")

    translate_errors(path, run)
