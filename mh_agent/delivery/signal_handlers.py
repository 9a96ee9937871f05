"""Find out whether code runs in a signal handler. Python offers no way to ask, so this searches the stack."""

from __future__ import annotations

import functools
import signal
import sys
from types import CodeType, FrameType


def in_signal_handler() -> bool:
    """Return whether the caller runs in a signal handler, which may have interrupted the handling of an event."""
    codes = {_code_of(signal.getsignal(number)) for number in signal.valid_signals()}
    frame: FrameType | None = sys._getframe()
    while frame is not None and frame.f_code not in codes:
        frame = frame.f_back
    return frame is not None


def _code_of(handler: object) -> CodeType | None:
    """Return the code that a function, a method, a `functools.partial` or a callable object runs."""
    if isinstance(handler, functools.partial):
        return _code_of(handler.func)
    if callable(handler) and not hasattr(handler, "__code__"):
        handler = handler.__call__
    return getattr(handler, "__code__", None)
