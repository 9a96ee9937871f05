"""A retiring station's transfer of the bodies that only it may have (KEEP and KEPT, see `delivery.bodies`)."""

from __future__ import annotations

from collections.abc import Sequence

from roamcast.middleware.delivery.bodies import NUMBERS_MAX
from roamcast.middleware.model.rows import Kind, Row, entry
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Keep, Kept
from roamcast.middleware.state.station import StationState

RETRY = SECOND


class KeptBodies:
    """The direct messages whose body the successor has confirmed. Each stream is offered in batches, in order."""

    def __init__(self, station: StationState) -> None:
        self.station = station
        self._scanned: dict[int, int] = {}
        """The last number of each stream that has been examined."""
        self._unconfirmed: dict[int, set[int]] = {}
        """The numbers of each stream's current batch that the successor has not confirmed."""
        self._offer_at = 0

    @property
    def unconfirmed(self) -> int:
        """The number of bodies that have been offered and not confirmed."""
        return sum(map(len, self._unconfirmed.values()))

    def _last(self, slot: int, stored_before: Sequence[int]) -> int:
        """Return the last number to offer. Later entries are left out if their origin, which has the body, remains."""
        station = self.station
        return station.table.origins[slot].stored if slot in station.view.closed else entry(stored_before, slot)

    def is_complete(self, stored_before: Sequence[int]) -> bool:
        """Return whether the successor has all bodies, given the entries that were stored when the handover began."""
        origins = self.station.fifo.origins
        return not self.unconfirmed and all(self._scanned.get(k, 0) >= self._last(k, stored_before) for k in origins)

    def offer(self, stored_before: Sequence[int]) -> bool:
        """Send KEEP for new batches and for overdue ones. Return whether more can be examined at once."""
        station = self.station
        is_overdue = self._offer_at <= station.now
        if is_overdue:
            self._offer_at = station.now + RETRY
        has_more = False
        for slot in station.fifo.origins:
            last = self._last(slot, stored_before)
            is_new = not self._unconfirmed.get(slot) and self._scanned.get(slot, 0) < last
            if is_new:
                rows = self._next_rows(slot, last)
                self._unconfirmed[slot] = {row.n for row in rows if row.kind is Kind.MAIL and not row.lean}
                has_more = has_more or (not self._unconfirmed[slot] and self._scanned[slot] < last)
            if self._unconfirmed.get(slot) and (is_new or is_overdue):
                station.send_to_peer(station.view.retiring, Keep(slot, tuple(sorted(self._unconfirmed[slot]))))
        return has_more

    def _next_rows(self, slot: int, last: int) -> list[Row]:
        """Return the stream's next entries up to `last`, from the backlog or else from the table."""
        station = self.station
        first = self._scanned.get(slot, 0) + 1
        floor = station.table.origins[slot].floor
        rows = [
            found.row for found in station.queues.backlog.of_stream(slot, first, NUMBERS_MAX) if found.row.n <= floor
        ]
        if not rows:
            first = max(first, floor + 1)
            rows = station.table.rows(slot, first, min(last, first + NUMBERS_MAX - 1))
        self._scanned[slot] = rows[-1].n if rows else last
        return rows

    def confirmed(self, frame: Kept) -> None:
        """Handle the successor's KEPT."""
        self._unconfirmed.get(frame.origin, set()).difference_update(frame.numbers)
