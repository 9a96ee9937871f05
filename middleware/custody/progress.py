"""Publishing the progress of this station's hosts, so that all stations can drop what they have acknowledged.

Each collection publishes the floors that have advanced. A session that follows a move is published within 250 ms,
which lets the former station delete its record. A lost acknowledgement or a crash only delays garbage collection.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice

from roamcast.middleware.custody.migration import Migration
from roamcast.middleware.custody.sessions import Sessions
from roamcast.middleware.model.host_state import HostProgress, Stage
from roamcast.middleware.model.rows import covers
from roamcast.middleware.model.writes import PutRecord, Write
from roamcast.middleware.state.contact import with_contact
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import acked_vector

HOSTS_PER_ENTRY = 128
"""The most hosts in one PROGRESS entry. It bounds the tick that writes the entry, and the ticks that deliver it."""


class ProgressPublisher:
    """The publisher of PROGRESS entries for the records of one station."""

    def __init__(self, station: StationState, sessions: Sessions, migration: Migration) -> None:
        self.station = station
        self._sessions = sessions
        self._migration = migration
        self._arrivals_at: int | None = None
        """The monotonic time at which the next sessions in `Sessions.arrived` are published, or None."""

    @property
    def may_publish(self) -> bool:
        """Whether to write an entry. While earlier ones wait in vain for a second copy, more would only use memory."""
        station = self.station
        has_peer = any(station.fifo.is_live(peer, station.now) for peer in station.fifo.peers)
        own = station.table.origins[station.own]
        return station.may_write and (has_peer or own.delivered == own.stored)

    def publish_touched(self) -> Iterator[None]:
        """Save and publish the records that have changed, yielding after each entry."""
        touched = self.station.touched
        records = iter(list(touched))
        while self.may_publish and (batch := list(islice(records, HOSTS_PER_ENTRY))):
            self._publish(record for record in batch if record in touched)
            yield

    def next_deadline(self) -> int | None:
        """Return the monotonic time at which `run_timers` must run, or None."""
        if self._sessions.arrived and self._arrivals_at is None:
            return self.station.now
        return self._arrivals_at

    def run_timers(self) -> None:
        """Publish the sessions of the hosts that have moved here, in one entry per `handoff_retry`."""
        station = self.station
        arrived = self._sessions.arrived
        if self._arrivals_at is None and arrived:
            self._arrivals_at = station.now + station.settings.handoff_retry
        elif self._arrivals_at is not None and self._arrivals_at <= station.now:
            batch = list(islice(arrived, HOSTS_PER_ENTRY))
            for record in batch:
                del arrived[record]
            self._arrivals_at = station.now if arrived else None
            if self.may_publish:
                self._publish([record for record in batch if record in station.touched])

    def _publish(self, records: Iterable[Record]) -> None:
        station = self.station
        writes: list[Write] = []
        updates = []
        for record in records:
            del station.touched[record]
            record.stream.checkpoint()
            writes += [*station.spools.trim(record, record.stream.acked_cursor), PutRecord(record.image())]
            sent = self._sessions.downlink.sent_to(record)
            if (update := with_contact(station, record, self._update(record), sent)) is not None:
                updates.append(update)
        if updates:
            station.publish(updates, *writes)
        elif writes:
            station.persist(*writes)

    def _update(self, record: Record) -> HostProgress | None:
        """Return what the record adds to the host's replicated state, or None."""
        station = self.station
        state = station.registry.state(record.host_id.number)
        if state.stage is Stage.PROVISIONAL or record.host_id.number not in station.registry.states:
            update = self._migration.update(record)
            if update is None and record.legacy is not None and record.legacy.sole:
                station.touched[record] = None  # its past has yet to be delivered here
            return update
        if not record.session_epoch or not record.session_confirmed or record.legacy is not None:
            return None
        acked = acked_vector(station, record)
        floor = self._sessions.reports.reported_part(record, acked)
        if floor is not acked:
            station.touched[record] = None
        stage = Stage.COMPLETE if floor and floor is acked and state.stage is not Stage.COMPLETE else 0
        confirmed = record.confirmed_subs
        ended = tuple(end._replace(reported=True) for end in state.ended.values() if (end.slot, end.n) in confirmed)
        is_new_session = record.session_epoch > state.epoch
        if covers(state.floor, floor) and not (is_new_session or stage or ended):
            return None
        cursor = record.stream.acked_cursor + record.stream.shift
        return HostProgress(
            *record.host_id,
            floor=floor,
            epoch=record.session_epoch,
            cursor=cursor,
            ephemeral=record.ephemeral,
            stage=stage,
            ended=ended,
            minor_version=(record.minor_version or state.minor_version) if is_new_session else 0,
        )
