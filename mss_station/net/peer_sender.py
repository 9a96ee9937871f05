"""Sending on one linked connection: fragmentation, a queue in front of libzmq's, and round-trip marks."""

from __future__ import annotations

from collections import deque
from typing import Final

import zmq

from roamcast.middleware.model.fragments import PEER_FIRST_FRAGMENT_BYTES, PEER_FRAGMENT_BYTES, split
from roamcast.middleware.model.settings import MIB, MS
from roamcast.middleware.peer_link.in_transit import InTransit, Keys
from roamcast.transport.wire.peer import encode_peer

NOBLOCK: Final = int(zmq.NOBLOCK)
QUEUE_BYTES_MAX: Final = 64 * MIB
QUEUE_FRAMES_MAX: Final = 8_192
QUEUE_RETRY: Final = 10 * MS
"""Time between attempts to move queued frames to libzmq."""


class PeerSender:
    """The sending side of a connection to a peer. Discard it when the connection ends."""

    def __init__(self, dealer: zmq.Socket[bytes], round_trip: int) -> None:
        self.in_transit = InTransit(round_trip)
        self._dealer = dealer
        self._queue: deque[bytes] = deque()
        self._queued_bytes = 0

    def send(self, data: bytes, keys: Keys = ()) -> bool:
        """Accept all of an encoded frame, or return False because the queue is full."""
        if self._queued_bytes >= QUEUE_BYTES_MAX or len(self._queue) >= QUEUE_FRAMES_MAX:
            return False
        for piece in _pieces(data):
            if self._queue or not write(self._dealer, piece):
                self._queue.append(piece)
                self._queued_bytes += len(piece)
        if keys:
            self.in_transit.add(keys)
        return True

    def flush(self, now: int) -> int | None:
        """Send queued frames and a mark if one is due. Return when to call again, or None if there is no need."""
        while self._queue and write(self._dealer, self._queue[0]):
            self._queued_bytes -= len(self._queue.popleft())
        if (mark := self.in_transit.take_mark(now)) is not None:
            self.send(encode_peer(mark))
        return now + QUEUE_RETRY if self._queue else self.in_transit.next_deadline()

    @property
    def is_blocked(self) -> bool:
        """Whether frames wait for room in libzmq's queue."""
        return bool(self._queue)


def _pieces(data: bytes) -> list[bytes]:
    if len(data) <= PEER_FRAGMENT_BYTES:
        return [data]
    return [encode_peer(fragment) for fragment in split(data, PEER_FRAGMENT_BYTES, PEER_FIRST_FRAGMENT_BYTES)]


def write(dealer: zmq.Socket[bytes], data: bytes) -> bool:
    """Send without blocking. Return False if there is no connection or libzmq's queue is full."""
    try:
        dealer.send(data, NOBLOCK)
    except zmq.Again:
        return False
    return True
