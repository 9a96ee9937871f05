"""The hosts that are not collecting their messages, and the messages that wait for them.

These queries only read a station's state. They are the basis of push wake-up (docs/applications/wakeup.md).
"""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass
from itertools import chain
from typing import Final

from roamcast.middleware.model.rows import Kind, has_expired
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import base_of, from_acknowledged, pending_entries

AWAY_AFTER: Final = 2 * SECOND
"""The time without a session after which a host is absent. A host that roams or reconnects needs less."""
OVERDUE_AFTER: Final = 15 * SECOND
"""The age at which an unacknowledged message shows absence by itself. Replicated floors lag by less."""


@dataclass(frozen=True, slots=True)
class Absence:
    """A host that may be absent. The result of `Absences.of`, valid until the core's next input."""

    station: StationState
    record: Record
    upto: int
    """The last log position that counts as waiting."""
    contact: Hashable
    """A value that changes whenever the host is heard from."""

    @property
    def name(self) -> str:
        """The host's name."""
        return self.station.name_of(self.record.host_id[0])

    def has_messages(self, after: int = 0) -> bool:
        """Return whether a message waits in the host's stream beyond the log position `after`.

        Expired ones do not count, nor does presence. Waking a host changes its presence, so hosts that follow
        their own or each other's would never sleep.
        """
        if not after and self._has_spooled():
            return True
        after = max(after, self.record.acked_cursor)
        entries = pending_entries(self.station, self.record, after, with_presence=False)
        first = next((position for position, one in entries if not has_expired(one.expires, self.station.wall)), None)
        return first is not None and first <= self.upto

    def has_direct(self, after: int = 0) -> bool:
        """Return whether a direct message waits beyond the log position `after`."""
        if not after and self._has_spooled():
            return True  # a spool does not record kinds
        station, host = self.station, self.record.host_id[0]
        after = max(after, self.record.acked_cursor)
        base = base_of(station, self.record)
        stored = ((entry.position, entry.row) for entry in station.queues.read(-host, after))
        for position, row in chain(stored, station.table.to_host(host, after)):
            is_due = row.kind is Kind.MAIL and not has_expired(row.expires, station.wall)
            if is_due and not station.duplicates.covers(base, row):
                return position <= self.upto
        return False

    def _has_spooled(self) -> bool:
        spool = self.record.spool
        return bool(spool) and spool[-1].position > self.record.acked_cursor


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

    def of(self, host: int, now: int, overdue: int) -> Absence | None:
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
            at_floor = Record((host, 0 if entry is None else entry.incarnation), 0)
            return Absence(station, at_floor, overdue, (at_floor.host_id, state.epoch))
        contact = (record.host_id, record.session_epoch, record.last_received_at)
        if record.channel is None:
            is_away = now - record.away_from >= AWAY_AFTER
            return (
                Absence(station, from_acknowledged(station, record), self.last_position, contact) if is_away else None
            )
        is_silent = now - record.last_received_at >= OVERDUE_AFTER
        return Absence(station, from_acknowledged(station, record), overdue, contact) if is_silent else None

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

    def is_responsible(self, host: int, now: int) -> bool:
        """Return whether it is this station's task to report the host's absence.

        That is the task of the station of the host's last session. If that station is lost, or down with failover on,
        the host can collect its messages elsewhere, and the task passes to the reachable station with the lowest slot.
        """
        station = self._station
        home = station.view.successor_of(station.registry.state(host).home)
        if home == station.own or self._own_record(host) is not None:
            return True
        if home and (not station.settings.failover or station.fifo.is_live(home, now)):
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
