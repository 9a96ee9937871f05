"""The result of comparing a station's system clock with those of its peers (docs/internals/clocks.md)."""

from __future__ import annotations

from typing import Final, NamedTuple

COMPARING_CLOCKS: Final = "this station is comparing its clock with those of its peers"
"""The reason that waiting hosts are given while the clock is in doubt."""


class ClockState(NamedTuple):
    """The verdict on a station's system clock."""

    is_in_doubt: bool = False
    """Whether the time is unknown until the peers have answered, as after a start or a step of the clock."""
    is_wrong: bool = False
    """Whether enough reachable peers agree against the clock, so that the station steps aside."""
    lead: int = 0
    """The system clock minus the time that the station uses in its place, in microseconds."""

    @property
    def allows_expiry(self) -> bool:
        """Whether the station may discard anything because of its age."""
        return not (self.is_in_doubt or self.is_wrong)


TRUSTED: Final = ClockState()
