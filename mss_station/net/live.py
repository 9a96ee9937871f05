"""Separate connections to peers for live messages, so that live and durable traffic never wait for each other.

There is one DEALER per peer, connected to the peer's ROUTER for stations. The peer's main connection decides whether it
is linked. Clock readings travel here too, because a station with a wrong clock refuses live messages
(docs/internals/delta-causal.md). So do health reports, which must not wait behind a backlog.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from functools import partial
from typing import Final

import zmq

from roamcast.middleware.model.health_frames import HealthReport
from roamcast.middleware.model.station_frames import LiveCast, LiveClock
from roamcast.middleware.peer_link.clocks import INTERVAL, PeerClocks
from roamcast.middleware.peer_link.core import Links
from roamcast.middleware.peer_link.group_clock import GroupClock
from roamcast.mss_station.net.live_budget import LiveBudget
from roamcast.mss_station.net.live_queues import FairQueues, LiveOutput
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


@dataclass(frozen=True, slots=True)
class CastAfterGap:
    """A peer's live message whose predecessors from that peer were dropped here, unread."""

    cast: LiveCast


class LivePort:
    """The queues and connections for live traffic with peers, and the comparison of their clocks with the local one."""

    def __init__(self, links: Links, metrics: Metrics, clock: Clock, budget: LiveBudget) -> None:
        self.budget = budget
        self.input: FairQueues[int, bytes] = FairQueues()
        """The peers' undecoded messages, by slot."""
        self.gaps: set[int] = set()
        """The peers whose queue has dropped messages since its last turn."""
        self.output: LiveOutput[int, bytes] = LiveOutput(self._write, partial(metrics.count, "live_unsent"))
        self.has_written: dict[int, bool] = {}
        """By slot: whether the connection has accepted a frame since the dialer last reset this."""
        self.reports: dict[int, tuple[int, HealthReport]] = {}
        """By slot: the monotonic time at which the peer's latest report arrived, and that report."""
        self.now = clock.now
        self.group_clock = GroupClock()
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
        self.output.drop(slot)

    @property
    def has_peers(self) -> bool:
        """Whether there is any peer to send to."""
        return bool(self._dealers)

    def broadcast(self, data: bytes, lifetime: int, to: Iterable[int] | None = None) -> None:
        """Send to the linked peers in `to`, or to all. Where the queue is full, wait up to `lifetime` microseconds."""
        now = self.now()
        for slot in self._dealers if to is None else [slot for slot in to if slot in self._dealers]:
            self.output.send(slot, data, now, now + lifetime)

    def _write(self, slot: int, data: bytes) -> bool:
        """Send a frame unless the peer is unlinked. Return False if its queue is full."""
        if self._links.is_linked(slot):
            try:
                self._dealers[slot].send(data, NOBLOCK)
            except zmq.Again:
                return False
            self.has_written[slot] = True
        return True

    def receive_cast(self, slot: int, data: bytes) -> None:
        """Queue a linked peer's encoded message. A full queue is dropped whole, since each gap has a cost."""
        if dropped := self.input.put(slot, data, len(data)):
            self._metrics.count("live_shed_of_peers", dropped + self.input.drop(slot))
            self.gaps.add(slot)

    def receive_clock(self, slot: int, frame: LiveClock) -> ClockOffset | None:
        """Handle a linked peer's clock reading. Return its offset if the reading completes a measurement."""
        now, wall = self._clock.both()
        ahead = self._clocks.receive(slot, frame, now, wall)
        lead = frame.wall - wall if ahead is None else ahead
        self.group_clock.observe(slot, lead, now, wall, is_measured=ahead is not None)
        return None if ahead is None else ClockOffset(ahead)

    def send_report(self, report: HealthReport) -> None:
        """Send this station's health to the linked peers whose queues have room."""
        data = encode_peer(report)
        for slot in self._dealers:
            self._write(slot, data)

    def send_clocks(self) -> None:
        """Send the local clock reading to all peers if it is due. Call this about once a second."""
        if (now := self._clock.now()) >= self._due or self.group_clock.is_disputed:
            self._due = now + INTERVAL
            self._clocks.follow(frozenset(filter(self._links.is_linked, self._dealers)))
            for slot in self._dealers:
                if not self._write(slot, encode_peer(self._clocks.sample(slot, *self._clock.both()))):
                    self._metrics.count("live_unsent")
