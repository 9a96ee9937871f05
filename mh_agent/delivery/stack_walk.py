"""Guess from CPython's frames what an application has not stated.

Outside a `reader` block, a synchronous reader is identified by the frame of its entry point: the main program, a
thread's target or a pool's job. A thread would not do: Python does not record whether it ended with an exception, and a
pool's thread outlives its jobs. docs/reference/messages.md describes the result.
"""

from __future__ import annotations

import functools
import gc
import inspect
import opcode
import signal
import sys
from types import CodeType, FrameType
from typing import Final, NamedTuple

from roamcast.mh_agent.delivery.readers import Outcome, Reader

_LAUNCHERS: Final = frozenset(
    ("threading", "concurrent.futures.thread", "multiprocessing.pool", "roamcast.mh_agent.callbacks")
)
"""Modules that call entry points."""
_ANYIO: Final = "anyio._backends._asyncio"
"""Its class `WorkerThread` calls entry points; the rest runs the event loop."""
_RESUMABLE: Final = inspect.CO_GENERATOR | inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR


class _CallReader(NamedTuple):
    entry_point: FrameType

    def outcome(self) -> Outcome:
        frame = self.entry_point
        if not gc.is_tracked(frame):  # the collector takes a frame over from its thread when the call ends
            return Outcome.RUNNING
        last_instruction = opcode.opname[frame.f_code.co_code[frame.f_lasti]]
        return Outcome.RETURNED if last_instruction.startswith("RETURN_") else Outcome.FAILED


def guess_reader() -> Reader:
    """Return the reader that the calling code belongs to."""
    entry_point = sys._getframe()
    frame = entry_point.f_back
    while frame is not None:
        module, code = frame.f_globals.get("__name__"), frame.f_code
        if module in _LAUNCHERS or (module == _ANYIO and code.co_qualname.startswith("WorkerThread")):
            break
        if not code.co_flags & _RESUMABLE:  # a generator can move to another caller
            entry_point = frame
        frame = frame.f_back
    return _CallReader(entry_point)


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
