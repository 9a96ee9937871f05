"""The last step of an admission: decide where the host's stream starts, and open its session.

All log entries that the host depends on have been delivered, so its replicated state is up to date. If that state must
change first, because the host returns after an expiry, has lost messages with a station or has lost a permission, the
attempt writes a PROGRESS entry and waits for it. The next station then sees the same, wherever the host moves.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto

from roamcast.middleware.custody.attempt import LOST, Attempt
from roamcast.middleware.custody.recovery import lost_numbers, seen_vector
from roamcast.middleware.custody.sessions import Opening, Sessions
from roamcast.middleware.model import reports
from roamcast.middleware.model.effects import Channel
from roamcast.middleware.model.host_frames import Hello, Replaced, Reset, Stale
from roamcast.middleware.model.host_state import HostProgress, HostState, Stage
from roamcast.middleware.model.rows import HostId, SpoolItem, Vector, covers, entry, merged, minimum
from roamcast.middleware.model.writes import PutClock, Write
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.session import SentBefore
from roamcast.middleware.state.station import HLC_LIMIT, StationState
from roamcast.middleware.state.stream import acked_vector, is_change, pending_entries

JOINS_MAX = 4
"""The limit on unconfirmed joins per host name, so that a host cannot fill the store with incarnations."""


class Outcome(Enum):
    """The result of `Arrival.admit`."""

    ANSWERED = auto()  # the session is open, or the host has been refused
    WAITING = auto()  # try again after more entries have been delivered


@dataclass(slots=True)
class _Start:
    """The start of a host's stream."""

    base: Vector
    spool: list[SpoolItem]
    gap: bool = False
    """True if some messages before `base` are missing."""
    skips: bool = False
    """True if the stream starts at the end of the log instead, with a gap."""


def refuse_replaced(station: StationState, channel: Channel, host: int, hello: Hello) -> None:
    """Answer an incarnation that has been replaced. One that has only lost a race to be bound starts again."""
    is_final = hello.last_epoch and not station.is_contender(HostId(host, hello.incarnation))
    station.send_to_host(channel, Replaced(0) if is_final else Reset(hello.epoch))


