"""The effects of delivered control entries on the hosts' membership, their replicated state and the local records."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from roamcast.middleware.custody.expiry import Expiry
from roamcast.middleware.custody.sessions import Sessions
from roamcast.middleware.custody.watermark import Watermark
from roamcast.middleware.errors import ensure
from roamcast.middleware.model.host_frames import NoSession, Refused
from roamcast.middleware.model.host_state import HostProgress, HostState, Stage, unpack_progress
from roamcast.middleware.model.rows import HostId, Kind, Row, enrolling_slot, raised
from roamcast.middleware.model.writes import HostEntry, PlaceRow, PutHost, Write
from roamcast.middleware.state import contact, contenders
from roamcast.middleware.state.host_rules import (
    after_loss,
    after_new_incarnation,
    after_progress,
    after_second_binding,
    without_subscriptions,
)
from roamcast.middleware.state.log_events import log_inherited
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import covers_change


class ControlEntries:
    """The handler of ENROL, BIND, JOIN, LEAVE and PROGRESS entries. Each is applied atomically with its position."""

    def __init__(self, station: StationState, sessions: Sessions, expiry: Expiry, watermark: Watermark) -> None:
        self.station = station
        self._sessions = sessions
        self._expiry = expiry
        self._watermark = watermark

    def placed(self, row: Row, place: PlaceRow) -> None:
        """Apply a control entry, which has just received its position."""
        match row.kind:
            case Kind.PROGRESS:
                self._progress(row, place)
            case Kind.ENROL:
                self._enrol(row, place)
            case Kind.BIND | Kind.JOIN:
                self._bind(row, place)
            case Kind.LEAVE:
                self._leave(row, place)
            case _:
                self.station.persist(place)

    def _updates(self, row: Row) -> list[HostProgress]:
        ensure(row.item is not None or not row.size, f"the payload of control entry {row.id} is not in memory")
        try:
            return unpack_progress(row.item) if row.item else []
        except ValueError as error:
            self.station.notice("alarm", "bad-progress", message=row.id, text=str(error))
            return []

    def _provisional(self, host: int) -> HostState:
        """Return the state of a host that an entry from store format 4 introduces."""
        return HostState(host, stage=Stage.PROVISIONAL, home=enrolling_slot(host), since=self.station.wall)

    def _put_entry(self, entry: HostEntry) -> Write:
        self.station.hosts[entry.number] = entry
        return PutHost(entry)

    def _introduce(self, host: int) -> list[Write]:
        """Make an unknown host a member without an incarnation."""
        return [] if host in self.station.hosts else [self._put_entry(HostEntry(host, 0, (0, 0, 0), False))]

    def _enrol(self, row: Row, place: PlaceRow) -> None:
        station = self.station
        writes: list[Write] = [place, *self._introduce(row.host)]
        if row.host not in station.registry.states:
            state = self._provisional(row.host)
            for update in self._updates(row):
                state = replace(state, floor=update.floor, stage=Stage.COMPLETE, lossy=update.lossy)
            writes.append(station.registry.put(state))
        station.persist(*writes)

    def _bind(self, row: Row, place: PlaceRow) -> None:
        station = self.station
        host_id = HostId(row.host, row.incarnation)
        was_current = station.is_current(host_id)
        entry, _ = station.bind_row(row)
        state = before = station.registry.states.get(row.host) or self._provisional(row.host)
        update = next(iter(self._updates(row)), HostProgress(*host_id))
        is_new = entry.incarnation == row.incarnation and not was_current
        is_highest = entry.stamp == (row.number, row.slot, row.n)
        if is_new:
            state = replace(after_new_incarnation(state, row, update), since=station.wall, stuck_since=state.read_at)
            state = state if entry.gone else contact.after_binding(state, row)
        elif was_current:
            state = after_second_binding(state, row, update, is_highest=is_highest)
        if is_highest and row.kind is Kind.JOIN and row.slot == station.own:
            log_inherited(station, row, update, before)
        state = contenders.after_binding(state, station.hosts.get(row.host), row, update)
        station.persist(place, self._put_entry(entry), station.registry.put(state))
        station.raise_join_order(row.number)
        station.moved[row.host] = None
        self._sessions.nameless.note(row.host)
        self._expiry.end_replaced(row.host)
        binding_epoch, _ = row.sender_cursor
        for record in station.records_of(row.host):
            if record.legacy is not None:
                station.touched[record] = None  # it may have to be published now
            # Suppose that a new device attaches here, misses the WELCOME, and joins at another station. It never names
            # this session, so no handoff reaches its record, and the record would be left behind.
            is_bound_elsewhere = record.host_id == host_id and record.session_epoch < binding_epoch
            is_overtaken = record.join and record.channel is None and record.join < row.number
            if is_bound_elsewhere or is_overtaken or record.is_enrolment:
                self._sessions.discard(record)
            elif (session := station.session_of(record)) is not None:
                self._sessions.downlink.places.serve(session.channel)
                if was_current and record.host_id == host_id and station.topics.presence:
                    self._sessions.presence.bound_again(session, entry.join_order)
        if is_highest and (before.subs or before.changes or update.inherited):
            self._sessions.subscriptions.state_changed(host_id, before)

    def _leave(self, row: Row, place: PlaceRow) -> None:
        station = self.station
        entry = replace(station.hosts.get(row.host) or HostEntry(row.host, 0, (0, 0, 0), False), gone=True)
        state = contact.without_contact(without_subscriptions(station.registry.state(row.host)))
        station.persist(place, self._put_entry(entry), station.registry.put(state))
        self._expiry.end_membership(row.host, Refused("gone", "this host has left"))

    def _progress(self, row: Row, place: PlaceRow) -> None:
        station = self.station
        writes: list[Write] = [place]
        consequences: list[Callable[[], None]] = []
        for update in self._updates(row):
            if update.reported:
                writes += self._reported(update)
                continue
            host_id = HostId(update.host, update.incarnation)
            is_current = station.is_current(host_id)
            keeps_contact = is_current and not station.has_left(update.host)
            if update.contact and contact.is_only_contact(update):
                if keeps_contact and (known := station.registry.states.get(update.host)) is not None:
                    writes.append(station.registry.put(contact.after_contact(known, update, row)))
                continue
            if update.migrated and not is_current:
                continue  # its floor covers a spool that the newer incarnation does not have
            writes += self._introduce(update.host)  # its ENROL entry may have been lost with a station
            before = station.registry.state(update.host)
            is_covered = partial(covers_change, station, self._current(update.host))
            state = after_progress(before, update, row, is_current=is_current, covers=is_covered, wall=station.wall)
            if keeps_contact:
                state = contact.after_contact(state, update, row)
            if update.migrated or update.lost:
                number = update.lost[1] if update.lost else update.migrated[0]
                state = station.registry.with_number(state, update.incarnation, number)
            if update.welcomed_at:
                state = contenders.after_session(state, update)
            if update.lossy:
                state = replace(state, lossy=tuple(sorted({*state.lossy, *update.lossy})))
            if update.lost:
                state = after_loss(state, update)
                if update.lost[1] > station.registry.delivered.get(host_id, 0):
                    consequences.append(partial(self._end_sessions_before_loss, host_id))
            if (state.home, state.epoch, state.life) != (before.home, before.epoch, before.life):
                station.moved[update.host] = None
            writes.append(station.registry.put(state))
            self._sessions.undeliverable.review(update.host)
            consequences.append(partial(self._apply_to_records, update, before, state))
        station.persist(*writes)
        for consequence in consequences:
            consequence()
        self._watermark.renew()

    def _end_sessions_before_loss(self, host_id: HostId) -> None:
        """End the host's session, whose next UACK would confirm numbers that another copy of its state has lost."""
        for record in self.station.stays(host_id):
            self._sessions.end(record, NoSession(), "the host's messages were lost with a station")

    def _reported(self, update: HostProgress) -> list[Write]:
        """Raise a host's `reported`. That is no sign of life, so the rest of its state stays as it is."""
        station, host = self.station, update.host
        state = station.registry.state(host)
        state = replace(state, reported=raised(state.reported, update.reported))
        self._sessions.reports.progressed(host, state.reported)
        return [] if station.is_forgotten(host) else [*self._introduce(host), station.registry.put(state)]

    def _current(self, host: int) -> HostId:
        entry = self.station.hosts.get(host)
        return HostId(host, 0 if entry is None else entry.incarnation)

    def _apply_to_records(self, update: HostProgress, before: HostState, state: HostState) -> None:
        """End the local records that a host's progress makes obsolete, and pass on changes of its subscriptions."""
        station = self.station
        records = station.records_of(update.host)
        for record in records:
            if state.has_expired and state.life > before.life:
                self._sessions.end(record, NoSession(), "the host's backlog was discarded")
                if not record.join:  # only this record knows the incarnation
                    station.drop(record)
            elif station.is_current(record.host_id) and record.session_epoch < state.epoch:
                self._sessions.discard(record)
        if records and (update.ended or update.all_ended or update.migrated):
            self._sessions.subscriptions.state_changed(self._current(update.host), before)
