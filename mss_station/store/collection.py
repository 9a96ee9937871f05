"""Deletion of garbage-collected log entries from the message table, a bounded number per transaction.

The durable fact is an origin's floor: once it is committed, entries at or below it count as deleted, whatever the table
still contains. A `DropRows` over a million entries therefore neither stalls the event loop nor needs a write-ahead log
of that size, for which a full disk has no space. The deletion follows over the next ticks, in their transactions.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from roamcast.mss_station.store.columns import message_id, message_key
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.tables import STREAM

REMOVE_ROWS_MAX: Final = 1000
"""Rows deleted per transaction, in about 2 ms. A tick accepts at most 512, so deletion keeps up."""

REMOVE_ROWS: Final = "DELETE FROM message WHERE id BETWEEN ? AND ?"


class RowCollector:
    """The committed floor of each origin, and the number up to which its rows have been deleted."""

    def __init__(self, connection: Connection) -> None:
        """Read from the database how far deletion has progressed."""
        self._floors: dict[int, int] = {}
        self._deleted: dict[int, int] = {}
        for slot, _, _, floor, _ in STREAM.all(connection):
            keys = (message_key(slot, 0), message_key(slot, floor))
            first = connection.execute("SELECT min(id) FROM message WHERE id BETWEEN ? AND ?", keys).fetchone()[0]
            self._floors[slot] = floor
            self._deleted[slot] = floor if first is None else message_id(first)[1] - 1

    def is_behind(self) -> bool:
        """Return whether the table still has rows at or below their floor."""
        return self._deleted != self._floors

    def remove(self, connection: Connection, floors: Mapping[int, int]) -> dict[int, int]:
        """Delete up to REMOVE_ROWS_MAX rows inside the caller's transaction, which also raises `floors`.

        Returns:
            The highest deleted number by origin. Pass it to `accept` after the commit.
        """
        budget = REMOVE_ROWS_MAX
        deleted: dict[int, int] = {}
        for slot, floor in {**self._floors, **floors}.items():
            begin = self._deleted.get(slot, 0)
            end = min(floor, begin + budget)
            if end > begin:
                connection.execute(REMOVE_ROWS, (message_key(slot, begin + 1), message_key(slot, end)))
                budget -= end - begin
                deleted[slot] = end
        return deleted

    def accept(self, floors: Mapping[int, int], deleted: Mapping[int, int]) -> None:
        """Record that the transaction that raised `floors` and deleted up to `deleted` has committed."""
        for slot, floor in floors.items():
            self._floors[slot] = max(floor, self._floors.get(slot, 0))
            self._deleted.setdefault(slot, 0)
        self._deleted.update(deleted)