class Arrival:
    """The rules that turn an answered attempt into a session."""

    def __init__(self, station: StationState, sessions: Sessions) -> None:
        self.station = station
        self.sessions = sessions

    def admit(self, attempt: Attempt) -> Outcome:
        """Open the attempt's session, refuse it, or prepare it."""
        station = self.station
        state = station.registry.state(attempt.host_id.number)
        if self._refuse(attempt, state):
            return Outcome.ANSWERED
        is_new = not station.is_current(attempt.host_id)
        if self._had_losing_number(attempt) if is_new else self._would_skip_reused_ids(attempt):
            self.reset(attempt)
            return Outcome.ANSWERED
        delivered = station.registry.delivered.get(attempt.host_id, 0)
        # With two copies, a UACK can precede the commit that delivers its entry. Suppose that this station confirms a
        # host's message 7 that way and crashes. After the restart, the entry is stored but not delivered. A WELCOME
        # would then confirm only message 6, although the host has already removed 7 from its outbox.
        if delivered < min(attempt.hello.first_unacked - 1, station.registry.accepted(attempt.host_id)):
            return Outcome.WAITING
        # Suppose that station A confirms a host's message 1, whose second copy is at C, and then fails. The host
        # attaches here, where message 1 has not arrived. It will never resend that message, so this station could not
        # accept message 2. The host must wait until message 1 has been fetched from C.
        if attempt.is_failover and (
            delivered < attempt.hello.first_unacked - 1 or (is_new and not self._may_join(attempt))
        ):
            return Outcome.WAITING
        order = attempt.state.order if attempt.state is not None else 0
        is_first = attempt.is_failover and is_new and not attempt.hello.last_epoch
        start = self._inherited_start(attempt, state) if order or is_first else self._start(attempt, state)
        if start is None or (is_new and not order and not attempt.is_failover and attempt.former != LOST):
            self.reset(attempt)
            return Outcome.ANSWERED
        if self._refuse_unknown_receipt(attempt):
            return Outcome.ANSWERED
        update = self._preparation(attempt, state, start, is_new)
        if update != HostProgress(*attempt.host_id):
            if station.may_write:
                station.publish([update])
                self.sessions.subscriptions.report_to_operator(update.host, update.ended)
                attempt.extra_past = station.past()
            return Outcome.WAITING
        if start.skips:
            start.base = self._end_of_gap(attempt, state)
        if self._awaits_reports(attempt, state, start):
            return Outcome.WAITING
        if is_new:  # without an order, the station that should assign it or has bound the host is down or lost
            order = station.rank(state.number, order or self.sessions.next_join_order())
        assigned = 0 if attempt.state is None else attempt.state.order
        self._open(attempt, start, order, is_ordered=assigned > 0 and (order - assigned) % HLC_LIMIT == 0)
        return Outcome.ANSWERED

    def _may_join(self, attempt: Attempt) -> bool:
        """Return whether this station may make an incarnation the newest without an answer from another one."""
        station = self.station
        is_enrolled = attempt.host_id.number in station.registry.states
        return is_enrolled and station.bound_order(attempt.host_id) is None

    def _refuse(self, attempt: Attempt, state: HostState) -> bool:
        """If the host's replicated state shows that the attempt is outdated, answer it and return True."""
        station = self.station
        hello = attempt.hello
        is_current = station.is_current(attempt.host_id)
        has_reused = state.reused and state.reused_by(attempt.host_id.incarnation)
        if station.has_left(state.number):
            station.refuse(attempt.channel, "gone", "this host has left")
        elif station.is_replaced(attempt.host_id):
            refuse_replaced(station, attempt.channel, state.number, hello)
        elif is_current and hello.epoch <= state.epoch:
            station.send_to_host(attempt.channel, Stale(state.epoch))
        elif has_reused or (is_current and (hello.last_epoch, hello.cursor) < (state.epoch, state.cursor)):
            self.reset(attempt)
        elif self._has_entry_of_other_copy(attempt) or self._has_loss_of_other_copy(attempt, state):
            self.reset(attempt, "info")  # no warning, because the host may only have given up this attempt
        else:
            return False
        return True

    def _has_entry_of_other_copy(self, attempt: Attempt) -> bool:
        """Return whether the host's last accepted number has an entry that this copy of its state has not caused.

        Earlier entries need no check: a station accepts no further number from an agent that disowns the last one.
        """
        station, sender, registry = self.station, attempt.host_id, self.station.registry
        last = [(registry.accepted_by.get(sender, 0), registry.delivered.get(sender, 0))]
        if sender in registry.entered:
            last.append((station.own, registry.entered[sender]))
        sent = SentBefore(attempt.hello.first_unacked, attempt.hello.sent_to)
        return any(sent.disowns(slot, number, station.replacements) for slot, number in last)

    def _has_loss_of_other_copy(self, attempt: Attempt, state: HostState) -> bool:
        """Return whether WELCOME would confirm lost numbers. It lists them only if the host names a lost station."""
        incarnation, _, last_lost = state.lost
        is_unconfirmed = incarnation == attempt.host_id.incarnation and attempt.hello.first_unacked <= last_lost
        return is_unconfirmed and attempt.hello.last not in self.station.view.final

    def _refuse_unknown_receipt(self, attempt: Attempt) -> bool:
        """If the host claims a receipt that its former station has not given, answer it and return True."""
        # Suppose that this station has gone back, and that the host has missed the UACK with the proof of that. In a
        # session, its next message would follow a gap in the numbers, and would wait for ever.
        station, hello = self.station, attempt.hello
        accepted = station.registry.accepted(attempt.host_id)
        if attempt.state is None or hello.first_unacked <= accepted + 1:
            return False
        if self.sessions.doubt_history(attempt.host_id.number, hello.first_unacked - 1):
            station.send_to_host(attempt.channel, Reset(hello.epoch, accepted))
        else:
            station.refuse(attempt.channel, "bad-claim", "the host names a receipt that no station has given")
        return True

    def _had_losing_number(self, attempt: Attempt) -> bool:
        """Return whether the last session belonged to a number that has lost its name to a concurrent enrolment.

        Its position has passed over the messages for the winning number. A former station that answers does not know
        the session under this number, so the search is needed only without one, and only once.
        """
        if (
            attempt.is_number_checked
            or not attempt.hello.last_epoch
            or not (attempt.is_failover or attempt.former == LOST)
        ):
            return False
        attempt.is_number_checked = True
        return self.sessions.nameless.has_incarnation(attempt.hello.incarnation)

    def _would_skip_reused_ids(self, attempt: Attempt) -> bool:
        """Return whether the host's token is from a lost history, and covers the id of a message that waits for it.

        Suppose that bob receives the entries 5 to 9 from a lone station, which is then rolled back, gives those ids to
        new messages for bob, and is recovered. With his token, bob would skip them. A new incarnation gets them all.
        """
        station, hello = self.station, attempt.hello
        if hello.token is None or hello.last >= station.view.restored:
            return False
        runs = station.table.timeline.runs(hello.last)
        if not (runs and runs[-1].id in station.view.lossy):
            return False
        first = next(pending_entries(station, Record(attempt.host_id, 0), 0), None)
        is_covered = first is not None and first[1].n <= entry(hello.token.given, first[1].slot)
        return is_covered and self.sessions.evidence.names_lost_history(hello.last, hello.proof)

    def reset(self, attempt: Attempt, level: str = "warning") -> None:
        """Send RESET: the named session is unknown, or the host's state has rolled back (restored or cloned)."""
        station = self.station
        host, incarnation = attempt.host_id
        epoch = attempt.hello.epoch
        station.send_to_host(attempt.channel, Reset(epoch, station.registry.accepted(attempt.host_id)))
        name = station.name_of(host)
        station.notice(level, "host-state-went-back", host=name, incarnation=incarnation & 0xFFFF, epoch=epoch)

    # ---- the start of the stream ----

    def _start(self, attempt: Attempt, state: HostState) -> _Start | None:
        """Return the start for an incarnation that has attached or been bound before; None if nobody knows it."""
        station = self.station
        answer = attempt.state
        is_known = True
        if attempt.hello.token is not None:
            start = _Start(station.view.void(attempt.hello.token.given), [])
        elif answer is not None:
            spool = [item for index in range(answer.parts) for item in attempt.parts[index]]
            start = _Start(station.view.void(answer.base), spool, skips=answer.gap)
            is_known = answer.found
        else:
            seen = () if attempt.seen is None else seen_vector(station, attempt.seen)
            lacks_spool = state.stage is Stage.SPOOLED or (
                state.stage is Stage.PROVISIONAL and not covers(seen, state.floor)
            )
            start = _Start(seen, [], gap=lacks_spool, skips=attempt.seen is not None and not attempt.seen.seen)
        start.skips = start.skips or self._has_expired(state, start.base)
        return start if is_known or start.skips else None

    def _inherited_start(self, attempt: Attempt, state: HostState) -> _Start:
        """Return the start for a later incarnation of a name: the backlog of the newest one."""
        station = self.station
        start = _Start((), [], gap=state.stage is Stage.SPOOLED)
        for older in station.records_of(attempt.host_id.number):
            if station.is_current(older.host_id) and older.confirmed:
                start.base = merged(start.base, acked_vector(station, older))
                if start.gap and older.moved_to is None and not older.tokens:
                    unread = (one.item for one in older.spool if one.position > older.stream.acked_cursor)
                    messages = [item for item in unread if not (item.topic and is_change(item))]
                    start = _Start(merged(start.base, older.stream.base), messages)
        start.skips = state.stage is Stage.PROVISIONAL or self._has_expired(state, start.base)
        return start

    def _has_expired(self, state: HostState, base: Vector) -> bool:
        """Return whether the host has expired, now or since it was at `base`."""
        # Suppose that an expired host returns at station B, which publishes the return, and that B's WELCOME is lost.
        # At its next attempt, the host does not count as expired, but has not been told of the gap either. So the gap
        # is reported until the host's position covers the entry that announced the expiry.
        slot, n = state.gap_entry
        return state.has_expired or (state.may_lack_gap and n > entry(base, slot))

    def _end_of_gap(self, attempt: Attempt, state: HostState) -> Vector:
        """Return the base of a stream without its backlog: the end of the log, when the attempt first got this far.

        If the base moved on while the attempt waits for reports, a flood of further messages would keep the host out.
        """
        if not (attempt.skipped and covers(attempt.skipped, state.floor)) or self._has_expired(state, attempt.skipped):
            attempt.skipped = self.station.vector()
        return attempt.skipped

    def _awaits_reports(self, attempt: Attempt, state: HostState, start: _Start) -> bool:
        """Have the messages reported that the host may lack. Return whether any report has yet to be delivered."""
        # The host's acknowledgements will cover the base of its session. Suppose that it moves on before a discarded
        # message has its report. The next station would take the acknowledgement for the delivery of that message. It
        # cannot, if the report precedes WELCOME, and so belongs to the host's past.
        station, host = self.station, state.number
        if host not in station.unreported.newest:
            return False
        # The host may also have had such a session in a history that is lost, together with the reports.
        is_in_doubt = start.gap or self._predates_restore(attempt) or self.sessions.has_untold_loss(host)
        omitted = merged(state.floor, start.base) if start.skips or is_in_doubt else state.floor
        omitted = minimum(omitted, station.vector())
        is_discarded = not is_in_doubt and (state.may_lack_gap or not start.skips)
        outcome = reports.Outcome.DISCARDED if is_discarded else reports.Outcome.UNKNOWN
        self.sessions.reports.require(host, omitted, outcome)
        return station.unreported.may_cover(omitted, host)

    # ---- the session ----

    def _preparation(self, attempt: Attempt, state: HostState, start: _Start, is_new: bool) -> HostProgress:
        """Return the change of the host's state that must be delivered before the session opens."""
        station = self.station
        is_lost = attempt.former == LOST
        lost = lost_numbers(station, attempt) if is_lost else ()
        update = HostProgress(*attempt.host_id, life=state.life + 1 if state.has_expired else 0, lost=lost)
        if is_new:
            return update
        if state.stage is Stage.PROVISIONAL:  # no station has the host's migrated record
            stage = Stage.SPOOLED if start.gap else Stage.COMPLETE
            update = update._replace(floor=start.base, stage=stage, migrated=(0,))
        # SEEN does not show where the host's subscriptions began, and a lost message may have changed them.
        hello = attempt.hello
        may_lack_change = bool(lost) and not 0 < hello.unchanged_from <= lost[0]
        # Suppose that the subscriptions were ended for an attempt that the host had given up, and that the host has had
        # a later session at the lost station. It has not been told, although its last epoch suggests that it has.
        is_untold = is_lost and state.epoch < state.all_ended_in <= hello.last_epoch
        ends_all = start.skips or may_lack_change or is_untold or attempt.seen is not None
        has_topics = bool(station.topics or station.topics.presence or state.subs or state.changes)
        if ends_all and has_topics and state.all_ended_in < hello.epoch:
            last = station.registry.accepted(attempt.host_id) if hello.token is None else hello.first_unacked - 1
            return update._replace(all_ended=(hello.epoch, last))
        # A host with a token may have given up this attempt, and resent a SUB from its outbox in a later session. Such
        # subscriptions are ended one by one, because that is reported to the host wherever it is.
        subscriptions = self.sessions.subscriptions
        ends_rest = hello.token is not None and state.all_ended_in == hello.epoch
        if station.catch_up.has_peers and not ends_rest:
            return update  # a denial needs a check, so the session opens with its stream paused
        ends = subscriptions.ends(state.number) if ends_rest else subscriptions.denied(state.number)
        return update._replace(ended=tuple(ends.values()))

    def _open(self, attempt: Attempt, start: _Start, order: int, *, is_ordered: bool) -> None:
        """Find or create the host's record, give it the spool, and open the session."""
        station = self.station
        hello = attempt.hello
        is_local = attempt.former == station.own
        record = station.find(attempt.host_id, hello.last_epoch) if is_local else None
        for other in station.stays(attempt.host_id):
            if other is not record and (not other.confirmed or other.session_epoch < hello.last_epoch):
                self.sessions.discard(other)  # the host can name neither of its sessions any more
        if order:
            self._limit_joins(attempt.host_id.number)
        record = record or Record(attempt.host_id, hello.epoch, join=order, is_ordered=is_ordered)
        writes: list[Write] = []
        if start.skips or hello.token is not None:
            writes += station.spools.trim(record, station.table.last_position)
        else:
            spool = start.spool
            writes += station.spools.add(record, [(index - len(spool), item) for index, item in enumerate(spool)])
        opening = Opening(
            attempt.channel,
            hello,
            base=start.base,
            gap=start.gap or start.skips or self._predates_restore(attempt),
            skips=start.skips,
            former=0 if is_local else attempt.former or hello.last,
            is_failover=attempt.is_failover or attempt.former == LOST,
        )
        self._order_after_former(attempt, opening.gap, writes)
        self.sessions.open(record, opening, writes)

    def _predates_restore(self, attempt: Attempt) -> bool:
        """Return whether the host has had no session since the group continued from an old copy of a store."""
        station = self.station
        hello = attempt.hello
        if hello.last_epoch:
            return attempt.state is None and hello.last < station.view.restored
        return max(hello.last, station.registry.state(attempt.host_id.number).home) < station.view.restored

    def _order_after_former(self, attempt: Attempt, gap: bool, writes: list[Write]) -> None:
        """Order the host's next messages after those at its former station, and report how it has arrived."""
        station = self.station
        name = station.name_of(attempt.host_id.number)
        if attempt.state is None:
            # Without STATE, this station does not know the host's live messages. Suppose that the host has sent x at
            # its former station, which has failed since, and that x is delayed. If the host could send y here at once,
            # y would not name x as a predecessor, and a recipient could get y before x.
            self.sessions.live.pause()
            if attempt.is_failover:
                station.notice("info", "failover", host=name, epoch=attempt.hello.epoch, former=attempt.former)
            else:
                station.notice("warning" if gap else "info", "host-of-lost-station", host=name, gap=gap)
            return
        if attempt.state.hlc > station.hlc:
            station.merge_clock(attempt.state.hlc)
            writes.append(PutClock(station.hlc))
        self.sessions.live.inherit(attempt.state.extensions)

    def _limit_joins(self, host: int) -> None:
        """Make room for another unconfirmed join of the name."""
        joins = [record for record in self.station.records_of(host) if record.join]
        joins.sort(key=lambda record: (record.channel is not None, record.join))
        for record in joins[: max(0, len(joins) + 1 - JOINS_MAX)]:
            self.sessions.discard(record)
