"""Shorten the idle ping behind a NAT or firewall that drops idle connections.

The evidence is a connection that was lost after an idle period, while a new one to the same station works at once.
An outage does not qualify, because the new connection fails too. All times are monotonic microseconds.
"""

from __future__ import annotations

from typing import Final

from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.model.settings import SECOND

RECOVERY: Final = 3_600 * SECOND
"""A shortened interval doubles after this long, so that a false alarm does not cost battery for ever."""


class IdlePing:
    """The interval between pings on an idle connection."""

    def __init__(self, settings: AgentSettings) -> None:
        self.interval = self._longest = settings.ping_idle
        self._settings = settings
        self._shortest = max(SECOND, min(15 * SECOND, settings.ping_idle // 8))
        self._changed_at = 0
        self._loss: tuple[int, int, int] | None = None
        """The last lost connection: station, time of the loss, and idle time before it."""

    def limit(self, limit: int) -> None:
        """Keep the interval at or below the group's `limit`; 0 for none."""
        longest = min(limit or self._settings.ping_idle, self._settings.ping_idle)
        self.interval = longest if self.interval == self._longest else min(self.interval, longest)
        self._longest = longest

    def connection_lost(self, station: int, now: int, idle: int) -> None:
        """Record that a connection was lost after `idle` microseconds without traffic."""
        self._loss = (station, now, idle)

    def attached(self, station: int, connecting_since: int) -> bool:
        """Record a new session. Return whether the interval was shortened."""
        if self._loss is None:
            return False
        former, lost_at, idle = self._loss
        self._loss = None
        at_once = station == former and connecting_since - lost_at < self._settings.attach_timeout
        shorter = max(self._shortest, idle // 3)
        if not at_once or idle <= self._shortest or shorter >= self.interval:
            return False
        self.interval = shorter
        self._changed_at = connecting_since
        return True

    def answered(self, now: int) -> None:
        """Record an answered ping."""
        if now - self._changed_at >= RECOVERY:
            self.interval = min(2 * self.interval, self._longest)
            self._changed_at = now

    def reset(self) -> None:
        """Return to the configured interval: the host is on another network."""
        self.interval = self._longest
        self._loss = None
