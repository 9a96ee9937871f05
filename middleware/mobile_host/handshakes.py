"""Connections that the agent has opened and not yet used.

For its first seconds a slow link looks like a dead station. The agent therefore moves on to the next station
after `attach_timeout`, leaves the earlier handshake running, and uses the connection that is established first.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.mobile_host.state import Station

ROUND_TRIPS: Final = 5
"""Round trips of one handshake: one for TCP, two for the ZMTP greeting, two for CURVE."""
TUNNEL_ROUND_TRIPS: Final = 3
"""The same if the driver greets ZeroMQ in the station's place."""


@dataclass(slots=True)
class Handshake:
    """One connection to a station. Times are monotonic microseconds."""

    connection: int
    station: Station
    started: int
    duration: int | None = None
    """None until the connection is established."""
    round_trips: int = ROUND_TRIPS
    """The round trips in `duration`."""
    problem: str = "no answer"
    """The reason to report if the attempt times out now."""
    is_accepted: bool = False
    """Whether the other end has accepted the TCP connection."""

    @property
    def slot(self) -> int:
        """The station's slot."""
        return self.station[1]

    @property
    def established(self) -> bool:
        """Whether the driver has reported the handshake as complete."""
        return self.duration is not None


class Handshakes:
    """Unused connections by number, oldest first."""

    def __init__(self, settings: AgentSettings) -> None:
        self.unused: dict[int, Handshake] = {}
        self._settings = settings
        self._opened = 0
        self._last_duration = 0

    def reuse_or_open(self, station: Station, now: int) -> Handshake:
        """Return a recent connection to `station`, or a new one if the others may have been lost in an outage.

        A connection that the other end has accepted is reused for longer, because its station is probably just busy.
        """
        accepted_reuse = self._settings.handshake_timeout // 2
        redial = min(max(self._settings.redial, 2 * self._last_duration), accepted_reuse)
        for handshake in self.unused.values():
            # When many hosts wait for admission at one station, each would otherwise redial every few seconds. Every
            # new connection would cost that station another key exchange.
            reuse_age_max = accepted_reuse if handshake.is_accepted else redial
            if handshake.station == station and now - handshake.started < reuse_age_max:
                return handshake
        return self.open(station, now)

    def open(self, station: Station, now: int) -> Handshake:
        """Return a new connection to `station`."""
        self._opened += 1
        handshake = self.unused[self._opened] = Handshake(self._opened, station, now)
        return handshake

    def complete(self, handshake: Handshake, now: int) -> None:
        """Record that a connection is established."""
        handshake.duration = self._last_duration = now - handshake.started
        handshake.problem = "no answer"

    def ready(self) -> Handshake | None:
        """Return the oldest established connection, if there is one."""
        return next((handshake for handshake in self.unused.values() if handshake.established), None)

    def keep_only(self, slot: int | None) -> None:
        """Give up the connections to all stations but one; None gives up all."""
        self.unused = {number: kept for number, kept in self.unused.items() if kept.slot == slot}

    def drop_station(self, station: Station) -> None:
        """Give up the connections to one station."""
        self.unused = {number: kept for number, kept in self.unused.items() if kept.station != station}

    def expire(self, now: int) -> None:
        """Give up connections older than `handshake_timeout`."""
        oldest = now - self._settings.handshake_timeout
        self.unused = {number: kept for number, kept in self.unused.items() if kept.started > oldest}
