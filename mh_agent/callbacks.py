"""Call `on_status` and the callbacks of receipts in threads of their own, so that they can block and call the agent.

The agent's lock guards the methods that decide which calls are due.
"""

from __future__ import annotations

import functools
import logging
import threading
from collections import deque
from collections.abc import Callable
from queue import SimpleQueue
from typing import Final

from roamcast.mh_agent.receipt import Receipt, ReceiptCallback
from roamcast.mh_agent.status import Status

REPORTED_KEYS: Final = (
    "state",
    "station",
    "waiting",
    "problem",
    "key_refused",
    "lapsed",
    "sign_in_required",
    "epoch",
    "incarnation",
)
BACKLOG_MAX: Final = 1_000
"""Changes that wait for a slow `on_status`; beyond this the oldest are skipped."""
JOIN_S: Final = 5.0
"""A callback may itself be waiting for the thread that closes the agent."""
_log = logging.getLogger("roamcast.mh_agent.agent")


class CallbackThread:
    """A thread that makes calls one at a time and in order, and logs their exceptions.

    Args:
        name: the host's name.
        purpose: the callbacks' name in the log.
        backlog_max: beyond this many waiting calls the oldest are skipped; None for no limit.
    """

    def __init__(self, name: str, purpose: str, backlog_max: int | None = None) -> None:
        self._name = name
        self._purpose = purpose
        self._backlog: deque[Callable[[], object] | None] = deque(maxlen=backlog_max)
        self._wakeups: SimpleQueue[None] = SimpleQueue()  # an interrupt in `Event.set` would leave the event locked
        self._thread = threading.Thread(target=self._run, name=f"roamcast {name} {purpose}", daemon=True)
        self._thread.start()

    def add(self, call: Callable[[], object] | None) -> None:
        """Queue a call. None ends the thread."""
        self._backlog.append(call)
        if self._wakeups.empty():
            self._wakeups.put(None)

    def stop(self) -> None:
        """End the thread after the queued calls."""
        self.add(None)

    def join(self) -> None:
        """Wait for the queued calls after `stop`, unless called by one of them."""
        if threading.current_thread() is not self._thread:
            self._thread.join(JOIN_S)

    def _run(self) -> None:
        while True:
            self._wakeups.get()
            while self._backlog:
                if (call := self._backlog.popleft()) is None:
                    return
                try:
                    call()
                except Exception, SystemExit:
                    _log.exception("%s: %s failed", self._name, self._purpose)


class StatusCallback(CallbackThread):
    """A thread that calls `callback` with each changed status."""

    def __init__(self, name: str, callback: Callable[[Status], object]) -> None:
        super().__init__(name, "on_status", BACKLOG_MAX)
        self._callback = callback
        self._last: list[object] = []

    def offer(self, status: Status) -> None:
        """Queue a call if `status` differs from the last one."""
        values = [status.get(key) for key in REPORTED_KEYS]
        if values != self._last:
            self._last = values
            self.add(functools.partial(self._callback, status))


class ReceiptCallbacks(CallbackThread):
    """A thread that calls the callbacks of receipts. It keeps those receipts alive until then."""

    def __init__(self, name: str) -> None:
        super().__init__(name, "a receipt's callback")
        self._waiting: dict[Receipt, list[ReceiptCallback]] = {}

    def watch(self, receipt: Receipt, callback: ReceiptCallback) -> None:
        """Call `callback` once the receipt is `done`."""
        self._waiting.setdefault(receipt, []).append(callback)

    def done(self, receipt: Receipt) -> None:
        """Queue the calls for this receipt."""
        for callback in self._waiting.pop(receipt, ()):
            self.add(functools.partial(callback, receipt))

    def give_up(self) -> None:
        """Queue all remaining calls, because no answer can come any more."""
        for receipt in list(self._waiting):
            self.done(receipt)
