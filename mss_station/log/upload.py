"""Upload of closed segments to a directory or any fsspec file system (s3://, hdfs://, ...), for the audit.

Each file is written under a temporary name, read back, and then renamed, so it appears complete or not at all.
Segments that are already present are skipped, so an interrupted upload resumes.
"""

from __future__ import annotations

import hashlib
import secrets
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import fsspec  # type: ignore[import-untyped]

from roamcast.middleware.errors import Error
from roamcast.mss_station.log.files import segment_path, segments
from roamcast.mss_station.system.files import StationInfo
from roamcast.transport.segment.files import end_of
from roamcast.transport.segment.keys import KEYS_NAME
from roamcast.transport.url_secrets import secrets_of, shown


class UploadError(Error):
    """The destination cannot be written, or contains a conflicting file."""


class ConflictingFile(UploadError):
    """The destination has a different file under a segment's name."""


COPIED: Final = "copied"
THERE: Final = "there"
REPAIRED: Final = "repaired"
NOT_CLOSED: Final = "not closed"


@dataclass(frozen=True, slots=True)
class Uploaded:
    """The result for one segment. The fields are the keys of `logs upload --json`."""

    seq: int
    state: str
    """COPIED, THERE (already present), REPAIRED or NOT_CLOSED."""
    bytes: int


def upload(
    directory: Path,
    info: StationInfo,
    destination: str,
    keys: str,
    progress: Callable[[str], None],
    *,
    repair: bool = False,
) -> Iterator[Uploaded]:
    """Copy missing closed segments to DEST/GROUP/ID-GENERATION/SEQ.rclog, oldest first, and then write keys.json.

    A segment that is already present is compared by size only, unless `repair` is set.

    Args:
        directory: The station's directory.
        info: The station's identity.
        destination: A directory or an fsspec URL. Passwords in it are hidden in errors.
        keys: The new content of keys.json.
        progress: Called with a line of progress before each segment.
        repair: Compare the content of present segments, and replace those that differ from an intact original. The
            replaced file is kept under a hidden name, as evidence.

    Raises:
        UploadError: The destination cannot be written.
        ConflictingFile: It has a different file under a segment's name. Raised after all other files are copied.
        OSError: A segment cannot be read.
    """
    try:
        yield from _upload(directory, info, destination, keys, progress, repair)
        return
    except Exception as error:
        if not secrets_of(destination):
            raise
        kind = type(error) if isinstance(error, UploadError) else UploadError
        redacted = kind(shown(str(error), destination) or type(error).__name__)
    raise redacted  # outside the handler, so that the file system's own exception is not attached


def _upload(
    directory: Path, info: StationInfo, destination: str, keys: str, progress: Callable[[str], None], repair: bool
) -> Iterator[Uploaded]:
    if not destination:
        raise UploadError("the destination is empty")
    try:
        system, root = fsspec.core.url_to_fs(destination)
        folder = f"{root.rstrip('/')}/{info.group}/{info.id}-{info.generation:016x}"
        system.makedirs(folder, exist_ok=True)
        sizes = _sizes(system, folder)
    except (OSError, ValueError, ImportError) as error:
        raise UploadError(f"{shown(destination)}: cannot be written ({shown(str(error))})") from error
    seqs = segments(directory)
    conflicts: list[ConflictingFile] = []
    for index, seq in enumerate(seqs, 1):
        progress(f"{index} of {len(seqs)} segments")
        try:
            path = segment_path(directory, seq)
            done = (
                _repair(system, folder, path) if repair and path.name in sizes else _copy(system, folder, path, sizes)
            )
        except ConflictingFile as error:
            conflicts.append(error)
            continue
        except FileNotFoundError:  # the running station has just removed the expired segment
            continue
        yield Uploaded(seq, *done)
    _put(system, keys.encode(), f"{folder}/{KEYS_NAME}")
    if conflicts:
        raise conflicts[0]


def _sizes(system: Any, folder: str) -> dict[str, int]:
    """Return the size of each file in a folder."""
    system.invalidate_cache()
    try:
        return {listed["name"].rpartition("/")[2]: listed["size"] for listed in system.ls(folder, detail=True)}
    except FileNotFoundError:  # an object store has no empty folders
        return {}


def _copy(system: Any, folder: str, path: Path, sizes: Mapping[str, int]) -> tuple[str, int]:
    """Copy one segment if necessary, and return its state and size in bytes."""
    target = f"{folder}/{path.name}"
    size = path.stat().st_size
    if path.name in sizes:
        if sizes[path.name] != size:
            raise ConflictingFile(
                f"{target}: a different file has this name; closed segments never change, so move it away "
                "or use `logs upload --repair`"
            )
        return THERE, size
    data = path.read_bytes()
    if not end_of(data)[2]:
        return NOT_CLOSED, len(data)
    _put(system, data, target)
    return COPIED, len(data)


def _repair(system: Any, folder: str, path: Path) -> tuple[str, int]:
    """Replace the copy of a segment if it differs, and return its state and size in bytes."""
    target = f"{folder}/{path.name}"
    data = path.read_bytes()
    try:
        copy = system.cat_file(target)
    except OSError as error:
        raise UploadError(f"{target}: cannot be read ({shown(str(error))})") from error
    if copy == data:
        return THERE, len(data)
    if not end_of(data)[2]:
        raise ConflictingFile(f"{target}: differs from {path}, which is damaged or not closed; the copy was kept")
    _put(system, copy, f"{folder}/.{path.name}.replaced-{hashlib.sha256(copy).hexdigest()[:8]}")
    _put(system, data, target)
    return REPAIRED, len(data)


def _put(system: Any, data: bytes, target: str) -> None:
    """Create or replace a file atomically. Raises UploadError."""
    folder, _, name = target.rpartition("/")
    part = f"{folder}/.{name}.{secrets.token_hex(4)}"  # unique, because uploads may run concurrently
    try:
        try:
            _write_and_read(system, data, part)
            try:
                system.mv(part, target)
            except FileExistsError:  # this file system's move does not overwrite
                system.rm(target)
                system.mv(part, target)
        except BaseException:
            with suppress(OSError):
                system.rm(part)
            raise
    except OSError as error:
        raise UploadError(f"{target}: cannot be written ({shown(str(error))})") from error


def _write_and_read(system: Any, data: bytes, path: str) -> None:
    with system.open(path, "wb") as file:
        file.write(data)
    with system.open(path, "rb") as file:
        if hashlib.sha256(file.read()).digest() != hashlib.sha256(data).digest():
            raise UploadError(f"{path}: the data read back differs from the data written")
