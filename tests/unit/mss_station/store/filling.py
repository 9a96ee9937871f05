"""Writes that fill a store, and the housekeeping that shrinks it again."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from roamcast.middleware.model.backlog import BacklogEntry, PutBacklog
from roamcast.middleware.model.rows import Row
from roamcast.middleware.model.writes import PutRow, Write
from roamcast.mss_station.store import Store

MIB = 1 << 20


def rows(make_row: Callable[..., Row], first: int, last: int, size: int) -> Sequence[Write]:
    return [PutRow(make_row(n, item=bytes(size)), n) for n in range(first, last + 1)]


def archive(*rows: Row, audiences: int = 1) -> PutBacklog:
    """Return the write that archives each row at the position of its number."""
    entries = (
        BacklogEntry(row.n, replace(row, position=row.n), row.n % audiences, (0, row.n), row.n, 0) for row in rows
    )
    return PutBacklog(tuple(entries))


def housekeep(store: Store, now: int, duration: int) -> list[int]:
    """Call `housekeep` whenever it is due, and return the unused bytes that each call has removed."""
    removed, end = [], now + duration
    while now < end:
        before = store.unused_bytes()
        now = store.housekeep(now)
        removed.append(before - store.unused_bytes())
    return removed
