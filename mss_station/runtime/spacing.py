"""The time for which a tick stays open to collect more input. Times are monotonic microseconds."""

from __future__ import annotations

from typing import Final

from roamcast.middleware.model.settings import MS, SECOND

SPACING_MAX: Final = 20 * MS
ACKS_EXPECTED_FOR: Final = 2 * SECOND
"""The time after a delivery within which its hosts acknowledge it. Agents wait up to a second."""
BUSY_WAITS: Final = 2
"""A station is busy if a delivery follows another within this multiple of the other's wait."""


class TickSpacing:
    """The earliest time at which the next tick closes, unless it is full.

    Input that arrives during a commit shares the next one, so commits need no wait. Sends do: a tick costs one for each
    host that it writes to, however many messages it has. While deliveries follow each other closely, a tick therefore
    waits in proportion to the hosts that the previous one wrote to. A lone delivery delays no message.

    A tick with nothing but ACK frames waits in proportion to the largest recent delivery, so that the answers of its
    hosts share a few ticks.

    Args:
        per_host: The wait for each host.
    """

    def __init__(self, per_host: int) -> None:
        self._per_host = per_host
        self._closed_at = 0
        self._wait = 0
        """The least time from the end of the last tick to the end of the next."""
        self._ack_wait = 0
        """The same for a tick that has only ACK frames. A smaller delivery replaces it after `_ack_wait_until`."""
        self._ack_wait_until = 0
        self._busy_until = 0
        """The time until which a further delivery shows that the station is busy."""

    def tick_closed(self, now: int, hosts: int) -> None:
        """Start the wait for the next tick. `hosts` is the number of hosts to which this one delivers."""
        wait = min(hosts * self._per_host, SPACING_MAX)
        self._closed_at = now
        self._wait = wait if now < self._busy_until else 0
        self._busy_until = max(self._busy_until, now + BUSY_WAITS * wait)
        if wait >= self._ack_wait or now >= self._ack_wait_until:
            self._ack_wait = wait
            self._ack_wait_until = now + ACKS_EXPECTED_FOR

    def closes_at(self, *, only_acks: bool) -> int:
        """Return when the open tick closes."""
        return self._closed_at + (self._ack_wait if only_acks else self._wait)
