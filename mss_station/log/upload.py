"""Upload of closed segments to a directory or any fsspec file system (s3://, hdfs://, ...), for the audit.

Each file is written under a temporary name, read back, and then renamed, so it appears complete or not at all.
An object store does that by itself, so there a file is written under its own name, and nothing needs to be deleted.
Segments that are already present are skipped, so an interrupted upload resumes.
"""

from __future__ import annotations

import hashlib
import os
import secrets
import stat
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final

import fsspec
from fsspec.implementations.local import LocalFileSystem

from roamcast.middleware.errors import Error
from roamcast.mss_station.log.files import segment_path, segments
from roamcast.mss_station.system.files import StationInfo
from roamcast.transport.errors import DecodeError
from roamcast.transport.segment.contents import CLOSED
from roamcast.transport.segment.files import end_of
from roamcast.transport.segment.keys import KEYS_NAME, SignedBy
from roamcast.transport.segment.reader import read_segment
from roamcast.transport.storage_urls import url_mistake
from roamcast.transport.url_secrets import redact_urls, secrets_of


class UploadError(Error):
    """The destination cannot be written, or contains a conflicting file."""


class ConflictingFile(UploadError):
    """The destination has a different file under a segment's name."""


COPIED: Final = "copied"
THERE: Final = "there"
REPAIRED: Final = "repaired"
NOT_CLOSED: Final = "not closed"

FILE_MODE: Final = 0o640
FOLDER_MODE: Final = 0o750
"""The modes in a local directory. The logs show who wrote to whom, and the audit can read them through its group."""

BUCKET_PROTOCOLS: Final = frozenset({"s3", "s3a", "gs", "gcs", "abfs", "abfss", "az"})
"""The object stores whose paths begin with a bucket or container. An upload never creates one."""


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
    repair_keys: Sequence[bytes] | None = None,
) -> Iterator[Uploaded]:
    """Copy missing closed segments to DEST/GROUP/ID-GENERATION/SEQ.rclog, oldest first, and then write keys.json.

    A segment that is already present is compared by size only, unless `repair_keys` is given.

    Args:
        directory: The station's directory.
        info: The station's identity.
        destination: A directory or an fsspec URL. Passwords in it are hidden in errors.
        keys: The new content of keys.json.
        progress: Called with a line of progress before each segment.
        repair_keys: Every key that the station has signed with. With them, a present file is replaced if only the
            original is the intact, signed segment of that name. The replaced file is kept under a hidden name.

    Raises:
        UploadError: The destination cannot be written.
        ConflictingFile: It has a different file under a segment's name. Raised after all other files are copied.
        OSError: A segment cannot be read.
    """
    try:
        yield from _upload(directory, info, destination, keys, progress, repair_keys)
        return
    except Exception as error:
        if not secrets_of(destination):
            raise
        kind = type(error) if isinstance(error, UploadError) else UploadError
        redacted = kind(redact_urls(str(error), destination) or type(error).__name__)
    raise redacted  # outside the handler, so that the file system's own exception is not attached


def _upload(
    directory: Path,
    info: StationInfo,
    destination: str,
    keys: str,
    progress: Callable[[str], None],
    repair_keys: Sequence[bytes] | None,
) -> Iterator[Uploaded]:
    if not destination:
        raise UploadError("the destination is empty")
    if mistake := url_mistake(destination):
        raise UploadError(mistake)
    try:
        system, root = fsspec.core.url_to_fs(destination)
        folder = f"{root.rstrip('/')}/{info.group}/{info.id}-{info.generation:016x}"
        if isinstance(system, LocalFileSystem):
            _make_folder(Path(folder))
        elif not _has_buckets(system):  # there, folders need not exist, and makedirs would create a mistyped bucket
            system.makedirs(folder, exist_ok=True)
        sizes = _sizes(system, folder)
    except (OSError, ValueError, ImportError) as error:
        raise UploadError(f"{redact_urls(destination)}: cannot be written ({redact_urls(str(error))})") from error
    seqs = segments(directory)
    conflicts: list[ConflictingFile] = []
    for index, seq in enumerate(seqs, 1):
        progress(f"{index} of {len(seqs)} segments")
        try:
            path = segment_path(directory, seq)
            if repair_keys is not None and path.name in sizes:
                done = _repair(system, folder, path, partial(_is_genuine, info, seq, repair_keys))
            else:
                done = _copy(system, folder, path, sizes)
        except ConflictingFile as error:
            conflicts.append(error)
            continue
        except FileNotFoundError:  # the running station has just removed the expired segment
            continue
        yield Uploaded(seq, *done)
    _put(system, keys.encode(), f"{folder}/{KEYS_NAME}")
    if conflicts:
        raise conflicts[0]


