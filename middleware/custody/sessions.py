"""Sessions of hosts at this station: HELLO, claim, WELCOME, confirmation.

Sources: causal-broadcast.md (b) with P10-P12; one-order.md 3.3, 3.4, O-3; overview sections 7 and 8.

New incarnations of a name: the first one binds the enrolled record, later ones join.

Sources: overview section 8 (enrolment); one-order.md O-3.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from roamcast.middleware.custody.expiry import Expiry
from roamcast.middleware.custody.retries import Asking
from roamcast.middleware.delivery.downlink import Downlink
from roamcast.middleware.delivery.subscriptions import Subscriptions
from roamcast.middleware.live.service import Live
from roamcast.middleware.model.delivery_log import ACK
from roamcast.middleware.model.effects import Channel
from roamcast.middleware.model.host_frames import (
    EXTENDED_VERSION,
    JOINED_AT,
    PROTOCOL_VERSION,
    Hello,
    LinkOptions,
    Move,
    Replaced,
    Reset,
    Stale,
    Welcome,
)
from roamcast.middleware.model.rows import HostId, Kind, SpoolItem, covers, merged
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Accept, Cancel, HandoffNack, HandoffReq, State
from roamcast.middleware.model.writes import DropRecord, PutRecord, SpoolMove, Write
from roamcast.middleware.state.backpressure import Gate
from roamcast.middleware.state.log_events import log_session
from roamcast.middleware.state.record import LOST, Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import advance, first_owed, passed, settled, statement

EPOCH_LEAP_MAX = 1 << 32


@dataclass(slots=True)
class Pending:
    """An attempt that waits for custody from another station."""

    host_id: HostId
    hello: Hello
    former: int
    """Station that is asked for custody; LOST: the host itself is."""
    channel: Channel
    retry_at: int
    retry_delay: int
    wait_at: int
    since: int
    asked: int = 0
    """When the host itself was first asked, monotonic; 0: not yet."""
    state: State | None = None
    parts: dict[int, tuple[SpoolItem, ...]] = field(default_factory=dict)
    """Spool parts that came, of the cut that `state` names."""


class Sessions:
    """Attachments: who is welcome, where its session starts, and what ends it."""

    def __init__(
        self,
        ledger: StationState,
        downlink: Downlink,
        asking: Asking,
        expiry: Expiry,
        gate: Gate,
        subscriptions: Subscriptions,
    ) -> None:
        self.ledger = ledger
        self.gate = gate
        self.subscriptions = subscriptions
        self.asking = asking
        self.downlink = downlink
        self.expiry = expiry
        self.pending: dict[HostId, Pending] = {}
        self.pending_due = 0
        """No pending attempt has a timer before this."""
        self._attempts: dict[Channel, HostId] = {}
        self.joins = Joins(self)
        self.ask_host: Callable[[Pending], None]
        self.opened: Callable[[Record], None]
        """Of parts that are made after this: the host of a lost station is asked; a session was opened."""
        self.live: Live
        self.takeovers = expiry.takeovers
        self.held: dict[Channel, tuple[int, Hello, int]] = {}
        """HELLOs that need a new number while none may be given: (host, frame, next WAIT)."""

    # ---- HELLO ----

    def hello(self, channel: Channel, host: int, frame: Hello) -> None:
        """An attempt to attach: open a session, ask another station for custody, or say why not."""
        ledger = self.ledger
        host_id = (host, frame.incarnation)
        self._forget_channel(channel)
        if host in ledger.revoked or host not in ledger.names:
            ledger.refuse(channel, "revoked", "this host is not enrolled here or was revoked")
            return
        if ledger.gone(host):
            ledger.refuse(channel, "gone", "this host has left; enrol it again under a new name")
            return
        if not ledger.view.serving or ledger.view.retiring:
            ledger.tell(channel, Move(ledger.stations))
            return
        if self.takeovers.suspended(host):
            self.takeovers.refuse(channel)
            return
        if frame.last not in ledger.view.members or (frame.last_epoch == 0 and frame.last != host >> 32):
            ledger.refuse(channel, "bad-last", f"slot {frame.last} is no station, or did not enrol the host")
            return
        if ledger.replaced(host_id):
            ledger.tell(channel, Replaced(0))
            return
        pending = self.pending.get(host_id)
        highest = max(ledger.highest_epoch(host_id), pending.hello.epoch if pending else 0)
        if frame.epoch <= highest:
            ledger.tell(channel, Stale(highest))
            return
        if frame.epoch > highest + EPOCH_LEAP_MAX or frame.incarnation == 0:
            ledger.refuse(channel, "bad-hello", "epoch or incarnation out of range")
            return
        if pending is not None:
            self.drop_pending(host_id)
            ledger.hang_up(pending.channel, "a newer attempt of the host")
        for record in list(ledger.records.get(host_id, {}).values()):
            unseen = record.state == "open" and not record.confirmed and frame.last_epoch < record.arrival_epoch
            if unseen or (record.join and record.session_epoch != frame.last_epoch):  # the host never saw its WELCOME
                self.end_session(record)
                ledger.drop(record)
        former = self.former(host, frame)
        if former != ledger.own:
            self._ask_custody(channel, host_id, frame, former)
        else:
            self._own_custody(channel, host_id, frame)

    def former(self, host: int, frame: Hello) -> int:
        """The station that has the host's custody now: that of its last session, or who took the place of it."""
        ledger = self.ledger
        if frame.last not in ledger.view.final:
            return frame.last
        heir = ledger.view.heir_of(frame.last)
        if heir == LOST and frame.last_epoch == 0 and ledger.bound((host, frame.incarnation)) is None:
            return min(ledger.view.living)  # it orders the joins of names whose enrolling station is lost
        return heir

    def attempt(self, channel: Channel) -> Pending | None:
        """The attempt that waits on this channel."""
        host_id = self._attempts.get(channel)
        return None if host_id is None else self.pending[host_id]

    def call_again(self, slot: int) -> None:
        """Station `slot` has ended: attempts that wait for it go to who took its place, or ask the host."""
        for pending in [p for p in self.pending.values() if p.former == slot]:
            self.drop_pending(pending.host_id)
            self.hello(pending.channel, pending.host_id[0], pending.hello)

    def _own_custody(self, channel: Channel, host_id: HostId, frame: Hello) -> None:
        ledger = self.ledger
        record = ledger.find(host_id, frame.last_epoch)
        needs_number = record.join if record is not None else frame.last_epoch == 0
        if needs_number and (self.gate.closed() is not None or not ledger.orders(host_id[0])):
            self.hold(channel, host_id[0], frame)
            return
        if record is None and frame.last_epoch == 0:
            record = self.joins.bind(host_id)
            if record is None:
                self.joins.join(channel, host_id, frame, ledger.next_join_order())
                return
        fault = "reset" if record is None else self.fault(record, frame.last_epoch, frame.cursor, frame.first_unacked)
        if record is None or fault == "reset":
            self.reset(channel, host_id, frame.epoch)
            return
        if fault is not None:
            ledger.refuse(channel, fault, f"position {frame.cursor} was never given out here")
            return
        self.end_session(record)
        self.claim(record, frame.last_epoch, frame.cursor)
        record.ephemeral = frame.ephemeral
        former, record.moved_to = record.moved_to, None
        self.open(record, channel, frame)
        if former is not None:
            ledger.ask(former[0], Cancel(host_id, former[1], frame.epoch))

    def reset(self, channel: Channel, host_id: HostId, e: int) -> None:
        """The session that the host names is unknown, or its state went back (a restored or a cloned device)."""
        ledger = self.ledger
        ledger.tell(channel, Reset(e))
        ledger.notice(
            "warning", "host-state-went-back", host=ledger.names[host_id[0]], incarnation=host_id[1] & 0xFFFF, epoch=e
        )

    def hold(self, channel: Channel, host: int, frame: Hello) -> None:
        """Keep a HELLO until numbers may be given."""
        self.held[channel] = (host, frame, self.ledger.now + self.ledger.settings.wait_interval)
        self.gate.say(channel)

    def release_held(self) -> None:
        """Numbers may be given again: take the HELLOs that waited for that."""
        held, self.held = self.held, {}
        for channel, (host, frame, _) in held.items():
            self.hello(channel, host, frame)

    def remind_held(self) -> None:
        """Say again to those who wait that they do, and for what."""
        for channel, (host, frame, wait_at) in list(self.held.items()):
            if wait_at <= self.ledger.now:
                self.hold(channel, host, frame)

    def fault(self, record: Record, last_epoch: int, c: int, first_unacked: int) -> str | None:
        """Check a host's words before they meet an invariant (P10).

        Returns None, 'reset' (the host's state went back), or the code of a refusal.
        """
        ledger = self.ledger
        if first_unacked > record.last_number + 1:
            numbers = {"una": first_unacked, "lastseq": record.last_number}
            ledger.notice("alarm", "host-knows-more", host=record.host_id[0], **numbers)
        if last_epoch != record.session_epoch or record.closed:
            return None
        c -= record.shift
        if c > ledger.table.last_position:
            ledger.notice("alarm", "host-knows-more", host=record.host_id[0], c=c, last=ledger.table.last_position)
            return "bad-claim"
        return None if c >= record.acked_c else "reset"

    def _ask_custody(self, channel: Channel, host_id: HostId, frame: Hello, former: int) -> None:
        ledger, now = self.ledger, self.ledger.now
        delay = ledger.settings.handoff_retry
        away = former == LOST or not ledger.fifo.is_live(former, now)
        pending = Pending(
            host_id, frame, former, channel, now + delay, delay, now if away else now + delay, ledger.wall
        )
        self.pending[host_id] = pending
        self._attempts[channel] = host_id
        self.pending_due = min(self.pending_due, pending.retry_at, pending.wait_at)
        ledger.notice("info", "handoff-begun", host=ledger.names[host_id[0]], epoch=frame.epoch, former=former)
        self.request(pending)

    def request(self, pending: Pending) -> None:
        """HANDOFF_REQ, naming the spool parts that are here."""
        if pending.former == LOST:
            self.ask_host(pending)
            return
        hello = pending.hello
        frame = HandoffReq(
            pending.host_id,
            hello.epoch,
            hello.last_epoch,
            hello.cursor,
            hello.first_unacked,
            tuple(sorted(pending.parts)),
        )
        self.ledger.ask(pending.former, frame)

    def drop_pending(self, host_id: HostId) -> None:
        """The attempt is over."""
        pending = self.pending.pop(host_id, None)
        if pending is not None:
            del self._attempts[pending.channel]

    # ---- claim, open, confirm ----

    def claim(self, record: Record, last_epoch: int, c: int) -> None:
        """The host says how far it came in session `le` (one-order.md 3.3). The caller saves the record."""
        ledger = self.ledger
        if last_epoch == record.session_epoch and not record.closed:
            self.confirm(record)
            anchor = c - record.shift
            if anchor > record.acked_c:
                ledger.log(ACK, *record.host_id, last_epoch, c)
        else:
            anchor = record.base_cursor
        record.acked_c = record.base_cursor = anchor
        if record.state == "open":
            trimmed = ledger.spools.trim(record, anchor)
            if trimmed:
                ledger.persist(*trimmed)
            before = first_owed(ledger, record) - 1
            advance(ledger, record, before)
        record.last_epoch, record.closed = last_epoch, True
        if record.link and record.confirmed and settled(ledger, record):
            record.ready = True

    def open(
        self,
        record: Record,
        channel: Channel,
        frame: Hello,
        spooled: Sequence[Write] = (),
        *,
        keep: bool = False,
        absent: tuple[int, ...] = (),
    ) -> None:
        """Open session e: renumber the spool, save, WELCOME; MSG frames follow at the end of the tick.

        keep: a gap is told although nothing that is here is skipped. absent: own numbers that no station has.
        """
        ledger = self.ledger
        writes: list[Write] = list(spooled)
        if record.state == "tomb" or (record.gap and not record.join and not keep):
            record.base = merged(record.base, ledger.vector())
            record.gap = True
            self.subscriptions.end_all(record, frame.epoch)
            writes += ledger.spools.trim(record, ledger.table.last_position)
        record.state = "open"
        writes += self.subscriptions.denied(record, frame.epoch) or []
        writes += ledger.spools.renumber(record)
        at = JOINED_AT if record.join else -len(record.spool) - 1
        if record.join:
            record.base = ledger.vector()
        record.moved_to, record.successor_spooled = None, False
        record.shift, record.asked = 0, False
        record.session_epoch = record.highest_epoch = frame.epoch
        record.closed = False
        record.sent_before = max(record.sent_before, record.sent)
        record.base_cursor = record.acked_c = record.sent = at
        record.channel, record.heard = channel, ledger.now
        record.ping_us = frame.ping_s * SECOND
        record.extended = frame.version >= EXTENDED_VERSION
        record.served_bytes = 0
        record.away_since = 0
        ledger.channels[channel] = record
        if not record.join:
            log_session(ledger, record, frame.last_epoch, frame.cursor, record.gap)
        ledger.save(record, *writes)
        settings, uncopied = ledger.settings, ledger.uncopied().get(record.host_id)
        welcome = Welcome(
            EXTENDED_VERSION if record.extended else PROTOCOL_VERSION,
            frame.epoch,
            record.last_number if uncopied is None else uncopied.number - 1,
            record.gap,
            at,
            settings.message_bytes_max,
            settings.window_entries,
            ledger.stations,
            self._statement(record),
            absent,
            self.subscriptions.untold(record),
            self.live.core.read(ledger.wall),
        )
        if record.extended:
            ledger.tell(channel, LinkOptions(settings.window_bytes))
        ledger.tell(channel, welcome)
        self.opened(record)
        self.live.opened(record)
        record.told_wait = 0
        if self.gate.closed() is not None:
            self.gate.say(channel)
            record.told_wait = ledger.now
        if record.link and record.ready and record.prev is not None:
            ledger.ask(record.prev, Accept(record.host_id, record.arrival_epoch))
        self.asking.schedule(record)
        self.downlink.add(record)

    def _statement(self, record: Record) -> tuple[tuple[int, int], ...]:
        """Where a host stands whose session opens: all that was not meant for it counts as had; () = not to be said."""
        if record.spool or (record.join and not record.gap):
            return ()
        return statement(self.ledger, record.base)

    def confirm(self, record: Record) -> None:
        """The host has been welcomed in session sess: first frame of it, or a claim that names it. One write."""
        ledger = self.ledger
        if record.last_epoch == record.session_epoch and not record.gap and not record.join:
            return
        gap_told, record.gap = record.gap, False
        record.last_epoch, record.closed = record.session_epoch, False
        self.subscriptions.confirmed(record)
        if record.link and not record.ready and settled(ledger, record):
            record.ready = True
        if record.join:
            self.joins.confirm(record, gap_told)
        else:
            ledger.save(record)
        if record.link and record.ready and record.prev is not None:
            ledger.ask(record.prev, Accept(record.host_id, record.arrival_epoch))
        self.asking.schedule(record)

    # ---- channels ----

    def end_session(self, record: Record, *, final: bool = False) -> None:
        """Another attachment takes over: the old channel is told and dropped. final: its host may not call again."""
        channel = record.channel
        if channel is not None:
            self.forget(channel)
            self.ledger.unbind(record)
            self.ledger.tell(channel, Replaced(0 if final else record.session_epoch))
            self.ledger.hang_up(channel, "replaced by a newer attachment")

    def forget(self, channel: Channel) -> None:
        """Nothing is sent to this channel any more."""
        self.downlink.remove(channel)
        self.held.pop(channel, None)

    def _forget_channel(self, channel: Channel) -> None:
        """A HELLO on a channel that already carries a session or an attempt: a new attempt on the same connection."""
        record = self.ledger.channels.get(channel)
        self.forget(channel)
        if record is not None:
            self.ledger.unbind(record)
        if channel in self._attempts:
            self.drop_pending(self._attempts[channel])

    def channel_lost(self, channel: Channel) -> None:
        """The connection ended, or the host said goodbye; custody stays."""
        self._forget_channel(channel)


