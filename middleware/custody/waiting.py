"""The oldest messages that wait for hosts, found by a survey at the end of a collection.

The survey has two parts. Neither counts presence, arrival reports, subscription changes or expired messages.

- For the whole group, it searches the backlog's queues, the oldest head first, until no queue can hold an older
  message. Its cost thus depends on the queues, not on the sleeping hosts, and it is one check while the last
  result still waits. It omits the young messages in memory.
- For this station, it visits a share of the sessions. It also has a session's contact published while a sent message
  stays unacknowledged, so that every station can tell that host from an absent one (`state.contact`).
"""

from __future__ import annotations

from collections.abc import Collection, Generator, Iterator, Sequence
from heapq import heapify, heappop
from itertools import batched, chain, islice
from typing import Final

from roamcast.middleware.custody.floors import lowest
from roamcast.middleware.custody.progress import HOSTS_PER_ENTRY, ProgressPublisher
from roamcast.middleware.custody.round_robin import RoundRobinScan
from roamcast.middleware.delivery.downlink import Downlink
from roamcast.middleware.model.backlog import EVERYBODY, NOBODY, audience_of
from roamcast.middleware.model.host_state import Contact, HostProgress, Link
from roamcast.middleware.model.rows import (
    PRESENCE,
    SUBSCRIPTION_KINDS,
    Kind,
    Row,
    SpoolItem,
    Vector,
    covers,
    has_expired,
    wildcard_of,
)
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.state.contact import contact_of
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.session import HostSession
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import PendingEntry, from_acknowledged, is_change, pending_entries

SURVEY_INTERVAL: Final = 10 * SECOND
OVERDUE: Final = 10 * SECOND
"""The time for which a message may wait for an attached host before the survey counts it."""
RENEW_AFTER: Final = 55 * SECOND
"""The age at which the contact of a host with an overdue message is published again, if it has changed."""
RETURN_WITHIN: Final = 30 * SECOND
"""The time that hosts get to return after a start, before the station publishes that their sessions have ended."""
READS_PER_SURVEY: Final = 2_000
"""The backlog entries that one survey may read. The next one continues behind them."""
QUERY_READS: Final = 5
"""The number of entries that one query counts as."""
EXPIRED_SKIPPED: Final = 200
"""The most expired messages that the search for a session's oldest message passes."""
READ_COST: Final = 10
"""The cost of reading an entry, in the units of `custody.retention`."""
PUBLISH_COST: Final = 4_000
HOSTS_PER_STEP: Final = 1_000
_NO_MESSAGES: Final = SUBSCRIPTION_KINDS | {Kind.REPORT}


def _unacknowledged(station: StationState, record: Record) -> Iterator[PendingEntry]:
    """Yield the entries that the record's host has not acknowledged, without presence and arrival reports."""
    cursor = record.stream.acked_cursor
    yield from ((each.position, each.item) for each in record.spool if each.position > cursor)
    record = from_acknowledged(station, record)
    yield from pending_entries(station, record, record.stream.acked_cursor, with_presence=False)


def is_waiting(holder: Row | SpoolItem, wall: int) -> bool:
    """Return whether an entry of a host's stream is a message that has not expired at the UTC time `wall`."""
    is_sub = isinstance(holder, SpoolItem) and bool(holder.topic) and is_change(holder)
    return not is_sub and not has_expired(holder.expires, wall)


