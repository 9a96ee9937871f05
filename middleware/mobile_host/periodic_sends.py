"""Recognise a host that only sends at a fixed interval, such as a tracker that publishes its position every 10 s.

The next periodic message will test the link, so the pings before it can wait. Any other message may be a request, and a
host that has asked for or received something must notice a dead station within seconds. Times are monotonic
microseconds.
"""

from __future__ import annotations

TOLERANCE = 8
"""An interval counts as fixed if it differs from the previous one by at most this fraction of itself."""


class PeriodicSends:
    """The intervals between a host's messages. None counts as periodic within `pause` after any other traffic."""

    def __init__(self, pause: int) -> None:
        self.overdue_at = 0
        """The time at which the next periodic message is overdue; 0 if none is expected."""
        self._pause = pause
        self._sent_at = self._interval = self._paused_until = 0

    def sent(self, now: int) -> None:
        """Record a durable message of this host. The messages of one tick count as one."""
        if not (interval := now - self._sent_at):
            return
        slack = interval // TOLERANCE
        if abs(interval - self._interval) > slack:
            self.interrupt(now)
        elif now >= self._paused_until:
            self.overdue_at = now + interval + slack
        self._sent_at, self._interval = now, interval

    def interrupt(self, until: int) -> None:
        """Record other traffic, which lasts until this time."""
        self.overdue_at = 0
        self._paused_until = max(self._paused_until, until + self._pause)