JOINS_MAX = 4
"""Tentative joins of one name that are kept: nobody fills the books with incarnations."""


class Joins:
    """Who a host becomes that has no session anywhere. A part of `Sessions`."""

    def __init__(self, sessions: Sessions) -> None:
        self._sessions = sessions

    def bind(self, host_id: HostId) -> Record | None:
        """The record of an enrolment, not yet bound, becomes that of this incarnation (overview 8)."""
        ledger = self._sessions.ledger
        record = ledger.get((host_id[0], 0), 0)
        if record is None:
            return None
        ledger.remove(record)
        old_key, record.host_id = record.key, host_id
        ledger.add(record)
        moved = [SpoolMove(old_key, record.key)] if record.spool else []
        ledger.write_row(Kind.BIND, *host_id, PutRecord(record.image()), *moved, DropRecord(old_key))
        return record

    def disown(self, station: int, host_id: HostId, e: int) -> None:
        """No such session here: the host joins at the station that asks, in the place that it is given here."""
        ledger = self._sessions.ledger
        if ledger.orders(host_id[0]):  # else it is asked again soon
            ledger.ask(station, HandoffNack(host_id, e, ledger.next_join_order()))

    def join(self, channel: Channel, host_id: HostId, frame: Hello, order: int) -> None:
        """A new incarnation without a record anywhere: an unconfirmed record of its own (O-3).

        order: its place among the joins of the name. Clocks of stations cannot tell which of two concurrent joins is
        the newer; the enrolling station, which every first HELLO asks, can.
        """
        ledger = self._sessions.ledger
        if frame.last_epoch != 0 or ledger.bound(host_id) is not None:
            if frame.last_epoch == 0 and self._sessions.former(host_id[0], frame) == LOST:
                self._sessions.hello(channel, host_id[0], frame)  # the row that binds it has come from the lost station
                return
            self._sessions.reset(channel, host_id, frame.epoch)
            return
        joins = sorted(
            (r for r in ledger.of_host(host_id[0]) if r.join),
            key=lambda record: (record.channel is not None, record.join),
        )
        for other in joins[: max(0, len(joins) + 1 - JOINS_MAX)]:
            self._sessions.end_session(other)
            ledger.drop(other)
        older = self._older_record(host_id, order)
        record = Record(
            host_id, frame.epoch, join=order, gap=older is None, ephemeral=frame.ephemeral, base=ledger.vector()
        )
        record.arrival_vector, record.arrival_position = record.base, ledger.table.last_position
        self._sessions.open(record, channel, frame)

    def _older_record(self, host_id: HostId, order: int) -> Record | None:
        """An open record of an older incarnation of the name here, with all that waits for it.

        One that another station still guards does not count: ending it frees that guard, and R here is ahead of it.
        """
        others = [
            r for r in self._sessions.ledger.of_host(host_id[0]) if r.host_id[1] != host_id[1] and r.order < order
        ]
        records = [r for r in others if r.live and not r.gap and (r.ready or not r.link)]
        return max(records, key=lambda record: (record.channel is not None, record.away_since), default=None)

    def confirm(self, record: Record, gap_told: bool) -> None:
        """The joiner is a member from its WELCOME on: base, JOIN row and the older incarnation's spool in one write.

        If what came since the WELCOME may be gone (an unconfirmed join holds nothing), or what the WELCOME promised of
        the older incarnation is, `gap` is set: to be told before anything else.
        """
        ledger = self._sessions.ledger
        order, record.join = record.join, 0
        record.set_order(order)
        older = self._older_record(record.host_id, order)
        writes: list[Write] = []
        if older is not None:
            self._sessions.expiry.name_replaced(older)
            self._sessions.end_session(older, final=True)
            writes = ledger.spools.trim(older, older.acked_c)
            writes += ledger.spools.drop(older, lambda item: item.topic > 0)  # a new incarnation subscribes by itself
            record.base = passed(ledger, older)  # what the older one acknowledged does not come again
            record.spool, older.spool = older.spool, []
            record.spool_bytes, older.spool_bytes = older.spool_bytes, 0
            if record.spool:
                writes += [SpoolMove(older.key, record.key), *ledger.spools.renumber(record)]
        elif not gap_told or not covers(record.base, ledger.fifo.reduce.claims[ledger.own]):
            record.base, record.gap, record.closed = ledger.vector(), True, True
        if not record.gap:
            log_session(ledger, record, 0, 0, gap_told and older is None)
        ledger.write_row(Kind.JOIN, *record.host_id, PutRecord(record.image()), *writes, number=order)
        if older is not None:
            self._sessions.expiry.expire(older)
        self._sessions.downlink.add(record)
