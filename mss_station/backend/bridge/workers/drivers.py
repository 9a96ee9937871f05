"""One interface to the connections of psycopg, psycopg2 and asyncpg, for the worker's own statements."""

from __future__ import annotations

import asyncio
import itertools
import re
import selectors
import sys
from abc import ABC, abstractmethod
from collections.abc import Coroutine, Sequence
from contextlib import suppress
from typing import Any, cast

import psycopg
from psycopg.pq import TransactionStatus
from psycopg.rows import tuple_row

from roamcast.mss_station.backend.bridge.workers.errors import WrongConnection

Rows = Sequence[Sequence[Any]]


def run_blocking[T](coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    raise AssertionError("a blocking driver has suspended")


def is_a(thing: object, module: str, *classes: str) -> bool:
    """Do as `isinstance` does, without importing the classes' module."""
    return any(isinstance(thing, getattr(sys.modules.get(module), name, ())) for name in classes)


def numbered(query: str, prefix: str) -> str:
    """Replace each `%s` by the prefix and its number."""
    numbers = itertools.count(1)
    return re.sub("%s", lambda _: f"{prefix}{next(numbers)}", query)


class Driver(ABC):
    """A driver's connection, `raw`. The defaults are those of the drivers that use libpq."""

    def __init__(self, raw: Any) -> None:
        self.raw = raw

    @abstractmethod
    async def fetch(self, query: str, *values: object) -> Rows:
        """Run a statement with `%s` for each value, and return its rows."""

    @abstractmethod
    async def run(self, script: str) -> None:
        """Run statements without parameters, in one round trip."""

    @abstractmethod
    async def wait(self, seconds: float) -> None:
        """Wait for a notification, and forget all that have arrived."""

    async def listen(self, channel: str) -> None:
        """Listen from the end of the current transaction on."""
        await self.run(f'LISTEN "{channel}"')

    def fileno(self) -> int:
        """Return the socket's descriptor."""
        return int(self.raw.fileno())

    def announced_pid(self) -> int:
        """Return the process id from the handshake, which a pooler makes up."""
        return int(self.raw.info.backend_pid)

    def is_in_transaction(self) -> bool:
        """Return whether a transaction is open, even a failed one."""
        return self.raw.info.transaction_status not in (TransactionStatus.IDLE, TransactionStatus.UNKNOWN)


class _Psycopg(Driver):
    async def fetch(self, query: str, *values: object) -> Rows:
        return cast(Rows, self.raw.cursor(row_factory=tuple_row).execute(query, values or None).fetchall())

    async def run(self, script: str) -> None:
        self.raw.execute(script, prepare=False)

    async def wait(self, seconds: float) -> None:
        list(self.raw.notifies(timeout=seconds, stop_after=1))


class _AsyncPsycopg(Driver):
    async def fetch(self, query: str, *values: object) -> Rows:
        cursor = await self.raw.cursor(row_factory=tuple_row).execute(query, values or None)
        return cast(Rows, await cursor.fetchall())

    async def run(self, script: str) -> None:
        await self.raw.execute(script, prepare=False)

    async def wait(self, seconds: float) -> None:
        async for _ in self.raw.notifies(timeout=seconds, stop_after=1):
            pass


class _Psycopg2(Driver):
    async def fetch(self, query: str, *values: object) -> Rows:
        with self.raw.cursor(cursor_factory=sys.modules["psycopg2.extensions"].cursor) as cursor:
            cursor.execute(query, values or None)
            return cast(Rows, cursor.fetchall())

    async def run(self, script: str) -> None:
        with self.raw.cursor() as cursor:
            cursor.execute(script)

    async def wait(self, seconds: float) -> None:
        if seconds and not self.raw.notifies:
            with selectors.DefaultSelector() as selector:
                selector.register(self.raw, selectors.EVENT_READ)
                selector.select(seconds)
            self.raw.poll()
        self.raw.notifies.clear()


class _Asyncpg(Driver):
    def __init__(self, raw: Any) -> None:
        super().__init__(raw)
        self._notified = asyncio.Event()

    async def fetch(self, query: str, *values: object) -> Rows:
        return cast(Rows, await self.raw.fetch(numbered(query, "$"), *values))

    async def run(self, script: str) -> None:
        await self.raw.execute(script)

    async def wait(self, seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._notified.wait()
        self._notified.clear()

    async def listen(self, channel: str) -> None:
        await self.raw.add_listener(channel, lambda *_: self._notified.set())

    def fileno(self) -> int:
        return int(self.raw._transport.get_extra_info("socket").fileno())  # asyncpg has no public way

    def announced_pid(self) -> int:
        return int(self.raw.get_server_pid())

    def is_in_transaction(self) -> bool:
        return not self.raw.is_closed() and bool(self.raw.is_in_transaction())


def driver_of(raw: object) -> Driver:
    """Return the interface to a driver's connection. Raises WrongConnection."""
    if isinstance(raw, psycopg.Connection):
        return _Psycopg(raw)
    if isinstance(raw, psycopg.AsyncConnection):
        return _AsyncPsycopg(raw)
    if is_a(raw, "psycopg2.extensions", "connection"):
        return _Psycopg2(raw)
    if is_a(raw, "asyncpg", "Connection"):
        return _Asyncpg(raw)
    raise WrongConnection(raw, "connect to PostgreSQL with psycopg, psycopg2 or asyncpg")
