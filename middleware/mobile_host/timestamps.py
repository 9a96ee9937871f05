"""The timestamps of topic messages, which the agent sets in a session with a resume token.

A message that is resent after a failover enters the log twice. If each station stamped its own copy, a late copy could
replace a newer retained message.
"""

from __future__ import annotations

SPREAD = 256
"""Hosts that follow the same station clock add up to this many microseconds, which makes equal timestamps rare."""


class Timestamps:
    """The clock of one session, in UTC microseconds. It never reads the device's own wall clock.

    Args:
        incarnation: the host's incarnation, which determines its offset.
        latest: a value that all timestamps must exceed.
        reading: the station's wall clock at the monotonic time `now`.
    """

    def __init__(self, incarnation: int, latest: int, reading: int, now: int) -> None:
        self._offset = incarnation % SPREAD
        self._latest = latest + self._offset
        self._wall_minus_now = reading - now

    def set_wall_clock(self, reading: int, now: int) -> None:
        """Correct the drift with another reading of the station's wall clock."""
        self._wall_minus_now = reading - now

    def follow(self, clock: int) -> None:
        """Make later timestamps exceed the station's hybrid clock, and so those of all messages received."""
        # A host receives a retained message from a station whose clock is ahead, and publishes a new value in response.
        # With a timestamp from its own station's wall clock, the response would count as older, and would not replace
        # that message.
        self._latest = max(self._latest, clock + self._offset)

    def next(self, now: int, count: int = 1) -> int:
        """Return the timestamp of a message that is sent now, or of the last of `count` with consecutive ones."""
        self._latest = max(self._latest + count, now + self._wall_minus_now)
        return self._latest
