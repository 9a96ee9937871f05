"""Sessions: the attachment of hosts to this station (docs/internals/custody.md).

A HELLO starts an *attempt*, identified by an epoch that the host increments. It also names the host's last session:
station, epoch and cursor. An attempt passes through these states:

    HELLO --+--> held ------+   it needs a log entry, and backpressure blocks that; retried from the start
            +--> pending ---+   custody is elsewhere: HANDOFF_REQ, or ASK if that station is lost
            +---------------+--> open --> confirmed --> ended

- *open*: the record is durable and WELCOME has been sent. The host may not have received it, so its next HELLO can name
  either this session or the previous one.
- *confirmed*: the host has sent a frame in the session, or has named it in a later HELLO. Only this session can be
  named from then on.
- *ended*: the channel is lost or replaced. Custody stays, and the cursor of the next HELLO settles what the host has
  received (`Sessions.apply_cursor`).

A HELLO without a last session starts a new incarnation (`Joins`). The first incarnation of a name *binds* the record
that enrolment created. A later one *joins*: it gets a tentative record, which holds back no garbage collection, and
becomes a member when it confirms the session.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from roamcast.middleware.custody.expiry import Expiry
from roamcast.middleware.custody.retries import Retries
from roamcast.middleware.delivery.downlink import Downlink
from roamcast.middleware.delivery.subscriptions import Subscriptions
from roamcast.middleware.live.service import Live
from roamcast.middleware.model.delivery_log import ACK
from roamcast.middleware.model.effects import Channel
from roamcast.middleware.model.host_frames import (
    JOINED_AT,
    VERSION_1_1,
    VERSION_1_2,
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
from roamcast.middleware.state.backpressure import Backpressure
from roamcast.middleware.state.log_events import log_session
from roamcast.middleware.state.record import LOST, Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import advance, first_pending, is_past_arrival, passed_vector, vector_pairs

EPOCH_LEAP_MAX = 1 << 32
"""The largest accepted increase of a host's epoch. It keeps a faulty host from exhausting the range."""


@dataclass(slots=True)
class Pending:
    """An attempt that waits for custody from another station. Times are in microseconds."""

    host_id: HostId
    hello: Hello
    former: int
    """The slot of the station that is asked for custody, or `LOST` if the host must report its own position."""
    channel: Channel
    retry_at: int
    """The monotonic time at which the request is repeated."""
    retry_delay: int
    """The current retransmission interval."""
    wait_at: int
    """The monotonic time of the next WAIT to the host."""
    since: int
    """The UTC time at which the attempt began."""
    asked_at: int = 0
    """The monotonic time of the first ASK to the host; 0 if none has been sent."""
    state: State | None = None
    """The former station's STATE, once it has arrived."""
    parts: dict[int, tuple[SpoolItem, ...]] = field(default_factory=dict)
    """The spool parts of `state` that have arrived, by index."""


