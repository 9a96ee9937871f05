"""The relation of doubts, which each night passes on to the next.

A row without a host is a *gap* in a station's log. A row with a host says that part of its history cannot be checked.
docs/internals/audit.md, "Doubts", explains the method.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace

from roamcast.analytics.model.ids import NEVER

LOG_LOST = "log_lost"
BELOW_WINDOW = "below_window"
FORGOTTEN_HOST = "forgotten_host"

OF_LOG_ENDS = ("journal_ahead", "origin_log_missing")
"""The causes that have their own findings, and that say nothing about which part of a log is missing."""

OF_ONE_NIGHT = (*OF_LOG_ENDS, "session_unknown", FORGOTTEN_HOST)

EARLIER = "earlier"
"""The severity of a row that a check selects, but that an earlier day's gap explains. It becomes no finding."""


@dataclass(frozen=True, slots=True, order=True, kw_only=True)
class Doubt:
    """A gap in a station's log, or a host about which a gap may hide something. Times are microseconds."""

    host: int = 0
    incarnation: int = 0
    """The client that cannot be checked. `host` is 0 in the row of a gap itself."""
    station: int = 0
    """The slot of the station whose log lacks something, or 0 if that is unknown."""
    first_segment: int = 0
    last_segment: int = 0
    """The part of that log. An end that is unknown is 0."""
    cause: str
    """A kind of finding."""
    witness: str
    """The description that the report shows."""
    since: str
    """The UTC day of the cause."""
    until: int = NEVER
    """The end of a gap, or that of the host's last delivery which overlaps it."""
    last_unknown: int = 0
    """The highest of the station's own entries that is in no log at all."""
    restated_at: int = 0
    """The time of the first complete restatement after the gap."""
    is_final: bool = False
    """Whether a night was settled without the evidence. Each night derives the other rows from the logs again."""
    is_awaited: bool = False
    """Whether the night settles nothing, because the evidence may still arrive."""
    affects_day: bool = False
    """Whether it makes the night undecided."""
    deliveries: int = 0
    """The night's count of the host's unchecked deliveries that have no row."""

    @property
    def is_carried(self) -> bool:
        """Whether a settled night passes the row on. The next night derives the others again, if they still hold."""
        return self.until == NEVER and self.cause not in OF_ONE_NIGHT if self.host else bool(self.station)

    def final(self, midnight: int) -> Doubt:
        """Return the row as a night that ends at `midnight` settles it."""
        until = midnight if self.until == NEVER and not self.host else self.until
        return replace(self, until=until, is_final=True, is_awaited=False, affects_day=False, deliveries=0)


def awaited_stations(doubts: Iterable[Doubt]) -> list[int]:
    """Return the stations for whose logs a night waits."""
    return sorted({doubt.station for doubt in doubts if doubt.is_awaited and not doubt.host})
