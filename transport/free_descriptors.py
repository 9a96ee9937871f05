"""Make sure of free descriptors before a step that would abort without them, or fail without naming the cause."""

from __future__ import annotations

import errno
import operator
import os
from collections.abc import Callable
from functools import partial
from typing import Final, cast

OUT_OF_FILES: Final = (errno.EMFILE, errno.ENFILE)
SHORTAGE: Final = "Too many open files; close some files or sockets, or raise the limit (ulimit -n)"

_close: Callable[[int], object]
try:
    import ctypes

    # The C library's. `os.close` releases the interpreter's lock, and gevent postpones it for ever in our threads.
    _close = ctypes.pythonapi["close"]
except ImportError, AttributeError:  # as on Windows, whose sockets are not descriptors
    _close = os.close


def explain(error: Exception) -> str:
    """Return the text of an error, with the remedy if its cause is a shortage of descriptors."""
    return SHORTAGE if getattr(error, "errno", None) in OUT_OF_FILES else str(error)


def require_free(count: int) -> None:
    """Raise OSError unless the process can open `count` more descriptors now."""
    for descriptor in _reserve(count):
        _close(descriptor)


def call_with_free[T](count: int, call: Callable[[], T]) -> T:
    """Return the result of `call`, which starts with `count` free descriptors. Raises OSError if there are fewer.

    `call` must be compiled code that keeps the interpreter's lock. No bytecode runs between the release of the
    descriptors and its end, so another Python thread can only finish the one system call that it has begun. `count`
    must allow for those calls, and for threads outside Python.
    """
    steps: list[Callable[[], object]] = [*(partial(_close, descriptor) for descriptor in _reserve(count)), call]
    return cast(T, list(map(operator.call, steps))[-1])


def _reserve(count: int) -> list[int]:
    reserved: list[int] = []
    try:
        while len(reserved) < count:
            reserved.append(os.open(os.devnull, os.O_RDONLY | getattr(os, "O_BINARY", 0)))
    except OSError as error:
        if error.errno in OUT_OF_FILES:  # a sandbox without the null device must not keep the caller from trying
            for descriptor in reserved:
                _close(descriptor)
            raise OSError(error.errno, error.strerror) from None
    return reserved