class Sessions:
    """The attempts and sessions of the hosts at one station."""

    def __init__(
        self,
        station: StationState,
        downlink: Downlink,
        retries: Retries,
        expiry: Expiry,
        backpressure: Backpressure,
        subscriptions: Subscriptions,
        *,
        live: Live,
        query_host: Callable[[Pending], None],
        opened: Callable[[Record], None],
    ) -> None:
        self.station = station
        self.backpressure = backpressure
        self.subscriptions = subscriptions
        self.retries = retries
        self.downlink = downlink
        self.expiry = expiry
        self.pending: dict[HostId, Pending] = {}
        """The attempts that wait for custody, at most one per incarnation."""
        self.pending_due = 0
        """A lower bound of the timers of all pending attempts."""
        self._attempts: dict[Channel, HostId] = {}
        self.joins = Joins(self)
        self.query_host = query_host
        """The callback that asks the host of a lost station for its position."""
        self.opened = opened
        """The callback for every opened session."""
        self.live = live
        self.takeovers = expiry.takeovers
        self.held: dict[Channel, tuple[int, Hello, int]] = {}
        """The HELLOs that backpressure has deferred, by channel: (host number, frame, time of the next WAIT)."""

    # ---- HELLO ----

    def hello(self, channel: Channel, host: int, frame: Hello) -> None:
        """Handle a HELLO: open a session, request custody from another station, or refuse the attempt."""
        station = self.station
        host_id = (host, frame.incarnation)
        self._forget_channel(channel)
        if host in station.revoked or host not in station.names:
            station.refuse(channel, "revoked", "this host is not enrolled here or was revoked")
            return
        if station.has_left(host):
            station.refuse(channel, "gone", "this host has left; enrol it again under a new name")
            return
        if not station.view.serving or station.view.retiring:
            station.send_to_host(channel, Move(station.stations))
            return
        if self.takeovers.suspended(host):
            self.takeovers.refuse(channel)
            return
        if frame.last not in station.view.members or (frame.last_epoch == 0 and frame.last != host >> 32):
            station.refuse(channel, "bad-last", f"slot {frame.last} is not a station, or did not enrol the host")
            return
        if station.is_replaced(host_id):
            station.send_to_host(channel, Replaced(0))
            return
        pending = self.pending.get(host_id)
        highest = max(station.highest_epoch(host_id), pending.hello.epoch if pending else 0)
        if frame.epoch <= highest:
            station.send_to_host(channel, Stale(highest))
            return
        if frame.epoch > highest + EPOCH_LEAP_MAX or frame.incarnation == 0:
            station.refuse(channel, "bad-hello", "epoch or incarnation out of range")
            return
        if pending is not None:
            self.drop_pending(host_id)
            station.close_channel(pending.channel, "a newer attempt of the host")
        for record in list(station.records.get(host_id, {}).values()):
            unseen = record.state == "open" and not record.confirmed and frame.last_epoch < record.arrival_epoch
            if unseen or (record.join and record.session_epoch != frame.last_epoch):
                # The host never received this record's WELCOME.
                self.end_session(record)
                station.drop(record)
        former = self.former(host, frame)
        if former != station.own:
            self._request_custody(channel, host_id, frame, former)
        else:
            self._own_custody(channel, host_id, frame)

    def former(self, host: int, frame: Hello) -> int:
        """Return the slot to request custody from: the station of the last session, its successor, or `LOST`."""
        station = self.station
        if frame.last not in station.view.final:
            return frame.last
        successor = station.view.successor_of(frame.last)
        if successor == LOST and frame.last_epoch == 0 and station.bound_order((host, frame.incarnation)) is None:
            return min(station.view.living)  # it assigns the join orders in place of a lost enrolling station
        return successor

    def attempt(self, channel: Channel) -> Pending | None:
        """Return the pending attempt on `channel`, or None."""
        host_id = self._attempts.get(channel)
        return None if host_id is None else self.pending[host_id]

    def redirect_attempts(self, slot: int) -> None:
        """Restart the attempts that wait for the removed station `slot`, with its successor or with the host."""
        for pending in [p for p in self.pending.values() if p.former == slot]:
            self.drop_pending(pending.host_id)
            self.hello(pending.channel, pending.host_id[0], pending.hello)

    def _own_custody(self, channel: Channel, host_id: HostId, frame: Hello) -> None:
        """Handle a HELLO for which this station is the former station."""
        station = self.station
        record = station.find(host_id, frame.last_epoch)
        needs_number = record.join if record is not None else frame.last_epoch == 0
        if needs_number and (self.backpressure.blocked_reason() is not None or not station.can_order_joins(host_id[0])):
            self.hold(channel, host_id[0], frame)
            return
        if record is None and frame.last_epoch == 0:
            record = self.joins.bind(host_id)
            if record is None:
                self.joins.join(channel, host_id, frame, station.next_join_order())
                return
        fault = (
            "reset"
            if record is None
            else self.check_cursor(record, frame.last_epoch, frame.cursor, frame.first_unacked)
        )
        if record is None or fault == "reset":
            self.reset(channel, host_id, frame.epoch)
            return
        if fault is not None:
            station.refuse(channel, fault, f"position {frame.cursor} was never sent by this station")
            return
        self.end_session(record)
        self.apply_cursor(record, frame.last_epoch, frame.cursor)
        record.ephemeral = frame.ephemeral
        former, record.moved_to = record.moved_to, None
        self.open(record, channel, frame)
        if former is not None:
            station.send_to_peer(former[0], Cancel(host_id, former[1], frame.epoch))

    def reset(self, channel: Channel, host_id: HostId, epoch: int) -> None:
        """Send RESET: the named session is unknown, or the host's state has rolled back (restored or cloned)."""
        station = self.station
        station.send_to_host(channel, Reset(epoch))
        station.notice(
            "warning",
            "host-state-went-back",
            host=station.names[host_id[0]],
            incarnation=host_id[1] & 0xFFFF,
            epoch=epoch,
        )

    def hold(self, channel: Channel, host: int, frame: Hello) -> None:
        """Defer a HELLO until log entries may be created, and send WAIT."""
        self.held[channel] = (host, frame, self.station.now + self.station.settings.wait_interval)
        self.backpressure.send_wait(channel)

    def release_held(self) -> None:
        """Process the deferred HELLOs after backpressure has ended."""
        held, self.held = self.held, {}
        for channel, (host, frame, _) in held.items():
            self.hello(channel, host, frame)

    def remind_held(self) -> None:
        """Repeat WAIT for the deferred HELLOs that are due."""
        for channel, (host, frame, wait_at) in list(self.held.items()):
            if wait_at <= self.station.now:
                self.hold(channel, host, frame)

    def check_cursor(self, record: Record, last_epoch: int, cursor: int, first_unacked: int) -> str | None:
        """Validate the progress that a host reports, before it can violate an invariant.

        Return None if it is valid, 'reset' if the host's state has rolled back, or the code of a refusal.
        """
        station = self.station
        if first_unacked > record.last_number + 1:
            numbers = {"una": first_unacked, "lastseq": record.last_number}
            station.notice("alarm", "host-knows-more", host=record.host_id[0], **numbers)
        if last_epoch != record.session_epoch or record.closed:
            return None
        cursor -= record.shift
        if cursor > station.table.last_position:
            station.notice(
                "alarm", "host-knows-more", host=record.host_id[0], c=cursor, last=station.table.last_position
            )
            return "bad-claim"
        return None if cursor >= record.acked_cursor else "reset"

    def _request_custody(self, channel: Channel, host_id: HostId, frame: Hello, former: int) -> None:
        station = self.station
        now = station.now
        delay = station.settings.handoff_retry
        away = former == LOST or not station.fifo.is_live(former, now)
        pending = Pending(
            host_id, frame, former, channel, now + delay, delay, now if away else now + delay, station.wall
        )
        self.pending[host_id] = pending
        self._attempts[channel] = host_id
        self.pending_due = min(self.pending_due, pending.retry_at, pending.wait_at)
        station.notice("info", "handoff-begun", host=station.names[host_id[0]], epoch=frame.epoch, former=former)
        self.request(pending)

    def request(self, pending: Pending) -> None:
        """Send HANDOFF_REQ with the spool parts that have arrived, or ask the host if its station is lost."""
        if pending.former == LOST:
            self.query_host(pending)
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
        self.station.send_to_peer(pending.former, frame)

    def drop_pending(self, host_id: HostId) -> None:
        """Forget the pending attempt of `host_id`, if any."""
        pending = self.pending.pop(host_id, None)
        if pending is not None:
            del self._attempts[pending.channel]

    # ---- opening and confirming ----

    def apply_cursor(self, record: Record, last_epoch: int, cursor: int) -> None:
        """Apply the host's final `cursor` of session `last_epoch` to the record. The caller saves the record.

        The cursor is ignored unless it refers to the record's newest session and is the first report about it.
        """
        station = self.station
        if last_epoch == record.session_epoch and not record.closed:
            self.confirm(record)
            anchor = cursor - record.shift
            if anchor > record.acked_cursor:
                station.log(ACK, *record.host_id, last_epoch, cursor)
        else:
            anchor = record.base_cursor
        record.acked_cursor = record.base_cursor = anchor
        if record.state == "open":
            trimmed = station.spools.trim(record, anchor)
            if trimmed:
                station.persist(*trimmed)
            before = first_pending(station, record) - 1
            advance(station, record, before)
        record.last_epoch, record.closed = last_epoch, True
        if record.link and record.confirmed and is_past_arrival(station, record):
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
        """Open a session: renumber the spool, save the record, and send WELCOME. MSG frames follow at the tick's end.

        Args:
            record: The host's record, which may be new or a tombstone.
            channel: The connection of the session.
            frame: The HELLO.
            spooled: Writes to persist atomically with the record.
            keep: Whether to keep the backlog if the record has a gap, instead of skipping to the end of the log.
            absent: The host's sequence numbers that no station has, after the loss of a station.
        """
        station = self.station
        writes: list[Write] = list(spooled)
        if record.state == "tomb" or (record.gap and not record.join and not keep):
            record.base = merged(record.base, station.vector())
            record.gap = True
            self.subscriptions.end_all(record, frame.epoch)
            writes += station.spools.trim(record, station.table.last_position)
        record.state = "open"
        writes += self.subscriptions.end_denied(record, frame.epoch) or []
        writes += station.spools.renumber(record)
        at = JOINED_AT if record.join else -len(record.spool) - 1
        if record.join:
            record.base = station.vector()
        record.moved_to = None
        record.successor_spooled = False
        record.shift = 0
        record.fates_reported = False
        record.session_epoch = record.highest_epoch = frame.epoch
        record.closed = False
        record.sent_before = max(record.sent_before, record.sent)
        record.base_cursor = record.acked_cursor = record.sent = at
        record.channel = channel
        record.last_received_at = station.now
        record.ping_us = frame.ping_s * SECOND
        record.extended = frame.version >= VERSION_1_2
        record.served_bytes = 0
        record.away_since = 0
        station.channels[channel] = record
        if not record.join:
            log_session(station, record, frame.last_epoch, frame.cursor, record.gap)
        station.save(record, *writes)
        settings = station.settings
        unreplicated = station.unreplicated().get(record.host_id)
        welcome = Welcome(
            VERSION_1_2 if record.extended else VERSION_1_1,
            frame.epoch,
            record.last_number if unreplicated is None else unreplicated.number - 1,
            record.gap,
            at,
            settings.message_bytes_max,
            settings.window_entries,
            station.stations,
            self._welcome_vector(record),
            absent,
            self.subscriptions.unreported(record),
            self.live.core.read(station.wall),
        )
        if record.extended:
            station.send_to_host(channel, LinkOptions(settings.window_bytes))
        station.send_to_host(channel, welcome)
        self.opened(record)
        self.live.opened(record)
        record.wait_sent_at = 0
        if self.backpressure.blocked_reason() is not None:
            self.backpressure.send_wait(channel)
            record.wait_sent_at = station.now
        if record.link and record.ready and record.prev is not None:
            station.send_to_peer(record.prev, Accept(record.host_id, record.arrival_epoch))
        self.retries.schedule(record)
        self.downlink.add(record)

    def _welcome_vector(self, record: Record) -> tuple[tuple[int, int], ...]:
        """Return the vector that the host has passed at the start of its session, or () if there is no such vector.

        It includes the entries that were not addressed to the host.
        """
        if record.spool or (record.join and not record.gap):
            return ()
        return vector_pairs(self.station, record.base)

    def confirm(self, record: Record) -> None:
        """Record atomically that the host has received the current session's WELCOME."""
        station = self.station
        if record.last_epoch == record.session_epoch and not record.gap and not record.join:
            return
        gap_reported, record.gap = record.gap, False
        record.last_epoch = record.session_epoch
        record.closed = False
        self.subscriptions.session_confirmed(record)
        if record.link and not record.ready and is_past_arrival(station, record):
            record.ready = True
        if record.join:
            self.joins.confirm(record, gap_reported)
        else:
            station.save(record)
        if record.link and record.ready and record.prev is not None:
            station.send_to_peer(record.prev, Accept(record.host_id, record.arrival_epoch))
        self.retries.schedule(record)

    # ---- channels ----

    def end_session(self, record: Record, *, final: bool = False) -> None:
        """Send REPLACED on the record's channel and close it. With `final`, the incarnation must not attach again."""
        channel = record.channel
        if channel is not None:
            self.forget(channel)
            self.station.unbind(record)
            self.station.send_to_host(channel, Replaced(0 if final else record.session_epoch))
            self.station.close_channel(channel, "replaced by a newer attachment")

    def forget(self, channel: Channel) -> None:
        """Stop sending to `channel`."""
        self.downlink.remove(channel)
        self.held.pop(channel, None)

    def _forget_channel(self, channel: Channel) -> None:
        """End the session or attempt on `channel`, which is lost or carries a new HELLO."""
        record = self.station.channels.get(channel)
        self.forget(channel)
        if record is not None:
            self.station.unbind(record)
        if channel in self._attempts:
            self.drop_pending(self._attempts[channel])

    def channel_lost(self, channel: Channel) -> None:
        """Handle a lost connection or a DETACH. Custody stays at this station."""
        self._forget_channel(channel)


