"""The interface for a worker's connections and transactions, and its implementations that need no framework."""

from __future__ import annotations

import inspect
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, AbstractContextManager, asynccontextmanager, nullcontext
from typing import Any

import psycopg

from roamcast.mss_station.backend.bridge.database import Database
from roamcast.mss_station.backend.bridge.workers import errors
from roamcast.mss_station.backend.bridge.workers.drivers import is_a
from roamcast.mss_station.backend.bridge.workers.guard import guard_psycopg


class Connector(ABC):
    """The source of a worker's connections and transactions. It has one connection at a time."""

    is_async = False
    db: Any

    @abstractmethod
    async def open(self) -> Any:
        """Connect, install the guard of `guard.py` if the driver allows it, and return the driver's connection."""

    @abstractmethod
    async def close(self, has_hung: bool) -> None:
        """End the connection. It listens, so it must not go back into a pool."""

    @abstractmethod
    def transaction(self) -> AbstractAsyncContextManager[object]:
        """Return a block that is one READ COMMITTED transaction."""

    def scope(self) -> AbstractAsyncContextManager[Any]:
        """Return a block for one row, inside its savepoint, that yields the handler's first argument."""
        return nullcontext(self.db)

    async def flush(self, db: Any) -> None:  # noqa: B027
        """Write the changes that the handler's argument has buffered, such as the objects of an ORM session."""

    def after_commit(self) -> None:  # noqa: B027
        """Run what the handler has left for after the commit."""

    def explain(self, error: BaseException) -> str:
        """Return an error as one line that may be logged and stored."""
        return errors.explain(error)


@asynccontextmanager
async def blocking(block: AbstractContextManager[Any]) -> AsyncIterator[Any]:
    """Use a plain block in `async with`."""
    with block as value:
        yield value


class PsycopgConnector(Connector):
    """A blocking connection of psycopg, to a URL."""

    def __init__(self, database: Database) -> None:
        self._database = database

    async def open(self) -> Any:
        """Connect to the first writable server."""
        self.db = self._database.connect("worker")
        self.db.isolation_level = psycopg.IsolationLevel.READ_COMMITTED
        self.db.prepare_threshold = None  # a pooler may change the session
        self.db.autocommit = False
        guard_psycopg(self.db)
        return self.db

    async def close(self, has_hung: bool) -> None:
        """End the connection."""
        self.db.close()

    def transaction(self) -> AbstractAsyncContextManager[object]:
        """Return psycopg's block, within which it refuses `commit` and `rollback`."""
        return blocking(self.db.transaction())

    def explain(self, error: BaseException) -> str:
        """Return an error without the URL's password."""
        return self._database.explain(error)


class AsyncConnector(Connector):
    """An asynchronous connection of psycopg to a URL, or what a function of the application opens."""

    is_async = True

    def __init__(self, source: Database | Callable[[], Awaitable[Any]]) -> None:
        self._source = source

    async def open(self) -> Any:
        """Connect. Raises WrongConnection."""
        if isinstance(self._source, Database):
            self.db = await psycopg.AsyncConnection.connect(prepare_threshold=None, **self._source.parameters("worker"))
        else:
            opening = self._source()
            self.db = await opening if inspect.isawaitable(opening) else opening
        if isinstance(self.db, psycopg.AsyncConnection):
            await self.db.commit()  # the function may have set the session up
            await self.db.set_autocommit(False)
            await self.db.set_isolation_level(psycopg.IsolationLevel.READ_COMMITTED)
            guard_psycopg(self.db)
        elif not is_a(self.db, "asyncpg", "Connection"):
            raise errors.WrongConnection(self.db, "open a connection of asyncpg, or an AsyncConnection of psycopg")
        return self.db

    async def close(self, has_hung: bool) -> None:
        """End the connection."""
        await self.db.close()

    def transaction(self) -> AbstractAsyncContextManager[object]:
        """Return the driver's block, within which the handler's own blocks become savepoints."""
        options = {} if isinstance(self.db, psycopg.AsyncConnection) else {"isolation": "read_committed"}
        block: AbstractAsyncContextManager[object] = self.db.transaction(**options)
        return block

    def explain(self, error: BaseException) -> str:
        """Return an error without the URL's password."""
        return self._source.explain(error) if isinstance(self._source, Database) else errors.explain(error)
