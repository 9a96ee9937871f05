"""Insert outbox rows and live rows through the caller's own connection or session, and so in its transaction."""

from __future__ import annotations

import inspect
import json
from collections.abc import Coroutine, Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Final, overload

import psycopg
from psycopg.rows import tuple_row

from roamcast.middleware.mobile_host.settings import deadline_of
from roamcast.middleware.model.host_frames import LIVE_BYTES_MAX
from roamcast.mss_station.backend.bridge.database import DEFAULT_SCHEMA, qualified
from roamcast.mss_station.backend.bridge.keys import EVERY_HOST
from roamcast.mss_station.backend.bridge.workers.drivers import Rows, driver_of, is_a, numbered, run_blocking
from roamcast.mss_station.backend.bridge.workers.errors import WrongConnection
from roamcast.mss_station.backend.bridge.workers.guard import require_transaction

INSERT: Final = """
INSERT INTO roamcast.outbox (topic, body, in_reply_to, headers, retain, ttl, recipient{column})
VALUES (%s, %s, %s, CAST(CAST(%s AS text) AS jsonb), %s, %s, %s{value}) RETURNING id
"""
INSERT_EACH: Final = """
INSERT INTO roamcast.outbox (topic, body, in_reply_to, headers, retain, ttl, recipient{column})
SELECT CAST(%s AS text), CAST(%s AS bytea), CAST(%s AS text), CAST(CAST(%s AS text) AS jsonb), CAST(%s AS boolean),
    CAST(%s AS interval), name{value}
FROM unnest(CAST(%s AS text[])) WITH ORDINALITY AS listed (name, place) ORDER BY place RETURNING recipient, id
"""
INSERT_LIVE: Final = """
INSERT INTO roamcast.live (topic, body, in_reply_to, headers, deadline, recipient)
SELECT CAST(%s AS text), CAST(%s AS bytea), CAST(%s AS text), CAST(CAST(%s AS text) AS jsonb),
    CAST(%s AS interval), name
FROM unnest(CAST(%s AS text[])) WITH ORDINALITY AS listed (name, place) ORDER BY place RETURNING true
"""
Ids = int | list[int] | None
Sending = Coroutine[Any, Any, Ids]

schemas: Final[dict[int, str]] = {}
"""The schema of each running worker, by the `id` of its driver's connection."""
_started: Final[ContextVar[list[Sending] | None]] = ContextVar("roamcast_sendings", default=None)


