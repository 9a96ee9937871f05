"""Copies of the stores that earlier releases wrote, and plain SQL access to them."""

from __future__ import annotations

import shutil
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

from roamcast.mss_station.store import STORE_NAME, StationIdentity
from tests.compat.releases import V0_1


def older_store(version: int, target: Path, station: str = "north") -> Path:
    """Unpack a station's recorded directory below `target`, and return it. Format 4 is the interrupted group."""
    return V0_1.unpack("group" if version == 4 else f"store-{version}", target) / station


def copy_store(directory: Path, target: Path) -> Path:
    """Copy the database and its write-ahead log into the new directory `target`."""
    target.mkdir()
    for file in directory.glob(STORE_NAME + "*"):
        shutil.copy(file, target)
    return target


def query(directory: Path, statement: str, *parameters: Any) -> list[tuple[Any, ...]]:
    with closing(sqlite3.connect(directory / STORE_NAME, isolation_level=None)) as connection:
        return connection.execute(statement, parameters).fetchall()


def dump(directory: Path) -> tuple[int, list[str]]:
    """Return the store's format, and its schema and content as SQL."""
    with closing(sqlite3.connect(directory / STORE_NAME)) as connection:
        return connection.execute("PRAGMA user_version").fetchone()[0], list(connection.iterdump())


def owner(directory: Path) -> StationIdentity:
    ((name, slot, generation),) = query(directory, "SELECT station_id, slot, generation FROM self")
    return StationIdentity(name, slot, generation % (1 << 64))
