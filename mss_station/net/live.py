"""Separate connections to peers for live messages, so that live and durable traffic never wait for each other.

There is one DEALER per peer, connected to the peer's ROUTER for stations. Its queue is short: a message that cannot
leave at once is dropped here, where that is cheapest. The peer's main connection decides whether it is linked. Clock
readings travel here too, because a station with a wrong clock refuses live messages (docs/internals/delta-causal.md).
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

import zmq

from roamcast.middleware.model.station_frames import LiveCast, LiveClock
from roamcast.middleware.peer_link.clocks import INTERVAL, PeerClocks
from roamcast.middleware.peer_link.core import Links
from roamcast.mss_station.net.live_admission import LiveShare
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.wire.peer import PEER, encode_peer

NOBLOCK: Final = int(zmq.NOBLOCK)
LIVE_CAST: Final = PEER.mark(LiveCast)


@dataclass(frozen=True, slots=True)
class ClockOffset:
    """A new measurement of a peer's clock."""

    ahead: int
    """Microseconds by which the peer's UTC clock is ahead of the local one."""


class LivePort:
    """The sending side of live traffic to peers, and the comparison of their clocks with the local one."""

    def __init__(self, links: Links, metrics: Metrics, clock: Clock) -> None:
        self.share = LiveShare(clock.now, metrics)
        self.now = clock.now
        self._links = links
        self._metrics = metrics
        self._clock = clock
        self._dealers: dict[int, zmq.Socket[bytes]] = {}
        self._clocks = PeerClocks()
        self._due = 0

    def add(self, slot: int, dealer: zmq.Socket[bytes]) -> None:
        """Send live messages to the peer `slot` on `dealer`, which has IMMEDIATE set."""
        self._dealers[slot] = dealer

    def remove(self, slot: int) -> None:
        """Stop using the DEALER to `slot`."""
        del self._dealers[slot]

    def broadcast(self, data: bytes, to: Iterable[int] | None = None) -> None:
        """Send to the peers in `to`, or to all. Peers that are unlinked or have a full queue miss the message."""
        for slot in self._dealers if to is None else [slot for slot in to if slot in self._dealers]:
            self._send(slot, data)

    def _send(self, slot: int, data: bytes) -> None:
        if self._links.is_linked(slot):
            try:
                self._dealers[slot].send(data, NOBLOCK)
            except zmq.Again:
                self._metrics.count("live_unsent")

    def receive_clock(self, slot: int, frame: LiveClock) -> ClockOffset | None:
        """Handle a linked peer's clock reading. Return its offset if the reading completes a measurement."""
        ahead = self._clocks.receive(slot, frame, *self._clock.both())
        return None if ahead is None else ClockOffset(ahead)

    def send_clocks(self) -> None:
        """Send the local clock reading to all peers if it is due. Call this about once a second."""
        if (now := self._clock.now()) >= self._due:
            self._due = now + INTERVAL
            self._clocks.follow(frozenset(filter(self._links.is_linked, self._dealers)))
            for slot in self._dealers:
                self._send(slot, encode_peer(self._clocks.sample(slot, *self._clock.both())))
