"""The event loop of a station's single thread: a poller, a clock, readers and timers. It knows no protocol."""

from __future__ import annotations

import socket
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

import zmq

from roamcast.middleware.model.settings import MS, SECOND
from roamcast.mss_station.system.clock import Clock

TIMER_INTERVAL: Final = SECOND

Pollable = zmq.Socket[bytes] | int
"""A ZeroMQ socket or a file descriptor."""

Callback = Callable[[], object]

Deadline = Callable[[], int | None]
"""A function that returns when the loop must wake up next, in monotonic microseconds; None for no deadline."""


class Wakeup:
    """A file descriptor that another thread or a signal handler can make readable, to interrupt a poll."""

    def __init__(self) -> None:
        self._read, self._write = socket.socketpair()
        self._read.setblocking(False)
        self._write.setblocking(False)
        self.descriptor = self._read.fileno()

    def set(self) -> None:
        """Make the descriptor readable. Safe at any time, even after `close`."""
        with suppress(OSError):  # a wakeup is pending already, or the socket is closed
            self._write.send(b"x")

    def clear(self) -> None:
        """Consume pending wakeups. Call this only when the descriptor is readable."""
        self._read.recv(1_024)

    def close(self) -> None:
        """Close the descriptors."""
        self._read.close()
        self._write.close()


class EventLoop:
    """A poll loop with callbacks. One iteration (`run_once`) runs them in this order:

    1. the `before_poll` callbacks;
    2. the poll, until a source is ready or the earliest deadline has passed;
    3. the readers of the ready sources;
    4. the `after_poll` callbacks;
    5. the `every_second` timers, if they are due.

    Within each step, callbacks run in the order of their registration. Only `stop`, `wake` and `run_timers_soon`
    may be called from another thread or a signal handler.
    """

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self._poller = zmq.Poller()
        self._handlers: dict[Pollable, Callable[[int], object]] = {}
        self._read_last: set[Pollable] = set()
        self._before_poll: list[Callback] = []
        self._after_poll: list[Callback] = []
        self._deadlines: list[Deadline] = []
        self._timers: list[Callback] = []
        self._timers_at = 0
        self._stopping = False
        self._error: Exception | None = None
        self._wakeup = Wakeup()
        self.add_reader(self._wakeup.descriptor, self._wakeup.clear)

    # ---- registration ----

    def add_reader(self, source: Pollable, read: Callback, *, last: bool = False) -> None:
        """Call `read` whenever `source` is readable; with `last`, after all other readers, even those added later."""
        self.watch(source, zmq.POLLIN, lambda _events: read())
        if last:
            self._read_last.add(source)

    def watch(self, source: Pollable, events: int, handle: Callable[[int], object]) -> None:
        """Poll `source` for the `zmq.POLL*` flags in `events`, and call `handle` with those that occur.

        A second call for the same source replaces the first.
        """
        self._handlers[source] = handle
        self._poller.register(source, events)

    def remove(self, source: Pollable) -> None:
        """Stop polling `source`. Call this before closing it."""
        del self._handlers[source]
        self._read_last.discard(source)
        self._poller.unregister(source)

    def before_poll(self, callback: Callback) -> None:
        """Call `callback` before every poll, and once more before the loop ends. Use it to flush output."""
        self._before_poll.append(callback)

    def after_poll(self, callback: Callback) -> None:
        """Call `callback` after the readers of every poll. Use it to serve a queue; an idle call must be cheap."""
        self._after_poll.append(callback)

    def add_deadline(self, deadline: Deadline) -> None:
        """Ask `deadline` before every poll, and end the poll within a millisecond of the time that it returns."""
        self._deadlines.append(deadline)

    def every_second(self, callback: Callback) -> None:
        """Call `callback` in the first iteration, then about once a second. All timers share one wakeup."""
        self._timers.append(callback)

    # ---- running ----

    def run_once(self) -> bool:
        """Run one iteration. Return False, without polling, once `stop` has been called.

        Raises:
            Exception: the error passed to `fail`, or any error of a callback.
        """
        for callback in self._before_poll:
            callback()
        if self._error is not None:
            raise self._error
        if self._stopping:
            return False
        for source, events in self._poll():
            if (handle := self._handlers.get(source)) is not None:  # an earlier reader may have removed the source
                handle(events)
        for callback in self._after_poll:
            callback()
        now = self.clock.now()
        if now >= self._timers_at:
            self._timers_at = now + TIMER_INTERVAL
            for timer in self._timers:
                timer()
        return True

    def _poll(self) -> list[tuple[Any, int]]:
        """Wait for input or the earliest deadline. Return the ready sources in reading order."""
        until = self._timers_at
        for deadline in self._deadlines:
            if (due := deadline()) is not None and due < until:
                until = due
        # The poller's resolution is one millisecond. Sleeping for the remainder would leave input unread.
        ready = self._poller.poll(max(0, (until - self.clock.now() + MS - 1) // MS))
        if len(ready) > 1:
            ready.sort(key=lambda entry: entry[0] in self._read_last)
        return ready

    def wake(self) -> None:
        """Make the current or next poll return at once."""
        self._wakeup.set()

    def run_timers_soon(self) -> None:
        """Run the timers in the next iteration, without waiting for their interval."""
        self._timers_at = 0
        self.wake()

    def stop(self) -> None:
        """Make the next `run_once` return False."""
        self._stopping = True
        self.wake()

    @property
    def is_stopping(self) -> bool:
        """Whether `stop` has been called."""
        return self._stopping

    def fail(self, error: Exception) -> None:
        """Make the next `run_once` raise `error`. The caller's current work is finished first."""
        self._error = error

    def close(self) -> None:
        """Release the loop's own descriptors. The owners of the sources close those."""
        self._wakeup.close()
