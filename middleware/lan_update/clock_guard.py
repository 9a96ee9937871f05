"""Detect that this node's clock is wrong. A fast clock would write versions that override all concurrent ones.

Every packet carries its sender's clock. A node that differs from the median of its peers by more than `skew_max`
refuses local updates. Receivers never reject a version because of its time, since that would stop its propagation.
"""

from __future__ import annotations

from roamcast.middleware.lan_update.anti_entropy import Sessions
from roamcast.middleware.lan_update.replica import Replica
from roamcast.middleware.lan_update.settings import LanSettings
from roamcast.middleware.model.settings import SECOND


class ClockGuard:
    """The comparison of this node's clock with those of its peers."""

    def __init__(self, replica: Replica, sessions: Sessions, settings: LanSettings) -> None:
        self._replica = replica
        self._sessions = sessions
        self._settings = settings
        self._reported_off = False

    def skew(self) -> int | None:
        """Return how far this clock is ahead of the peers' median, in microseconds; None without any sample.

        With an even number of peers, the middle value nearer to this clock is used.
        """
        clocks = [session.clock for session in self._sessions.members() if session.clock is not None]
        ahead = sorted(self._replica.wall - self._replica.now - clock for clock in clocks)
        if not ahead:
            return None
        return min(ahead[(len(ahead) - 1) // 2], ahead[len(ahead) // 2], key=abs)

    def is_off(self) -> bool:
        """Return whether the skew exceeds `skew_max`."""
        skew = self.skew()
        return skew is not None and abs(skew) > self._settings.skew_max

    def watch(self) -> None:
        """Notify the operator whenever the clock becomes wrong or right again."""
        off = self.is_off()
        if off != self._reported_off:
            self._reported_off = off
            level, event = ("alarm", "lan-clock-off") if off else ("info", "lan-clock-right")
            self._replica.notice(level, event, ahead_s=round((self.skew() or 0) / SECOND))