class WaitingSurvey:
    """The surveys of one station, and their results."""

    def __init__(self, station: StationState, downlink: Downlink, progress: ProgressPublisher) -> None:
        self._station = station
        self._downlink = downlink
        self._progress = progress
        self.has_surveyed = False
        """False until the first survey has searched the backlog."""
        self._due = 0
        self._first_logged = 0
        self._interrupted: list[Record] | None = None
        """The records whose sessions the start has ended, until that is published; None before the first survey."""
        self._interrupted_at = 0
        self._oldest: Row | None = None
        self._passed: dict[int, int] = {}
        """By audience, a position up to which nothing waits, if that is beyond the queue's head."""
        self._reads = 0
        """The remaining budget of the current survey, or of the last one."""
        self._scan = RoundRobinScan()
        self._overdue: dict[HostSession, int] = {}
        """The UTC time since which a message has waited in each session that has an overdue one."""

    def oldest_age(self, wall: int) -> int:
        """Return the age at `wall` of the oldest message that any host has yet to acknowledge; 0 for none."""
        row = self._oldest
        stored = 0 if row is None or has_expired(row.expires, wall) else wall - row.hlc
        return max(stored, self.attached_age(wall))

    def attached_age(self, wall: int) -> int:
        """Return the longest time for which a message has waited in a session here; 0 if none is overdue."""
        is_open = self._station.is_open
        return max(0, wall - next((since for session, since in self._overdue.items() if is_open(session)), wall))

    def run(self) -> Iterator[int]:
        """Make a survey if one is due. Yield the cost of each step."""
        station = self._station
        if not station.queues.entries:
            self._oldest = None
        # Once the table is empty, the next collection may be a minute away.
        is_emptied = not station.table.rows_total and station.table.first_logged != self._first_logged
        if station.now >= self._due or is_emptied:
            self._due, self._first_logged = station.now + SURVEY_INTERVAL, station.table.first_logged
            self._oldest = yield from self._search_queues()
            self.has_surveyed = True
            yield from self._visit_sessions()
            yield from self._report_interrupted()

    # ---- the backlog ----

    def _search_queues(self) -> Generator[int, None, Row | None]:
        queues = self._station.queues.queues
        passed = self._passed = {audience: upto for audience, upto in self._passed.items() if audience in queues}
        was_complete, self._reads = self._reads > 0, READS_PER_SURVEY
        if was_complete and (known := self._oldest) is not None and (audience := audience_of(known)) in queues:
            first = yield from self._first_waiting(audience, (known.position or 0) - 1)
            if first is not None and first.id == known.id:
                return known
        starts = [
            (after, audience)
            for audience, queue in queues.items()
            if (after := passed[audience] if audience in passed else queue.head.position - 1) < queue.last_position
            and NOBODY != audience < PRESENCE
        ]
        heapify(starts)
        yield len(queues) // 4
        oldest: Row | None = None
        while starts and self._reads > 0 and (oldest is None or starts[0][0] < (oldest.position or 0)):
            after, audience = heappop(starts)
            first = yield from self._first_waiting(audience, after)
            if first is not None and (oldest is None or first.hlc < oldest.hlc):
                oldest = first
        return oldest

    def _first_waiting(self, audience: int, after: int) -> Generator[int, None, Row | None]:
        """Return the first message beyond position `after` that waits in a queue, if the budget suffices."""
        station = self._station
        queues, end = station.queues, station.table.first_logged - 1
        floor = yield from self._lowest_floor(audience)
        queue = queues.queues[audience]  # only a collection changes the queues
        if floor is not None:
            if after < queue.head.position:
                if self._waits(queue.head.row, floor):
                    return queue.head.row
                after = queue.head.position
            if after < queue.last_position:
                # While a station is down, the queues also hold all that the hosts have acknowledged since.
                first = queues.first_position_beyond(floor, tuple(station.table.vector("floor")))
                after = end if first is None else max(after, first - 1)
                self._reads -= QUERY_READS * len(floor)
                yield READ_COST * QUERY_READS * len(floor)
            for stored in queues.read(audience, after):
                self._passed[audience] = stored.position - 1
                if self._waits(stored.row, floor):
                    return stored.row
                self._reads -= 1
                if self._reads <= 0:
                    return None
                yield READ_COST
        self._passed[audience] = end
        return None

    def _waits(self, row: Row, floor: Vector) -> bool:
        station = self._station
        is_due = row.kind not in _NO_MESSAGES and not has_expired(row.expires, station.wall)
        return is_due and not station.duplicates.covers(floor, row) and row.id not in station.lost_bodies

    def _lowest_floor(self, audience: int) -> Generator[int, None, Vector | None]:
        """Return the minimum of the floors of an audience; None if messages are kept for none of its hosts."""
        station = self._station
        states, subscribers = station.registry.states, station.registry.subscribers
        hosts: Collection[int]
        if audience <= EVERYBODY:
            hosts = list(states) if audience == EVERYBODY else (-audience,)
        else:
            hosts = [*subscribers.get(audience, ()), *subscribers.get(wildcard_of(audience), ())]
        head = station.queues.queues[audience].head
        minima: list[Vector] = []
        remaining = iter(hosts)
        while batch := list(islice(remaining, HOSTS_PER_STEP if minima else 16)):
            known = filter(None, map(states.get, batch))
            if floors := [one.floor for one in known if not (one.has_expired or station.has_left(one.number))]:
                minima.append(lowest(floors))
            yield 2 * len(batch)
            if minima and audience not in self._passed and self._waits(head.row, minima[-1]):
                break  # the other hosts cannot change the result
        return lowest(minima) if minima else None

    # ---- the sessions ----

    def _report_interrupted(self) -> Iterator[int]:
        """Publish the end of the sessions that were open before the start, unless their hosts have returned."""
        station = self._station
        if self._interrupted is None:
            self._interrupted, self._interrupted_at = [], station.now + RETURN_WITHIN
            for hosts in batched(list(station.records), HOSTS_PER_STEP, strict=False):
                self._interrupted += filter(self._seems_attached, chain.from_iterable(map(station.stays, hosts)))
                yield 2 * len(hosts)
        while self._interrupted and station.now >= self._interrupted_at and self._progress.may_publish:
            records = self._interrupted[-HOSTS_PER_ENTRY:]
            del self._interrupted[-HOSTS_PER_ENTRY:]
            existing = (record for record in records if record in station.stays(record.host_id))
            yield from self._publish(list(filter(self._seems_attached, existing)))
            yield 2 * len(records)

    def _seems_attached(self, record: Record) -> bool:
        """Return whether the record has no session, although the other stations think so."""
        known = self._station.registry.state(record.host_id.number).contact
        is_newest = self._station.is_current(record.host_id) and known.epoch == record.session_epoch
        return record.channel is None and is_newest and known.link == Link.ATTACHED

    def _publish(self, records: Sequence[Record]) -> Iterator[int]:
        """Publish the contacts of up to `HOSTS_PER_ENTRY` records."""
        if records and self._progress.may_publish:
            self._station.publish([HostProgress(*one.host_id, contact=self._contact(one).pack()) for one in records])
            yield PUBLISH_COST

    def _contact(self, record: Record) -> Contact:
        return contact_of(self._station, record, self._downlink.sent_to(record), self._station.wall)

    def _visit_sessions(self) -> Iterator[int]:
        station, overdue = self._station, dict(self._overdue)
        hosts = dict.fromkeys([session.host_id.number for session in station.channels.values()])
        worst = [session.host_id.number for session in islice(overdue, 1)]
        unpublished: list[HostSession] = []
        for host in self._scan.visit(hosts, worst):
            cost = READ_COST
            for session in self._downlink.sessions_of(host):
                overdue.pop(session, None)
                if not self._is_prompt(session):
                    cost += 2 * QUERY_READS * READ_COST
                    if (found := self._first_overdue(session)) is not None:
                        overdue[session], row = found
                        if self._is_contact_due(session, row):
                            unpublished.append(session)
            yield cost
        still_open = ((session, since) for session, since in overdue.items() if station.is_open(session))
        self._overdue = dict(sorted(still_open, key=lambda item: item[1]))
        for sessions in batched(unpublished, HOSTS_PER_ENTRY, strict=False):
            yield from self._publish([session.record for session in sessions if station.is_open(session)])

    def _is_prompt(self, session: HostSession) -> bool:
        """Return whether a session evidently has no overdue message. This reads nothing from the store."""
        station, record = self._station, session.record
        if station.now - session.opened_at < OVERDUE or not record.session_confirmed:
            return True
        if self._downlink.places.end_of(session.channel) is None or from_acknowledged(station, record) is not record:
            return False
        if not (positions := session.entries.positions):
            return True
        first = station.table.row_at(positions[0])
        return first is not None and station.wall - first.hlc < OVERDUE

    def _first_overdue(self, session: HostSession) -> tuple[int, Row | None] | None:
        """Return the UTC time since which a message has waited in the session, and its entry; None unless overdue."""
        station, record = self._station, session.record
        entries = islice(_unacknowledged(station, record), EXPIRED_SKIPPED)
        first = next((holder for _, holder in entries if is_waiting(holder, station.wall)), None)
        if first is None or not station.is_current(session.host_id):
            return None
        row = first if isinstance(first, Row) else station.table.find(first.slot, first.n)
        since = max(0 if row is None else row.hlc, station.wall - (station.now - session.opened_at))
        return None if station.wall - since < OVERDUE else (since, row)

    def _is_contact_due(self, session: HostSession, row: Row | None) -> bool:
        """Return whether the other stations must hear of a session in which the message `row` is overdue."""
        station = self._station
        known = station.registry.state(session.host_id.number).contact
        contact = self._contact(session.record)
        is_covered = station.duplicates.covers
        is_news = row is not None and is_covered(contact.sent, row) and not is_covered(known.sent, row)
        has_changed = contact.heard_at - known.heard_at > SECOND or not covers(known.sent, contact.sent)
        return is_news or (has_changed and station.wall - known.noted_at >= RENEW_AFTER)
