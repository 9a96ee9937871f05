"""Run `on_status` in a thread of its own, so that it can block and call the agent without stopping the link."""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable
from typing import Any, Final

from roamcast.mh_agent.status import Status

REPORTED_KEYS: Final = ("state", "station", "waiting", "problem", "epoch", "incarnation")
BACKLOG_MAX: Final = 1_000
"""Changes that wait for a slow callback; beyond this the oldest are skipped."""
JOIN_S: Final = 5.0
"""The callback may itself be waiting for the thread that closes the agent."""
_log = logging.getLogger("roamcast.mh_agent.agent")


class StatusCallback:
    """A thread that calls `callback` with each changed status, one at a time and in order."""

    def __init__(self, name: str, callback: Callable[[Status], object]) -> None:
        self._name = name
        self._callback = callback
        self._last: list[Any] = []
        self._backlog: deque[Status | None] = deque(maxlen=BACKLOG_MAX)
        self._wakeup = threading.Event()
        self._thread = threading.Thread(target=self._run, name=f"roamcast {name} on_status", daemon=True)
        self._thread.start()

    def offer(self, status: Status) -> None:
        """Queue a call if `status` differs from the last one."""
        values = [status.get(key) for key in REPORTED_KEYS]
        if values != self._last:
            self._last = values
            self._backlog.append(status)
            self._wakeup.set()

    def stop(self) -> None:
        """End the thread after the queued calls."""
        self._backlog.append(None)
        self._wakeup.set()

    def join(self) -> None:
        """Wait for the queued calls after `stop`, unless called by the callback."""
        if threading.current_thread() is not self._thread:
            self._thread.join(JOIN_S)

    def _run(self) -> None:
        while self._wakeup.wait():
            self._wakeup.clear()
            while self._backlog:
                status = self._backlog.popleft()
                if status is None:
                    return
                try:
                    self._callback(status)
                except (Exception, SystemExit):
                    _log.exception("%s: on_status failed", self._name)