@overload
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
    bulk: bool = False,
    confirm: bool = False,
    deadline: None = None,
    schema: str | None = None,
) -> int: ...
@overload
def send(
    db: Any,
    body: bytes | str,
    *,
    to: Iterable[str],
    topic: str | None = None,
    in_reply_to: str | None = None,
    headers: Mapping[str, str] | None = None,
    retain: bool = False,
    ttl: float | None = None,
    bulk: bool = False,
    confirm: bool = False,
    deadline: None = None,
    schema: str | None = None,
) -> list[int]: ...
@overload
def send(
    db: Any,
    body: bytes | str,
    *,
    to: str | Iterable[str] | None = None,
    topic: str | None = None,
    in_reply_to: str | None = None,
    headers: Mapping[str, str] | None = None,
    deadline: float,
    schema: str | None = None,
) -> None: ...
def send(
    db: Any,
    body: bytes | str,
    *,
    to: str | Iterable[str] | None = None,
    topic: str | None = None,
    in_reply_to: str | None = None,
    headers: Mapping[str, str] | None = None,
    retain: bool = False,
    ttl: float | None = None,
    bulk: bool = False,
    confirm: bool = False,
    deadline: float | None = None,
    schema: str | None = None,
) -> int | list[int] | None:
    """Insert an outbox row for each recipient, in the connection's transaction. The bridge sends after the commit.

    Args:
        db: A connection of psycopg, psycopg2 or Django, or a `Connection` or `Session` of SQLAlchemy.
        body: Bytes, or text to send as UTF-8.
        to: The recipient's name, `"*"` for every host, or an iterable of names. A repeated name gets one message.
        topic: The topic to publish on, in place of `to`.
        in_reply_to: The `key` of an inbox row. Its sender is the default recipient.
        headers: Names and their values.
        retain: Keep the message as the topic's retained message.
        ttl: Seconds from now, after which the message is not delivered.
        bulk: Let other rows overtake these, so that a send to many hosts does not delay them.
        confirm: Ask for each row's outcome, which a worker's `on_outcome` gets. Only a direct message has one.
        deadline: Seconds from now. Makes this a live message, which reaches only attached hosts, and at most once.
        schema: The bridge's `--schema`. By default that of the worker that owns `db`, or else `roamcast`.

    Returns:
        The row's id, or for an iterable a list with the id for each of its elements. An invalid message raises nothing
        here: its row becomes `refused`. A live message has no outbox row, so its result is None.

    Raises:
        TypeError: `db` is of another kind. An asynchronous one needs `send_async`.
        ValueError: An element of `to` is `"*"` or not a string, or a live message has an invalid `deadline`, a
            `ttl`, `retain`, `bulk`, `confirm` or a body above 64 KiB. Nothing is inserted.
    """
    insertion = _insertion(body, to, topic, in_reply_to, headers, retain, ttl, bulk, confirm, deadline)
    if isinstance(db, psycopg.Connection) or is_a(db, "psycopg2.extensions", "connection"):
        return run_blocking(_through_driver(db, insertion, schema))
    if _is_async(db):
        raise WrongConnection(db, "it is asynchronous, so write `await send_async(db, ...)`")
    if is_a(db, "sqlalchemy.orm", "Session", "scoped_session") or is_a(db, "sqlalchemy", "Connection"):
        return _through_sqlalchemy(db, insertion, schema)
    if is_a(db, "django.utils.connection", "ConnectionProxy") or is_a(
        db, "django.db.backends.base.base", "BaseDatabaseWrapper"
    ):
        if db.vendor != "postgresql":
            raise WrongConnection(db, "pass the connection to the bridge's PostgreSQL database")
        with db.cursor() as cursor:
            cursor.execute(insertion.sql(db.connection, schema), insertion.values)
            return insertion.result(cursor.fetchall())
    if callable(getattr(db, "cursor", None)) and hasattr(db, "execute"):  # a wrapper around psycopg's connection
        cursor = db.cursor(row_factory=tuple_row)
        return insertion.result(list(cursor.execute(insertion.sql(db, schema), insertion.values)))
    raise WrongConnection(
        db, "pass a connection of psycopg, psycopg2 or Django, or a Connection or Session of SQLAlchemy"
    )


@overload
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
    bulk: bool = False,
    confirm: bool = False,
    deadline: None = None,
    schema: str | None = None,
) -> Coroutine[Any, Any, int]: ...
@overload
def send_async(
    db: Any,
    body: bytes | str,
    *,
    to: Iterable[str],
    topic: str | None = None,
    in_reply_to: str | None = None,
    headers: Mapping[str, str] | None = None,
    retain: bool = False,
    ttl: float | None = None,
    bulk: bool = False,
    confirm: bool = False,
    deadline: None = None,
    schema: str | None = None,
) -> Coroutine[Any, Any, list[int]]: ...
@overload
def send_async(
    db: Any,
    body: bytes | str,
    *,
    to: str | Iterable[str] | None = None,
    topic: str | None = None,
    in_reply_to: str | None = None,
    headers: Mapping[str, str] | None = None,
    deadline: float,
    schema: str | None = None,
) -> Coroutine[Any, Any, None]: ...
def send_async(
    db: Any,
    body: bytes | str,
    *,
    to: str | Iterable[str] | None = None,
    topic: str | None = None,
    in_reply_to: str | None = None,
    headers: Mapping[str, str] | None = None,
    retain: bool = False,
    ttl: float | None = None,
    bulk: bool = False,
    confirm: bool = False,
    deadline: float | None = None,
    schema: str | None = None,
) -> Coroutine[Any, Any, int | list[int] | None]:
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
    sending = _send_async(
        db, _insertion(body, to, topic, in_reply_to, headers, retain, ttl, bulk, confirm, deadline), schema
    )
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


