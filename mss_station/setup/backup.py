"""Backup files: a ZIP archive with a station's store, station.toml and keys. See docs/operations/recovery.md."""

from __future__ import annotations

import errno
import json
import os
import shutil
import tempfile
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.config.keys import HOSTS_FILE, NEXT_FILE
from roamcast.mss_station.config.replacements import id_stem
from roamcast.mss_station.errors import StoreError, UsageError
from roamcast.mss_station.setup.damage import check_owner, remember
from roamcast.mss_station.store import STORE_NAME
from roamcast.mss_station.store.copying import copy_store
from roamcast.mss_station.system.files import CURVE_FILE, SIGNING_FILE, STATION_FILE, read_station
from roamcast.mss_station.system.markers import quoted
from roamcast.mss_station.system.wakeup_key import WAKEUP_KEY_FILE
from roamcast.transport.durable_files import open_private, sync_file, sync_folder
from roamcast.transport.wire.invitation import utc

FORMAT: Final = 1
MANIFEST: Final = "roamcast-backup.json"
DAMAGE: Final = (zipfile.BadZipFile, zlib.error, EOFError, KeyError, TypeError, ValueError, RuntimeError)
REQUIRED_FILES: Final = (STORE_NAME, CURVE_FILE, SIGNING_FILE, STATION_FILE)
FILES: Final = (HOSTS_FILE, NEXT_FILE, WAKEUP_KEY_FILE, *REQUIRED_FILES)
"""All files of a backup. No other name is ever read from an archive."""


@dataclass(frozen=True, slots=True)
class BackupInfo:
    """The origin of a backup.

    Attributes:
        group: The name of the group.
        station: The id of the station.
        time: The time of the backup, in UTC.
    """

    group: str
    station: str
    time: str


def write_backup(directory: Path, file: Path, wall: int) -> BackupInfo:
    """Write a backup of the running or stopped station in `directory`, at the time `wall` (UTC microseconds).

    The file appears only when it is complete and durable. It replaces an earlier backup of the station, and no
    other file.

    Raises:
        UsageError: `file` cannot be used.
        KeyFileError, StoreError: The station cannot be read, or its store is damaged, which marks the directory.
        OSError: The backup cannot be written.
    """
    own = read_station(directory).info
    info = BackupInfo(own.group, own.id, utc(wall // SECOND))
    _check_target(file, info)
    with tempfile.TemporaryDirectory(prefix=f".{file.name}.", dir=file.parent) as name:
        scratch = Path(name)
        try:
            check_owner(directory, own)
            copy_store(directory, scratch)
        except StoreError as error:
            remember(directory, error)
            raise
        with open(open_private(scratch / "archive", os.O_WRONLY | os.O_CREAT), "wb") as stream:
            with zipfile.ZipFile(
                stream, "w", zipfile.ZIP_DEFLATED, compresslevel=1, strict_timestamps=False
            ) as archive:
                archive.writestr(MANIFEST, json.dumps({"format": FORMAT, **asdict(info)}))
                for member in FILES:
                    source = (scratch if member == STORE_NAME else directory) / member
                    if member in REQUIRED_FILES or source.exists():
                        archive.write(source, member)
            stream.flush()
            sync_file(stream.fileno())
        os.replace(scratch / "archive", file)
    sync_folder(file.parent)
    return info


def _check_target(file: Path, new: BackupInfo) -> None:
    if str(file) == "-" or file.is_dir():
        raise UsageError(f"{file} is not the name of a file; name the backup file, such as station.backup")
    if not file.parent.is_dir():
        raise UsageError(f"the folder {file.parent} does not exist; create it first")
    if file.exists() and (not file.is_file() or file.stat().st_size):
        try:
            with _opened(file) as (_, old):
                is_same = (old.group, id_stem(old.station)) == (new.group, id_stem(new.station))
        except UsageError:
            raise UsageError(f"{file} exists and is not a backup; choose another name, or remove the file") from None
        if not is_same:
            raise UsageError(f"{file} is the backup of {old.station} of group {old.group}; choose another name")


def extract_backup(file: Path, directory: Path) -> BackupInfo:
    """Write the files of a backup into the empty folder `directory`, and verify their checksums.

    Raises:
        UsageError: `file` is not an intact backup.
        OSError: The files cannot be written.
    """
    with _opened(file) as (archive, info):
        for member in FILES:
            if member in REQUIRED_FILES or member in archive.namelist():
                descriptor = open_private(directory / member, os.O_WRONLY | os.O_CREAT | os.O_EXCL)
                with open(descriptor, "wb") as target, archive.open(member) as source:
                    shutil.copyfileobj(source, target)
                    target.flush()
                    sync_file(descriptor)
    return info


@contextmanager
def _opened(file: Path) -> Iterator[tuple[zipfile.ZipFile, BackupInfo]]:
    """Yield a backup's archive and origin. Damage that shows while it is read raises UsageError."""
    if file.is_dir():
        raise UsageError(f"{file} is a folder; if it is a copy of a station, run: mss-station recover {quoted(file)}")
    if not file.exists():
        raise UsageError(f"{file} does not exist; name a file that `mss-station backup` wrote")
    try:
        with zipfile.ZipFile(file) as archive:
            if any(each.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED) for each in archive.infolist()):
                raise zipfile.BadZipFile("unknown compression")
            manifest = json.loads(archive.read(MANIFEST))
            if manifest["format"] != FORMAT:
                raise UsageError(f"{file} has backup format {manifest['format']!r}; use the release that wrote it")
            yield archive, BackupInfo(*(str(manifest[key]) for key in ("group", "station", "time")))
    except (OSError, *DAMAGE) as error:
        if isinstance(error, OSError) and error.errno != errno.EINVAL:  # which a seek to a damaged offset gives
            raise
        raise UsageError(
            f"{file} is not a backup, or is incomplete or damaged ({error}); copy it again, or use another backup"
        ) from None
