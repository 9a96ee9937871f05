"""Count what an operation costs in this thread, in units that depend neither on the machine nor on its load."""

from __future__ import annotations

import gc
import sqlite3
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Any

SYNCS = ("fsync", "fdatasync")
WRITES = ("INSERT", "UPDATE", "DELETE", "REPLACE")


def _is_product(frame: FrameType | None) -> bool:
    return frame is not None and frame.f_globals.get("__name__", "").startswith("roamcast.")


class Meter:
    """Counts of `calls`, `statements` and `syncs`.

    A call counts if Roamcast makes or receives it, so the inner workings of libraries do not. SQLite's syncs are not
    visible from Python; each transaction that writes, and each explicit checkpoint, counts as one.
    """

    def __init__(self) -> None:
        self._counts: Counter[str] = Counter()
        self._traces: list[list[str]] = []

    def sibling(self) -> Meter:
        """Return a meter with counts of its own, for the same connections."""
        other = Meter()
        other._traces = self._traces
        return other

    def trace(self, connection: sqlite3.Connection) -> sqlite3.Connection:
        """Include the statements of a connection. Each row of `executemany` is one."""
        self._traces.append([])
        connection.set_trace_callback(self._traces[-1].append)
        return connection

    @contextmanager
    def counting(self) -> Iterator[None]:
        """Add the costs of a `with` block."""
        for statements in self._traces:
            statements.clear()
        previous, collects = sys.getprofile(), gc.isenabled()
        gc.disable()  # a collection would run the finalisers of other tests' objects
        sys.setprofile(self._count_call)
        try:
            yield
        finally:
            sys.setprofile(previous)
            if collects:
                gc.enable()
        for statements in self._traces:
            self._count_statements(statements)

    def take(self, per: int = 1) -> dict[str, float]:
        """Return the counts since the last call, divided by `per`."""
        counts, self._counts = self._counts, Counter()
        return {unit: counts[unit] / per for unit in ("calls", "statements", "syncs")}

    def _count_call(self, frame: FrameType, event: str, function: Any) -> None:
        if event == "c_call":
            self._counts["calls"] += _is_product(frame)
            self._counts["syncs"] += function.__name__ in SYNCS and frame.f_code.co_name != "sync_file"
        elif event == "call":
            self._counts["calls"] += _is_product(frame) or _is_product(frame.f_back)
            self._counts["syncs"] += frame.f_code.co_name == "sync_file"  # which uses no fsync on Apple systems

    def _count_statements(self, statements: list[str]) -> None:
        self._counts["statements"] += len(statements)
        in_transaction = has_written = False
        for statement in statements:
            text = statement.lstrip().upper()
            if text.startswith(("BEGIN", "COMMIT", "ROLLBACK")):
                in_transaction = text.startswith("BEGIN")
            has_written |= text.startswith((*WRITES, "PRAGMA WAL_CHECKPOINT"))
            if has_written and not in_transaction:
                self._counts["syncs"] += 1
                has_written = False
