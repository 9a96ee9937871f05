"""A condition variable whose wait a signal handler may end with an exception, as Ctrl-C does."""

from __future__ import annotations

import threading
from collections.abc import Callable


class InterruptibleCondition(threading.Condition):
    """A condition whose `wait` always ends with the lock held.

    `Condition.wait` releases the lock just before the `try` that takes it back. If an interrupt falls in between, the
    caller's `with` releases the lock a second time, and a RuntimeError replaces the KeyboardInterrupt.

    Take the lock itself, and never the condition: an interrupt in `Condition.__enter__` leaves it locked.
    """

    def __init__(self, lock: threading.RLock) -> None:
        super().__init__(lock)
        self._depth: Callable[[], int] = lock._recursion_count  # type: ignore[attr-defined]

    def wait(self, timeout: float | None = None) -> bool:
        """Wait until notified, or for `timeout` seconds. Return False after a timeout."""
        depth = self._depth()
        try:
            return super().wait(timeout)
        except BaseException:
            for _ in range(depth - self._depth()):
                self.acquire()
            raise
