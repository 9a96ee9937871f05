"""The quota `sender-backlog-max`: how much of a station's disk one sender's messages may take.

The quota holds for each queue, and twice the quota for all queues together. A queue may take only as much as the sender
has left of that total, so one whose reader has gone for good never stops the sender's other messages.

Only messages that are known to be unread cause a refusal. Two other kinds make a sender wait instead:

- Entries in the message table may have been received already, unless their queue is behind. They count until a
  collection deletes or moves them.
- While a station is down, the others keep even the messages that have been received. Those count only against a share
  of the disk, so that an outage stops no ordinary sender, and a flood still cannot fill the disk.
"""

from __future__ import annotations

from roamcast.middleware.model.backlog import queue_of
from roamcast.middleware.state.queue_room import QueueRoom
from roamcast.middleware.state.station import StationState

DISK_SHARE = 32
"""One sender's stored messages, read or not, may take one part in this many of the room, or else twice the quota."""


class SenderBacklog:
    """The quota at one station. Sizes are in payload bytes. It needs `Queues.count_senders`."""

    def __init__(self, station: StationState, room: QueueRoom) -> None:
        self._station = station
        self._room = room

    def unread(self, host: int, audience: int) -> int:
        """Return the size of the host's messages that are known to be unread in the queue of `audience`."""
        queues = self._station.queues
        return queues.sums_of(host).get(audience, 0) if queues.is_unread(audience) else 0

    def refuses(self, host: int, audience: int, size: int) -> bool:
        """Return whether a message of `size` bytes for `audience` must be refused."""
        station = self._station
        limit = station.settings.sender_backlog_max
        if station.queues.is_unread(audience):  # then so are its entries in the table, which need not be waited for
            sums = station.table.sums
            size += min(sums.by_sender.get(host, 0), sums.by_queue.get(queue_of(audience), 0))
        if station.queues.bytes_of(host) + size <= limit:
            return False
        return self._charge(host, audience) + 2 * size > 2 * limit

    def must_wait(self, host: int, audience: int, size: int) -> bool:
        """Return whether that message must wait for a collection, or for a station that is down."""
        station, queues = self._station, self._station.queues
        limit = station.settings.sender_backlog_max
        recent = station.table.sums.by_sender.get(host, 0) + size
        stored = (queues.bytes_of(host) if queues.has_counted else queues.bytes) + recent
        if stored <= limit or self.refuses(host, audience, size):
            return False
        if not queues.has_counted or any(queues.queues[each].is_unread is None for each in queues.sums_of(host)):
            return True
        is_over_share = stored > max(2 * limit, self._room.lasting // DISK_SHARE)
        return is_over_share or self._charge(host, audience) + 2 * recent > 2 * limit

    def _charge(self, host: int, audience: int) -> int:
        """Return the host's unread bytes in all queues, with those for `audience` counted twice."""
        audiences = self._station.queues.sums_of(host)
        return self.unread(host, audience) + sum(self.unread(host, each) for each in audiences)
