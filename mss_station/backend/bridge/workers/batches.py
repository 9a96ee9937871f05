"""One transaction of a worker: claim rows, and handle, fail or give back each of them."""

from __future__ import annotations

import asyncio
import inspect
import itertools
import logging
import os
import secrets
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

import psycopg

from roamcast.mss_station.backend.bridge.database import qualified
from roamcast.mss_station.backend.bridge.workers.drivers import Driver, Rows
from roamcast.mss_station.backend.bridge.workers.errors import BROKEN, SWALLOWED, Reconnect, sqlstate
from roamcast.mss_station.backend.bridge.workers.leftovers import CHECK_CONSTRAINTS, Leftovers
from roamcast.mss_station.backend.bridge.workers.links import Link
from roamcast.mss_station.backend.bridge.workers.pace import BATCH_S, Pace
from roamcast.mss_station.backend.bridge.workers.row import InboxRow
from roamcast.mss_station.backend.bridge.workers.sending import inside_handler
from roamcast.mss_station.backend.bridge.workers.settings import SessionSettings
from roamcast.mss_station.backend.bridge.workers.suspects import RememberedSuspects, StoredSuspects
from roamcast.mss_station.backend.bridge.workers.watchdog import Watchdog

BREAKS_MAX: Final = 2
"""From this break on, each counts as an attempt. An earlier one may be the fault of the database or a deployment."""
DIED: Final = f"the worker died while it handled this row, or {BROKEN}"
# A commit evaluates the open cursors that are to outlive it, and this one fails. So a handler's COMMIT cannot mark the
# rest of its batch as done.
FORBID_COMMIT: Final = "DECLARE roamcast_claim CURSOR WITH HOLD FOR SELECT current_setting('a handler must not commit')"
ALLOW_COMMIT: Final = "CLOSE roamcast_claim"
SAVEPOINT: Final = "SAVEPOINT roamcast_row"
RELEASE: Final = "RELEASE roamcast_row"
UNDO: Final = "ROLLBACK TO roamcast_row"
IS_HELD: Final = "SELECT 1 FROM roamcast.inbox WHERE id = %s AND state || '' = 'done'"
GIVE_BACK: Final = """
WITH back AS (
    UPDATE roamcast.inbox SET state = 'waiting', done_at = NULL
    WHERE id = ANY (%s::bigint[]) AND state || '' = 'done' RETURNING id, sender)
SELECT roamcast.move_head(sender, min(id), NULL) FROM back GROUP BY sender
"""
_PROCESS: Final = secrets.randbits(62)

_log = logging.getLogger("roamcast.bridge.worker")


@dataclass(frozen=True)
class Job:
    """The state that a worker keeps from one connection to the next."""

    link: Link
    handler: Callable[[Any, InboxRow], object]
    schema: str
    attempts_max: int
    pace: Pace
    remembered: RememberedSuspects
    raise_if_cancelled: Callable[[], None]
    """A handler or a driver may swallow a cancellation, or turn it into another error."""


