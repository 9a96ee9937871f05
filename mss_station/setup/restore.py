"""Putting a backup into a station directory. `recovery` then makes a new station of it."""

from __future__ import annotations

import os
import shutil
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.errors import StoreError, StoreUnusable, UsageError
from roamcast.mss_station.log.files import FOLDER
from roamcast.mss_station.log.former import REPLACED
from roamcast.mss_station.setup.backup import FILES, BackupInfo, extract_backup
from roamcast.mss_station.setup.damage import find_damage, is_marked
from roamcast.mss_station.setup.join_files import STORE_FILES, old_store_folder
from roamcast.mss_station.setup.recovery import Recovery
from roamcast.mss_station.setup.repair import close_old_log, lock_for_repair
from roamcast.mss_station.system.files import STATION_FILE, read_station, replace_file
from roamcast.mss_station.system.markers import (
    HOLDS_BACKUP,
    PEERS_FILE,
    ROLLBACK_MARKER,
    STORE_MARKERS,
    command_for,
    quoted,
)
from roamcast.transport.durable_files import sync_folder
from roamcast.transport.errors import KeyFileError

STAGING: Final = "restoring"


def unpack(file: Path, directory: Path, choices: Recovery, wall: int) -> tuple[BackupInfo, Path | None]:
    """Put the files of a backup into `directory`, marked as an old copy. Its former files move to a subdirectory.

    Args:
        file: The backup.
        directory: A new directory, or that of a stopped station of the same group.
        choices: The choices with which the restore will be finished.
        wall: The current time in UTC microseconds.

    Returns:
        The backup's origin, and the subdirectory if there were any former files.

    Raises:
        UsageError: The backup or the directory cannot be used. Nothing has changed.
        StoreError: The backup's store cannot be used. Nothing has changed.
        DirectoryInUse: The station in `directory` is running.
        OSError: The files cannot be written.
    """
    if directory.exists() and not directory.is_dir():
        raise UsageError(f"{directory} is not a directory; the order is: mss-station restore FILE DIR")
    is_new = not directory.exists()
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    staging = directory / STAGING
    with lock_for_repair(directory):
        if old_store_folder(directory) != directory:
            raise UsageError(
                f"{directory} has an unfinished restore; finish it with: mss-station recover {quoted(directory)}"
            )
        shutil.rmtree(staging, ignore_errors=True)
        staging.mkdir(mode=0o700)
        try:
            info = extract_backup(file, staging)
            _check_store(file, staging, choices)
            _check_group(directory, info)
        except BaseException:
            shutil.rmtree(directory if is_new else staging)
            raise
        with suppress(KeyFileError, StoreError, OSError):  # more than the store may be lost
            old = read_station(directory).info
            if is_marked(directory) or find_damage(directory, old) is not None:
                close_old_log(directory, old)
        former = directory / datetime.fromtimestamp(wall / SECOND, UTC).strftime(f"{REPLACED}%Y%m%dT%H%M%S.%fZ")
        _set_aside(directory, former.name)
        reason = f"{HOLDS_BACKUP} of {info.time}; finish the restore with: {command_for('recover', directory)}"
        replace_file(directory / ROLLBACK_MARKER, reason + "\n")
        for name in FILES:  # station.toml is last, so the directory is no station before it is complete
            if (staging / name).exists():
                os.replace(staging / name, directory / name)
        sync_folder(directory)
        shutil.rmtree(staging)
    return info, former if former.exists() else None


def _check_store(file: Path, staging: Path, choices: Recovery) -> None:
    """Verify as much of the unpacked store as will be used. In a group, that is only the configuration."""
    try:
        config, _, registry = read_configuration(staging)
        if choices.continues_alone(registry) and (found := find_damage(staging, config.info)) is not None:
            raise found
    except StoreUnusable as error:
        if error.diagnosis is None:
            raise
        raise type(error)(f"nothing was changed: the store in {file} is damaged; use another backup") from error


def _check_group(directory: Path, backup: BackupInfo) -> None:
    try:
        present = read_station(directory).info
    except KeyFileError:
        return
    if present.group != backup.group:
        raise UsageError(
            f"{directory} contains station {present.id} of group {present.group}, but the backup is of group "
            f"{backup.group}; restore it into another directory"
        )


def _set_aside(directory: Path, name: str) -> None:
    """Move the station's files, if there are any, into the subdirectory `name`."""
    moved = (STATION_FILE, *STORE_FILES, *FILES, FOLDER, PEERS_FILE, *STORE_MARKERS)
    names = [each for each in dict.fromkeys(moved) if (directory / each).exists()]
    if names:
        (directory / name).mkdir(mode=0o700)
        for each in names:
            os.replace(directory / each, directory / name / each)
        sync_folder(directory / name)
