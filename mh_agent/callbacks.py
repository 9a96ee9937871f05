"""Decide when `on_status` and the callbacks of receipts are called. Both classes are guarded by the agent's lock."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Final

from roamcast.mh_agent.callback_thread import CallbackThread
from roamcast.mh_agent.receipt import Receipt, ReceiptCallback
from roamcast.mh_agent.status import Status

REPORTED_KEYS: Final = ("state", "station", "waiting", "problem", "key_refused", "epoch", "incarnation")
BACKLOG_MAX: Final = 1_000
"""Changes that wait for a slow `on_status`; beyond this the oldest are skipped."""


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
