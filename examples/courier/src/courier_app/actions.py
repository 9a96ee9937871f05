"""Send each action of a user exactly once, wherever the app is killed; see docs/applications/exactly-once.md."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress

from courier_app.jobs import JobStore
from roamcast.mh_agent import Error, MessageTooLarge

_log = logging.getLogger(__name__)


class Actions:
    """Saves an action under a new key, and calls `send(key, *values)` until that has returned once."""

    def __init__(self, store: JobStore, send: Callable[..., Awaitable[None]]) -> None:
        self.sending = asyncio.Lock()
        self._store = store
        self._send = send

    async def start(self) -> None:
        """Send what the last run has left. If the agent cannot take it yet, the next action or start tries again."""
        with suppress(Error):
            await self._send_unsent()

    async def perform(self, *values: object) -> None:
        """Save and send an action. If the agent rejects it, it is dropped and the agent's error is raised."""
        async with self.sending:
            await self._send_unsent()  # an earlier call may have been cancelled
            key = self._store.add_unsent(values)
            try:
                await self._send(key, *values)
            except Error, UnicodeError:  # nothing was queued, and the user may try again
                self._store.remove_unsent(key)
                raise
            self._store.remove_unsent(key)

    async def _send_unsent(self) -> None:
        for key, values in self._store.unsent():
            try:
                await self._send(key, *values)
            except (MessageTooLarge, UnicodeError) as error:
                _log.warning("an interrupted action is dropped: %s", error)
            self._store.remove_unsent(key)