JOINS_MAX = 4
"""The limit on unconfirmed joins per host name, so that a host cannot fill the store with incarnations."""


class Joins:
    """The part of `Sessions` that admits new incarnations."""

    def __init__(self, sessions: Sessions) -> None:
        self._sessions = sessions

    def bind(self, host_id: HostId) -> Record | None:
        """Assign the record created by enrolment to the incarnation `host_id`. Return it, or None if absent."""
        station = self._sessions.station
        record = station.get((host_id[0], 0), 0)
        if record is None:
            return None
        station.remove(record)
        old_key, record.host_id = record.key, host_id
        station.add(record)
        moved = [SpoolMove(old_key, record.key)] if record.spool else []
        station.write_row(Kind.BIND, *host_id, PutRecord(record.image()), *moved, DropRecord(old_key))
        return record

    def deny_session(self, peer: int, host_id: HostId, epoch: int) -> None:
        """Answer a HANDOFF_REQ for an unknown session with HANDOFF_NACK and a join order for use at `peer`."""
        station = self._sessions.station
        if station.can_order_joins(host_id[0]):  # otherwise the peer repeats its request
            station.send_to_peer(peer, HandoffNack(host_id, epoch, station.next_join_order()))

    def join(self, channel: Channel, host_id: HostId, frame: Hello, order: int) -> None:
        """Open a session with a tentative record for a new incarnation.

        `order` is its join order. The stations' clocks cannot decide which of two concurrent joins is newer, but the
        enrolling station can, because every first HELLO reaches it.
        """
        station = self._sessions.station
        if frame.last_epoch != 0 or station.bound_order(host_id) is not None:
            if frame.last_epoch == 0 and self._sessions.former(host_id[0], frame) == LOST:
                # The lost station's entry that binds it has arrived meanwhile.
                self._sessions.hello(channel, host_id[0], frame)
                return
            self._sessions.reset(channel, host_id, frame.epoch)
            return
        joins = sorted(
            (r for r in station.records_of(host_id[0]) if r.join),
            key=lambda record: (record.channel is not None, record.join),
        )
        for other in joins[: max(0, len(joins) + 1 - JOINS_MAX)]:
            self._sessions.end_session(other)
            station.drop(other)
        older = self._older_record(host_id, order)
        record = Record(
            host_id, frame.epoch, join=order, gap=older is None, ephemeral=frame.ephemeral, base=station.vector()
        )
        record.arrival_vector, record.arrival_position = record.base, station.table.last_position
        self._sessions.open(record, channel, frame)

    def _older_record(self, host_id: HostId, order: int) -> Record | None:
        """Return a record of an older incarnation whose complete backlog the new one can inherit, or None.

        A record that still depends on its former station does not qualify: ending it would release the entries that the
        former station retains, and the local GC watermark has already passed them.
        """
        others = [
            r for r in self._sessions.station.records_of(host_id[0]) if r.host_id[1] != host_id[1] and r.order < order
        ]
        records = [r for r in others if r.is_active and not r.gap and (r.ready or not r.link)]
        return max(records, key=lambda record: (record.channel is not None, record.away_since), default=None)

    def confirm(self, record: Record, gap_reported: bool) -> None:
        """Make a joining incarnation a member as of its WELCOME.

        Its base, the JOIN entry and the spool inherited from an older incarnation are written atomically. `record.gap`
        is set if entries since the WELCOME may have been dropped, or if the backlog that the WELCOME promised is gone.
        The gap must then be reported before anything else. `gap_reported` is true if the WELCOME reported a gap.
        """
        station = self._sessions.station
        order, record.join = record.join, 0
        record.set_order(order)
        older = self._older_record(record.host_id, order)
        writes: list[Write] = []
        if older is not None:
            self._sessions.expiry.report_replaced(older)
            self._sessions.end_session(older, final=True)
            writes = station.spools.trim(older, older.acked_cursor)
            writes += station.spools.drop(older, lambda item: item.topic > 0)  # subscriptions are not inherited
            record.base = passed_vector(station, older)  # what the older incarnation acknowledged is not repeated
            record.spool, older.spool = older.spool, []
            record.spool_bytes, older.spool_bytes = older.spool_bytes, 0
            if record.spool:
                writes += [SpoolMove(older.key, record.key), *station.spools.renumber(record)]
        elif not gap_reported or not covers(record.base, station.fifo.reduce.claims[station.own]):
            record.base = station.vector()
            record.gap = True
            record.closed = True
        if not record.gap:
            log_session(station, record, 0, 0, gap_reported and older is None)
        station.write_row(Kind.JOIN, *record.host_id, PutRecord(record.image()), *writes, number=order)
        if older is not None:
            self._sessions.expiry.expire(older)
        self._sessions.downlink.add(record)
