"""The hosts that are not collecting their messages, and the messages that wait for them.

These queries change nothing but caches. They are the basis of push wake-up (docs/applications/wakeup.md).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Hashable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain
from typing import Final

from roamcast.middleware.delivery.places import Places
from roamcast.middleware.model.rows import HostId, Kind, has_expired
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.session import HostSession
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import PendingEntry, as_expired, base_of, from_acknowledged, pending_entries

AWAY_AFTER: Final = 2 * SECOND
"""The time without a session after which a host is absent. A host that roams or reconnects needs less."""
OVERDUE_AFTER: Final = 15 * SECOND
"""The age at which an unacknowledged message shows absence by itself. Replicated floors lag by less."""
PRECISION: Final = SECOND // 4
"""The most by which a message counts as overdue later than that."""
EXPIRED_PER_CALL: Final = 100

ReadExpiry = Callable[[int, int], int | None]
"""A function that returns `Item.expires` of the stored message (slot, n); None if it is not committed yet."""


@dataclass(slots=True)
class Absence:
    """A host that may be absent. The result of `Absences.of`, valid until the core's next input."""

    station: StationState
    record: Record
    session: HostSession | None
    """The host's session at this station."""
    absent_from: int
    """The monotonic time from which the host counts as absent, unless it is heard from."""
    upto: int
    """The last log position that counts as waiting."""
    contact: Hashable
    """A value that changes whenever the host is heard from."""
    read_expiry: ReadExpiry
    is_undecided: bool = False
    """True once `has_messages` has returned None."""

    @property
    def name(self) -> str:
        """The host's name."""
        return self.station.name_of(self.record.host_id.number)

    def has_messages(self, after: int = 0) -> bool | None:
        """Return whether a message waits in the host's stream beyond the log position `after`.

        Expired ones do not count, nor do arrival reports and presence. Waking a host changes its presence, so hosts
        that follow their own or each other's would never sleep.

        Returns:
            None if the next `EXPIRED_PER_CALL` messages have expired. The next call continues after them.
        """
        if not after and self._has_spooled():
            return True
        entries = partial(pending_entries, self.station, self.record, with_presence=False)
        found = self._has_unexpired(entries, after, is_direct=False)
        if found is None and self.has_direct(after):
            return True
        self.is_undecided |= found is None
        return found

    def has_direct(self, after: int = 0) -> bool:
        """Return whether a direct message waits beyond the log position `after`."""
        if not after and self._has_spooled():
            return True  # a spool does not record kinds
        return bool(self._has_unexpired(self._direct_entries, after, is_direct=True))

    def _direct_entries(self, after: int) -> Iterator[PendingEntry]:
        station, host = self.station, self.record.host_id.number
        base = base_of(station, self.record)
        stored = ((entry.position, entry.row) for entry in station.queues.read(-host, after))
        for position, row in chain(stored, station.table.to_host(host, after)):
            if row.kind is Kind.MAIL and not station.duplicates.covers(base, row):
                yield position, row
            elif row.kind is Kind.REPORT:
                yield position, as_expired(row)

    def _has_unexpired(
        self, entries: Callable[[int], Iterator[PendingEntry]], after: int, is_direct: bool
    ) -> bool | None:
        """Search `entries`, and remember the expired ones. Many hosts share the others, so their search is limited."""
        station, record = self.station, self.record
        key, stream = (record.host_id.number, is_direct, after > 0), (record.host_id, base_of(station, record))
        start = after = max(after, record.stream.acked_cursor)
        span = station.expired_spans.get(key)
        if span is not None and span[0] == stream and span[1] <= after <= span[2]:
            start, after = span[1:]
        for count, (position, one) in enumerate(entries(after)):
            if position > self.upto or not has_expired(one.expires, station.wall):
                return position <= self.upto
            station.expired_spans[key] = stream, start, position
            if count >= EXPIRED_PER_CALL and not is_direct:
                return None
        return False

    def _has_spooled(self) -> bool:
        for entry in reversed(self.record.spool):
            if entry.position <= self.record.stream.acked_cursor:
                break
            if entry.expires is None:
                entry.expires = self.read_expiry(entry.item.slot, entry.item.n)
            if not has_expired(entry.expires or 0, self.station.wall):
                return True
        return False


@dataclass(frozen=True, slots=True)
class LastSeen:
    """The result of `Absences.last_seen`."""

    at: int
    """The UTC time of the last contact that this station knows of, or of a later expiry."""
    known_at: int
    """The slot of the only station that knows the true time, because an idle session leaves no trace in the log."""
    is_orphan: bool
    """Whether the host's station is lost, so that the host may have been attached until then."""


