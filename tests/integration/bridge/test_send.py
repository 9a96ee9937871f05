"""`send` and `send_async` outside a worker, and the errors for a wrong kind of argument."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from contextlib import closing
from datetime import timedelta

import asyncpg
import psycopg
import psycopg2.extras
import pytest
from psycopg.rows import dict_row
from sqlalchemy import NullPool, create_engine
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from roamcast.mss_station.backend.bridge import AsyncWorker, SQLAlchemyWorker, Worker, send, send_async
from tests.support.waiting import until

TEXT = "C:\\new\"é'%s:p1\0"
NAMES = ["zoe", "ada", "zoe", "NULL", 'a,"{b}\\', ""]
OPTIONS = {"in_reply_to": "eve/1/2", "headers": {"a": "b"}, "ttl": 60}


def check_list(tables, ids, text=TEXT):
    """Check and delete the rows of a message to `NAMES`."""
    rows = tables.all("SELECT id, recipient, body, in_reply_to, headers, ttl FROM roamcast.outbox ORDER BY id")
    assert [row[1] for row in rows] == ["zoe", "ada", "NULL", 'a,"{b}\\', ""]
    assert ids == [rows[place][0] for place in (0, 1, 0, 2, 3, 4)]
    assert [row[2:] for row in rows] == [(text.encode(), "eve/1/2", {"a": "b"}, timedelta(seconds=60))] * 5
    tables.db.execute("DELETE FROM roamcast.outbox")


def test_send_joins_the_callers_transaction(tables):
    engine = create_engine(tables.url.replace("://", "+psycopg2://"), poolclass=NullPool)
    old = psycopg2.connect(tables.url, cursor_factory=psycopg2.extras.RealDictCursor)
    sessions = Session(engine), scoped_session(sessionmaker(engine))
    for db in (tables.connect(row_factory=dict_row), old, engine.connect(), *sessions):
        with closing(db):
            lost = send(db, "lost", to="ada")
            db.rollback()
            assert send(db, TEXT, to="ada") == lost + 1
            db.commit()
            with pytest.raises(TypeError, match="call `send`"):
                send_async(db, "")
    assert tables.sent().split() == [TEXT] * 5


def test_send_async_joins_the_callers_transaction(tables):
    async def main():
        engine = create_async_engine(tables.url.replace("://", "+asyncpg://"), poolclass=NullPool)
        for db in (await psycopg.AsyncConnection.connect(tables.url), await engine.connect(), AsyncSession(engine)):
            await send_async(db, "lost", to="ada")
            await db.rollback()
            await send_async(db, TEXT, to="ada")
            await db.commit()
            with pytest.raises(TypeError, match="await send_async"):
                send(db, "")
            await db.close()
        async with asyncpg.create_pool(tables.url, min_size=1) as pool, pool.acquire() as db, db.transaction():
            await send_async(db, TEXT, to="ada")
            with pytest.raises(TypeError, match="Pool cannot be used"):
                send_async(pool, "")

    asyncio.run(main())
    assert tables.sent().split() == [TEXT] * 4


def test_a_list_gets_a_row_for_each_host_in_the_callers_transaction(tables):
    engines = [
        create_engine(tables.url.replace("://", f"+{name}://"), poolclass=NullPool) for name in ("psycopg", "psycopg2")
    ]
    for db in (tables.connect(row_factory=dict_row), psycopg2.connect(tables.url), *map(Session, engines)):
        with closing(db):
            send(db, "lost", to=NAMES)
            db.rollback()
            assert send(db, "lost", to=[]) == []
            ids = send(db, TEXT, to=iter(NAMES), **OPTIONS)
            db.commit()
            check_list(tables, ids)


def test_send_async_takes_a_list(tables):
    async def main():
        engine = create_async_engine(tables.url.replace("://", "+asyncpg://"), poolclass=NullPool)
        plain = await psycopg.AsyncConnection.connect(tables.url, autocommit=True)
        for db in (plain, await asyncpg.connect(tables.url), AsyncSession(engine)):
            assert await send_async(db, "lost", to=()) == []
            ids = await send_async(db, TEXT, to=iter(NAMES), **OPTIONS)
            if isinstance(db, AsyncSession):
                await db.commit()
            await db.close()
            check_list(tables, ids)

    asyncio.run(main())


def test_send_each_does_the_same_in_sql(tables):
    db, text = tables.connect(), TEXT.rstrip("\0")
    db.execute("SELECT roamcast.send_each('{ada,bob}', 'lost')")
    db.rollback()
    nobody = "SELECT roamcast.send_each('{}', 'lost'), roamcast.send_each(NULL, 'lost')"
    assert db.execute(nobody).fetchone() == ([], [])
    call = """SELECT roamcast.send_each(%s, %s, in_reply_to => 'eve/1/2', headers => '{"a": "b"}', ttl => '1 min')"""
    [(ids,)] = db.execute(call, [NAMES, text])
    db.commit()
    check_list(tables, ids, text)


def test_an_element_of_a_list_is_never_every_host_or_the_sender(tables):
    for name in ("*", None):
        with pytest.raises(ValueError, match="name of one host"):
            send(tables.db, "secret", to=["ada", name], in_reply_to="eve/1/2")
        with pytest.raises(psycopg.errors.InvalidParameterValue, match="name of one host"):
            tables.db.execute("SELECT roamcast.send_each(%s, 'secret', 'eve/1/2')", [["ada", name]])
    with pytest.raises(ValueError, match="name of one host"):
        send(tables.db, "secret", to=[("ada",)])
    assert tables.sent() == ""


def test_a_cancelled_worker_leaves_its_row_to_the_next_and_frees_its_pool(tables):
    async def main():
        sent = asyncio.Event()

        async def handle(db, row):
            await send_async(db, row.text, to="ada")
            if not sent.is_set():
                sent.set()
                await db.execute("SELECT pg_sleep(600)")
            worker.stop()

        async with asyncio.timeout(60), asyncpg.create_pool(tables.url, min_size=1, max_size=1) as pool:
            worker = AsyncWorker(pool.acquire, handle)
            first = asyncio.create_task(worker.run())
            await sent.wait()
            sleeping = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'"
            await asyncio.to_thread(until, lambda: tables.all(sleeping), "the handler's statement is running")
            first.cancel()
            await worker.run()
            assert first.cancelled()

    tables.add("a1")
    asyncio.run(main())
    assert tables.sent() == "a1"


def test_a_wrong_argument_is_explained(database):
    async def later(db, row):
        pass

    url = database.replace("://", "+psycopg://")
    engine, other = create_engine(url), create_engine("sqlite://")
    for remedy, mistake in [
        ("Connection or Session", lambda: send(engine, "")),
        ("PostgreSQL", lambda: send(Session(other), "")),
        ("SQLAlchemyWorker", lambda: Worker(engine, print)),
        ("AsyncWorker", lambda: SQLAlchemyWorker(engine, later)),
        ("AsyncWorker", lambda: SQLAlchemyWorker(create_async_engine(url), print)),
        ("PostgreSQL", lambda: SQLAlchemyWorker(other, print)),
        ("binds", lambda: SQLAlchemyWorker(sessionmaker(engine, binds={object: other}), print)),
        ("AsyncEngine", lambda: AsyncWorker(engine, later)),
        ("asyncpg", lambda: asyncio.run(AsyncWorker(sessionmaker(engine), later).run())),
    ]:
        with pytest.raises(TypeError, match=remedy):
            mistake()


def test_no_framework_is_imported():
    code = "import sys, roamcast.mss_station.backend.bridge; print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert not {"django", "sqlalchemy", "greenlet", "asyncpg", "psycopg2"} & set(modules)
