"""Measure how long answers take on the current connection. All times are microseconds."""

from __future__ import annotations


class LinkDelay:
    """The round-trip time, smoothed as in RFC 6298, and the pace at which a transfer advances."""

    def __init__(self, allowance_max: int) -> None:
        self.round_trip: int | None = None
        self.shortest_round_trip = 0
        self.allowance = 0
        """The time to add to every timeout on this connection."""
        self._allowance_max = allowance_max
        self._variation = 0
        self.gap = 0
        """The recent time between two fragments."""

    def add_round_trip(self, sample: int) -> None:
        """Record the time between a request and its answer."""
        if self.round_trip is None:
            self.round_trip = self.shortest_round_trip = sample
            self._variation = sample // 2
        else:
            self.shortest_round_trip = min(self.shortest_round_trip, sample)
            self._variation += (abs(sample - self.round_trip) - self._variation) // 4
            self.round_trip += (sample - self.round_trip) // 8
        self.gap //= 2
        self._update()

    def add_gap(self, sample: int) -> None:
        """Record the time between two fragments. The estimate rises at once and falls slowly."""
        self.gap = max(sample, self.gap * 7 // 8)
        self._update()

    def _update(self) -> None:
        self.allowance = min((self.round_trip or 0) + 4 * self._variation + self.gap, self._allowance_max)
