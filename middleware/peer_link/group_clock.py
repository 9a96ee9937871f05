"""Decide whether the system clock is wrong, and keep the peers' time in its place (docs/internals/clocks.md).

Any reading of a peer's clock can confirm the local one. Only a measurement of `peer_link.clocks` can contradict it,
because a reading that was delayed looks like a clock that is behind.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from roamcast.middleware.model.clock_state import TRUSTED, ClockState
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.peer_link.core import SKEW_MAX

WITNESSES_MIN = 2
"""The number of peers that must agree against a clock."""
HYSTERESIS = 10 * SECOND
"""The margin within `SKEW_MAX` that a wrong clock must reach, so that one at the limit does not alternate."""
SAMPLE_LIFETIME = 15 * SECOND
"""The silence after which a peer's clock no longer counts. A power loss closes no connection."""
LINK_TIMEOUT = 5 * SECOND
"""The longest wait after a start for a peer that neither answers nor refuses the connection."""
MEASUREMENT_TIMEOUT = 30 * SECOND
"""The longest wait for a measurement of a linked peer's clock."""
ADJUSTMENT_MIN = SECOND
"""The smallest change of the peers' time that is followed. Smaller ones may be differences in delay."""


class _Sample(NamedTuple):
    ahead: int
    """The peer's clock minus the system clock."""
    base: int
    """The peer's clock minus the local monotonic clock."""
    at: int
    """The monotonic time of the sample."""


class GroupClock:
    """The UTC time of one station process. It performs no I/O.

    `now` is the monotonic clock and `wall` the system's UTC clock, both read at one instant, in microseconds.
    """

    def __init__(self) -> None:
        self.state = TRUSTED
        """The verdict as of the last call. It is replaced only when it changes."""
        self._peers: Collection[int] = ()
        self._linked: dict[int, None] = {}
        self._samples: dict[int, _Sample] = {}
        self._awaited: dict[int, int] = {}
        """By slot, the monotonic time until which a missing sample is awaited."""
        self._system_base: int | None = None
        """The system clock minus the monotonic clock at the last call."""
        self._base: int | None = None
        """The time in use minus the monotonic clock; None while the system clock is used."""

    @property
    def is_disputed(self) -> bool:
        """Whether the clock is in doubt although a peer is linked."""
        return self.state.is_in_doubt and bool(self._linked)

    def read(self, now: int, wall: int) -> int:
        """Return the UTC time to use. A step of the system clock puts it in doubt at once."""
        before, self._system_base = self._system_base, wall - now
        if before is None:
            self._awaited = dict.fromkeys(self._peers, now + LINK_TIMEOUT)
            self._decide(now, wall)
        elif not -SKEW_MAX <= wall - now - before <= SKEW_MAX:
            # The old samples cannot judge the step. Suppose that the machine has slept for an hour, during which the
            # monotonic clock stood still. They would then show two peers that agree against a correct clock.
            self._samples.clear()
            self._awaited |= dict.fromkeys(self._linked, now + MEASUREMENT_TIMEOUT)
            if not self._linked:
                self._base = None
            elif self._base is None:
                self._base = before
            self._decide(now, wall)
        return wall if self._base is None else now + self._base

    def set_peers(self, slots: Collection[int]) -> None:
        """Set the other members of the group. Call this before the first `read`, and before each `run_timers`."""
        self._peers = slots

    def run_timers(self, now: int, wall: int) -> None:
        """Drop the peers that are silent or have been removed. Call this about once a second."""
        self.read(now, wall)
        self._decide(now, wall)

    def observe(self, slot: int, ahead: int, now: int, wall: int, *, is_measured: bool) -> None:
        """Record that a linked peer's clock leads by `ahead`, which includes a frame's delay unless `is_measured`."""
        self.read(now, wall)
        if is_measured or self._agrees(ahead):
            self._samples[slot] = _Sample(ahead, wall + ahead - now, now)
            self._awaited.pop(slot, None)
        elif slot not in self._linked:
            self._awaited[slot] = now + MEASUREMENT_TIMEOUT
        self._linked[slot] = None
        self._decide(now, wall)

    def peer_lost(self, slot: int, now: int, wall: int) -> None:
        """Record that the connection to a peer has closed or was refused."""
        self.read(now, wall)
        for by_slot in (self._linked, self._samples, self._awaited):
            by_slot.pop(slot, None)
        self._decide(now, wall)

    def _agrees(self, ahead: int) -> bool:
        return abs(ahead) <= SKEW_MAX - (HYSTERESIS if self.state.is_wrong else 0)

    def _decide(self, now: int, wall: int) -> None:
        """Choose the time to use, and update `state`."""
        peers = self._peers
        samples = [each for slot, each in self._samples.items() if slot in peers and now - each.at < SAMPLE_LIFETIME]
        awaited = sum(slot in peers and now < until for slot, until in self._awaited.items())
        against = sorted(each.base for each in samples if not self._agrees(each.ahead))
        agreeing = len(samples) - len(against)
        witnesses = _largest_agreement(against)
        # The witnesses must outnumber this station and all that may agree with it. Otherwise, with two correct clocks
        # and two that are an hour ahead, all four stations would step aside.
        is_wrong = len(witnesses) > 1 + agreeing + awaited
        is_in_doubt = False
        if is_wrong:
            median = witnesses[(len(witnesses) - 1) // 2]
            if self._base is None or abs(median - self._base) >= ADJUSTMENT_MIN:
                self._base = median
        elif len(peers) < WITNESSES_MIN or (agreeing and len(witnesses) <= 1 + agreeing):
            self._base = None
        elif self._base is None:
            is_in_doubt = awaited > 0 and awaited + len(witnesses) >= WITNESSES_MIN
        elif all(abs(base - self._base) > SKEW_MAX for base in against):
            is_in_doubt = awaited > 0
            is_wrong = is_in_doubt and self.state.is_wrong and not self._agrees(wall - now - self._base)
            # Silence alone does not restore the system clock. Otherwise a short cut of the network would let a clock
            # that is known to be wrong expire messages, and carry the group's hybrid clock into the future.
            if not is_in_doubt and (against or self.state.is_in_doubt):
                self._base = None
        lead = 0 if self._base is None else wall - now - self._base
        if abs(lead - self.state.lead) < MS and lead:  # the two clocks are not read at exactly the same instant
            lead = self.state.lead
        if (state := ClockState(is_in_doubt, is_wrong, lead)) != self.state:
            self.state = state


def _largest_agreement(clocks: list[int]) -> list[int]:
    """Return the most of the sorted `clocks` that are within `SKEW_MAX` of each other."""
    return max(([each for each in clocks if 0 <= each - first <= SKEW_MAX] for first in clocks), key=len, default=[])
