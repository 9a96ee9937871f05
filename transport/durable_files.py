"""Open, lock and sync files with the calls that the operating system provides."""

from __future__ import annotations

import contextlib
import errno
import importlib
import os
from pathlib import Path
from types import ModuleType
from typing import Final

from roamcast.transport.forks import CloseOnFork

_UNSUPPORTED: Final = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL)


def _optional_module(name: str) -> ModuleType | None:
    try:
        return importlib.import_module(name)
    except ImportError:
        return None


_fcntl: Final = _optional_module("fcntl")
_msvcrt: Final = _optional_module("msvcrt")


def open_private(path: Path, flags: int) -> int:
    """Open a binary file and return its descriptor. A new file is readable by its owner only."""
    return os.open(path, flags | getattr(os, "O_BINARY", 0), 0o600)


def try_lock(descriptor: int) -> bool:
    """Lock a file until the descriptor is closed. Return False if it is locked already.

    On a system without file locks this does nothing and returns True.
    """
    try:
        if _fcntl is not None:
            _fcntl.flock(descriptor, _fcntl.LOCK_EX | _fcntl.LOCK_NB)
        elif _msvcrt is not None:
            _msvcrt.locking(descriptor, _msvcrt.LK_NBLCK, 1)
    except BlockingIOError, PermissionError:
        return False
    return True


class OwnLock:
    """Ties the lock that `try_lock` has taken on `descriptor` to this process. Forked children do not hold it."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._close_on_fork = CloseOnFork(descriptor)

    def release(self) -> None:
        """Unlock before the descriptor is closed: a new child may still have its copy. Does nothing in a child."""
        if self._close_on_fork.cancel() and _fcntl is not None:
            with contextlib.suppress(OSError):
                _fcntl.flock(self._descriptor, _fcntl.LOCK_UN)


def sync_file(descriptor: int) -> None:
    """Make a file's content durable. Raises OSError.

    On Apple systems `fsync` leaves the data in the drive's cache, so F_FULLFSYNC is used if the file system has it.
    """
    if _fcntl is not None and hasattr(_fcntl, "F_FULLFSYNC"):
        try:
            _fcntl.fcntl(descriptor, _fcntl.F_FULLFSYNC)
            return
        except OSError as error:
            if error.errno not in _UNSUPPORTED:
                raise
    os.fsync(descriptor)


def sync_folder(folder: Path) -> None:
    """Make a folder's entries durable, except on Windows, which cannot open a folder. Raises OSError."""
    if not hasattr(os, "O_DIRECTORY"):
        return
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        sync_file(descriptor)
    finally:
        os.close(descriptor)
