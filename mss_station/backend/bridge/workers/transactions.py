"""One transaction of a worker: claim a row, and handle or fail it.

Fair workers share one queue of senders (functions.sql). A sender joins at the back when its first row arrives, when one
of its rows is claimed and more are waiting, and when the delay after a failure ends. A turn is one row, however long
its handler takes. A row whose worker dies stays at the front until an attempt is counted. The queue uses the database's
clock; if that is set back, senders that are between two turns wait that much longer.

A worker with both handlers takes inbox rows and outcomes in turn, so that a flood of either does not delay the other.
"""

from __future__ import annotations

import asyncio
import inspect
import logging
import os
import secrets
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final, cast

import psycopg

from roamcast.mss_station.backend.bridge.database import qualified
from roamcast.mss_station.backend.bridge.watchdog import Watchdog
from roamcast.mss_station.backend.bridge.workers.connectors import Connector
from roamcast.mss_station.backend.bridge.workers.crashes import Crashes
from roamcast.mss_station.backend.bridge.workers.drivers import Driver, Rows
from roamcast.mss_station.backend.bridge.workers.errors import ERROR_SWALLOWED, TRANSACTION_ENDED, Reconnect, sqlstate
from roamcast.mss_station.backend.bridge.workers.guard import guarding
from roamcast.mss_station.backend.bridge.workers.row import OUTCOME_COLUMNS, InboxRow, OutcomeRow, outcome_of
from roamcast.mss_station.backend.bridge.workers.sending import requiring_await

CRASHES_MAX: Final = 2
"""The number of crashes of a marked row from which each counts as a failed attempt. Earlier crashes may have been
caused by a deployment that restarted the workers."""
WORKER_DIED: Final = f"the worker died while it handled this row, or {TRANSACTION_ENDED}"
# A commit evaluates the open cursors that are to outlive it, and this one fails. So a handler's COMMIT cannot mark the
# row as done with only a part of its writes.
FORBID_COMMIT: Final = "DECLARE roamcast_claim CURSOR WITH HOLD FOR SELECT current_setting('a handler must not commit')"
ALLOW_COMMIT: Final = "CLOSE roamcast_claim"
SAVEPOINT: Final = "SAVEPOINT roamcast_row"
RELEASE: Final = "RELEASE roamcast_row"
UNDO: Final = "ROLLBACK TO roamcast_row"
CHECK_CONSTRAINTS: Final = "SET CONSTRAINTS ALL IMMEDIATE"
UNCLAIM: Final = """
WITH waiting AS (UPDATE roamcast.inbox SET state = 'waiting', done_at = NULL WHERE id = %s RETURNING id, sender)
SELECT roamcast.move_head(sender, id, NULL) FROM waiting
"""
CLAIM_OUTCOME: Final = f"""
SELECT was_abandoned, {OUTCOME_COLUMNS}
FROM (SELECT (entry).*, attempts, was_abandoned FROM roamcast.claim_outcomes_traced(1)) AS claimed
"""
_PROCESS: Final = secrets.randbits(62)

_log = logging.getLogger("roamcast.bridge.worker")


@dataclass
class Job:
    """The state that a worker keeps from one connection to the next."""

    connector: Connector
    handler: Callable[[Any, InboxRow], object] | None
    on_outcome: Callable[[Any, OutcomeRow], object] | None
    schema: str
    attempts_max: int
    is_fair: bool
    raise_if_cancelled: Callable[[], None]
    """A handler or a driver may swallow a cancellation, or turn it into another error."""
    is_handling: bool = False
    """Whether the handler was called in a transaction that has not committed."""


