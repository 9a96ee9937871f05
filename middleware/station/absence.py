"""The hosts that are not collecting their messages, and the messages that wait for them.

These queries change nothing but caches. They are the basis of push wake-up (docs/applications/wakeup.md).
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterator
from dataclasses import dataclass
from functools import partial
from itertools import chain
from typing import Final

from roamcast.middleware.model.rows import HostId, Kind, has_expired
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import PendingEntry, base_of, from_acknowledged, pending_entries

AWAY_AFTER: Final = 2 * SECOND
"""The time without a session after which a host is absent. A host that roams or reconnects needs less."""
OVERDUE_AFTER: Final = 15 * SECOND
"""The age at which an unacknowledged message shows absence by itself. Replicated floors lag by less."""
EXPIRED_PER_CALL: Final = 100

ReadExpiry = Callable[[int, int], int | None]
"""A function that returns `Item.expires` of the stored message (slot, n); None if it is not committed yet."""


@dataclass(frozen=True, slots=True)
class Absence:
    """A host that may be absent. The result of `Absences.of`, valid until the core's next input."""

    station: StationState
    record: Record
    upto: int
    """The last log position that counts as waiting."""
    contact: Hashable
    """A value that changes whenever the host is heard from."""
    read_expiry: ReadExpiry

    @property
    def name(self) -> str:
        """The host's name."""
        return self.station.name_of(self.record.host_id.number)

    def has_messages(self, after: int = 0) -> bool | None:
        """Return whether a message waits in the host's stream beyond the log position `after`.

        Expired ones do not count, nor does presence. Waking a host changes its presence, so hosts that follow
        their own or each other's would never sleep.

        Returns:
            None if the next `EXPIRED_PER_CALL` messages have expired. The next call continues after them.
        """
        if not after and self._has_spooled():
            return True
        entries = partial(pending_entries, self.station, self.record, with_presence=False)
        found = self._has_unexpired(entries, after, is_direct=False)
        return True if found is None and self.has_direct(after) else found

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

    def __init__(self, station: StationState) -> None:
        self._station = station

    @property
    def last_position(self) -> int:
        """The end of the log."""
        return self._station.table.last_position

    def hosts(self) -> list[int]:
        """Return the numbers of all hosts of the group."""
        return list(self._station.names)

    def addressees(self, after: int) -> list[int]:
        """Return the hosts that may have a direct message after the recent log position `after`."""
        return self._station.table.addressees(after)

    def of(self, host: int, now: int, overdue: int, read_expiry: ReadExpiry) -> Absence | None:
        """Return the view of a host for which messages are kept, unless the host is evidently present.

        A host without a session is absent. So is a host that leaves the entries up to position `overdue`
        unacknowledged, if its session is at another station, or is silent, as when a phone has frozen the app.
        """
        station = self._station
        state = station.registry.state(host)
        if state.has_expired or not station.is_member(host):
            return None
        record = self._own_record(host)
        if record is None:
            entry = station.hosts.get(host)
            at_floor = Record(HostId(host, 0 if entry is None else entry.incarnation), 0)
            return Absence(station, at_floor, overdue, (at_floor.host_id, state.epoch), read_expiry)
        if (session := station.session_of(record)) is None:
            heard_at, upto = record.last_heard_at, self.last_position
            is_absent = now - record.away_from >= AWAY_AFTER
        else:
            heard_at, upto = session.last_received_at, overdue
            is_absent = now - heard_at >= OVERDUE_AFTER
        contact = (record.host_id, record.session_epoch, heard_at)
        return Absence(station, from_acknowledged(station, record), upto, contact, read_expiry) if is_absent else None

    def last_contact(self, host: int, wall: int) -> tuple[int, int] | None:
        """Return the UTC time and the slot of a host's last known session; None if it has expired or left.

        Both are 0 without a session. Of a session at another station, only the last acknowledgement is known.
        """
        station = self._station
        state = station.registry.state(host)
        if state.has_expired or not station.is_member(host):
            return None
        record = self._own_record(host)
        if record is not None and record.channel is not None:
            return wall, station.own
        return (state.since, state.home) if state.epoch else (0, 0)

    def is_informed(self) -> bool:
        """Return whether this station has delivered every entry that it has heard of, and all removals are final."""
        station = self._station
        return (
            station.has_delivered(tuple(station.fifo.known)) and station.view.closed.keys() == station.view.final.keys()
        )

    def last_seen(self, host: int, wall: int) -> LastSeen:
        """Return the last sign of life of a host, including one that has expired, has left or has never attached."""
        station = self._station
        state = station.registry.state(host)
        records = station.records_of(host)
        is_active = any(record.channel is not None or record.moved_to is not None for record in records)
        at = wall if is_active else max([state.since, *(record.away_since for record in records)])
        known_at = station.view.successor_of(state.home) or min(station.view.living)
        return LastSeen(at, known_at, is_orphan=not station.view.successor_of(state.home))

    def is_responsible(self, host: int, now: int) -> bool:
        """Return whether it is this station's task to report the host's absence.

        That is the task of the station of the host's last session. If that station is lost or down, the host can
        collect its messages elsewhere, and the task passes to the reachable station with the lowest slot.
        """
        station = self._station
        home = station.view.successor_of(station.registry.state(host).home)
        if home == station.own or self._own_record(host) is not None:
            return True
        if home and station.fifo.is_live(home, now):
            return False
        return not any(peer < station.own and station.fifo.is_live(peer, now) for peer in station.fifo.peers)

    def _own_record(self, host: int) -> Record | None:
        """Return this station's record of the host's latest session or enrolment, if it has that."""
        station = self._station
        epoch = station.registry.state(host).epoch
        records = [r for r in station.records_of(host) if station.is_current(r.host_id) and r.session_epoch >= epoch]
        record = max(records, key=lambda each: each.session_epoch, default=None)
        has_moved = record is not None and record.moved_to is not None and record.moved_to[0] != station.own
        return None if has_moved else record
