"""The share of a station's disk that one queue may take (docs/reference/limits.md).

A queue may grow until it is about as large as the room that is left. A flood thus takes less than half of the disk, a
second flood less than half of the rest, and small queues stay open. Nothing is discarded to make room.

Entries in the message table may have been received already. If they put a queue over its share, the sender therefore
waits until a collection has deleted or moved them, unless the queue's older entries are known to be unread. The backlog
alone causes refusals from `REFUSED_FROM` of the share, so that a queue at its limit does not keep making a sender wait.
"""

from __future__ import annotations

from roamcast.middleware.model.backlog import queue_of
from roamcast.middleware.model.settings import MIB
from roamcast.middleware.state.station import StationState

QUEUE_BYTES_MIN = 8 * MIB
"""A smaller queue is never too large. If other files fill the disk, its senders wait like all others."""
REFUSED_FROM = 0.8
MOVE_COPIES = 2
"""The further copies of a payload while it moves to the backlog: one in the database, one in the write-ahead log."""
UNLIMITED = 1 << 62


def footprint(table_bytes: int, backlog_bytes: int) -> int:
    """Return the space that the payloads take, including what the message table needs to move to the backlog."""
    return (1 + MOVE_COPIES) * table_bytes + backlog_bytes


class QueueRoom:
    """The sizes of a station's queues, compared with its disk. Sizes are in payload bytes."""

    def __init__(self, station: StationState) -> None:
        self._station = station
        self.capacity = UNLIMITED
        """The `footprint` that uses up the room on the disk, as the driver has last measured it."""

    @property
    def lasting(self) -> int:
        """The room that the backlog leaves."""
        return self.capacity - self._station.queues.bytes

    def is_tight(self) -> bool:
        """Return whether any queue could be over its share. Until then, the other methods need not be called."""
        station = self._station
        return (2 + MOVE_COPIES) * (station.queues.bytes + station.table.bytes_total) > self.capacity

    def is_too_large(self, audience: int) -> bool:
        """Return whether new messages for `audience` must be refused."""
        queues = self._station.queues
        if queues.bytes_in(queue_of(audience)) > max(QUEUE_BYTES_MIN, REFUSED_FROM * self.lasting):
            return True
        return queues.is_unread(audience) and self.is_tight() and self.is_over_share(audience)

    def is_over_share(self, audience: int) -> bool:
        """Return whether the queue, with its entries in the message table, is larger than the room that is left."""
        table, queues, queue = self._station.table, self._station.queues, queue_of(audience)
        size = queues.bytes_in(queue) + table.sums.by_queue.get(queue, 0)
        return size > max(QUEUE_BYTES_MIN, self.capacity - footprint(table.bytes_total, queues.bytes))
