"""The latency of delivery to attached hosts, sampled once per acknowledgement.

A sample is the time until the ACK arrives, for the oldest entry that it covers. It therefore includes the application's
handling and the agent's batching of acknowledgements. The time for which a host was absent never counts.
"""

from __future__ import annotations

from bisect import bisect_left
from typing import Final

from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.state.session import HostSession
from roamcast.middleware.state.station import StationState

BOUNDS: Final = (*(ms * MS for ms in (100, 250, 500)), *(s * SECOND for s in (1, 2, 3, 5, 10, 30, 60, 300, 1_800)))
"""The upper bounds of the buckets, in microseconds. One more bucket has the rest."""


class Samples:
    """A histogram with the buckets `BOUNDS`."""

    def __init__(self) -> None:
        self.counts = [0] * (len(BOUNDS) + 1)
        self.total = 0
        """The sum of the samples, in microseconds."""


class DeliveryLatency:
    """The samples of one core."""

    def __init__(self, station: StationState) -> None:
        self._station = station
        self.fresh = Samples()
        """Entries that arrived during the session, timed from their acceptance at any station."""
        self.backlog = Samples()
        """Entries that predate the session, timed from its start."""

    def sample(self, session: HostSession, cursor: int) -> None:
        """Take a sample of an ACK up to position `cursor`, before `session.entries` drops what it covers."""
        positions = session.entries.positions
        if not positions or (position := positions[0]) > cursor:
            return
        station, samples = self._station, self.backlog
        latency = station.now - session.opened_at
        if position > session.opened_position:
            if (row := station.table.row_at(position)) is None:
                stored = station.queues.backlog.following(position - 1, 1)
                if not stored or stored[0].position != position:
                    return
                row = stored[0].row
            # The origin's clock may lead this one, and a station that catches up delivers old entries.
            samples, latency = self.fresh, max(0, min(latency, station.wall - row.hlc))
        samples.counts[bisect_left(BOUNDS, latency)] += 1
        samples.total += latency
