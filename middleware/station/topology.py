"""Read-only queries about the group's clusters, for monitoring and for operator commands."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from roamcast.middleware.fifo_broadcast.core import FifoEntity


class Topology:
    """The clusters as one station sees them at the monotonic time `now`. Do not keep it across ticks."""

    def __init__(self, fifo: FifoEntity, now: int) -> None:
        self._fifo = fifo
        self._now = now
        self.own = fifo.own
        """This station's slot."""
        self.layout = fifo.layout
        """The configured clusters."""
        self.living = fifo.view_exchange.view.living
        """The slots of the members that have not ended."""

    def is_live(self, slot: int) -> bool:
        """Return whether this station, or a gateway next to `slot`, has recently received a frame from `slot`."""
        return self._fifo.is_live(slot, self._now)

    def forwarder(self, gateways: tuple[int, ...]) -> int:
        """Return the slot in `gateways` that forwards at present, or 0. For remote gateways this uses reports."""
        fifo = self._fifo
        if fifo.own in gateways or not set(gateways).isdisjoint(fifo.place.near):
            return fifo.leader(gateways, self._now)
        return next((slot for slot in gateways if self.is_live(slot)), 0)

    def lag(self, slot: int) -> int | None:
        """Return how many known log entries `slot` has not acknowledged, or None if only its gateway knows."""
        acknowledged = self._fifo.accepted.claims.get(slot)
        return None if acknowledged is None else self._missing(acknowledged)

    def gateway_reports(self) -> Iterator[tuple[int, int, tuple[int, ...]]]:
        """Yield, for each neighbouring gateway: its slot, and the largest lag and the silent stations behind it."""
        fifo = self._fifo
        for slot, acknowledged in fifo.accepted.beyond.items():
            if slot in fifo.place.near:
                yield slot, self._missing(acknowledged), tuple(fifo.down.get(slot, ()))

    def is_split_without(self, slot: int) -> bool:
        """Return whether the end of `slot` would newly leave two clusters without a gateway between them."""
        remaining = tuple(other for other in self.living if other != slot)
        return not self._fifo.place.parted and self.layout.parted(remaining)

    def _missing(self, acknowledged: Sequence[int]) -> int:
        known = self._fifo.known
        return sum(max(0, known[origin] - acknowledged[origin]) for origin in self._fifo.origins)
