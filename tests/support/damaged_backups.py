"""Stores and backups with damage outside the configuration."""

from __future__ import annotations

from pathlib import Path
from tempfile import TemporaryDirectory
from zipfile import ZipFile

from examples.support.commands import station_command
from tests.unit.mss_station.store.tampering import edit


def add_damaged_row(directory: Path) -> None:
    """Add a row with a wrong checksum to the store."""
    edit(directory, "INSERT INTO log_tail VALUES (9999, x'00', 0)")


def write_damaged_backup(directory: Path, file: Path) -> None:
    """Write a valid archive with a damaged store, as 0.5.0 could."""
    station_command("backup", directory, file)
    with TemporaryDirectory() as scratch:
        with ZipFile(file) as intact:
            intact.extractall(scratch)
        add_damaged_row(Path(scratch))
        with ZipFile(file, "w") as bad:
            for name in intact.namelist():
                bad.write(Path(scratch, name), name)
