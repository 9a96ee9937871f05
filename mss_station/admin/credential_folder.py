"""A folder with one credential file per host, written in batches that survive a crash at any point."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from roamcast.mss_station.admin.credentials import Issued
from roamcast.transport.durable_files import open_private, sync_file, sync_folder, try_lock
from roamcast.transport.errors import KeyFileError

SUFFIX: Final = ".toml"
SYNC_THREADS: Final = 16
"""File systems combine concurrent syncs, so a batch waits for the disk a few times instead of once per file."""


def credential_path(folder: Path, name: str) -> Path:
    """Return the file of a host. A valid host name has no slash and does not start with a dot."""
    return folder / f"{name}{SUFFIX}"


def file_names(folder: Path) -> set[str]:
    """Return the names of the files in `folder`; none if it does not exist. Raises KeyFileError."""
    with _translate_errors(folder):
        return set(os.listdir(folder)) if os.path.lexists(folder) else set()


@contextmanager
def credential_writer(folder: Path) -> Iterator[Callable[[Sequence[Issued]], None]]:
    """Create and lock `folder`, and yield a function that durably adds credentials to it. Both raise KeyFileError."""
    with _translate_errors(folder):
        created = [path for path in (folder, *folder.parents) if not path.exists()]
        folder.mkdir(0o700, parents=True, exist_ok=True)
        for path in created:
            sync_folder(path.parent)
        lock = os.open(folder, os.O_RDONLY)
    try:
        with _translate_errors(folder):
            if not try_lock(lock):
                raise KeyFileError(f"another command is writing credentials to {folder}; wait until it has finished")
        with ThreadPoolExecutor(SYNC_THREADS) as threads:
            yield lambda batch: _write_batch(folder, batch, threads)
    finally:
        os.close(lock)


def _write_batch(folder: Path, batch: Sequence[Issued], threads: ThreadPoolExecutor) -> None:
    """Write temporary files, sync them and rename them. A later run overwrites those that a crash leaves."""
    temporaries = [folder / f".{issued.name}.part" for issued in batch]
    with _translate_errors(folder):
        descriptors: list[int] = []
        try:
            for issued, temporary in zip(batch, temporaries, strict=True):
                temporary.unlink(missing_ok=True)
                descriptors.append(open_private(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL))
                with open(descriptors[-1], "wb", closefd=False) as file:
                    file.write(issued.text().encode())
            list(threads.map(sync_file, descriptors))
            for issued, temporary in zip(batch, temporaries, strict=True):
                path = credential_path(folder, issued.name)
                if os.path.lexists(path):
                    raise KeyFileError(f"{path} has appeared meanwhile and is not overwritten; run the command again")
                temporary.rename(path)
        except BaseException:
            for temporary in temporaries:
                temporary.unlink(missing_ok=True)
            raise
        finally:
            for descriptor in descriptors:
                os.close(descriptor)
        sync_folder(folder)  # also for an empty batch: an interrupted run may have renamed files without it


@contextmanager
def _translate_errors(folder: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise KeyFileError(f"{folder} cannot be used as the folder for credentials: {error.strerror}") from error
