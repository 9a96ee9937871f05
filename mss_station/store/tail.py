"""The tail of the delivery log: committed events that may not be in a synced segment yet.

An event is committed in the same transaction as the fact that it describes, so either both are durable or neither is.
Segments are written from memory; after a crash, the events that they lack are rewritten from the tail.
"""

from __future__ import annotations

from dataclasses import dataclass

from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.tables import LOG_TAIL


@dataclass(slots=True, frozen=True)
class PutTail:
    """Append the encoded events of one tick."""

    id: int
    """Increases with each write."""
    events: bytes


@dataclass(slots=True, frozen=True)
class DropTail:
    """Delete the events up to the id `upto`, which are in synced segments."""

    upto: int


TailWrite = PutTail | DropTail


def write_tail(connection: Connection, writes: list[TailWrite]) -> None:
    """Execute tail writes inside the caller's transaction. Raises sqlite3.Error."""
    for write in writes:
        match write:
            case PutTail(id, events):
                LOG_TAIL.insert(connection, [(id, events)])
            case DropTail(upto):
                connection.execute("DELETE FROM log_tail WHERE id <= ?", (upto,))


def load_tail(connection: Connection) -> list[PutTail]:
    """Return the tail in the order of its ids. Raises sqlite3.Error, or ValueError if it is corrupt."""
    return [PutTail(*row) for row in LOG_TAIL.all(connection)]
