"""The directory in which an engine stores the intermediate data of one run.

Each run has its own folder and holds a lock on a file beside it. The next run removes the folders whose lock is free.
"""

from __future__ import annotations

import os
import secrets
import shutil
import weakref
from pathlib import Path
from typing import BinaryIO

from roamcast.analytics.engines.interface import EngineError
from roamcast.transport.durable_files import try_lock

PREFIX = ".audit-"
LOCK = ".lock"


class Staging:
    """A run's folder in the local directory `parent`, which is created if necessary.

    Raises:
        EngineError: The folder cannot be created.
    """

    def __init__(self, parent: str) -> None:
        self.path = Path(os.path.abspath(parent), run_folder_name())
        try:
            self.path.parent.mkdir(parents=True, exist_ok=True)
            remove_stale(self.path.parent)
            lock = _create_lock(self.path)
            self.path.mkdir(mode=0o700)
        except OSError as error:
            raise EngineError(f"{parent}: cannot create the staging directory ({error})") from None
        self._remove = weakref.finalize(self, _remove, self.path, lock)

    def close(self) -> None:
        """Remove the folder."""
        self._remove()


def run_folder_name() -> str:
    """Return a hidden name that no other run has."""
    return PREFIX + secrets.token_hex(8)


def remove_stale(parent: Path) -> None:
    """Remove the folders of runs that were killed."""
    for path in parent.glob(f"{PREFIX}*{LOCK}"):
        try:
            with path.open("rb+") as file:
                if try_lock(file.fileno()):
                    shutil.rmtree(path.with_suffix(""), ignore_errors=True)
                    path.unlink(missing_ok=True)
        except OSError:  # another run has just removed it, or it is another user's
            continue


def _create_lock(folder: Path) -> BinaryIO:
    """Create the lock file of a folder. It is locked before it gets the name under which other runs look for it."""
    file = folder.with_name(f".new{folder.name}").open("xb")
    try_lock(file.fileno())
    os.rename(file.name, folder.with_suffix(LOCK))
    return file


def _remove(folder: Path, lock: BinaryIO) -> None:
    shutil.rmtree(folder, ignore_errors=True)
    folder.with_suffix(LOCK).unlink(missing_ok=True)
    lock.close()
