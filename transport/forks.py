"""Keep descriptors from forked children.

A lock or a connection lasts until its last copy is closed, and `fork` copies every descriptor. In a child, the
registered ones are pointed at the null device. They stay open there, because their owners may still close them.
"""

from __future__ import annotations

import contextlib
import os

from roamcast.transport.descriptors import identity_of

_registered: set[CloseOnFork] = set()


class CloseOnFork:
    """Keeps one open descriptor from every child that is forked until `cancel`, as O_CLOEXEC does for `exec`."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._file = _file_of(descriptor)
        _registered.add(self)

    def cancel(self) -> bool:
        """End the registration. Return whether it was in force, which it never is in a child."""
        was_registered = self in _registered
        _registered.discard(self)
        return was_registered

    def drop(self) -> None:
        """Replace the descriptor, unless its number has been given to another file since."""
        if self._file is not None and _file_of(self._descriptor) == self._file:
            null = os.open(os.devnull, os.O_RDWR)
            os.dup2(null, self._descriptor, inheritable=False)
            os.close(null)


def _file_of(descriptor: int) -> object | None:
    try:
        return identity_of(descriptor)
    except OSError, OverflowError:
        return None


def _drop_all() -> None:
    while _registered:
        with contextlib.suppress(OSError):
            _registered.pop().drop()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_drop_all)
