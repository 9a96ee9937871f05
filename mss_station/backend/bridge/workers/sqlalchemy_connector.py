"""A worker's connectors through an engine of SQLAlchemy.

Each row gets a new session, whose transactions are savepoints. So no row sees objects that another has loaded, and a
handler may call `commit` as it would in a request.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, Final

from sqlalchemy import Connection, Engine, event
from sqlalchemy.orm import sessionmaker

from roamcast.mss_station.backend.bridge.workers.connectors import Connector
from roamcast.mss_station.backend.bridge.workers.errors import WrongConnection
from roamcast.mss_station.backend.bridge.workers.guard import require_transaction

BEGIN: Final = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED"
"""SQLAlchemy begins with the first statement that passes through it, and the worker's own statements do not."""


def _engine_and_sessions(source: Any, engines: type, makers: type) -> tuple[Any, Any]:
    sessions: Any = source if isinstance(source, makers) else makers(source)
    engine: Any = sessions.kw.get("bind")
    if not issubclass(type(engine), engines) or sessions.kw.get("binds") or engine.dialect.name != "postgresql":
        raise WrongConnection(
            source,
            f"pass an {engines.__name__} for PostgreSQL, or its {makers.__name__} without `binds`; "
            "SQLAlchemyWorker takes the synchronous kinds, and AsyncWorker the asynchronous ones",
        )
    return engine, sessions


def _guard(connection: Connection) -> Any:
    """Guard the statements that pass through SQLAlchemy, and return the driver's connection."""
    raw = connection.connection.driver_connection
    event.listen(connection, "before_cursor_execute", lambda *_: require_transaction(raw))
    return raw


class SQLAlchemyConnector(Connector):
    """An `Engine` or a `sessionmaker`. Raises WrongConnection."""

    def __init__(self, source: object) -> None:
        self._engine, self._sessions = _engine_and_sessions(source, Engine, sessionmaker)

    async def open(self) -> Any:
        """Take a connection from the pool. The engine's own level may be AUTOCOMMIT."""
        self.db = self._engine.connect().execution_options(isolation_level="READ COMMITTED")
        return _guard(self.db)

    async def close(self, has_hung: bool) -> None:
        """End the connection, and after a hang the pool's others, which lead to the same server."""
        self.db.invalidate()
        self.db.close()
        if has_hung:
            self._engine.dispose()

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        """Run a transaction of the connection."""
        with self.db.begin():
            self.db.exec_driver_sql(BEGIN)
            yield

    @asynccontextmanager
    async def scope(self) -> AsyncIterator[Any]:
        """Yield a session, and flush it."""
        with self._sessions(bind=self.db, join_transaction_mode="create_savepoint") as session:
            yield session
            session.commit()

    async def flush(self, db: Any) -> None:
        """Write the session's pending objects."""
        db.flush()


class AsyncSQLAlchemyConnector(Connector):
    """An `AsyncEngine` or an `async_sessionmaker`. Raises WrongConnection."""

    is_async = True

    def __init__(self, source: object) -> None:
        from sqlalchemy.ext.asyncio import AsyncEngine, async_sessionmaker  # needs greenlet

        self._engine, self._sessions = _engine_and_sessions(source, AsyncEngine, async_sessionmaker)

    async def open(self) -> Any:
        """Take a connection from the pool. The engine's own level may be AUTOCOMMIT."""
        self.db = await self._engine.connect()
        await self.db.execution_options(isolation_level="READ COMMITTED")
        return await self.db.run_sync(_guard)

    async def close(self, has_hung: bool) -> None:
        """End the connection, and after a hang let go of the pool's others, which asyncpg would wait for."""
        await self.db.invalidate()
        await self.db.close()
        if has_hung:
            await self._engine.dispose(close=False)

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        """Run a transaction of the connection."""
        async with self.db.begin():
            await self.db.exec_driver_sql(BEGIN)
            yield

    @asynccontextmanager
    async def scope(self) -> AsyncIterator[Any]:
        """Yield a session, and flush it."""
        async with self._sessions(bind=self.db, join_transaction_mode="create_savepoint") as session:
            yield session
            await session.commit()

    async def flush(self, db: Any) -> None:
        """Write the session's pending objects."""
        await db.flush()
