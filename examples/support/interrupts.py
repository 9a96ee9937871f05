"""Turn the first SIGINT or SIGTERM into SystemExit, so that a program can end its child processes as it unwinds.

Code that starts processes or waits for threads belongs in a `shielded` block. An exception at an arbitrary point could
leave a child running with no owner, or leave a lock of the module `threading` held.
"""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType

_caught: list[int] = []
"""The numbers of the signals received so far."""

_shields: list[None] = []
"""One entry for each active `shielded` block."""


def catch() -> None:
    """Make the next SIGINT or SIGTERM raise SystemExit in the main thread. Further signals are only recorded."""
    _caught.clear()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, _handle)


def ignore() -> None:
    """Ignore both signals. Call this after cleaning up, so that a late signal does not change the exit code."""
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)


def caught() -> bool:
    """Return whether a signal has arrived."""
    return bool(_caught)


def check() -> None:
    """Raise SystemExit if a signal has arrived. The handler's own exception is lost if it interrupts a destructor."""
    if _caught:
        raise SystemExit(128 + _caught[0])


@contextmanager
def shielded() -> Iterator[None]:
    """Defer signals until the block ends. For the main thread only."""
    _shields.append(None)
    try:
        yield
    finally:
        _shields.pop()
        check()


def _handle(number: int, _frame: FrameType | None) -> None:
    _caught.append(number)
    if len(_caught) == 1 and not _shields:
        check()
