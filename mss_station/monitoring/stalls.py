"""The streams of which this station lacks entries and receives none."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from roamcast.middleware.model.settings import SECOND

STALLED_AFTER: Final = 30 * SECOND


class Stalls:
    """The time since which each stream that is behind has not advanced. Times are monotonic microseconds."""

    def __init__(self) -> None:
        self._behind: dict[int, tuple[int, int]] = {}
        """(highest stored number, time of its first observation) by slot."""

    def observe(self, streams: Iterable[Mapping[str, int]], now: int) -> None:
        """Record the `streams` of the core's status."""
        before, self._behind = self._behind, {}
        for stream in streams:
            slot, stored = stream["origin"], stream["stored"]
            if stream["known"] > stored:
                is_unchanged = slot in before and before[slot][0] == stored
                self._behind[slot] = before[slot] if is_unchanged else (stored, now)

    def slots(self, now: int) -> tuple[int, ...]:
        """Return the slots of the stalled streams."""
        return tuple(slot for slot, (_, since) in self._behind.items() if now - since >= STALLED_AFTER)
