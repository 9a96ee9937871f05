"""The dispatcher for any number of processes: its state is in PostgreSQL, beside the inbox and outbox of a bridge."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import timedelta
from typing import Any, Final, LiteralString

import httpx
import psycopg
from courier_app.jobs import DISPATCHER, NEXT_STATES, Job
from courier_app.positions import Position
from psycopg import sql

from examples.courier import dispatcher as rules
from examples.courier.dispatcher import Courier, Refused, Unavailable
from roamcast.mss_station.backend.bridge import InboxRow, Worker

COURIERS: Final = "couriers"
"""The group of hosts to which the dispatcher's API token is limited."""
POLL_S: Final = 0.5

TABLES: Final = """
SELECT pg_advisory_xact_lock(hashtext('courier tables'));  -- the processes may start at the same moment
CREATE SCHEMA IF NOT EXISTS {app};
CREATE TABLE IF NOT EXISTS {app}.codes (code text PRIMARY KEY, name text NOT NULL, expires timestamptz NOT NULL);
CREATE TABLE IF NOT EXISTS {app}.couriers (
    name text PRIMARY KEY, online boolean NOT NULL DEFAULT false, stamp bigint NOT NULL DEFAULT 0, position bytea
);
CREATE TABLE IF NOT EXISTS {app}.jobs (
    id bigint PRIMARY KEY,  -- that of its outbox row
    courier text NOT NULL, text bytea NOT NULL, expires timestamptz NOT NULL,
    key text UNIQUE, receipt text NOT NULL DEFAULT 'pending', state text NOT NULL DEFAULT 'new',
    note bytea NOT NULL DEFAULT ''
);
"""
OFFER: Final = """
WITH sent AS (
    INSERT INTO {bridge}.outbox (recipient, body, headers, ttl)
    SELECT name, %(text)s, jsonb_build_object('type', 'job'), %(ttl)s FROM {app}.couriers WHERE name = %(courier)s
    RETURNING id
)
INSERT INTO {app}.jobs (id, courier, text, expires) SELECT id, %(courier)s, %(text)s, now() + %(ttl)s FROM sent
RETURNING id
"""
COPY_RECEIPTS: Final = """
UPDATE {app}.jobs j SET key = o.key, receipt = o.state FROM {bridge}.outbox o
WHERE o.id = j.id AND o.state <> 'new' AND (j.key, j.receipt) IS DISTINCT FROM (o.key, o.state)
"""
"""The bridge prunes its outbox, and a reply may come later than that."""
ANSWER: Final = """
UPDATE {app}.jobs SET state = %(state)s, note = %(note)s
WHERE courier = %(sender)s AND (key = %(key)s OR id = (SELECT max(id) FROM {bridge}.outbox WHERE key = %(key)s))
"""
JOBS: Final = """
SELECT id, courier, text, state, note,
    CASE WHEN state <> 'new' THEN '' WHEN expires < now() THEN 'expired' ELSE receipt END
FROM {app}.jobs ORDER BY id DESC LIMIT 100
"""


def bridge_schema(schema: str) -> str:
    """Return the schema of the bridge that belongs to the dispatcher's `schema`."""
    return f"{schema}_bridge"


