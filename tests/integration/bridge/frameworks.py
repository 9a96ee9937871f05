"""A worker of each kind, as a process. Its handler books a ride, replies, and then does what the row's text names."""

from __future__ import annotations

import asyncio
import os
import runpy
import signal
import sys
from contextlib import nullcontext, suppress
from functools import partial
from unittest.mock import patch

import asyncpg
import django
from django.conf import settings
from django.db import connection, models, transaction
from psycopg.conninfo import conninfo_to_dict
from sqlalchemy import create_engine, text
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from roamcast.mss_station.backend.bridge import AsyncWorker, DjangoWorker, SQLAlchemyWorker, Worker, send, send_async
from roamcast.mss_station.testing.fork_server import Forked, ForkServer

ASYNC_KINDS = ("async-psycopg", "asyncpg", "async-sqlalchemy-asyncpg", "async-sqlalchemy-psycopg")
KINDS = ("psycopg", "django", "django-psycopg2", "sqlalchemy-psycopg", "sqlalchemy-psycopg2", *ASYNC_KINDS)
RIDES = """
CREATE TABLE rides (id serial, rider text, pickup text, batch text DEFAULT pg_current_xact_id());
CREATE TABLE once (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)
"""
STRAY = "INSERT INTO rides (pickup) VALUES ('outside the transaction')"
STATEMENTS = {
    "commits": "COMMIT",
    "rolls-back": "ROLLBACK",
    "disconnects": "SELECT pg_terminate_backend(pg_backend_pid())",
    "defers": "INSERT INTO once VALUES (1), (1)",
    "drafts": "CREATE TEMP TABLE draft () ON COMMIT DROP",
    "divides": "SELECT 1 / 0",
    "swallows": "SELECT 1 / 0",
    "waits": "SELECT pg_advisory_xact_lock(1)",
    "demotes": "SET default_transaction_read_only = on",
    "sleeps": "SELECT pg_sleep(3)",
    "impersonates": "SELECT set_config('app.user', 'ada', true) "
    "WHERE 1 / (coalesce(current_setting('app.user', true), '') = '')::int = 1",
}

_server = ForkServer(__name__, "sqlalchemy.dialects.postgresql", "django.urls", "django.utils.log")


class Base(DeclarativeBase):
    pass


class Ride(Base):
    __tablename__ = "rides"
    id: Mapped[int] = mapped_column(primary_key=True)
    pickup: Mapped[str]


def fork(main, log, **environment):
    with log.open("ab") as output, open(os.devnull) as nothing:
        return Forked(_server, main, [nothing.fileno(), output.fileno(), output.fileno()], os.environ | environment)


def run_program(file):
    runpy.run_path(str(file), run_name="__main__")


def act(row):
    """Raise or die if the row says so. Return its statement, and a block to run it in."""
    action = row.text.partition("-")[2]
    if action == "raises" or (action == "stumbles" and not row.attempts):
        raise ValueError("no")
    if action == "kills":
        print("dying", flush=True)
        os.kill(os.getpid(), signal.SIGKILL)
    return STATEMENTS.get(action, "SELECT 1"), suppress(Exception) if action == "swallows" else nullcontext()


def reply(row):
    to = row.headers["to"].split() if "to" in row.headers else None
    return {"body": row.body, "to": to, "in_reply_to": row.key, "headers": row.headers, "ttl": 60}


def handle_blocking(book, execute, db, row):
    book(db, row)
    send(db, **reply(row))
    statement, block = act(row)
    with block:
        execute(db, statement)
    if statement == "ROLLBACK":
        execute(db, STRAY)


async def handle_async(db, row):
    if is_session := hasattr(db, "add"):
        db.add(Ride(pickup=row.text))
    else:
        await db.execute(f"INSERT INTO rides (pickup) VALUES ('{row.text}')")
    sending = send_async(db, **reply(row))
    if not row.text.endswith("-forgets"):
        await sending
    statement, block = act(row)
    with block:
        await db.execute(text(statement) if is_session else statement)
    if statement == "ROLLBACK" and not isinstance(db, asyncpg.Connection):  # which has no way to refuse a statement
        await db.execute(text(STRAY) if is_session else STRAY)


def django_worker(kind, url, options):
    given = conninfo_to_dict(url)
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": given.pop("dbname"), "OPTIONS": given}
    settings.configure(DATABASES={"default": database})
    django.setup()
    if kind == "django-psycopg2":  # Django prefers psycopg
        with patch.dict(sys.modules, psycopg=None):
            assert connection.Database.__name__ == "psycopg2"
            loaded = {name: module for name, module in sys.modules.items() if module}
        sys.modules.update(loaded)

    class DjangoRide(models.Model):
        pickup = models.TextField()

        class Meta:
            app_label = db_table = "rides"

    def committed(row):
        print("committed", row.text, connection.in_atomic_block, flush=True)
        raise ValueError("a callback that fails")

    def book(db, row):
        DjangoRide.objects.create(pickup=row.text)
        transaction.on_commit(partial(committed, row))

    def execute(db, statement):
        db.cursor().execute(statement)

    def handle(db, row):
        handle_blocking(book, execute, connection, row)
        if row.text.endswith("-hides"):
            with suppress(ValueError):
                DjangoRide.objects.create(id="no number")

    return DjangoWorker(handle, **options)


def pass_on(db, row):
    send(db, f"{row.outcome}-{row.attempts}", to=row.recipient, confirm=True)
    if not row.attempts:
        raise ValueError("no")


async def pass_on_async(db, row):
    await send_async(db, f"{row.outcome}-{row.attempts}", to=[row.recipient], confirm=True)
    if not row.attempts:
        raise ValueError("no")


def build(kind, url, options):
    if options.pop("outcomes", False):
        options["on_outcome"] = pass_on_async if kind in ASYNC_KINDS else pass_on
    engine_url = url.replace("://", f"+{kind.rpartition('-')[2]}://")
    if kind.startswith("django"):
        return django_worker(kind, url, options)
    if kind.startswith("sqlalchemy"):

        def add(session, row):
            session.add(Ride(pickup=row.text))
            session.commit()

        handler = partial(handle_blocking, add, lambda session, statement: session.execute(text(statement)))
        return SQLAlchemyWorker(create_engine(engine_url, isolation_level="AUTOCOMMIT"), handler, **options)
    if kind.startswith("async-sqlalchemy"):
        return AsyncWorker(create_async_engine(engine_url), handle_async, **options)
    if kind in ASYNC_KINDS:
        source = partial(asyncpg.connect, url, statement_cache_size=0) if kind == "asyncpg" else url
        return AsyncWorker(source, handle_async, **options)

    def insert(db, row):
        db.execute("INSERT INTO rides (pickup) VALUES (%s)", [row.text])

    options.pop("timeout", None)
    return Worker(url, partial(handle_blocking, insert, lambda db, statement: db.execute(statement)), **options)


def serve(kind, url, **options):
    worker = build(kind, url, options)
    signal.signal(signal.SIGTERM, lambda *_: worker.stop())
    with patch("roamcast.mss_station.backend.bridge.workers.loop.RETRY_S", 0.02):
        if kind in ASYNC_KINDS:
            asyncio.run(worker.run())
        else:
            worker.run()
    return 0