class Absences:
    """The queries about absent hosts. The result of `StationCore.absences`. Times are monotonic microseconds."""

    def __init__(self, station: StationState, places: Places) -> None:
        self.station = station
        self._places = places
        self._marks: deque[tuple[int, int]] = deque()
        """(time, position): the entries up to that position are overdue from that time on."""
        self._overdue = 0

    def note_log(self) -> None:
        """Note the present end of the log. Call this in the first tick, and in each that extends the log."""
        station, marks = self.station, self._marks
        at = station.now + OVERDUE_AFTER
        if marks and marks[-1][0] >= at:
            marks[-1] = marks[-1][0], station.table.last_position
        else:
            marks.append((at + PRECISION, station.table.last_position))
            self._overdue_at(station.now)

    def _overdue_at(self, now: int) -> int:
        """Return the last log position that is older than `OVERDUE_AFTER`."""
        while self._marks and self._marks[0][0] <= now:
            self._overdue = self._marks.popleft()[1]
        return self._overdue

    def hosts(self) -> Collection[int]:
        """Return the numbers of all hosts of the group. The result follows later changes."""
        return self.station.names.keys()

    def of(self, host: int, now: int, read_expiry: ReadExpiry = lambda slot, n: None) -> Absence | None:
        """Return the view of a host, or None if no messages are kept for it.

        A host without a session is absent. So is a host that leaves an overdue message unacknowledged, if its session
        is at another station, or is silent, as when a phone has frozen the app.
        """
        station = self.station
        state = station.registry.state(host)
        if state.has_expired or not station.is_member(host):
            return None
        record, overdue = self._own_record(host), self._overdue_at(now)
        if record is None:
            entry = station.hosts.get(host)
            at_floor = Record(HostId(host, 0 if entry is None else entry.incarnation), 0)
            return Absence(station, at_floor, None, 0, overdue, (at_floor.host_id, state.epoch), read_expiry)
        if (session := station.session_of(record)) is None:
            heard_at, since, upto = record.last_heard_at, record.away_from + AWAY_AFTER, station.table.last_position
        else:
            heard_at, since, upto = session.last_received_at, session.last_received_at + OVERDUE_AFTER, overdue
        contact = (record.host_id, record.session_epoch, heard_at)
        return Absence(station, from_acknowledged(station, record), session, since, upto, contact, read_expiry)

    def as_far_as_sent(self, absence: Absence) -> Absence:
        """Return the view without the entries that its session holds back. An agent that has none is rightly idle."""
        session = absence.session
        return absence if session is None else replace(absence, upto=min(absence.upto, self._places.sent_to(session)))

    def last_contact(self, host: int, wall: int) -> tuple[int, int] | None:
        """Return the UTC time and the slot of a host's last known session; None if it has expired or left.

        Both are 0 without a session. Of a session at another station, only the last acknowledgement is known.
        """
        station = self.station
        state = station.registry.state(host)
        if state.has_expired or not station.is_member(host):
            return None
        record = self._own_record(host)
        if record is not None and record.channel is not None:
            return wall, station.own
        return (state.since, state.home) if state.epoch else (0, 0)

    def is_informed(self) -> bool:
        """Return whether this station has delivered every entry that it has heard of, and all removals are final."""
        station = self.station
        return (
            station.has_delivered(tuple(station.fifo.known)) and station.view.closed.keys() == station.view.final.keys()
        )

    def last_seen(self, host: int, wall: int) -> LastSeen:
        """Return the last sign of life of a host, including one that has expired, has left or has never attached."""
        station = self.station
        state = station.registry.state(host)
        records = station.records_of(host)
        is_active = any(record.channel is not None or record.moved_to is not None for record in records)
        at = wall if is_active else max([state.since, *(record.away_since for record in records)])
        known_at = station.view.successor_of(state.home) or min(station.view.living)
        return LastSeen(at, known_at, is_orphan=not station.view.successor_of(state.home))

    def is_responsible(self, host: int, now: int) -> bool:
        """Return whether it is this station's task to report the host's absence.

        That is the task of the station of the host's last session. If that station is lost, is down or stands aside,
        the host collects its messages elsewhere, and the task passes to the station on duty with the lowest slot.
        """
        station = self.station
        has_record = self._own_record(host) is not None
        home = station.own if has_record else station.view.successor_of(station.registry.state(host).home)
        if home and station.fifo.is_on_duty(home, now):
            return home == station.own
        return min(self.on_duty(now), default=station.own) == station.own

    def on_duty(self, now: int) -> list[int]:
        """Return the slots of the serving stations that are on duty, which may include this one."""
        fifo = self.station.fifo
        return [slot for slot in (fifo.own, *fifo.holders) if fifo.is_on_duty(slot, now)]

    def _own_record(self, host: int) -> Record | None:
        """Return this station's record of the host's latest session or enrolment, if it has that."""
        station = self.station
        epoch = station.registry.state(host).epoch
        records = [r for r in station.records_of(host) if station.is_current(r.host_id) and r.session_epoch >= epoch]
        record = max(records, key=lambda each: each.session_epoch, default=None)
        has_moved = record is not None and record.moved_to is not None and record.moved_to[0] != station.own
        return None if has_moved else record
