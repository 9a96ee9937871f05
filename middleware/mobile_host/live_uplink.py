"""Keep outgoing live messages from queueing up on a slow uplink.

Live messages are not acknowledged, and the buffers on the way can hold minutes of them. The agent therefore sends a
PING among them every second. While its answer is late, a queue has formed, and further live messages are dropped
until a second PING, sent behind all of them, has been answered too.
"""

from __future__ import annotations

from typing import Final

from roamcast.middleware.mobile_host.ping_barrier import PingBarrier
from roamcast.middleware.model.settings import SECOND

PROBE_INTERVAL: Final = SECOND
QUEUE_DELAY_MAX: Final = SECOND
NEGLIGIBLE_BYTES: Final = 1_024
"""Live traffic that is too little to start a probe or a pause: under a second of line time at 10 kbit/s."""


class LiveUplink:
    """The live traffic of one session since its last PING. Times are monotonic microseconds."""

    def __init__(self, now: int) -> None:
        self._pinged_at = now
        self._waiting_since: int | None = None
        self._bytes = 0
        self.barrier = PingBarrier()
        """Pending from a late PONG until the queue that delayed it has emptied."""

    def sent(self, size: int) -> None:
        """Count the wire bytes of a live message."""
        self._bytes += size

    def probe_due(self, now: int) -> bool:
        """Return whether to send a PING, given that none is outstanding."""
        return self._bytes >= NEGLIGIBLE_BYTES and now - self._pinged_at >= PROBE_INTERVAL

    def pinged(self, now: int) -> None:
        """Start a measurement."""
        self._pinged_at = self._waiting_since = now
        self._bytes = 0

    def download_advanced(self, now: int) -> None:
        """Restart the measurement: a download explains why the answer is late."""
        if self._waiting_since is not None:
            self._waiting_since = now

    def ponged(self, now: int, shortest_round_trip: int) -> None:
        """End the measurement. If it shows a queue, start the `barrier`."""
        just_drained = self.barrier.ponged()
        if not just_drained and self.congested(now, shortest_round_trip):
            self.barrier.start(ping_outstanding=False)
        self._waiting_since = None

    def congested(self, now: int, shortest_round_trip: int) -> bool:
        """Return whether to drop live messages."""
        late = self._waiting_since is not None and now - self._waiting_since > shortest_round_trip + QUEUE_DELAY_MAX
        return self.barrier.pending or (late and self._bytes >= NEGLIGIBLE_BYTES)
