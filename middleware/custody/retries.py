"""Retransmission of the handoff requests of custody records, with exponential backoff.

A record's state determines what it sends:

- ready: ACCEPT until RELEASED, or CLAIMED until NOTED if its former station is lost;
- open and unconfirmed: QUERY, or GROUP_QUERY if its former station is lost;
- spooled past its arrival, but not ready: SPOOLED, so that the former station may spool as well;
- moved: PROBE;
- expired while unconfirmed: EXPIRE until XACK. Tombstones send neither QUERY nor PROBE.
"""

from __future__ import annotations

import heapq

from roamcast.middleware.model.rows import covers
from roamcast.middleware.model.station_frames import (
    Accept,
    Claimed,
    CustodyFrame,
    Expire,
    GroupQuery,
    Probe,
    Query,
    Spooled,
)
from roamcast.middleware.state.record import EVERYWHERE, Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import is_past_arrival


class Retries:
    """The timers of all records that wait for an answer from another station."""

    def __init__(self, station: StationState) -> None:
        self.station = station
        self._heap: list[tuple[int, int, Record]] = []
        """(due time, tie-breaker, record). Obsolete timers stay until they reach the top."""
        self._count = 0

    def schedule(self, record: Record) -> None:
        """Restart the record's timer with the initial interval, after the record has changed."""
        settings = self.station.settings
        record.retry_delay = settings.handoff_retry if record.link and record.ready else settings.custody_retry
        self._push(record)

    def _push(self, record: Record) -> None:
        record.retry_at = self.station.now + record.retry_delay
        self._count += 1
        heapq.heappush(self._heap, (record.retry_at, self._count, record))

    def next_deadline(self) -> int | None:
        """Return the monotonic time at which `run_timers` must run, or None."""
        while self._heap and not self._valid(self._heap[0]):
            heapq.heappop(self._heap)
        return self._heap[0][0] if self._heap else None

    def _valid(self, timer: tuple[int, int, Record]) -> bool:
        due, _, record = timer
        known = due == record.retry_at and self.station.get(record.host_id, record.arrival_epoch) is record
        return known and bool(self.requests(record))

    def run_timers(self) -> None:
        """Send the requests that are due, and double their intervals."""
        station = self.station
        settings = station.settings
        while self._heap and self._heap[0][0] <= station.now:
            timer = heapq.heappop(self._heap)
            record = timer[2]
            if not self._valid(timer):
                continue
            for peer, frame in self.requests(record):
                station.send_to_peer(peer, frame)
            limit = settings.handoff_retry_max if record.link and record.ready else settings.custody_retry_max
            record.retry_delay = min(2 * record.retry_delay, limit)
            self._push(record)

    def peer_is_back(self, peer: int) -> None:
        """Restart the timers of the records that wait for `peer`, which has become reachable again."""
        for record in self.station.all_records():
            if record.prev in (peer, EVERYWHERE) or (record.moved_to is not None and peer == record.moved_to[0]):
                self.schedule(record)

    def requests(self, record: Record) -> list[tuple[int, CustodyFrame]]:
        """Return the (slot, frame) pairs that the record's current state requires."""
        frames: list[tuple[int, CustodyFrame]] = []
        host_id = record.host_id
        if record.link and record.prev == EVERYWHERE:
            frames += self._claim_requests(record)
        elif record.link and record.prev is not None:
            if record.ready:
                frames.append((record.prev, Accept(host_id, record.arrival_epoch)))
            elif record.state == "tomb" and not record.confirmed:
                if not record.expiry_acked:
                    frames.append((record.prev, Expire(host_id, record.arrival_epoch, record.base)))
            elif self._may_send_spooled(record):
                frames.append((record.prev, Spooled(host_id, record.arrival_epoch)))
            if record.state == "open" and not record.confirmed:
                frames.append((record.prev, Query(host_id, record.arrival_epoch)))
        if record.state == "moved" and record.moved_to is not None:
            frames.append((record.moved_to[0], Probe(host_id, record.moved_to[1])))
        return frames

    def _claim_requests(self, record: Record) -> list[tuple[int, CustodyFrame]]:
        """Return the requests of a record whose former station is lost, which go to all remaining stations."""
        if record.ready:
            remaining = [slot for slot in self.station.view.living if slot not in record.noted_by]
            return [(slot, Claimed(record.host_id, record.arrival_epoch)) for slot in remaining]
        if record.state == "open" and not record.confirmed:
            return [(slot, GroupQuery(record.host_id, record.arrival_epoch)) for slot in self.station.view.living]
        return []

    def _may_send_spooled(self, record: Record) -> bool:
        """Return whether the record's spool covers all that the GC watermark may have passed when custody arrived."""
        if not covers(record.base, record.arrival_vector):
            return False
        return (record.state == "open" and not record.confirmed) or (
            record.state == "moved" and record.successor_spooled
        )

    def try_ready(self, record: Record) -> None:
        """Mark the record as ready and send ACCEPT, if an acknowledgement or spooling has taken it past its arrival."""
        if record.link and not record.ready and record.confirmed and is_past_arrival(self.station, record):
            record.ready = True
            self.station.save(record)
            if record.prev is not None:
                self.station.send_to_peer(record.prev, Accept(record.host_id, record.arrival_epoch))
            self.schedule(record)
