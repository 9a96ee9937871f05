"""Refuse a handler's statements once it has ended its transaction, because they would commit without the claim."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import wraps
from typing import Any, Final

from roamcast.mss_station.backend.bridge.workers.drivers import Driver
from roamcast.mss_station.backend.bridge.workers.errors import TRANSACTION_ENDED

_handling: Final[dict[int, Driver]] = {}
"""The connections that are inside a handler, by the `id` of the driver's connection."""


@contextmanager
def guarding(driver: Driver) -> Iterator[None]:
    """Treat the connection's statements within the block as a handler's."""
    _handling[id(driver.raw)] = driver
    try:
        yield
    finally:
        del _handling[id(driver.raw)]


def require_transaction(raw: object) -> None:
    """Raise RuntimeError if a driver's connection is inside a handler that has ended its transaction."""
    if (driver := _handling.get(id(raw))) is not None and not driver.is_in_transaction():
        raise RuntimeError(TRANSACTION_ENDED)


def guard_psycopg(db: Any) -> None:
    """Guard the cursors and transaction blocks of a blocking or asynchronous connection of psycopg.

    A cursor that does not come from `cursor_factory` is not refused. With autocommit off, it begins a new transaction,
    which the worker rolls back.
    """

    def guarded(method: Callable[..., object]) -> Callable[..., object]:
        @wraps(method)
        def call(*arguments: object, **options: object) -> object:
            require_transaction(db)
            return method(*arguments, **options)

        return call

    methods = {name: guarded(getattr(db.cursor_factory, name)) for name in ("execute", "executemany", "copy", "stream")}
    db.cursor_factory = type("GuardedCursor", (db.cursor_factory,), methods)
    db.transaction = guarded(db.transaction)
