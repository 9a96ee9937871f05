"""An `AsyncWorker` ends when its own task is cancelled, and only then."""

from __future__ import annotations

import asyncio
from functools import partial

import asyncpg
import pytest
from sqlalchemy import text
from sqlalchemy.ext.asyncio import create_async_engine

from roamcast.mss_station.backend.bridge import AsyncWorker, send_async
from tests.support.waiting import TIMEOUT_S, until

SOURCES = {
    "psycopg": str,
    "asyncpg": lambda url: partial(asyncpg.connect, url),
    "sqlalchemy": lambda url: create_async_engine(url.replace("://", "+asyncpg://")),
}


@pytest.mark.parametrize(
    ("kind", "reaction"), [*((kind, "passes") for kind in SOURCES), ("psycopg", "raises"), ("asyncpg", "swallows")]
)
def test_cancelling_rolls_back_and_counts_no_attempt_whatever_the_handler_makes_of_it(tables, kind, reaction):
    lock = "SELECT pg_advisory_lock(1)"

    async def handle(db, row):
        await send_async(db, row.text, to="ada")
        try:
            await db.execute(text(lock) if kind == "sqlalchemy" else lock)
        except asyncio.CancelledError:
            if reaction == "raises":
                raise ValueError("the clean-up has failed") from None
            if reaction == "passes":
                raise

    async def main():
        task = asyncio.create_task(AsyncWorker(SOURCES[kind](tables.url), handle).run())
        await asyncio.to_thread(until, lambda: tables.all("SELECT FROM pg_locks WHERE NOT granted"), "the handler runs")
        task.cancel()
        await asyncio.wait([task], timeout=TIMEOUT_S)
        tables.db.execute("SELECT pg_advisory_unlock(1)")
        assert task.cancelled()

    tables.db.execute(lock)
    tables.add("a1")
    asyncio.run(main())
    assert until(lambda: tables.all("SELECT attempts FROM roamcast.claim()"), "the row is free") == [(0,)]
    assert tables.sent() == ""


def test_a_cancellation_within_a_handler_fails_only_its_row(tables):
    async def fail():
        raise ValueError("no")

    async def handle(db, row):
        if row.text == "a-group":
            async with asyncio.TaskGroup() as group:
                group.create_task(fail())
        if row.text == "b-awaits":
            (other := asyncio.Future()).cancel()
            await other
        await send_async(db, row.text, to="ada")
        worker.stop()

    tables.add("a-group b-awaits c1")
    worker = AsyncWorker(tables.url, handle, attempts_max=1)
    asyncio.run(asyncio.wait_for(worker.run(), TIMEOUT_S))
    assert (tables.sent(), sorted(tables.errors())) == ("c1", ["a-group", "b-awaits"])
