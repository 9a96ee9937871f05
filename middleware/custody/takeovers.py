"""Detection of two devices that share one identity and keep replacing each other, as after cloning an agent.

A device that moves names its last session in HELLO, however often it does so. A second device cannot: it becomes a new
incarnation and displaces the first, which is still attached. After `takeovers_max` such takeovers within a minute, the
identity is suspended for a minute. Its HELLOs are answered with WAIT and the reason, and its custody does not move.
"""

from __future__ import annotations

from roamcast.middleware.model.effects import Channel
from roamcast.middleware.model.host_frames import Wait
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.state.station import StationState

SPAN = 60 * SECOND
"""The period over which takeovers are counted, and the length of a suspension."""


class Takeovers:
    """The takeover counts and suspensions of the hosts at one station."""

    def __init__(self, station: StationState) -> None:
        self.station = station
        self._counts: dict[int, tuple[int, int]] = {}
        """(start of the period, count) by host number."""
        self._suspended: dict[int, int] = {}
        """The monotonic end of the suspension, by host number."""

    def count(self, number: int) -> None:
        """Count the displacement of an attached incarnation, and suspend the identity at the limit."""
        station = self.station
        since, count = self._counts.get(number, (station.now, 0))
        since, count = (since, count + 1) if station.now - since < SPAN else (station.now, 1)
        self._counts[number] = (since, count)
        if count == station.settings.takeovers_max:
            del self._counts[number]
            self._suspended[number] = station.now + SPAN
            station.notice("alarm", "identity-suspended", host=station.name_of(number), seconds=SPAN // SECOND)

    def suspended(self, number: int) -> bool:
        """Return whether the host is barred from attaching and moving at present."""
        until = self._suspended.get(number)
        if until is not None and self.station.now >= until:
            del self._suspended[number]
            return False
        return until is not None

    def forget(self, number: int) -> None:
        """Drop the count and the suspension of a forgotten host."""
        self._counts.pop(number, None)
        self._suspended.pop(number, None)

    def refuse(self, channel: Channel) -> None:
        """Send WAIT to a device whose identity is suspended."""
        reason = "two devices use this identity in turn: enrol one of them under a name of its own"
        self.station.send_to_host(channel, Wait(reason, self.station.own, 0))
