"""Round trips and transfer progress on the links to peers, for the retransmission timers of the cores."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from roamcast.middleware.model.settings import SECOND

TRANSFER_GAP_MAX: Final = 3 * SECOND
"""A transfer has stalled after this long without a fragment, plus two round trips."""


class PeerTiming:
    """Round trips and transfer progress by slot, in microseconds. A link without a measurement counts as instant."""

    def __init__(self) -> None:
        self.round_trips: Mapping[int, int] = {}
        """The measured round trip to each linked peer."""
        self.transfer_at: dict[int, int] = {}
        """When bulk data last arrived from each peer."""

    def allowance(self, slot: int) -> int:
        """Return the time to add to a timeout that waits for this peer's answer."""
        return 2 * self.round_trips.get(slot, 0)

    def is_transferring(self, slot: int, now: int) -> bool:
        """Return whether bulk data is arriving from a linked peer, so that its answer may be queued behind it."""
        if slot not in self.round_trips or slot not in self.transfer_at:
            return False
        return now - self.transfer_at[slot] < TRANSFER_GAP_MAX + self.allowance(slot)
