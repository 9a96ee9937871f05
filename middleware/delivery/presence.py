"""Presence: the station with custody of a host publishes, as log entries, whether the host is attached.

Publication is level-triggered. The last published value travels with custody (`Record.published_presence`), and a new
entry is written whenever the actual state differs from it. A host is online from the confirmation of a session, before
any of its messages in that session, and offline after `presence-grace` without one. Values are compared by attach
epoch, with offline after online, so a late entry about an old session changes nothing.
"""

from __future__ import annotations

import heapq
from itertools import count

from roamcast.middleware.model.rows import PRESENCE, Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.topics import PRESENCE_PREFIX
from roamcast.middleware.model.writes import PutRecord, Write
from roamcast.middleware.state.backpressure import Backpressure
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState

RETRY = SECOND
"""The interval between attempts to publish, in microseconds."""


class Presence:
    """The publisher of presence for the hosts in one station's custody. It is idle unless presence is enabled."""

    def __init__(self, station: StationState, backpressure: Backpressure) -> None:
        self.station = station
        self.backpressure = backpressure
        self._heap: list[tuple[int, int, Record]] = []
        """(due time, tie-breaker, record) of the scheduled checks."""
        self._count = count()
        self._ended: dict[int, int] = {}
        """The time at which to check for hosts that a station has left online, by its slot (possibly this one's)."""

    def start(self) -> None:
        """Schedule the checks after a restart, which has disconnected every host."""
        self.station.detached += [record for record in self.station.all_records() if record.published_presence]

    def configured(self) -> None:
        """Apply the presence setting: publish what is outstanding if it is on, or forget what was published if off."""
        if not self.station.topics.presence:
            published = [record for record in self.station.all_records() if record.published_presence]
            for record in published:
                # The retained values are gone, so enabling presence must publish again.
                record.set_published_presence(None)
            if published:
                self.station.persist(*(PutRecord(record.image()) for record in published))
        else:
            self._ended.setdefault(self.station.own, self.station.now + RETRY)
            self.station.detached += [
                r for r in self.station.all_records() if r.published_presence and r.channel is None
            ]
            for record in list(self.station.channels.values()):
                self.reconcile(record)

    def next_deadline(self) -> int | None:
        """Return the monotonic time at which `run_timers` must run, or None."""
        return min([*self._ended.values(), *(due for due, _, _ in self._heap[:1])], default=None)

    def run_timers(self) -> None:
        """Run the checks that are due: hosts whose grace period is over, and hosts of removed stations."""
        station = self.station
        left, station.detached = station.detached, []
        for record in left:
            self._schedule(record, record.away_from + station.settings.presence_grace)
        while self._heap and self._heap[0][0] <= station.now:
            record = heapq.heappop(self._heap)[2]
            if station.get(record.host_id, record.arrival_epoch) is record:
                self.reconcile(record)
        for slot in [slot for slot, due in self._ended.items() if due <= station.now]:
            del self._ended[slot]
            if self.backpressure.blocked_reason() is not None:
                self._ended[slot] = station.now + RETRY
            elif station.topics.presence and not self._publish_for_ended(slot):
                self._ended[slot] = station.now + 10 * RETRY

    def _schedule(self, record: Record, due: int) -> None:
        heapq.heappush(self._heap, (due, next(self._count), record))

    def publish_all_offline(self) -> None:
        """Publish all hosts as offline before a retirement hands their records over; the successor may discard some."""
        for record in self.station.all_records():
            if record.published_presence is not None and record.published_presence[1] and self.station.topics.presence:
                self._publish(record, record.published_presence[0], False)

    def ended(self, slot: int) -> None:
        """Schedule offline entries for the hosts that were attached to, or moving to, the removed station `slot`.

        The remaining stations take turns, and skip hosts that an earlier one has handled. Each also covers the hosts
        that it published itself and then handed off. A host that is attached elsewhere has, or will get, an entry with
        a later epoch; so will a host with an unconfirmed join.
        """
        rank = self.station.view.living.index(self.station.own) if self.station.own in self.station.view.living else 0
        self._ended[slot] = self.station.now + (1 + rank) * RETRY

    def _publish_for_ended(self, slot: int) -> bool:
        """Publish as offline the hosts that station `slot` or this one has left online.

        Return False if the check must be repeated, because the custody of some host is still moving.
        """
        station = self.station
        settled = True
        for topic in station.retained.topics():
            value = station.retained.get(topic)
            host = topic & ~PRESENCE
            if value is None or topic < PRESENCE or value.slot not in (slot, station.own) or value.order[2]:
                continue
            known = station.hosts.get(host)
            records = [r for r in station.records_of(host) if not r.join]
            # Records left over from earlier attempts are no evidence about this one.
            records = [r for r in records if r.channel is not None or (r.order, r.highest_epoch) >= value.order[:2]]
            if any(
                r.published_presence is not None
                and (r.published_presence[1] or r.published_presence[0] >= value.order[1])
                for r in records
            ):
                continue  # the record publishes its own presence, or has just done so
            if any(not self._is_away(record, value.order[:2]) for record in records):
                settled = False
            elif host in station.names and known is not None:
                self._write(host, known.incarnation, (value.order[0], 0), value.order[1], False)
        return settled

    def _is_away(self, record: Record, attempt: tuple[int, ...]) -> bool:
        """Return whether `record` proves that the session `attempt`, a (join order, epoch) pair, is over.

        It does if custody of that or a later attempt is here and the host is not attached. For an older incarnation it
        does not matter where custody is.
        """
        if attempt[0] < record.order and record.channel is None:
            return True
        here = record.is_active and record.confirmed and record.channel is None
        return here and attempt <= (record.order, record.highest_epoch)

    def reconcile(self, record: Record) -> None:
        """Publish the host's presence if it has changed. If that is not possible now, schedule another attempt."""
        if not self._try_reconcile(record):
            self._schedule(record, self.station.now + RETRY)

    def _try_reconcile(self, record: Record) -> bool:
        """Publish the host's presence if it has changed. Return False if this must be tried again."""
        station = self.station
        if not station.topics.presence or record.host_id[0] not in station.names or record.join:
            return True
        attached = record.channel is not None and record.state == "open" and record.last_epoch == record.session_epoch
        published = record.published_presence
        if attached:
            actual = (record.session_epoch, True)
        elif published is None or not published[1] or record.channel is not None:
            return True
        elif record.state == "moved" and not record.successor_spooled:
            return False
        else:
            actual = (published[0], False)
        if actual == published:
            return True
        if self.backpressure.blocked_reason() is not None:
            return False
        self._publish(record, *actual)
        return True

    def _publish(self, record: Record, epoch: int, attached: bool) -> None:
        station = self.station
        newest = station.retained.get(PRESENCE | record.host_id[0])
        record.set_published_presence((epoch, attached))
        late = newest is not None and newest.order >= (record.order, epoch, not attached)
        if late:  # another station has published a newer attempt
            station.persist(PutRecord(record.image()))
            return
        self._write(*record.host_id, (record.order, 0), epoch, attached, PutRecord(record.image()))

    def _write(
        self, host: int, incarnation: int, order: tuple[int, int], epoch: int, attached: bool, *more: Write
    ) -> None:
        kind = Kind.ONLINE if attached else Kind.OFFLINE
        name = f"{PRESENCE_PREFIX}{self.station.names[host]}"
        topic = PRESENCE | host
        self.station.write_row(
            kind, host, incarnation, *more, number=epoch, sender_cursor=order, addressee=topic, topic=name
        )
