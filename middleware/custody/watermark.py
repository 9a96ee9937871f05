"""The GC watermark: the entries that are *settled*, so that their audience is final and no station lacks them.

An entry is settled here once every station has delivered it, and this station has delivered all entries that any of
them had created by then. A SUB, ENROL or return that some station orders before the entry is then known here.

That takes two steps, both of which work through the minima that gateways report for their clusters:

1. A station announces a DELIV vector (REDUCE in Ohori et al.) only once all stations have stored the entries that it
   had created by then.
2. A station counts the minimum of the announcements once it has delivered all that it had stored when it read them.
"""

from __future__ import annotations

from roamcast.middleware.model.rows import Vector, covers, entry, minimum
from roamcast.middleware.model.writes import PutSettled
from roamcast.middleware.state.station import StationState


class Watermark:
    """One station's part in settling entries."""

    def __init__(self, station: StationState) -> None:
        self.station = station
        self._unannounced: tuple[Vector, int] | None = None
        """A DELIV vector, and the last own entry at that time."""
        self._wants_newer = False
        """True if the current DELIV vector is to be announced after `_unannounced`."""
        self._candidate: tuple[Vector, Vector] | None = None
        """The minimum of the announcements, and the stored entries at that time."""

    def renew(self) -> None:
        """Announce the current DELIV vector as soon as that is allowed."""
        self._wants_newer = True

    def announce(self) -> None:
        """Make the announcements that are allowed. Call this in every tick."""
        station = self.station
        while self._wants_newer or self._unannounced is not None:
            if self._unannounced is None:
                self._unannounced = (station.vector(), station.table.origins[station.own].stored)
                self._wants_newer = False
            vector, last_own = self._unannounced
            # Suppose that a host subscribes here, and that a concurrent message m from station B is ordered after its
            # SUB. The SUB is delayed on its way to B. If this station announced now, B would settle m, find no
            # subscriber, and delete it. Should this station then fail, the host would continue at B and never get m.
            if station.fifo.stable[station.own] < last_own:
                return
            station.fifo.announce_reduce(tuple(entry(vector, slot) for slot in range(station.table.width)))
            self._unannounced = None

    def settle(self) -> Vector:
        """Advance the streams' `settled` counters as far as possible, and return them."""
        station = self.station
        table = station.table
        before = table.vector("settled")
        self._adopt_candidate()
        if self._candidate is None:
            self._candidate = (minimum(station.fifo.reduce.minima, station.vector()), tuple(table.vector("stored")))
            self._adopt_candidate()
        settled = tuple(table.vector("settled"))
        if not covers(before, settled):
            station.persist(PutSettled(settled))
        return settled

    def _adopt_candidate(self) -> None:
        if self._candidate is not None and self.station.has_delivered(self._candidate[1]):
            for origin, n in zip(self.station.table.origins, self._candidate[0], strict=False):
                origin.settled = max(origin.settled, n)
            self._candidate = None

    def slowest_station(self) -> int:
        """Return the slot of the station whose announcement lags most behind this station's log, or 0."""
        fifo = self.station.fifo
        table = self.station.table
        behind = {
            slot: sum(max(0, table.origins[k].delivered - entry(claims, k)) for k in fifo.origins)
            for slot, claims in fifo.reduce.claims.items()
        }
        # A peer that stores nothing more also holds back the announcements of all others.
        silent = [slot for slot in behind if not fifo.is_live(slot, self.station.now)]
        worst = max(sorted(silent or behind), key=lambda slot: behind[slot] - sum(fifo.accepted.claims[slot]))
        return worst if behind[worst] else 0
