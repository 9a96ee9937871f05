"""A worker's life: connect, run transactions, wait for rows, and connect again after an error."""

from __future__ import annotations

import asyncio
import inspect
import logging
import time
from collections.abc import Callable
from contextlib import suppress
from copy import copy
from typing import Any, Final

from roamcast.mss_station.backend.bridge.database import qualified
from roamcast.mss_station.backend.bridge.workers import sending
from roamcast.mss_station.backend.bridge.workers.batches import Batches, Job
from roamcast.mss_station.backend.bridge.workers.drivers import Driver, driver_of
from roamcast.mss_station.backend.bridge.workers.errors import Reconnect, WrongConnection
from roamcast.mss_station.backend.bridge.workers.links import Link
from roamcast.mss_station.backend.bridge.workers.pace import Pace
from roamcast.mss_station.backend.bridge.workers.row import InboxRow
from roamcast.mss_station.backend.bridge.workers.suspects import RememberedSuspects, StoredSuspects
from roamcast.mss_station.backend.bridge.workers.watchdog import Watchdog

RETRY_S: Final = 0.5
POLL_S: Final = 0.5
POOLED_POLL_S: Final = 0.05
"""Behind a pooler the session is shared, so the worker cannot listen."""
INSPECT_S: Final = 1.0
BATCH_MAX: Final = 10_000
INSPECT: Final = """
SELECT pg_backend_pid(), current_setting('transaction_read_only')::bool, to_regproc('roamcast.claim_traced') IS NOT NULL
"""

_log = logging.getLogger("roamcast.bridge.worker")


class Loop:
    """The base of all workers. `timeout` is None if the link's connection notices a hang by itself."""

    def __init__(
        self,
        link: Link,
        handler: Callable[[Any, InboxRow], object],
        schema: str,
        batch: int,
        attempts_max: int,
        timeout: float | None,
    ) -> None:
        if not 1 <= batch <= BATCH_MAX:
            raise ValueError(f"batch must be from 1 to {BATCH_MAX}, not {batch}")
        if timeout is not None and not timeout > 0:
            raise ValueError(f"timeout must be a positive number of seconds, not {timeout}")
        if not callable(handler):
            raise TypeError(f"the handler must be a function of a connection and a row, not a {type(handler).__name__}")
        if not link.is_async and any(map(inspect.iscoroutinefunction, (handler, type(handler).__call__))):
            raise TypeError("this worker's handler cannot be async; use a plain function, or AsyncWorker")
        self.is_stopping = False
        self._inspect = qualified(INSPECT, schema)
        self._timeout_s = timeout
        self._logged: str | None = None
        self._options = link, handler, schema, batch, attempts_max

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
        link, handler, schema, batch, attempts_max = self._options
        remembered = RememberedSuspects(schema)
        job = Job(copy(link), handler, schema, attempts_max, Pace(batch), remembered, raise_if_cancelled)
        while not self.is_stopping:
            try:
                await self._connect_and_serve(job)
            except WrongConnection:
                raise
            except Exception as error:  # each driver and framework has classes of its own
                raise_if_cancelled()
                if (problem := job.link.explain(error) or type(error).__name__) != self._logged:
                    _log.warning("database_failed: %s; trying again", problem)
                    self._logged = problem
                job.pace.restart()
                if job.link.is_async:
                    await asyncio.sleep(RETRY_S)
                else:
                    time.sleep(RETRY_S)

    async def _connect_and_serve(self, job: Job) -> None:
        raw = await job.link.open()
        watchdog = Watchdog()
        sending.schemas[id(raw)] = job.schema
        try:
            driver = driver_of(raw)
            if self._timeout_s is not None:
                watchdog.start(driver.fileno(), self._timeout_s)
            await self._serve(job, driver, watchdog)
        except Exception:
            if watchdog.verdict:
                raise Reconnect(watchdog.verdict) from None
            raise
        finally:
            del sending.schemas[id(raw)]
            try:
                with suppress(Exception):
                    await job.link.close(has_hung=watchdog.verdict is not None)
            finally:
                watchdog.close()

    async def _serve(self, job: Job, driver: Driver, watchdog: Watchdog) -> None:
        batches = Batches(job, driver, watchdog)
        async with job.link.transaction():
            if is_direct := await self._inspect_server(job, driver, batches):
                await driver.listen(f"{job.schema}_inbox")
        inspected = time.monotonic()
        while not self.is_stopping:
            job.raise_if_cancelled()
            async with job.link.transaction():
                if time.monotonic() - inspected >= INSPECT_S:
                    await self._inspect_server(job, driver, batches)
                    inspected = time.monotonic()
                has_more = await batches.work()
            batches.suspects.committed()
            self._logged = None
            with watchdog.without_deadline():
                job.link.after_commit()
                await driver.wait(0 if has_more else POLL_S if is_direct else POOLED_POLL_S)

    async def _inspect_server(self, job: Job, driver: Driver, batches: Batches) -> bool:
        """Follow a demotion or a migration, and return whether the session is the worker's alone."""
        [(pid, is_read_only, is_migrated)] = await driver.fetch(self._inspect)
        if is_read_only:  # `claim` would find no rows there, and so never fail
            raise Reconnect("the server is read-only; list all servers, with target_session_attrs=read-write")
        batches.suspects = StoredSuspects(job.schema) if is_migrated else job.remembered
        batches.settings.forget()
        return bool(pid == driver.announced_pid())
