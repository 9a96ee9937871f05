"""A worker's connector through Django's connection of the current thread, which the ORM uses too."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

from django.db import connections, reset_queries, transaction

from roamcast.mss_station.backend.bridge.workers.connectors import Connector
from roamcast.mss_station.backend.bridge.workers.errors import ERROR_SWALLOWED, Reconnect, WrongConnection
from roamcast.mss_station.backend.bridge.workers.guard import require_transaction

_log = logging.getLogger("roamcast.bridge.worker")


class DjangoConnector(Connector):
    """The database with the alias `using`. Raises WrongConnection, and Django's error for an unknown alias."""

    def __init__(self, using: str) -> None:
        self._using = using
        self._raw: Any = None
        self._callbacks: list[Callable[[], object]] = []
        if connections[using].vendor != "postgresql":
            raise WrongConnection(connections[using], "name the bridge's PostgreSQL database with `using`")

    async def open(self) -> Any:
        """Connect, unless the thread has a connection."""
        self.db = connections[self._using]
        if self.db.in_atomic_block or not self.db.settings_dict["AUTOCOMMIT"]:
            raise WrongConnection(self.db, "a worker must commit, so run it outside atomic() and with AUTOCOMMIT")
        self.db.ensure_connection()
        self._raw = self.db.connection
        return self._raw

    async def close(self, has_hung: bool) -> None:
        """End the connection."""
        if self.db.connection is not None:
            self.db.connection.close()
        self.db.close()

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        """Tidy up as Django does before a request, and run an atomic block."""
        reset_queries()
        for other in connections.all(initialized_only=True):
            if other is not self.db:
                other.close_if_unusable_or_obsolete()
        with transaction.atomic(self._using):
            with self.db.cursor() as cursor:
                cursor.execute("SET TRANSACTION ISOLATION LEVEL READ COMMITTED")
            yield
            if self.db.needs_rollback:
                raise Reconnect("Django has marked the transaction for rollback")
            # Django would drop the remaining callbacks after one that raises.
            self._callbacks = [callback for _, callback, *_ in self.db.run_on_commit]
            self.db.run_on_commit = []

    def _execute(self, execute: Callable[..., object], *arguments: object) -> object:
        require_transaction(self._raw)
        return execute(*arguments)

    @asynccontextmanager
    async def scope(self) -> AsyncIterator[Any]:
        """Run a nested atomic block, so that a failed row's `on_commit` callbacks are dropped."""
        with transaction.atomic(self._using), self.db.execute_wrapper(self._execute):
            yield self.db
            if self.db.needs_rollback:  # the block would discard the writes without a word
                raise RuntimeError(f"{ERROR_SWALLOWED}, or called set_rollback")

    def after_commit(self) -> None:
        """Run the `on_commit` callbacks."""
        for callback in self._callbacks:
            try:
                callback()
            except Exception:
                _log.exception("on_commit_failed: the row stays done")
        if self.db.connection is not self._raw:
            raise Reconnect("an on_commit callback has closed the worker's connection")
