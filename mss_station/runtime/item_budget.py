"""A bound on the memory that the payloads of committed log entries occupy."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import Final

from roamcast.middleware.model.backlog import PutBody
from roamcast.middleware.model.rows import CONTROL_KINDS, Row
from roamcast.middleware.model.settings import MIB
from roamcast.middleware.model.writes import DropRows, PutRow

ITEM_BYTES_MAX: Final = 64 * MIB
ROW_BYTES: Final = 600
"""The charge for an entry beside its payload."""


class ItemBudget:
    """Committed entries in commit order. Beyond `bytes_max`, the oldest lose their `item` but keep their `size`.

    The dispatcher reads an evicted payload back from the store when it is needed. Control entries are exempt, because
    the core itself decodes their payloads at delivery, which may be long after the commit.
    """

    def __init__(self, bytes_max: int = ITEM_BYTES_MAX) -> None:
        self._bytes_max = bytes_max
        self._rows: deque[Row] = deque()
        self._floors: dict[int, int] = {}
        """The highest collected number of each stream, by slot."""
        self.bytes_held = 0

    def committed(self, writes: Iterable[object]) -> None:
        """Account for the payloads in `writes`, which are durable and may therefore be evicted."""
        for write in writes:
            if (type(write) is PutRow or type(write) is PutBody) and write.row.item is not None:
                self.hold(write.row)
            elif type(write) is DropRows:
                self._floors[write.slot] = write.floor
                self._forget_collected()

    def _forget_collected(self) -> None:
        """Release the oldest entries as far as they have left the log, so that the budget does not keep them alive."""
        rows = self._rows
        while rows and rows[0].n <= self._floors.get(rows[0].slot, 0):
            self.bytes_held -= rows.popleft().size + ROW_BYTES

    def hold(self, row: Row) -> None:
        """Account for an entry whose payload is both in memory and in the store, and evict the excess."""
        if row.kind in CONTROL_KINDS:
            return
        self._rows.append(row)
        self.bytes_held += row.size + ROW_BYTES
        while self.bytes_held > self._bytes_max:
            oldest = self._rows.popleft()
            self.bytes_held -= oldest.size + ROW_BYTES
            if oldest.size:
                oldest.item = None
