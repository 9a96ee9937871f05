"""Measure a lower bound of the clock skew between stations, unaffected by network delay and pauses.

Each station periodically sends every peer its UTC and monotonic clocks, and its own measurement of the peer's monotonic
clock. A frame cannot arrive before it is sent, so if it shows the sender's clock to be ahead, that clock is ahead by at
least as much, whatever the delay. Each end bounds the skew in one direction, using the fastest of the last few frames.
Compare offset and root distance in RFC 5905, section 8.

The monotonic clock is never set, so samples remain valid across a step of UTC. It does stop while a machine sleeps or a
VM is paused, when only UTC advances. A forward step and a pause look the same, because UTC gains on the monotonic
clock. Older samples are then treated as if there had been a pause, until newer samples reveal a step.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field

from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.station_frames import LiveClock

INTERVAL = 2 * SECOND
"""The interval between two samples to one peer."""
KEPT = 4
"""The number of recent samples used per peer."""
GAINED = 2 * MS
"""The smallest gain of UTC on the monotonic clock that counts. The two clocks are not read at the same instant."""


@dataclass(slots=True)
class _Peer:
    offsets: deque[int] = field(default_factory=lambda: deque(maxlen=KEPT))
    """For each recent sample, the peer's monotonic clock minus the local one on arrival, reduced by any pause since."""
    last_reading: int = 0
    """The peer's monotonic clock in its newest sample."""
    base: int | None = None
    """The peer's UTC clock minus its monotonic clock in that sample."""

    def add(self, frame: LiveClock, now: int) -> None:
        base = frame.wall - frame.now
        if self.base is not None and base > self.base:
            self.offsets = deque((offset - (base - self.base) for offset in self.offsets), KEPT)
        self.base = base
        self.last_reading = frame.now
        self.offsets.append(frame.now - now)


class PeerClocks:
    """The clock comparison of one station process with its peers. It performs no I/O; times are in microseconds."""

    def __init__(self) -> None:
        self._peers: dict[int, _Peer] = {}
        self._base: int | None = None
        """The local UTC clock minus the local monotonic clock."""
        self._gained_at = 0
        """The monotonic time at which `_base` last increased."""

    def follow(self, slots: frozenset[int]) -> None:
        """Discard the samples of all peers but `slots`, the peers that are currently linked."""
        for slot in self._peers.keys() - slots:
            del self._peers[slot]

    def sample(self, slot: int, now: int, wall: int) -> LiveClock:
        """Return the sample to send to the peer `slot`."""
        self._note_local_clocks(now, wall)
        peer = self._peers.get(slot) or _Peer()
        return LiveClock(wall, now, max(peer.offsets, default=None), peer.last_reading)

    def receive(self, slot: int, frame: LiveClock, now: int, wall: int) -> int | None:
        """Record a peer's sample and return how far its clock is at least ahead (negative: behind); None if unknown."""
        self._note_local_clocks(now, wall)
        peer = self._peers.setdefault(slot, _Peer())
        peer.add(frame, now)
        if frame.yours is None or frame.last_reading < self._gained_at:
            return None
        inbound = max(peer.offsets)
        outbound = frame.yours
        if inbound + outbound > 0:  # a negative round trip: one of the monotonic clocks has paused
            peer.offsets = deque(list(peer.offsets)[-1:], KEPT)
            return None
        ahead = frame.wall - frame.now - (wall - now)
        return max(0, inbound + ahead) or min(0, ahead - outbound)

    def _note_local_clocks(self, now: int, wall: int) -> None:
        base = wall - now
        if self._base is not None and base > self._base + GAINED:
            self._gained_at = now
        self._base = base
