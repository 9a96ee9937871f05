"""What records ask of other stations, and when they ask again.

A confirmed record past its arrival says ACCEPT until RELEASED; an unconfirmed one asks QUERY, a moved one PROBE, an
expired unconfirmed one says EXPIRE until XACK, and SPOOLED frees a former station that guards for an absent host.
Tombs do not ask. Source: causal-broadcast.md 'Timer', one-order.md 3.6, overview section 10 (custody timers).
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
from roamcast.middleware.state.stream import settled


class Asking:
    """Timers of all records that wait for another station."""

    def __init__(self, ledger: StationState) -> None:
        self.ledger = ledger
        self._heap: list[tuple[int, int, Record]] = []
        self._count = 0

    def schedule(self, record: Record) -> None:
        """The record changed: ask from the first interval on, if it has anything to ask."""
        settings = self.ledger.settings
        record.retry_delay = settings.handoff_retry if record.link and record.ready else settings.custody_retry
        self._push(record)

    def _push(self, record: Record) -> None:
        record.retry_at = self.ledger.now + record.retry_delay
        self._count += 1
        heapq.heappush(self._heap, (record.retry_at, self._count, record))

    def next_deadline(self) -> int | None:
        """When `expire` has something to do next."""
        while self._heap and not self._valid(self._heap[0]):
            heapq.heappop(self._heap)
        return self._heap[0][0] if self._heap else None

    def _valid(self, slot: tuple[int, int, Record]) -> bool:
        due, _, record = slot
        known = due == record.retry_at and self.ledger.get(record.host_id, record.arrival_epoch) is record
        return known and bool(self.questions(record))

    def expire(self) -> None:
        """Ask whatever is due, and again after twice the interval."""
        ledger, settings = self.ledger, self.ledger.settings
        while self._heap and self._heap[0][0] <= ledger.now:
            slot = heapq.heappop(self._heap)
            record = slot[2]
            if not self._valid(slot):
                continue
            for station, frame in self.questions(record):
                ledger.ask(station, frame)
            most = settings.handoff_retry_max if record.link and record.ready else settings.custody_retry_max
            record.retry_delay = min(2 * record.retry_delay, most)
            self._push(record)

    def peer_is_back(self, station: int) -> None:
        """A silent station is heard: ask it from the first interval again."""
        for record in self.ledger.all_records():
            if record.prev in (station, EVERYWHERE) or (record.moved_to is not None and station == record.moved_to[0]):
                self.schedule(record)

    def questions(self, record: Record) -> list[tuple[int, CustodyFrame]]:
        """(station, frame) of everything the record has to ask now."""
        asked: list[tuple[int, CustodyFrame]] = []
        host_id = record.host_id
        if record.link and record.prev == EVERYWHERE:
            asked += self._of_lost(record)
        elif record.link and record.prev is not None:
            if record.ready:
                asked.append((record.prev, Accept(host_id, record.arrival_epoch)))
            elif record.state == "tomb" and not record.confirmed:
                if not record.expiry_acked:
                    asked.append((record.prev, Expire(host_id, record.arrival_epoch, record.base)))
            elif self._may_say_spooled(record):
                asked.append((record.prev, Spooled(host_id, record.arrival_epoch)))
            if record.state == "open" and not record.confirmed:
                asked.append((record.prev, Query(host_id, record.arrival_epoch)))
        if record.state == "moved" and record.moved_to is not None:
            asked.append((record.moved_to[0], Probe(host_id, record.moved_to[1])))
        return asked

    def _of_lost(self, record: Record) -> list[tuple[int, CustodyFrame]]:
        """Its former station is lost: all are told that the host is here, or asked whether it has been elsewhere."""
        if record.ready:
            told = [slot for slot in self.ledger.view.living if slot not in record.noted]
            return [(slot, Claimed(record.host_id, record.arrival_epoch)) for slot in told]
        if record.state == "open" and not record.confirmed:
            return [(slot, GroupQuery(record.host_id, record.arrival_epoch)) for slot in self.ledger.view.living]
        return []

    def _may_say_spooled(self, record: Record) -> bool:
        """Its own spool covers all that this station had announced when custody came."""
        if not covers(record.base, record.arrival_vector):
            return False
        return (record.state == "open" and not record.confirmed) or (
            record.state == "moved" and record.successor_spooled
        )

    def try_ready(self, record: Record) -> None:
        """After an acknowledgement or a spooling: accept custody for good once the host is past its arrival."""
        if record.link and not record.ready and record.confirmed and settled(self.ledger, record):
            record.ready = True
            self.ledger.save(record)
            if record.prev is not None:
                self.ledger.ask(record.prev, Accept(record.host_id, record.arrival_epoch))
            self.schedule(record)