class SharedDispatcher:
    """One process's view of the dispatcher. See `Dispatching`.

    Args:
        database: The URL of the database.
        schema: The schema for the dispatcher's tables.
        api: A client of the admin API, with a token that may enrol `COURIERS`.
    """

    def __init__(self, database: str, schema: str, api: httpx.AsyncClient) -> None:
        self.couriers: dict[str, Courier] = {}
        self.to_wake: set[str] = set()
        self._jobs: list[tuple[Job, str]] = []
        self._database = database
        self._api = api
        self._schemas = {"app": sql.Identifier(schema), "bridge": sql.Identifier(bridge_schema(schema))}

    async def create_tables(self) -> None:
        """Create the tables that are missing. Raises Unavailable."""
        await self._query(TABLES)

    async def invite(self, name: str) -> str:
        """Return a code that any of the processes accepts."""
        code = rules.new_code(name)
        insert: LiteralString = (
            "INSERT INTO {app}.codes SELECT %s, %s, now() + %s "
            "WHERE NOT EXISTS (SELECT FROM {app}.couriers WHERE name = %s) RETURNING code"
        )
        if not await self._query(insert, [code, name, timedelta(seconds=rules.CODE_LIFETIME_S), name]):
            raise Refused(f"The name {name} is taken. Choose another.")
        return code

    async def enrol(self, code: str, public_key: str) -> str:
        """Return the credential for a phone's key. The station refuses a second key for the code's name."""
        code = code.strip().upper()
        select: LiteralString = "SELECT name FROM {app}.codes WHERE code = %s AND expires > now()"
        is_plain = code.isascii() and code.isalnum() and public_key.isascii()
        if not is_plain or not (found := await self._query(select, [code])):
            raise Refused("The code is wrong or has expired.")
        request = {"name": found[0][0], "public_key": public_key, "groups": [COURIERS]}
        try:
            answer = await self._api.post("/v1/hosts", json=request)
            if answer.status_code in (httpx.codes.CONFLICT, httpx.codes.UNPROCESSABLE_ENTITY):
                raise Refused("The code is used, or the key is invalid.")
            credential: str = answer.raise_for_status().json()["credential"]
        except httpx.HTTPError as error:
            raise Unavailable("The station cannot enrol a phone now.") from error
        await self._query("INSERT INTO {app}.couriers VALUES (%s) ON CONFLICT DO NOTHING", [request["name"]])
        return credential

    async def assign(self, courier: str, text: str) -> None:
        """Save a job and queue its offer, in one statement."""
        offer = {"courier": courier, "text": text.encode(), "ttl": timedelta(seconds=rules.OFFER_TTL_S)}
        if not text.strip() or not await self._query(OFFER, offer):
            raise Refused("Describe the job, and send it to an enrolled courier.")

    async def jobs(self) -> list[tuple[Job, str]]:
        """Return the newest jobs as of the last `refresh`. An offer may have no key yet, so its row's id stands in."""
        return self._jobs

    async def refresh(self) -> None:
        """Read what all processes have written. Raises Unavailable."""
        async with self._connect() as db:
            await db.execute(self._sql(COPY_RECEIPTS))
            couriers = await db.execute(self._sql("SELECT name, online, position FROM {app}.couriers ORDER BY name"))
            self.couriers = {
                name: Courier(online, position=position and Position.decode(position))
                async for name, online, position in couriers
            }
            self._jobs = [
                (Job((DISPATCHER, 0, id), name, text.decode(), state, note.decode(errors="replace"), None), receipt)
                async for id, name, text, state, note, receipt in await db.execute(self._sql(JOBS))
            ]
        away = {name for name, courier in self.couriers.items() if not courier.online}
        self.to_wake = away & {job.courier for job, receipt in self._jobs if receipt == "stored"}

    def handle(self, db: psycopg.Connection[Any], row: InboxRow) -> None:
        """Apply a row of the inbox. This commits together with the row's claim, so it happens exactly once."""
        if row.kind == "message" and row.in_reply_to and (state := row.headers.get("state")) in NEXT_STATES:
            reply = {"state": state, "note": row.body, "sender": row.sender, "key": row.in_reply_to}
            db.execute(self._sql(ANSWER), reply)
        elif row.kind == "live" and row.topic == f"pos.{row.sender}":
            db.execute(self._sql("UPDATE {app}.couriers SET position = %s WHERE name = %s"), [row.body, row.sender])
        elif row.kind == "presence":
            update: LiteralString = "UPDATE {app}.couriers SET online = %s, stamp = %s WHERE name = %s AND stamp <= %s"
            db.execute(self._sql(update), [row.body == b"online", row.stamp, row.sender, row.stamp])

    def _sql(self, text: LiteralString) -> sql.Composed:
        return sql.SQL(text).format(**self._schemas)

    async def _query(self, text: LiteralString, values: Any = None) -> list[tuple[Any, ...]]:
        async with self._connect() as db:
            cursor = await db.execute(self._sql(text), values)
            return await cursor.fetchall() if cursor.description else []

    @asynccontextmanager
    async def _connect(self) -> AsyncIterator[psycopg.AsyncConnection[tuple[Any, ...]]]:
        """Yield a connection for one transaction. A busy service would take it from a pool."""
        try:
            async with await psycopg.AsyncConnection.connect(self._database, connect_timeout=10) as db:
                yield db
        except (psycopg.OperationalError, psycopg.errors.UndefinedTable) as error:
            raise Unavailable("The database or its bridge is not available. Try again.") from error


@asynccontextmanager
async def open_shared(database: str, schema: str, api: httpx.AsyncClient) -> AsyncIterator[SharedDispatcher]:
    """Run a dispatcher, with a worker on the inbox, while the block lasts. Raises Unavailable."""
    dispatcher = SharedDispatcher(database, schema, api)
    await dispatcher.create_tables()
    worker = Worker(database, dispatcher.handle, schema=bridge_schema(schema), fair=True)

    async def keep_fresh() -> None:
        was_available = True
        while True:
            try:
                await dispatcher.refresh()
                was_available = True
            except Unavailable as error:
                if was_available:
                    print(f"dispatcher: {error}", file=sys.stderr)
                was_available = False
            await asyncio.sleep(POLL_S)

    async with asyncio.TaskGroup() as group:
        group.create_task(asyncio.to_thread(worker.run))
        refreshing = group.create_task(keep_fresh())
        try:
            yield dispatcher
        finally:
            worker.stop()
            refreshing.cancel()
