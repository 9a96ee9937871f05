"""A worker's main loop: connect, run transactions, wait for rows, and connect again after an error."""

from __future__ import annotations

import asyncio
import inspect
import logging
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from copy import copy
from typing import Any, Final

from roamcast.mss_station.backend.bridge.database import MIGRATE, REVISION, qualified
from roamcast.mss_station.backend.bridge.watchdog import Watchdog
from roamcast.mss_station.backend.bridge.workers import sending
from roamcast.mss_station.backend.bridge.workers.connectors import Connector
from roamcast.mss_station.backend.bridge.workers.drivers import Driver, driver_of
from roamcast.mss_station.backend.bridge.workers.errors import Reconnect, WrongConnection
from roamcast.mss_station.backend.bridge.workers.row import InboxRow, OutcomeRow
from roamcast.mss_station.backend.bridge.workers.transactions import Job, Transactions

RETRY_S: Final = 0.5
POLL_S: Final = 0.5
POOLED_POLL_S: Final = 0.05
"""Behind a pooler the session is shared, so the worker cannot listen."""
INSPECT_S: Final = 1.0
BATCH_DEFAULT: Final = 10
BATCH_MAX: Final = 10_000
INSPECT: Final = "SELECT pg_backend_pid(), current_setting('transaction_read_only')::bool"
HAS_REVISION: Final = "SELECT to_regproc('roamcast.revision') IS NOT NULL"
IS_CURRENT: Final = f"SELECT roamcast.revision() >= {REVISION}"

_log = logging.getLogger("roamcast.bridge.worker")


class Loop:
    """The loop that every worker class runs. `timeout` is None if the connection brings its own watchdog."""

    def __init__(
        self,
        connector: Connector,
        handler: Callable[[Any, InboxRow], object] | None,
        on_outcome: Callable[[Any, OutcomeRow], object] | None,
        schema: str,
        batch: int,
        attempts_max: int,
        fair: bool,
        timeout: float | None,
    ) -> None:
        if not 1 <= batch <= BATCH_MAX:
            raise ValueError(f"batch must be from 1 to {BATCH_MAX}, not {batch}")
        if timeout is not None and not timeout > 0:
            raise ValueError(f"timeout must be a positive number of seconds, not {timeout}")
        if handler is not None or on_outcome is None:
            _check_handler(handler, "handler", connector.is_async)
        if on_outcome is not None:
            _check_handler(on_outcome, "on_outcome handler", connector.is_async)
        if batch not in (1, BATCH_DEFAULT):
            _log.info("batches_off: batch=%d has no effect; for more rows per second, run more workers", batch)
        self.is_stopping = False
        qualified("", schema)  # refuse an invalid name at once
        self._timeout_s = timeout
        self._logged: str | None = None
        self._options = connector, handler, on_outcome, schema, attempts_max, fair

    async def run_cancellable(self) -> None:
        """Run in a further task, so that the caller's cancellation can be told from those within a handler."""
        caller = asyncio.current_task()
        assert caller is not None
        earlier = caller.cancelling()

        def raise_if_cancelled() -> None:
            if caller.cancelling() > earlier:
                raise asyncio.CancelledError

        await asyncio.create_task(self.run(raise_if_cancelled), name="roamcast worker")

    async def run(self, raise_if_cancelled: Callable[[], None] = lambda: None) -> None:
        """Handle rows until `is_stopping`. Calls may overlap, and each has its own connection."""
        connector, handler, on_outcome, schema, attempts_max, fair = self._options
        job = Job(copy(connector), handler, on_outcome, schema, attempts_max, fair, raise_if_cancelled)
        while not self.is_stopping:
            try:
                await self._connect_and_serve(job)
            except WrongConnection:
                raise
            except Exception as error:  # each driver and framework has classes of its own
                raise_if_cancelled()
                if (problem := job.connector.explain(error) or type(error).__name__) != self._logged:
                    _log.warning("database_failed: %s; trying again", problem)
                    self._logged = problem
                # The row may be the cause, and must not delay other senders. Without `fair`, the pause gives the
                # server time to free the row, so that no later one overtakes it.
                if job.is_fair and job.is_handling:
                    job.is_handling = False
                elif job.connector.is_async:
                    await asyncio.sleep(RETRY_S)
                else:
                    time.sleep(RETRY_S)

    async def _connect_and_serve(self, job: Job) -> None:
        raw = await job.connector.open()
        watchdog: Watchdog | None = None
        sending.schemas[id(raw)] = job.schema
        with ExitStack() as watching:  # it ends last, because closing a connection can hang too
            try:
                driver = driver_of(raw)
                watchdog = raw.watchdog if self._timeout_s is None else Watchdog(driver.fileno(), self._timeout_s)
                watching.callback(watchdog.close)
                watching.enter_context(watchdog.phase(expects_answer=True))
                await self._serve(job, driver, watchdog)
            except Exception:
                if watchdog and watchdog.hang_reason:
                    raise Reconnect(watchdog.hang_reason) from None
                raise
            finally:
                del sending.schemas[id(raw)]
                with suppress(Exception):
                    await job.connector.close(has_hung=bool(watchdog and watchdog.hang_reason))

    async def _serve(self, job: Job, driver: Driver, watchdog: Watchdog) -> None:
        transactions = Transactions(job, driver, watchdog)
        async with job.connector.transaction():
            is_direct = await _inspect_server(driver)
            await _require_current_schema(driver, job.schema)
            if is_direct:
                await driver.listen(f"{job.schema}_inbox")
        inspected = time.monotonic()
        while not self.is_stopping:
            job.raise_if_cancelled()
            async with job.connector.transaction():
                if time.monotonic() - inspected >= INSPECT_S:
                    await _inspect_server(driver)
                    inspected = time.monotonic()
                has_more = await transactions.work()
            self._logged, job.is_handling = None, False
            with watchdog.phase(expects_answer=False):
                job.connector.after_commit()
                await driver.wait(0 if has_more else POLL_S if is_direct else POOLED_POLL_S)


def _check_handler(handler: object, name: str, may_be_async: bool) -> None:
    if not callable(handler):
        raise TypeError(f"the {name} must be a function of a connection and a row, not a {type(handler).__name__}")
    if not may_be_async and any(map(inspect.iscoroutinefunction, (handler, type(handler).__call__))):
        raise TypeError(f"this worker's {name} cannot be async; use a plain function, or AsyncWorker")


async def _inspect_server(driver: Driver) -> bool:
    """Notice a demoted server. Return whether the connection is direct, without a pooler."""
    [(pid, is_read_only)] = await driver.fetch(INSPECT)
    if is_read_only:  # `claim` would find no rows there, and so never fail
        raise Reconnect("the server is read-only; list all servers, with target_session_attrs=read-write")
    return bool(pid == driver.announced_pid())


async def _require_current_schema(driver: Driver, schema: str) -> None:
    for query in (HAS_REVISION, IS_CURRENT):  # the second would fail in a schema of revision 1
        [(is_met,)] = await driver.fetch(qualified(query, schema))
        if not is_met:
            raise Reconnect(f"the schema {schema} is missing or older than revision {REVISION}; {MIGRATE}")