def _make_folder(folder: Path) -> None:
    """Create the station's folder and its missing parents, and close a folder that an older release has left open."""
    for path in (*reversed(folder.parents), folder):
        if not path.is_dir():
            path.mkdir(FOLDER_MODE, exist_ok=True)
            _set_mode(path, FOLDER_MODE | path.stat().st_mode & stat.S_ISGID)
    if (mode := stat.S_IMODE(folder.stat().st_mode)) & stat.S_IRWXO:
        _set_mode(folder, mode & ~stat.S_IRWXO)


def _set_mode(path: Path, mode: int) -> None:
    """Set a mode whatever the umask, unless the path is another user's or its file system has no modes."""
    with suppress(OSError):
        if stat.S_IMODE(path.stat().st_mode) != mode:  # a needless chmod could clear the set-group-ID bit
            path.chmod(mode)


def _has_buckets(system: Any) -> bool:
    protocols = [system.protocol] if isinstance(system.protocol, str) else system.protocol
    return not BUCKET_PROTOCOLS.isdisjoint(protocols)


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


def _is_genuine(info: StationInfo, seq: int, public_keys: Sequence[bytes], data: bytes) -> bool:
    """Return whether `data` is the station's segment `seq`: intact, closed and signed."""
    try:
        segment = read_segment(data, SignedBy(public_keys), keeps_events=False)
    except DecodeError:
        return False
    header = segment.header
    identity = (header.group, header.id, header.slot, header.generation, header.seq)
    return segment.status == CLOSED and identity == (info.group, info.id, info.slot, info.generation, seq)


def _repair(system: Any, folder: str, path: Path, is_genuine: Callable[[bytes], bool]) -> tuple[str, int]:
    """Replace the copy of a segment if only the original is genuine, and return its state and size in bytes."""
    target = f"{folder}/{path.name}"
    data = path.read_bytes()
    try:
        copy = system.cat_file(target)
    except OSError as error:
        raise UploadError(f"{target}: cannot be read ({redact_urls(str(error))})") from error
    if copy == data:
        return THERE, len(data)
    if not is_genuine(data):
        raise ConflictingFile(
            f"{target}: differs from {path}, which is damaged, not closed or another segment; the copy was kept. "
            "Check the original with `logs verify`"
        )
    if is_genuine(copy):
        raise ConflictingFile(
            f"{target}: differs from {path}, and both are intact and signed; the copy was kept. The station wrote "
            "this segment twice, perhaps after a restore from a backup: keep both files as evidence"
        )
    _put(system, copy, f"{folder}/.{path.name}.replaced-{hashlib.sha256(copy).hexdigest()[:8]}")
    _put(system, data, target)
    return REPAIRED, len(data)


def _put(system: Any, data: bytes, target: str) -> None:
    """Create or replace a file atomically. Raises UploadError."""
    folder, _, name = target.rpartition("/")
    part = f"{folder}/.{name}.{secrets.token_hex(4)}"  # unique, because uploads may run concurrently
    try:
        if _has_buckets(system):
            _put_object(system, data, target)
            return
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
        raise UploadError(f"{target}: cannot be written ({redact_urls(str(error))})") from error


def _put_object(system: Any, data: bytes, target: str) -> None:
    system.pipe_file(target, data)
    system.invalidate_cache()  # older versions of s3fs would keep the listing from before the write
    if target.endswith(f"/{KEYS_NAME}"):  # a concurrent upload may replace it, and the next one writes it again
        return
    try:
        _check_written(system, data, target)
    except UploadError:
        with suppress(OSError):  # the next upload would compare only its size
            system.rm(target)
        raise


def _write_and_read(system: Any, data: bytes, path: str) -> None:
    if isinstance(system, LocalFileSystem):
        os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, FILE_MODE))
        _set_mode(Path(path), FILE_MODE)
    with system.open(path, "wb") as file:
        file.write(data)
    _check_written(system, data, path)


def _check_written(system: Any, data: bytes, path: str) -> None:
    with system.open(path, "rb") as file:
        if hashlib.sha256(file.read()).digest() != hashlib.sha256(data).digest():
            raise UploadError(f"{path}: the data read back differs from the data written")
