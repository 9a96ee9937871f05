"""The lifetimes of messages at the agent. All times are microseconds.

An outgoing message's lifetime runs from the application's call, by the device's monotonic clock. That clock restarts
with the device, so only across a reboot does the wall clock count.

An incoming message states its expiry by the stations' clocks. The agent compares that with `StationClock`, never with
the device's wall clock.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from roamcast.middleware.mobile_host.live_age import DRIFT


class Instant(NamedTuple):
    """A simultaneous reading of the device's clocks."""

    boot: str = ""
    """The boot of the operating system; empty if it is unknown."""
    now: int = 0
    """The monotonic clock, which is comparable only within one boot."""
    wall: int = 0
    """The wall clock, since the Unix epoch."""


NO_INSTANT: Final = Instant()


class Lifetime(NamedTuple):
    """The lifetime `ttl` of a message that was submitted at `start`."""

    ttl: int
    start: Instant

    @property
    def end(self) -> int:
        """The expiry by the monotonic clock of `start`."""
        return self.start.now + self.ttl

    def continued(self, opened: Instant) -> Lifetime:
        """Return the remainder of a saved lifetime in a process that has started at `opened`."""
        is_same_boot = bool(opened.boot) and opened.boot == self.start.boot
        elapsed = opened.now - self.start.now if is_same_boot else opened.wall - self.start.wall
        return Lifetime(self.ttl - max(0, elapsed), opened)


class StationClock:
    """An estimate of the station's wall clock, from the readings in WELCOME and PONG.

    It lags by the delay of the fastest reading, so a message never expires early at the agent. A slower reading
    replaces that one only if the clocks may have drifted apart by the difference, or the station's was set back.
    """

    def __init__(self) -> None:
        self.is_in_doubt = False
        """Set while the station's clock may have been set back, so that the estimate is ahead. A reading clears it."""
        self._offset: int | None = None
        """The station's clock minus the monotonic one."""
        self._read_at = 0

    def open(self, now: int, reading: int) -> None:
        """Start a session, whose station may have another clock. A `reading` of 0 is none."""
        self._offset = None
        self.observe(now, reading, now)

    def observe(self, now: int, reading: int, asked_at: int) -> None:
        """Record a reading that the station took between the monotonic times `asked_at` and `now`."""
        self.is_in_doubt = False
        if not reading:
            return
        offset = reading - now
        if self._offset is not None:
            known = self._offset - (now - self._read_at) // DRIFT
            # A PONG waits for two minutes behind a download. Adopting its reading would set the estimate back by that
            # much, and messages that had expired meanwhile would be delivered. The estimate is wrong only if it was
            # ahead of this reading already when the PING left.
            if offset < known <= reading - asked_at:
                offset = known
        self._offset, self._read_at = offset, now

    def at(self, now: int) -> int:
        """Return the station's clock at the monotonic time `now`; 0 if no station has reported it."""
        return 0 if self._offset is None else now + self._offset
