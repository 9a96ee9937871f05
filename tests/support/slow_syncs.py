"""Run a function before each sync of a file in this process, whether Python or SQLite asks for it.

SQLite's syncs are reached through its VFS interface (https://sqlite.org/c3ref/vfs.html). Unlike a preloaded library,
that needs no compiler, and works in a forked process.
"""

from __future__ import annotations

import _sqlite3
import os
from collections.abc import Callable
from ctypes import CDLL, CFUNCTYPE, POINTER, Structure, addressof, c_int, c_void_p
from functools import cache, partial

Open = CFUNCTYPE(c_int, c_void_p, c_void_p, POINTER(c_void_p), c_int, c_void_p)
Sync = CFUNCTYPE(c_int, c_void_p, c_int)

_sqlite = CDLL(getattr(_sqlite3, "__file__", None))
_callbacks: list[object] = []
"""Keeps alive what SQLite points to."""

IS_SUPPORTED = hasattr(_sqlite, "sqlite3_vfs_find")


class Vfs(Structure):
    """The beginning of `sqlite3_vfs`."""

    _fields_ = (("numbers", c_int * 3), ("pointers", c_void_p * 3), ("open", Open))


class Methods(Structure):
    """`sqlite3_io_methods`, version 3."""

    _fields_ = (("version", c_int), ("earlier", c_void_p * 4), ("sync", Sync), ("later", c_void_p * 13))


def before_each_sync(wait: Callable[[], None]) -> None:
    """Call `wait` in the thread that syncs; its OSError fails the sync. A database that is open is not affected."""

    def delayed(sync: Callable[..., object], *arguments: object) -> object:
        wait()
        return sync(*arguments)

    def delayed_in_sqlite(sync: Callable[..., object], *arguments: object) -> object:
        try:
            return delayed(sync, *arguments)
        except OSError:
            return _sqlite3.SQLITE_IOERR_FSYNC

    @cache
    def delayed_methods(address: int) -> Methods:
        original = Methods.from_address(address)
        methods = Methods.from_buffer_copy(original)
        methods.sync = Sync(partial(delayed_in_sqlite, original.sync))
        _callbacks.append(methods)
        return methods

    def open_file(vfs, name, file, flags, flags_out) -> int:
        result = true_open(vfs, name, file, flags, flags_out)
        if file[0]:  # the first member of `sqlite3_file` points to its methods
            file[0] = addressof(delayed_methods(file[0]))
        return result

    _sqlite.sqlite3_vfs_find.restype = POINTER(Vfs)
    default = _sqlite.sqlite3_vfs_find(None).contents
    true_open = Vfs.from_buffer_copy(default).open
    default.open = callback = Open(open_file)
    _callbacks.append(callback)
    for name in {"fsync", "fdatasync"}.intersection(dir(os)):
        setattr(os, name, partial(delayed, getattr(os, name)))