class Batches:
    """The transactions of one connection."""

    def __init__(self, job: Job, driver: Driver, watchdog: Watchdog) -> None:
        self.suspects: StoredSuspects | RememberedSuspects = job.remembered
        self.settings = SessionSettings(driver)
        self._job, self._driver, self._watchdog = job, driver, watchdog
        self._leftovers = Leftovers(driver)
        job.link.watch(self._leftovers)

    async def work(self) -> bool:
        """Fill the open transaction, and return whether the next one should follow at once."""
        if (size := self._job.pace.size(time.monotonic())) > 1:
            await self._leftovers.read_catalog()
        claims = await self.suspects.claim(self._driver, 1 if self._leftovers.forbids_batches else size)
        rows = [each.row for each in claims]
        trusted = [each.row for each in itertools.takewhile(lambda each: not each.is_suspect, claims)]
        if not rows or len(trusted) < len(rows):
            self._job.pace.restart()
        if any(each.is_new_suspect for each in claims):
            await self._give_back(rows)
        elif trusted:
            await self._give_back(rows[len(trusted) :])
            await self._handle_all(trusted)
        elif rows:
            await self._give_back(rows[1:])
            await self._try_suspect(rows[0])
        return bool(rows)

    async def _try_suspect(self, row: InboxRow) -> None:
        """Record the row's last break, or else handle it alone. A record must commit before the handler runs again."""
        breaks = await self.suspects.count_break(self._driver, row)
        if breaks >= BREAKS_MAX:
            if await self._fail(row, RuntimeError(DIED)):
                await self.suspects.acquit(self._driver, row)
            return
        if breaks:
            _log.warning("row_interrupted: row %d: %s", row.id, DIED)
            await self._give_back([row])
            return
        # The workers of a process die together, so two suspects would each be blamed for the other.
        # The row stays claimed meanwhile, so that free workers pass it over.
        with self._watchdog.without_deadline():
            await self._fetch("SELECT pg_advisory_xact_lock(%s::bigint)", _PROCESS + os.getpid())
        await self.suspects.acquit(self._driver, row)
        await self._handle_all([row], is_suspect=True)

    async def _handle_all(self, rows: list[InboxRow], is_suspect: bool = False) -> None:
        if len(rows) == 1:
            self.settings.forget()
        role, settings = await self.settings.restoration() if len(rows) > 1 else ("", "")
        await self._driver.run(f"{FORBID_COMMIT}; {SAVEPOINT}")
        end = time.monotonic() + BATCH_S
        senders = set()

        def between() -> str:
            # The batch then ends, which needs the worker's role. RESET ALL would undo what the handler wants to keep.
            return f"{role}; {SAVEPOINT}" if self._leftovers.forbids_batches else f"{role}; {settings}; {SAVEPOINT}"

        for index, row in enumerate(rows):
            started = time.monotonic()
            if index and (started >= end or self._leftovers.forbids_batches):
                await self._driver.run(f"{RELEASE}; {ALLOW_COMMIT}")
                await self._give_back(rows[index:])
                return
            following: Callable[[], str] = (lambda: ALLOW_COMMIT) if row is rows[-1] else between
            # The sender's earlier row may have failed, or a handler may have erased the sender.
            if (row.sender in senders or self._leftovers.may_erase) and not await self._fetch(IS_HELD, row.id):
                await self._driver.run(f"{RELEASE}; {following()}")
                continue
            senders.add(row.sender)
            await self._handle(row, following, is_suspect)
            self._job.pace.handled(started, time.monotonic())

    async def _handle(self, row: InboxRow, following: Callable[[], str], is_suspect: bool) -> None:
        """Handle or fail a row, release its savepoint, and run the statements that `following` then returns."""
        try:
            with self._watchdog.without_deadline(), self._leftovers.watching():
                await self._call_handler(row, is_suspect)
            self._job.raise_if_cancelled()
            await self._confirm(f"{RELEASE}; {following()}")
        except (Exception, asyncio.CancelledError) as error:  # the handler may have awaited a cancelled task
            self._job.raise_if_cancelled()
            try:
                await self._driver.run(f"{UNDO}; {RELEASE}")
            except Exception:
                raise Reconnect(f"row {row.id}: {BROKEN}: {self._job.link.explain(error)}") from None
            if not isinstance(error, psycopg.Rollback):  # psycopg's way to discard writes without failing
                await self._fail(row, error)
            await self._driver.run(following())

    async def _call_handler(self, row: InboxRow, is_suspect: bool) -> None:
        async with self._job.link.scope() as db:
            with inside_handler(self._driver):
                result = self._job.handler(db, row)
                if self._job.link.is_async:
                    if not inspect.isawaitable(result):  # its statements have not been awaited either
                        raise TypeError("the handler of an AsyncWorker must be async; use Worker for a plain function")
                    result = await result
            if inspect.iscoroutine(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
                if not inspect.isasyncgen(result):
                    result.close()
                raise TypeError("the handler returned a coroutine or a generator, and so has not run")
            if is_suspect:  # a deferred constraint may be what has failed its commit
                await self._job.link.flush(db)
                await self._confirm(CHECK_CONSTRAINTS)

    async def _confirm(self, script: str) -> None:
        """Run the first statements after a handler."""
        try:
            await self._driver.run(script)
        except Exception as error:
            if sqlstate(error) == psycopg.errors.InFailedSqlTransaction.sqlstate:
                raise RuntimeError(SWALLOWED) from None
            raise

    async def _fail(self, row: InboxRow, error: BaseException) -> bool:
        """Count an attempt, and return whether the row is set aside."""
        text = f"{type(error).__name__}: {self._job.link.explain(error)}"
        [(state,)] = await self._fetch("SELECT roamcast.fail(%s, %s, %s::int)", row.id, text, self._job.attempts_max)
        outcome = "set aside" if state == "failed" else "delayed"
        _log.error("handler_failed: row %d is %s", row.id, outcome, exc_info=error)
        return bool(state == "failed")

    async def _give_back(self, rows: list[InboxRow]) -> None:
        if rows:
            await self._fetch(GIVE_BACK, [row.id for row in rows])

    async def _fetch(self, query: str, *values: object) -> Rows:
        return await self._driver.fetch(qualified(query, self._job.schema), *values)