class Transactions:
    """The transactions of one connection."""

    def __init__(self, job: Job, driver: Driver, watchdog: Watchdog) -> None:
        self._crashes = Crashes(job.schema, job.is_fair)
        self._job, self._driver, self._watchdog = job, driver, watchdog
        queues = (self._work_on_inbox, job.handler), (self._work_on_outcomes, job.on_outcome)
        self._turns = [work for work, handler in queues if handler is not None]

    async def work(self) -> bool:
        """Deal with one row in the open transaction, and return whether there was one."""
        for work in tuple(self._turns):
            self._turns.append(self._turns.pop(0))
            if await work():
                return True
        return False

    async def _work_on_outcomes(self) -> bool:
        """Handle an outcome, or else count its last crash. Nothing waits behind it, so each crash is an attempt."""
        if not (found := await self._fetch(CLAIM_OUTCOME)):
            return False
        [(was_abandoned, *values)] = found
        row = outcome_of(values)
        if was_abandoned:
            await self._fail(row, RuntimeError(WORKER_DIED), spare_attempts=CRASHES_MAX)
        else:
            await self._handle(row, has_crashed=row.attempts > 0)
        return True

    async def _work_on_inbox(self) -> bool:
        if (claimed := await self._crashes.claim(self._driver)) is None:
            return False
        if claimed.is_newly_marked:  # the mark must commit before the handler runs again
            await self._fetch(UNCLAIM, claimed.row.id)
        elif claimed.is_marked:
            await self._retry_crashed(claimed.row)
        else:
            await self._handle(claimed.row, has_crashed=False)
        return True

    async def _retry_crashed(self, row: InboxRow) -> None:
        """Count the row's last crash, or else handle it. A count must commit before the handler runs again."""
        crashes = await self._crashes.count_crash(self._driver, row)
        if crashes >= CRASHES_MAX:
            if await self._fail(row, RuntimeError(WORKER_DIED)):
                await self._crashes.clear_crash_mark(self._driver, row)
            return
        if crashes:
            _log.warning("row_interrupted: row %d: %s", row.id, WORKER_DIED)
            await self._fetch(UNCLAIM, row.id)
            return
        # The workers of a process die together, so two marked rows would each be blamed for the other.
        # The row stays claimed meanwhile, so that free workers pass it over.
        with self._watchdog.phase(expects_answer=False):
            await self._fetch("SELECT pg_advisory_xact_lock(%s::bigint)", _PROCESS + os.getpid())
        await self._crashes.clear_crash_mark(self._driver, row)
        await self._handle(row, has_crashed=True)

    async def _handle(self, row: InboxRow | OutcomeRow, has_crashed: bool) -> None:
        """Run the handler after a savepoint. If it raises, undo its writes and fail the row."""
        await self._driver.run(f"{FORBID_COMMIT}; {SAVEPOINT}")
        self._job.is_handling = True
        try:
            with self._watchdog.phase(expects_answer=False), guarding(self._driver):
                await self._call_handler(row, has_crashed)
            self._job.raise_if_cancelled()
            await self._confirm(f"{RELEASE}; {ALLOW_COMMIT}")
        except (Exception, asyncio.CancelledError) as error:  # the handler may have awaited a cancelled task
            self._job.raise_if_cancelled()
            try:
                await self._driver.run(f"{UNDO}; {RELEASE}; {ALLOW_COMMIT}")
            except Exception:
                raise Reconnect(f"row {row.id}: {TRANSACTION_ENDED}: {self._job.connector.explain(error)}") from None
            if not isinstance(error, psycopg.Rollback):  # psycopg's way to discard writes without failing
                await self._fail(row, error)

    async def _call_handler(self, row: InboxRow | OutcomeRow, has_crashed: bool) -> None:
        chosen = self._job.handler if isinstance(row, InboxRow) else self._job.on_outcome
        handler = cast(Callable[[Any, InboxRow | OutcomeRow], object], chosen)
        async with self._job.connector.scope() as db:
            with requiring_await():
                result = handler(db, row)
                if self._job.connector.is_async:
                    if not inspect.isawaitable(result):  # its statements have not been awaited either
                        raise TypeError("the handler of an AsyncWorker must be async; use Worker for a plain function")
                    result = await result
            if inspect.iscoroutine(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
                if not inspect.isasyncgen(result):
                    result.close()
                raise TypeError("the handler returned a coroutine or a generator, and so has not run")
            if has_crashed:  # a deferred constraint may be what has failed its commit
                await self._job.connector.flush(db)
                await self._confirm(CHECK_CONSTRAINTS)

    async def _confirm(self, script: str) -> None:
        """Run the first statements after a handler."""
        try:
            await self._driver.run(script)
        except Exception as error:
            if sqlstate(error) == psycopg.errors.InFailedSqlTransaction.sqlstate:
                raise RuntimeError(ERROR_SWALLOWED) from None
            raise

    async def _fail(self, row: InboxRow | OutcomeRow, error: BaseException, spare_attempts: int = 0) -> bool:
        """Count an attempt, and return whether the row is set aside."""
        text = f"{type(error).__name__}: {self._job.connector.explain(error)}"
        function, subject = (
            ("fail", "row") if isinstance(row, InboxRow) else ("fail_outcome", "the outcome of outbox row")
        )
        attempts_max = self._job.attempts_max + spare_attempts
        [(state,)] = await self._fetch(f"SELECT roamcast.{function}(%s, %s, %s::int)", row.id, text, attempts_max)
        result = "set aside" if state == "failed" else "delayed"
        _log.error("handler_failed: %s %d is %s", subject, row.id, result, exc_info=error)
        return bool(state == "failed")

    async def _fetch(self, query: str, *values: object) -> Rows:
        return await self._driver.fetch(qualified(query, self._job.schema), *values)
