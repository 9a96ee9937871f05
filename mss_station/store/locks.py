"""Protection of an open store's files against other users of them.

SQLite's POSIX locks tell other processes that the store is open. Without them, an outside connection takes itself for
the last one and deletes the write-ahead log when it closes, and later commits go to a file that no start can find.
Closing *any* descriptor of a file releases all POSIX locks that the process has on it. There are three defences:

- `read_header` does not open a file to which this process has a connection.
- On Linux, `OpenFiles` repeats the locks as open file description locks. These also survive a program that embeds the
  station and reads or copies its directory.
- `OpenFiles.replaced` detects a file that was deleted or replaced nevertheless.
"""

from __future__ import annotations

import fcntl
import os
import sqlite3
import struct
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final
from weakref import WeakKeyDictionary

FileId = tuple[int, int]
"""A file's device and inode."""

HEADER_BYTES: Final = 100
IN_USE_RANGES: Final = {"": (0x4000_0002, 510), "-shm": (128, 1)}
"""The start and length of the range that every connection read-locks while it is open, by suffix of the file."""
FLOCK: Final = struct.Struct("hhqqi0q")
"""Linux's `struct flock`: type, whence, start, length and process id."""

INDEX_HEADER: Final = struct.Struct("=8xI4xI12x8s8x")
"""Of the header that the file `-shm` has twice: the commits since its creation, the committed frames, and the salts."""

_last_commits: dict[FileId, tuple[bytes, int]] = {}
_connections: WeakKeyDictionary[Connection, FileId] = WeakKeyDictionary()
_mutex = threading.Lock()
"""Keeps a connection from being registered while `read_header` has its file open."""


def _renew_mutex() -> None:
    global _mutex
    _mutex = threading.Lock()  # the thread that held it does not exist in a forked child


os.register_at_fork(after_in_child=_renew_mutex)


class Connection(sqlite3.Connection):
    """A connection whose locks `read_header` respects."""

    has_older_format = False
    """Whether the store has yet to be migrated."""

    def register(self, path: Path) -> None:
        """Record that the connection uses `path`. Call this before the first statement, which takes the locks."""
        with _mutex, suppress(OSError):  # without the file, `read_header` cannot open it either
            _connections[self] = _file_id(path)

    def close(self) -> None:
        """Close the connection."""
        super().close()
        with _mutex:
            _connections.pop(self, None)


def read_header(path: Path) -> bytes | None:
    """Return the first bytes of a database file, or None if this process has a connection to it. Raises OSError."""
    with _mutex:
        if _file_id(path) in _connections.values():
            return None
        _note_last_commit(path)
        with path.open("rb") as file:
            return file.read(HEADER_BYTES)


def _note_last_commit(path: Path) -> None:
    """Read the log's index that a killed writer has left. The next connection rebuilds it, with no commits counted."""
    with suppress(OSError, struct.error), open(f"{path}-shm", "rb") as file:
        first, second = file.read(INDEX_HEADER.size), file.read(INDEX_HEADER.size)
        commits, frames, salts = INDEX_HEADER.unpack(first)
        if commits and first == second:
            _last_commits[_file_id(path)] = salts, frames


def take_last_commit(path: Path) -> tuple[bytes, int] | None:
    """Return the salts and the committed frames of the log as its last writer left them, if `read_header` saw that."""
    return _last_commits.pop(_file_id(path), None)


class OpenFiles:
    """The database at `path` and its write-ahead log, as a connection has just opened them. Raises OSError."""

    def __init__(self, path: Path) -> None:
        name = os.fspath(path.absolute())
        self._ids = {file: _file_id(file) for file in (name, name + "-wal")}
        self._locked: list[tuple[int, tuple[int, int]]] = []
        with ExitStack() as stack:
            if sys.platform == "linux":
                for suffix, extent in IN_USE_RANGES.items():
                    descriptor = stack.enter_context(open(name + suffix, "rb", buffering=0)).fileno()
                    self._locked.append((descriptor, extent))
            self._descriptors = stack.pop_all()
        self._set_locks(fcntl.F_RDLCK)

    def replaced(self) -> Path | None:
        """Return a file whose name no longer leads to the file that the connection has open, if there is one."""
        for name, opened in self._ids.items():
            try:
                if _file_id(name) != opened:
                    return Path(name)
            except FileNotFoundError, NotADirectoryError:
                return Path(name)
            except OSError:
                continue  # no evidence either way
        return None

    @contextmanager
    def released(self) -> Iterator[None]:
        """Release the locks, so that the connection can close as the last one, and close the descriptors afterwards."""
        with self._descriptors:
            self._set_locks(fcntl.F_UNLCK)
            self._locked.clear()
            yield

    def _set_locks(self, kind: int) -> None:
        if sys.platform == "linux":
            for descriptor, (start, length) in self._locked:
                with suppress(OSError):  # not every file system has these locks
                    fcntl.fcntl(descriptor, fcntl.F_OFD_SETLK, FLOCK.pack(kind, os.SEEK_SET, start, length, 0))


def _file_id(path: Path | str) -> FileId:
    status = os.stat(path)
    return status.st_dev, status.st_ino
