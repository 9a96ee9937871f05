"""The workers' errors, and the text under which any driver's error is logged and stored."""

from __future__ import annotations

from typing import Any, Final

from roamcast.transport.plain_text import printable

TRANSACTION_ENDED: Final = (
    "the transaction ended inside the handler, which must not commit, roll back or outlast a timeout"
)
ERROR_SWALLOWED: Final = "the handler caught an SQL error outside a nested transaction block"


class WrongConnection(TypeError):
    """An object cannot serve as the connection, so trying again is of no use."""

    def __init__(self, db: object, remedy: str) -> None:
        super().__init__(f"this {type(db).__module__}.{type(db).__qualname__} cannot be used here; {remedy}")


class Reconnect(Exception):
    """The worker must give up its connection."""


def explain(error: BaseException) -> str:
    """Return an error as one line, without the details and parameters that quote a row."""
    inner: Any = error
    while type(inner).__module__.startswith(("sqlalchemy.", "django.db.")) and inner.__cause__ is not None:
        inner = inner.__cause__
    if hasattr(inner, "diag"):
        primary = getattr(inner.diag, "message_primary", None)
    else:
        primary = getattr(inner, "message", None) if hasattr(inner, "sqlstate") else None
    return printable(" ".join(str(primary or inner).split()))


def sqlstate(error: BaseException) -> str | None:
    """Return the code of a driver's error."""
    return getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)
