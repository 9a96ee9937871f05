"""Interrupt a call at each point at which Python may run a signal handler, as Ctrl-C does."""

from __future__ import annotations

import enum
import gc
import itertools
import signal
import sys
import threading

UNINTERESTING = (__file__, enum.__file__, signal.__file__)
"""Code with many points, and no state that an interrupt could damage."""


def interrupt_everywhere(prepare):
    """Interrupt a new call at each point in turn, and return the number of points.

    `prepare` returns the call, and a function that another thread then runs to show that nothing is left locked.
    """
    for point in itertools.count():
        call, release = prepare()
        place, error = _interrupt_at(point, call)
        releasing = threading.Thread(target=release, daemon=True)
        releasing.start()
        releasing.join(10)
        assert not releasing.is_alive(), f"locked by an interrupt in {place}"
        if place is None:
            assert error is None
            return point
        assert type(error) is KeyboardInterrupt and error.__context__ is None, f"{error!r} in {place}"


def _interrupt_at(point, call):
    place = None

    def interrupt(frame, event, function):
        nonlocal point, place
        if _may_handle_signals(frame, event, function) and (point := point - 1) < 0:
            place = f"{frame.f_code.co_qualname}, line {frame.f_lineno}"
            raise KeyboardInterrupt

    results = []  # they are kept, because Python drops an interrupt that falls into a destructor
    gc.disable()
    try:
        sys.setprofile(interrupt)
        results.append(call())
    except BaseException as error:
        return place, error
    finally:
        sys.setprofile(None)
        gc.enable()
    return place, None


def _may_handle_signals(frame, event, function):
    code = frame.f_code
    if code.co_filename in UNINTERESTING:
        return False
    if code.co_name == "<genexpr>":
        return False  # the profiler also sees an unfinished generator being closed, which runs no code
    if event == "c_return":  # `with lock:` protects its block from the moment that it has the lock
        return function.__name__ != "__enter__" or code.co_name == "__enter__"
    return event in ("call", "return")