@dataclass(frozen=True)
class _Insertion:
    """One statement and its values. `recipients` is None unless the caller has passed an iterable."""

    statement: str
    values: list[object]
    recipients: list[str] | None = None

    def sql(self, raw: object, schema: str | None) -> str:
        require_transaction(raw)
        return qualified(self.statement, schemas.get(id(raw), DEFAULT_SCHEMA) if schema is None else schema)

    def result(self, rows: Rows) -> Ids:
        if self.statement == INSERT_LIVE:
            return None
        if self.recipients is None:
            return int(rows[0][0])
        ids = {name: int(added) for name, added in rows}
        return [ids[name] for name in self.recipients]


def _insertion(
    body: bytes | str,
    to: str | Iterable[str] | None,
    topic: str | None,
    in_reply_to: str | None,
    headers: Mapping[str, str] | None,
    retain: bool,
    ttl: float | None,
    bulk: bool,
    confirm: bool,
    deadline: float | None,
) -> _Insertion:
    data = body.encode() if isinstance(body, str) else body
    shared = [topic, data, in_reply_to, json.dumps(dict(headers)) if headers else None]
    recipients = None if isinstance(to, str) or not isinstance(to, Iterable) else list(to)
    for name in recipients or ():
        if not isinstance(name, str) or name == EVERY_HOST:
            raise ValueError(f"each element of `to` must be the name of one host, not {name!r}")
    names = [to] if recipients is None else list(dict.fromkeys(recipients))
    if deadline is not None:
        if ttl is not None or retain or bulk:
            raise ValueError("a live message is not stored, so pass either deadline, or ttl, retain and bulk")
        if confirm:
            raise ValueError(
                "a live message is not acknowledged, so it has no outcome to confirm; use ttl, not deadline"
            )
        if len(data) > LIVE_BYTES_MAX:
            raise ValueError(f"the body has {len(data)} bytes, and a live message at most {LIVE_BYTES_MAX}; use ttl")
        return _Insertion(INSERT_LIVE, [*shared, timedelta(microseconds=max(1, deadline_of(deadline))), names])
    durable = [*shared, retain, None if ttl is None else timedelta(seconds=ttl)]
    # A role may lack the right on these columns, so the statement names them only if it sets them.
    extra = ({"reason": "'bulk'"} if bulk else {}) | ({"confirm": "true"} if confirm else {})
    mark = {"column": "".join(f", {name}" for name in extra), "value": "".join(f", {each}" for each in extra.values())}
    if recipients is None:
        return _Insertion(INSERT.format_map(mark), [*durable, to])
    return _Insertion(INSERT_EACH.format_map(mark), [*durable, names], recipients)


def _is_async(db: object) -> bool:
    return (
        isinstance(db, psycopg.AsyncConnection)
        or is_a(db, "asyncpg", "Connection")
        or is_a(db, "sqlalchemy.ext.asyncio", "AsyncConnection", "AsyncSession", "async_scoped_session")
    )


async def _send_async(db: Any, insertion: _Insertion, schema: str | None) -> Ids:
    if is_a(db, "sqlalchemy.ext.asyncio", "async_scoped_session"):
        db = db()
    if is_a(db, "sqlalchemy.ext.asyncio", "AsyncConnection", "AsyncSession"):
        added: Ids = await db.run_sync(_through_sqlalchemy, insertion, schema)
        return added
    return await _through_driver(db, insertion, schema)


async def _through_driver(db: Any, insertion: _Insertion, schema: str | None) -> Ids:
    return insertion.result(await driver_of(db).fetch(insertion.sql(db, schema), *insertion.values))


def _through_sqlalchemy(db: Any, insertion: _Insertion, schema: str | None) -> Ids:
    from sqlalchemy import Connection, text

    connection = db if isinstance(db, Connection) else db.connection()
    if connection.dialect.name != "postgresql":
        raise WrongConnection(db, "bind it to the bridge's PostgreSQL database")
    insert = text(numbered(insertion.sql(connection.connection.driver_connection, schema), ":p"))
    values = {f"p{n}": value for n, value in enumerate(insertion.values, 1)}
    return insertion.result(connection.execute(insert, values).all())
