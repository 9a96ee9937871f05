"""Copying a store, for a backup or for a new station that continues from it."""

from __future__ import annotations

import os
from contextlib import closing
from pathlib import Path
from typing import Final

from roamcast.mss_station.store import opening
from roamcast.mss_station.store.columns import signed
from roamcast.mss_station.store.failures import translate_errors
from roamcast.mss_station.store.opening import STORE_NAME, StationIdentity
from roamcast.transport.durable_files import open_private

OWN_TABLES: Final = (
    "invitation",
    "log_tail",
    "mail_acked",
    "mail_count",
    "mail_held",
    "mail_out",
    "mail_record",
    "mail_retired",
)
"""The tables whose content is only valid for the station that wrote it."""


def copy_store(source: Path, target: Path) -> None:
    """Copy one committed state of the store in the directory `source` into the directory `target`, and check it.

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
                opening.check_all_pages(destination, path)

    translate_errors(path, run)


def reassign_store(directory: Path, identity: StationIdentity) -> None:
    """Make the closed store in `directory`, of the current format, belong to another station. Raises StoreError."""
    path = directory / STORE_NAME

    def run() -> None:
        with closing(opening.connect_for_writing(path, "power")) as connection:
            connection.execute("BEGIN")
            row = (identity.station_id, identity.slot, signed(identity.generation))
            connection.execute("UPDATE self SET station_id = ?, slot = ?, generation = ?, starts = 0", row)
            for table in OWN_TABLES:
                connection.execute(f"DELETE FROM {table}")
            connection.execute("COMMIT")

    translate_errors(path, run)
