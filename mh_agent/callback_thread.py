"""Run an application's callbacks in a thread of their own, so that they can block and call the agent."""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable
from typing import Final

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
        self._wakeup = threading.Event()
        self._thread = threading.Thread(target=self._run, name=f"roamcast {name} {purpose}", daemon=True)
        self._thread.start()

    def add(self, call: Callable[[], object] | None) -> None:
        """Queue a call. None ends the thread."""
        self._backlog.append(call)
        self._wakeup.set()

    def stop(self) -> None:
        """End the thread after the queued calls."""
        self.add(None)

    def join(self) -> None:
        """Wait for the queued calls after `stop`, unless called by one of them."""
        if threading.current_thread() is not self._thread:
            self._thread.join(JOIN_S)

    def _run(self) -> None:
        while self._wakeup.wait():
            self._wakeup.clear()
            while self._backlog:
                if (call := self._backlog.popleft()) is None:
                    return
                try:
                    call()
                except (Exception, SystemExit):
                    _log.exception("%s: %s failed", self._name, self._purpose)
