"""Insert an outbox row through the caller's own connection or session, and so in its transaction."""

from __future__ import annotations

import inspect
import json
from collections.abc import Coroutine, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from datetime import timedelta
from typing import Any, Final

import psycopg
from psycopg.rows import tuple_row

from roamcast.mss_station.backend.bridge.database import DEFAULT_SCHEMA, qualified
from roamcast.mss_station.backend.bridge.workers.drivers import driver_of, is_a, numbered, run_blocking
from roamcast.mss_station.backend.bridge.workers.errors import WrongConnection
from roamcast.mss_station.backend.bridge.workers.guard import require_transaction

INSERT: Final = (
    "INSERT INTO roamcast.outbox (recipient, topic, body, in_reply_to, headers, retain, ttl) "
    "VALUES (%s, %s, %s, %s, CAST(CAST(%s AS text) AS jsonb), %s, %s) RETURNING id"
)
Sending = Coroutine[Any, Any, int]

schemas: Final[dict[int, str]] = {}
"""The schema of each running worker, by the `id` of its driver's connection."""
_started: Final[ContextVar[list[Sending] | None]] = ContextVar("roamcast_sendings", default=None)


def send(
    db: Any,
    body: bytes | str,
    *,
    to: str | None = None,
    topic: str | None = None,
    in_reply_to: str | None = None,
    headers: Mapping[str, str] | None = None,
    retain: bool = False,
    ttl: float | None = None,
    schema: str | None = None,
) -> int:
    """Insert an outbox row in the connection's transaction. The bridge sends it after the commit.

    Args:
        db: A connection of psycopg, psycopg2 or Django, or a `Connection` or `Session` of SQLAlchemy.
        body: Bytes, or text to send as UTF-8.
        to: The recipient's name, or `"*"` for every host.
        topic: The topic to publish on, in place of `to`.
        in_reply_to: The `key` of an inbox row. Its sender is the default recipient.
        headers: Names and their values.
        retain: Keep the message as the topic's retained message.
        ttl: Seconds from now, after which the message is not delivered.
        schema: The bridge's `--schema`. By default that of the worker that owns `db`, or else `roamcast`.

    Returns:
        The row's id. An invalid message raises nothing here: its row becomes `refused`.

    Raises:
        TypeError: `db` is of another kind. An asynchronous one needs `send_async`.
    """
    values = _values(body, to, topic, in_reply_to, headers, retain, ttl)
    if isinstance(db, psycopg.Connection) or is_a(db, "psycopg2.extensions", "connection"):
        return run_blocking(_through_driver(db, values, schema))
    if _is_async(db):
        raise WrongConnection(db, "it is asynchronous, so write `await send_async(db, ...)`")
    if is_a(db, "sqlalchemy.orm", "Session", "scoped_session") or is_a(db, "sqlalchemy", "Connection"):
        return _through_sqlalchemy(db, values, schema)
    if is_a(db, "django.utils.connection", "ConnectionProxy") or is_a(
        db, "django.db.backends.base.base", "BaseDatabaseWrapper"
    ):
        if db.vendor != "postgresql":
            raise WrongConnection(db, "pass the connection to the bridge's PostgreSQL database")
        with db.cursor() as cursor:
            cursor.execute(_insert(db.connection, schema), values)
            return int(cursor.fetchone()[0])
    if callable(getattr(db, "cursor", None)) and hasattr(db, "execute"):  # a wrapper around psycopg's connection
        [(added,)] = db.cursor(row_factory=tuple_row).execute(_insert(db, schema), values)
        return int(added)
    raise WrongConnection(
        db, "pass a connection of psycopg, psycopg2 or Django, or a Connection or Session of SQLAlchemy"
    )


def send_async(
    db: Any,
    body: bytes | str,
    *,
    to: str | None = None,
    topic: str | None = None,
    in_reply_to: str | None = None,
    headers: Mapping[str, str] | None = None,
    retain: bool = False,
    ttl: float | None = None,
    schema: str | None = None,
) -> Coroutine[Any, Any, int]:
    """Do as `send` does, with `await`. A handler that returns without awaiting the result fails its row.

    `db` is an `AsyncConnection` of psycopg, a connection of asyncpg, or an `AsyncConnection` or `AsyncSession` of
    SQLAlchemy. Anything else raises TypeError.
    """
    if not _is_async(db):
        raise WrongConnection(
            db,
            "pass an asynchronous connection of psycopg, asyncpg or SQLAlchemy, or an AsyncSession; "
            "with a synchronous one, call `send`",
        )
    sending = _send_async(db, _values(body, to, topic, in_reply_to, headers, retain, ttl), schema)
    if (started := _started.get()) is not None:
        started.append(sending)
    return sending


@contextmanager
def requiring_await() -> Iterator[None]:
    """Raise RuntimeError after a handler that has not awaited a call of `send_async`."""
    started: list[Sending] = []
    token = _started.set(started)
    try:
        yield
    finally:
        _started.reset(token)
        unfinished = [each for each in started if inspect.getcoroutinestate(each) != inspect.CORO_CLOSED]
        for sending in unfinished:
            if inspect.getcoroutinestate(sending) == inspect.CORO_CREATED:
                sending.close()
    if unfinished:
        raise RuntimeError("the handler returned before its message was inserted; write `await send_async(...)`")


def _values(
    body: bytes | str,
    to: str | None,
    topic: str | None,
    in_reply_to: str | None,
    headers: Mapping[str, str] | None,
    retain: bool,
    ttl: float | None,
) -> list[object]:
    data = body.encode() if isinstance(body, str) else body
    lifetime = None if ttl is None else timedelta(seconds=ttl)
    return [to, topic, data, in_reply_to, json.dumps(dict(headers)) if headers else None, retain, lifetime]


def _insert(raw: object, schema: str | None) -> str:
    require_transaction(raw)
    return qualified(INSERT, schemas.get(id(raw), DEFAULT_SCHEMA) if schema is None else schema)


def _is_async(db: object) -> bool:
    return (
        isinstance(db, psycopg.AsyncConnection)
        or is_a(db, "asyncpg", "Connection")
        or is_a(db, "sqlalchemy.ext.asyncio", "AsyncConnection", "AsyncSession", "async_scoped_session")
    )


async def _send_async(db: Any, values: list[object], schema: str | None) -> int:
    if is_a(db, "sqlalchemy.ext.asyncio", "async_scoped_session"):
        db = db()
    if is_a(db, "sqlalchemy.ext.asyncio", "AsyncConnection", "AsyncSession"):
        return int(await db.run_sync(_through_sqlalchemy, values, schema))
    return await _through_driver(db, values, schema)


async def _through_driver(db: Any, values: list[object], schema: str | None) -> int:
    [(added,)] = await driver_of(db).fetch(_insert(db, schema), *values)
    return int(added)


def _through_sqlalchemy(db: Any, values: list[object], schema: str | None) -> int:
    from sqlalchemy import Connection, text

    connection = db if isinstance(db, Connection) else db.connection()
    if connection.dialect.name != "postgresql":
        raise WrongConnection(db, "bind it to the bridge's PostgreSQL database")
    insert = text(numbered(_insert(connection.connection.driver_connection, schema), ":p"))
    return int(connection.execute(insert, {f"p{n}": value for n, value in enumerate(values, 1)}).scalar_one())
