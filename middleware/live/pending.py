"""The queues of live messages that wait for their *floor*: the log entries that must be delivered before them.

`FloorQueue` holds messages from other stations. `OwnQueue` holds those of this station's hosts, which have already gone
to the peers; a sender is notified if its message is dropped here. Times are readings of the live clock.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from heapq import heapify, heappop, heappush
from typing import NamedTuple

from roamcast.middleware.model.host_frames import LiveRefused
from roamcast.middleware.model.live_past import Id
from roamcast.middleware.model.rows import MessageId
from roamcast.middleware.model.settings import MIB
from roamcast.middleware.model.station_frames import LiveCast
from roamcast.middleware.state.session import HostSession
from roamcast.middleware.state.station import StationState

WAITING_MAX = 10_000
"""The limit on the messages in a `FloorQueue`. Further messages are dropped."""
WAITING_BYTES_MAX = 16 * MIB
"""The limit on the total size of their bodies."""


class FloorQueue:
    """Live messages from other stations, each of which waits for one log entry at a time.

    The work per delivered entry grows only with the number of awaited origins and of the messages that it frees.
    """

    def __init__(self, station: StationState) -> None:
        self._station = station
        self._casts: dict[Id, LiveCast] = {}
        self._bytes = 0
        """The total size of the waiting bodies."""
        self._by_slot: dict[int, list[tuple[int, Id]]] = {}
        """For each origin, a heap of (awaited sequence number, waiting message)."""
        self._expiries: list[tuple[int, Id]] = []
        """A heap of (expiry time, message). It may contain messages that have already left."""

    def __len__(self) -> int:
        return len(self._casts)

    def blocker(self, cast: LiveCast) -> MessageId | None:
        """Return an entry of the message's floor that has not been delivered here, or None.

        Entries beyond a removed station's cut do not block. An unknown slot does: its station is about to join.
        """
        for row in cast.floor:
            if self._lacks(*row):
                return row
        return None

    def _lacks(self, slot: int, n: int) -> bool:
        table = self._station.table
        return slot >= table.width or table.origins[slot].delivered < self._station.view.cut_of(slot, n)

    def hold(self, message_id: Id, cast: LiveCast, blocker: MessageId) -> bool:
        """Queue a message behind the entry `blocker`. Return False if the queue is full."""
        if message_id not in self._casts:
            if len(self._casts) >= WAITING_MAX or self._bytes + len(cast.body) > WAITING_BYTES_MAX:
                return False
            self._casts[message_id] = cast
            self._bytes += len(cast.body)
            heappush(self._expiries, (message_id[0] + cast.delta + 1, message_id))
            self._block(message_id, blocker)
        return True

    def _block(self, message_id: Id, blocker: MessageId) -> None:
        heappush(self._by_slot.setdefault(blocker[0], []), (blocker[1], message_id))

    def freed(self) -> list[tuple[Id, LiveCast]]:
        """Remove and return the messages whose floor has been delivered, in timestamp order."""
        found = []
        for slot, heap in list(self._by_slot.items()):
            while heap and not self._lacks(slot, heap[0][0]):
                message_id = heappop(heap)[1]
                cast = self._casts.get(message_id)
                if cast is None:
                    continue
                blocker = self.blocker(cast)
                if blocker is None:
                    found.append((message_id, self._casts.pop(message_id)))
                    self._bytes -= len(cast.body)
                else:
                    self._block(message_id, blocker)
            if not heap:
                del self._by_slot[slot]
        return sorted(found, key=lambda item: item[0])

    def forget(self, clock: int) -> int:
        """Drop the messages that have expired at `clock`, and return their number."""
        before = len(self._casts)
        while self._expiries and (self._expiries[0][0] <= clock or self._expiries[0][1] not in self._casts):
            cast = self._casts.pop(heappop(self._expiries)[1], None)
            self._bytes -= len(cast.body) if cast is not None else 0
        if sum(map(len, self._by_slot.values())) > 2 * len(self._casts) + WAITING_MAX // 10:
            self._by_slot = {
                slot: [item for item in heap if item[1] in self._casts] for slot, heap in self._by_slot.items()
            }
            for heap in self._by_slot.values():
                heapify(heap)
        return before - len(self._casts)

    def next_deadline(self) -> int | None:
        """Return the clock reading at which `forget` must run, or None."""
        return self._expiries[0][0] if self._expiries else None


DROPPED = {
    "unfounded": "an earlier message of this host has not reached this station",
    "expired": "the deadline passed before the message could be delivered at this station",
    "behind": "the messages that precede it did not reach this station in time",
    "overtaken": "hosts at this station may already have received a later message",
}
"""The texts of LIVE_REFUSED, by code."""


class OwnMessage(NamedTuple):
    """A live message accepted from a host, with the session to notify if it is dropped here."""

    id: Id
    cast: LiveCast
    session: HostSession
    tag: int
    """The sender's identifier for the message in LIVE_REFUSED; 0 if it wants no notification."""

    @property
    def expires_at(self) -> int:
        """The first clock reading at which the message has expired."""
        return self.id[0] + self.cast.delta + 1


class OwnQueue(deque[OwnMessage]):
    """The live messages of this station's hosts that await local delivery, in timestamp order."""

    def __init__(self, station: StationState) -> None:
        super().__init__()
        self._station = station

    def report_drop(self, own: OwnMessage, reason: str) -> None:
        """Send LIVE_REFUSED with the code `reason`, unless it is empty or the sender's session has ended."""
        if reason and own.tag and self._station.is_open(own.session):
            self._station.send_to_host(own.session.channel, LiveRefused(reason, DROPPED[reason], own.tag))

    def overtake(self, stamp: int) -> int:
        """Drop the messages up to `stamp`, whose successors hosts here may get first. Return their number."""
        return self._drop("overtaken", lambda own: own.id[0] <= stamp)

    def expire(self, reading: int) -> int:
        """Drop the messages that have expired at `reading`, and return their number."""
        return self._drop("behind", lambda own: own.expires_at <= reading)

    def _drop(self, reason: str, ends: Callable[[OwnMessage], bool]) -> int:
        dropped = 0
        while self and ends(self[0]):
            self.report_drop(self.popleft(), reason)
            dropped += 1
        return dropped
