"""The workers for Python: one loop, on the connection of psycopg, Django, SQLAlchemy or an asynchronous driver.

If a handler is `async` in a synchronous worker, or the reverse, each row fails, unless the constructor has raised
TypeError.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

import psycopg

from roamcast.mss_station.backend.bridge.database import DEFAULT_SCHEMA, Database
from roamcast.mss_station.backend.bridge.workers.connectors import AsyncConnector, Connector, PsycopgConnector
from roamcast.mss_station.backend.bridge.workers.drivers import is_a, run_blocking
from roamcast.mss_station.backend.bridge.workers.errors import WrongConnection
from roamcast.mss_station.backend.bridge.workers.loop import Loop
from roamcast.mss_station.backend.bridge.workers.row import InboxRow, OutcomeRow
from roamcast.mss_station.backend.bridge.workers.sending import send, send_async

__all__ = ["AsyncWorker", "DjangoWorker", "InboxRow", "OutcomeRow", "SQLAlchemyWorker", "Worker", "send", "send_async"]


class Worker:
    """A loop that claims inbox rows and passes each to a handler. Run any number, in any processes.

    The handler's writes on the connection that it is given commit together with the claim. If it raises, they are
    rolled back, and the row is tried again later, before its sender's other rows. Writes on any other connection, such
    as an ORM's, are then repeated.

    Args:
        url: The database, as for the bridge.
        handler: Called with the connection and one row. It cannot be `async`, and must not commit. With None, the
            worker handles only outcomes.
        on_outcome: Called in the same way with each outbox row that was sent with `confirm`, once it has its outcome.
            A worker without it leaves the outcomes to others.
        schema: The bridge's `--schema`.
        batch: An upper limit on the rows in one transaction. It has no effect, because each row has its own.
        attempts_max: The number of failures after which a row is set aside.
        fair: Take senders in turn, so that one sender's backlog does not delay the others. Each sender's order holds,
            but not the causal order between senders. By default, the oldest row comes first.

    Raises:
        UsageError: `url` or `schema` is invalid.
        TypeError: `handler` is `async`.
        ValueError: `batch` is not from 1 to 10,000.
    """

    def __init__(
        self,
        url: str,
        handler: Callable[[psycopg.Connection[Any], InboxRow], object] | None,
        *,
        on_outcome: Callable[[psycopg.Connection[Any], OutcomeRow], object] | None = None,
        schema: str = DEFAULT_SCHEMA,
        batch: int = 10,
        attempts_max: int = 8,
        fair: bool = False,
    ) -> None:
        if not isinstance(url, str):
            raise WrongConnection(url, "pass a URL, or use DjangoWorker, SQLAlchemyWorker or AsyncWorker")
        connector = PsycopgConnector(Database(url, schema))
        self._claim_loop = Loop(connector, handler, on_outcome, schema, batch, attempts_max, fair, timeout=None)

    def stop(self) -> None:
        """Make `run` return after the current transaction. Safe in any thread, and in a signal handler."""
        self._claim_loop.is_stopping = True

    def run(self) -> None:
        """Handle rows until `stop`. While the database or a current schema is missing, log that and keep trying."""
        run_blocking(self._claim_loop.run())


class DjangoWorker(Worker):
    """A `Worker` whose transaction is Django's, so that it includes the ORM's writes.

    Only the database `using` is in the transaction, so writes to other aliases or from other threads can be repeated.
    `atomic(durable=True)` and `set_rollback(True)` fail the row. `CONN_MAX_AGE` applies only to the other aliases, and
    a handler must not call `close_old_connections`.

    `on_commit` callbacks run after the commit, unless the row has failed. One that raises is logged as
    `on_commit_failed`, and the others still run. A worker that dies just after the commit loses them.

    The worker runs on either driver. However, the `backend` extra installs psycopg 3, which Django then prefers to
    psycopg2.

    Args:
        handler: Called inside `atomic()`, with Django's connection and one row.
        using: The alias of the bridge's database in `DATABASES`.
        timeout: Seconds to wait for a claim or a commit before connecting again. It does not limit the handler.

    Raises:
        TypeError: That database is not PostgreSQL, or `handler` is `async`.
    """

    def __init__(
        self,
        handler: Callable[[Any, InboxRow], object] | None,
        *,
        on_outcome: Callable[[Any, OutcomeRow], object] | None = None,
        using: str = "default",
        schema: str = DEFAULT_SCHEMA,
        batch: int = 10,
        attempts_max: int = 8,
        fair: bool = False,
        timeout: float = 30,
    ) -> None:
        from roamcast.mss_station.backend.bridge.workers.django_connector import DjangoConnector

        self._claim_loop = Loop(DjangoConnector(using), handler, on_outcome, schema, batch, attempts_max, fair, timeout)


class SQLAlchemyWorker(Worker):
    """A `Worker` whose transaction includes the writes of a SQLAlchemy session.

    Each row gets a new session, whose transactions are savepoints. A handler may call `session.commit()`, and those
    writes are still undone if it raises later. The `after_commit` event therefore comes before the real commit.
    `session.rollback()` discards the writes and replies since the last `commit()`, and does not fail the row.

    Args:
        engine: An `Engine` with psycopg or psycopg2. To use your own session class or options, pass a `sessionmaker`
            that is bound to one.
        handler: Called with a new `Session` and one row. The session is flushed afterwards.
        timeout: Seconds to wait for a claim or a commit before connecting again. It does not limit the handler.

    Raises:
        TypeError: `engine` is of another kind, or `handler` is `async`.
    """

    def __init__(
        self,
        engine: Any,
        handler: Callable[[Any, InboxRow], object] | None,
        *,
        on_outcome: Callable[[Any, OutcomeRow], object] | None = None,
        schema: str = DEFAULT_SCHEMA,
        batch: int = 10,
        attempts_max: int = 8,
        fair: bool = False,
        timeout: float = 30,
    ) -> None:
        from roamcast.mss_station.backend.bridge.workers.sqlalchemy_connector import SQLAlchemyConnector

        self._claim_loop = Loop(
            SQLAlchemyConnector(engine), handler, on_outcome, schema, batch, attempts_max, fair, timeout
        )


class AsyncWorker:
    """A worker for asyncio, with the options of `Worker`. It handles one row at a time, so run several tasks for more.

    Args:
        database: A URL, for psycopg; a function that opens a connection of asyncpg or psycopg; or an `AsyncEngine` or
            `async_sessionmaker` of SQLAlchemy.
        handler: Awaited with the connection and one row. With SQLAlchemy, it gets a new `AsyncSession`, which
            behaves as the session of `SQLAlchemyWorker` does.
        timeout: Seconds to wait for a claim or a commit before connecting again. It does not limit the handler.

    Raises:
        TypeError: `database` is of another kind.
    """

    def __init__(
        self,
        database: Any,
        handler: Callable[[Any, InboxRow], Awaitable[object]] | None,
        *,
        on_outcome: Callable[[Any, OutcomeRow], Awaitable[object]] | None = None,
        schema: str = DEFAULT_SCHEMA,
        batch: int = 10,
        attempts_max: int = 8,
        fair: bool = False,
        timeout: float = 30,
    ) -> None:
        connector: Connector
        if isinstance(database, str):
            connector = AsyncConnector(Database(database, schema))
        elif is_a(database, "sqlalchemy.ext.asyncio", "AsyncEngine", "async_sessionmaker"):
            from roamcast.mss_station.backend.bridge.workers.sqlalchemy_connector import AsyncSQLAlchemyConnector

            connector = AsyncSQLAlchemyConnector(database)
        elif callable(database):
            connector = AsyncConnector(database)
        else:
            raise WrongConnection(database, "pass a URL, an AsyncEngine, or a function that opens a connection")
        self._claim_loop = Loop(connector, handler, on_outcome, schema, batch, attempts_max, fair, timeout)

    def stop(self) -> None:
        """Make `run` return after the current transaction. Safe in any thread, and in a signal handler."""
        self._claim_loop.is_stopping = True

    async def run(self) -> None:
        """Handle rows until `stop`, as `Worker.run` does.

        To end it, call `stop` and await its task. Cancelling it rolls the current transaction back, even if the handler
        catches the cancellation, and the next worker takes that for a death. Any other `CancelledError` from a handler
        fails its row.
        """
        await self._claim_loop.run_cancellable()
