"""The end of a host's backlog or membership: by expiry, leaving, revocation or a newer incarnation.

A host expires when a message has waited for it for `away_max`, and it has been absent or has acknowledged nothing for
as long. An ephemeral host expires even if nothing waits. The size of a backlog is never a cause. The station of the
host's last session decides, and publishes that in a PROGRESS entry; an operator can do so at any station. From then on
no station keeps anything for the host, and direct messages to it are refused. If it returns, it continues from the end
of the log after a reported gap.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import islice

from roamcast.middleware.custody.round_robin import RoundRobinScan
from roamcast.middleware.custody.sessions import Sessions
from roamcast.middleware.custody.takeovers import Takeovers
from roamcast.middleware.model.delivery_log import EXPIRED, LEFT, MEMBER
from roamcast.middleware.model.host_frames import NoSession, Refused, Replaced
from roamcast.middleware.model.host_state import HostProgress, HostState
from roamcast.middleware.model.rows import HostId, Kind, Vector, covers, enrolling_slot, merged
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.writes import HostEntry, PutHost
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import acked_vector, backlog_size, from_acknowledged, pending_entries

RELEASED = "its station was lost and released"
"""The only cause of an expiry that a sweep finds, and that depends on no limit."""
FIRST_ACK_WITHIN = 60 * SECOND
"""The time that a new session has for its first acknowledgement, however long the host has acknowledged nothing."""
HOST_COST = 5
EXPIRY_COST = 100
"""The costs of checking and of expiring a host, in the units of `custody.retention`."""
CHECKED_PER_TICK = 40
"""The number of hosts that one tick expires after a check."""


def has_expired(name: str) -> str:
    """Return the reason for refusing a direct message to the expired host `name`."""
    return f"host {name!r} has expired: no messages are kept for it until it attaches again"


class Expiry:
    """The limits on absent hosts, and the end of their records."""

    def __init__(self, station: StationState, sessions: Sessions) -> None:
        self.station = station
        self._sessions = sessions
        self.takeovers = Takeovers(station)
        self.scan = RoundRobinScan()
        self._known: Vector | None = None
        """The entries that existed at the last sweep, if all peers were live then."""
        self._view = station.view
        """The view at that sweep."""
        self._swept_at = 0
        """The monotonic time of that sweep."""
        self._is_informed = False
        """Whether that sweep knew of the hosts' sessions at other stations."""
        self._denials = sessions.subscriptions.denials
        self._orphaned_at: dict[int, int] = {}
        """The monotonic time since which this station has been in charge of each host for which it has no record."""

    # ---- expiry ----

    def sweep(self) -> Iterator[int]:
        """Expire the hosts that have exceeded a limit, and delete obsolete records. Yield the cost of each step.

        In a large fleet, a sweep checks a share of the hosts.
        """
        station = self.station
        fifo = station.fifo
        all_live = all(fifo.is_live(peer, station.now) for peer in fifo.peers)
        known = self._known if station.view is self._view else tuple(fifo.known)  # a removal moves many hosts at once
        is_informed = not fifo.peers or (all_live and known is not None and station.has_delivered(known))
        previous_at, self._swept_at = self._swept_at, station.now
        self._view = station.view
        self._known = tuple(fifo.known) if all_live else None
        for host in self.scan.visit(station.registry.states, ()):
            state = station.registry.states[host]
            # Suppose that this station is frozen for longer than `away_max`, while one of its hosts attaches elsewhere.
            # When it continues, old heartbeats in its sockets make all peers look live and up to date. Without the
            # check for a freeze, it would expire that host before it had read the entry about the new session.
            self._is_informed = is_informed and not station.was_frozen_since(previous_at)
            cause = self._cause(state, self._is_informed)
            if cause is not None and station.may_write:
                if station.catch_up.may_lag and cause != RELEASED:  # a peer may have a higher limit
                    self._denials.add_expiry(host)
                else:
                    self.expire(state, cause)
                self.scan.found_work()
            elif self._is_superseded(state) and station.may_write:
                station.publish([HostProgress(host, 0, floor=station.vector(), life=state.life + 1)])
            yield HOST_COST if cause is None else EXPIRY_COST

    def next_deadline(self) -> int | None:
        """Return the monotonic time at which `run_timers` has work, or None."""
        return self.station.now if self._denials.checked_expiries else None

    def run_timers(self) -> None:
        """Expire some of the hosts that still exceed a limit after a check (`delivery.denials`)."""
        station, checked = self.station, self._denials.checked_expiries
        if not checked:
            return
        all_live = all(station.fifo.is_live(peer, station.now) for peer in station.fifo.peers)
        is_unchanged = all_live and station.view is self._view and not station.was_frozen_since(self._swept_at)
        for host in list(islice(checked, CHECKED_PER_TICK)):
            del checked[host]
            state = station.registry.states.get(host)
            if state and station.may_write and (cause := self._cause(state, self._is_informed and is_unchanged)):
                self.expire(state, cause)

    def _is_superseded(self, state: HostState) -> bool:
        """Return whether this station must expire a host number that has lost its name to a concurrent enrolment.

        The station that assigned the number does so. Stations that never had the losing record in their configuration
        know the number only from the log, and would otherwise keep its backlog.
        """
        station, host = self.station, state.number
        if (
            state.has_expired
            or not station.has_left(host)
            or station.view.successor_of(enrolling_slot(host)) != station.own
        ):
            return False
        return station.is_nameless(host)

    def _cause(self, state: HostState, is_informed: bool) -> str | None:
        """Return why this station must expire the host, or None.

        `is_informed` is false if the host may have attached at a station whose entries have not arrived here.
        """
        station = self.station
        host = state.number
        records = []
        for record in station.records_of(host):
            if not station.is_current(record.host_id) or station.has_left(host):
                is_obsolete = record.is_enrolment or station.is_replaced(record.host_id) or station.has_left(host)
                # An incarnation whose binding entry awaits delivery is about to be current. It is not deleted
                # here, but expires later with a PROGRESS entry. So does one whose binding may still be on its way.
                # Otherwise the host could name a session of which no trace is left, as if the store had rolled back.
                is_abandoned = is_informed and self._away_too_long(record)
                if is_obsolete or (is_abandoned and station.bound_order(record.host_id) is None):
                    self._sessions.discard(record)
            elif record.session_epoch >= state.epoch:
                records.append(record)
        if state.has_expired or station.has_left(host):
            return None
        if records:
            self._orphaned_at.pop(host, None)
            record = max(records, key=lambda record: record.session_epoch)
            may_be_elsewhere = record.channel is None
            return None if may_be_elsewhere and not is_informed else self._limit_exceeded(record)
        if (station.view.successor_of(state.home) or min(station.view.living)) != station.own or not is_informed:
            return None
        if state.home in station.view.released:
            return RELEASED
        away_from = self._orphaned_at.setdefault(host, station.now)
        away_since = (
            max(state.since, station.wall - (station.now - away_from)) if state.home in station.view.final else 0
        )
        entry = station.hosts.get(host)
        orphan = Record(
            HostId(host, 0 if entry is None else entry.incarnation),
            0,
            ephemeral=state.ephemeral,
            away_since=away_since or state.since,
            away_from=max(away_from, station.now - (station.wall - state.since)),
        )
        return self._limit_exceeded(orphan)

    def _limit_exceeded(self, record: Record) -> str | None:
        station = self.station
        if not station.catch_up.is_settled:  # a higher limit may be on its way
            return None
        if not station.clock.allows_expiry:
            return None
        if self._away_too_long(record) and (record.ephemeral or self._has_waited_too_long(record)):
            return "it has been away too long"
        # The floor is what holds the queues. A session may begin beyond it, after unacknowledged messages.
        if self._has_stopped_reading(record) and self._has_waited_too_long(Record(record.host_id, 0)):
            return "it has acknowledged nothing for too long"
        return None

    def _has_stopped_reading(self, record: Record) -> bool:
        """Return whether the host has made no progress for `away_max`, although it has attached since."""
        station, host = self.station, record.host_id.number
        state, settings = station.registry.state(host), station.settings
        if not state.read_at or station.wall - state.read_at < settings.away_max or not self._is_clock_settled():
            return False
        # The floor shows no progress within a spool, and none that has yet to be published.
        if record.spool or record.session_epoch > state.epoch or not covers(state.floor, acked_vector(station, record)):
            return False
        if record.channel is not None and station.wall - state.since < min(FIRST_ACK_WITHIN, settings.away_max):
            return False
        return not self._sessions.subscriptions.unexplained.pauses(host)  # a paused host cannot read

    def _is_clock_settled(self) -> bool:
        return self.station.now - self.station.clock_jumped_at >= self.station.settings.clock_settle

    def _has_waited_too_long(self, record: Record) -> bool:
        """Return whether the host's oldest pending message is older than `away_max`."""
        station = self.station
        if record.spool:
            return True
        first = next(pending_entries(station, from_acknowledged(station, record), record.stream.acked_cursor), None)
        if first is None:
            return False
        row = station.table.row_at(first[0]) or station.queues.backlog.following(first[0] - 1, 1)[0].row
        return station.wall - row.hlc >= station.settings.away_max

    def _away_too_long(self, record: Record) -> bool:
        """Return whether the host has been away too long. The wall clock counts only if it has not jumped recently."""
        station = self.station
        settings = station.settings
        if record.channel is not None or not station.clock.allows_expiry:
            return False
        if record.ephemeral and station.now - record.away_from >= settings.ephemeral_away_max:
            return True
        return (
            record.away_since > 0 and station.wall - record.away_since >= settings.away_max and self._is_clock_settled()
        )

    def expire(self, state: HostState, cause: str) -> None:
        """Publish that a host's backlog is discarded. Its records end when the entry is delivered."""
        station = self.station
        host = state.number
        entry = station.hosts.get(host)
        host_id = HostId(host, 0 if entry is None else entry.incarnation)
        records = station.stays(host_id) or [Record(host_id, 0)]
        self._report(max(records, key=lambda record: record.session_epoch), cause, even_if_empty=True)
        # Own entries that await their second copy precede the expiry too. A session that the host opens meanwhile
        # covers them, and the audit would otherwise take that session for its return.
        preceding = (*[0] * station.own, station.table.origins[station.own].stored)
        station.log(MEMBER, *host_id, EXPIRED, merged(station.vector(), preceding))
        station.publish([HostProgress(*host_id, floor=station.vector(), life=state.life + 1)])
        self._orphaned_at.pop(host, None)

    def _report(self, record: Record, cause: str, *, even_if_empty: bool = False) -> None:
        """Tell the operator how much of the record's backlog is about to be discarded."""
        station = self.station
        messages, size = backlog_size(station, record)
        logged = max(record.stream.acked_cursor, station.table.first_logged - 1)
        for pending in pending_entries(station, from_acknowledged(station, record), logged, with_presence=False):
            messages, size = messages + pending[1].count, size + pending[1].size
        if messages or even_if_empty:
            name, level = station.name_of(record.host_id.number), "warning" if messages else "info"
            station.notice(level, "backlog-discarded", host=name, messages=messages, bytes=size, cause=cause)

    def may_have_backlog(self, host: int) -> bool:
        """Return whether messages wait for a host, or may have been discarded with its expiry."""
        station = self.station
        state, entry = station.registry.states.get(host), station.hosts.get(host)
        if (state is not None and state.has_expired) or any(row.addressee == host for row in station.table.waiting()):
            return True
        records = station.records_of(host) or [Record(HostId(host, 0 if entry is None else entry.incarnation), 0)]
        record = max(records, key=lambda record: record.session_epoch)
        pending = pending_entries(station, from_acknowledged(station, record), record.stream.acked_cursor)
        return bool(record.spool) or next(pending, None) is not None

    # ---- membership ----

    def leave(self, record: Record) -> None:
        """End the membership of the record's host at its request."""
        station = self.station
        self._sessions.detach(record)
        self._report(record, "it has left")
        station.log(MEMBER, *record.host_id, LEFT, station.vector())
        station.write_row(Kind.LEAVE, *record.host_id)
        station.drop(record)

    def revoke(self, number: int) -> None:
        """Revoke a host: close its channels and delete its records."""
        station = self.station
        station.revoked.add(number)
        entry = station.hosts.get(number) or HostEntry(number, 0, (0, 0, 0), False)
        if not entry.gone:
            for record in station.records_of(number):
                if record.moved_to is None:
                    self._report(record, "it was revoked")
            station.hosts[number] = replace(entry, gone=True)
            station.log(MEMBER, number, 0, LEFT, ())
            station.persist(PutHost(station.hosts[number]))
        self.end_membership(number, Refused("revoked", "this host was revoked"))

    def forget(self, number: int) -> None:
        """Drop the timers of a forgotten host."""
        self._orphaned_at.pop(number, None)
        self.takeovers.forget(number)

    def end_membership(self, number: int, reason: Refused) -> None:
        """Delete the records and retained messages of a host that has left or was revoked, and send it `reason`."""
        self.station.registry.changed[number] = None
        self._sessions.undeliverable.review(number)
        if writes := self.station.retained.remove_owned(number):
            self.station.persist(*writes)
        for record in self.station.records_of(number):
            self._sessions.end(record, reason, "the host's membership ended")
            self.station.drop(record)

    def end_replaced(self, number: int) -> None:
        """Delete the records of the host's replaced incarnations, and send their sessions a final REPLACED.

        If one is attached, two devices share the identity, which raises an alarm. Contenders are made to attach again:
        the loser to start anew, and the winner to show that it still runs.
        """
        station = self.station
        contenders = station.registry.state(number).contenders
        has_rival = any(station.is_replaced(HostId(number, one.incarnation)) for one in contenders)
        for record in station.records_of(number):
            if not station.is_replaced(record.host_id):
                if station.is_current(record.host_id) and has_rival:
                    self._sessions.end(record, NoSession(), "another device of the host has joined at the same time")
                continue
            if record.moved_to is None or record.channel is not None:
                level = "warning" if record.channel is None else "alarm"
                name = station.name_of(number)
                station.notice(level, "host-replaced", host=name, incarnation=record.host_id.incarnation & 0xFFFF)
                station.log(MEMBER, *record.host_id, EXPIRED, station.vector())
            if record.channel is not None:
                self.takeovers.count(number)
            last_frame = NoSession() if station.is_contender(record.host_id) else Replaced(0)
            self._sessions.end(record, last_frame, "the host's membership ended")
            station.drop(record)
