"""One session between host and station: the frames of both directions, flow control and acknowledgements.

`open` starts a session from a WELCOME, and `close` ends it. The inbox and the outbox outlive it.

Nothing is repaired within a session. A MSG frame is accepted only if its `prev` is the last position received; anything
else means that a frame was lost. `receive` and `run_timers` then return why the session is over, and the core
attaches again.

Live messages have no window, so each direction has its own congestion control. Incoming ones are paused with LIVE_FLOW
when they arrive late, and outgoing ones are dropped by `LiveUplink`. Both resume at a `PingBarrier`.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence
from itertools import starmap

from roamcast.middleware.mobile_host.effect_buffer import EffectBuffer
from roamcast.middleware.mobile_host.effects import LiveDelivered, Receipt, StateLost
from roamcast.middleware.mobile_host.idempotency import IdempotencyKeys
from roamcast.middleware.mobile_host.inbox import Inbox
from roamcast.middleware.mobile_host.lifetimes import NO_INSTANT, Instant, Lifetime
from roamcast.middleware.mobile_host.listing import Listing
from roamcast.middleware.mobile_host.live_uplink import LiveUplink
from roamcast.middleware.mobile_host.liveness import NEVER, Liveness
from roamcast.middleware.mobile_host.optional_facts import Expiring, Packed, Proof, SentTo, Stable
from roamcast.middleware.mobile_host.outbox import Outbox
from roamcast.middleware.mobile_host.outcomes import Outcomes
from roamcast.middleware.mobile_host.ping_barrier import PingBarrier
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.mobile_host.state import (
    Acked,
    AgentImage,
    OutboxTrimmed,
    Queued,
    QueuedMany,
    Sent,
    Stamped,
    Welcomed,
)
from roamcast.middleware.mobile_host.timestamps import Timestamps
from roamcast.middleware.model import packs
from roamcast.middleware.model.fragments import Fragment
from roamcast.middleware.model.host_frames import (
    EXPIRED,
    EXPIRED_REFUSAL,
    LIVE_BYTES_MAX,
    Ack,
    Data,
    Heard,
    Leave,
    LinkOptions,
    LiveData,
    LiveFlow,
    LiveMsg,
    LiveRefused,
    Msg,
    Ping,
    Pong,
    Progress,
    Rejected,
    RetainedAck,
    RetainedPage,
    Seen,
    TopicData,
    Uack,
    Unsubscribed,
    Wait,
    Welcome,
)
from roamcast.middleware.model.rows import PRESENCE_KINDS, VALUE_KINDS, WILDCARD, Item, Kind, has_expired, numbers_of
from roamcast.middleware.model.settings import MS, SECOND

LIVE_KINDS = (Kind.BROADCAST, Kind.MAIL, Kind.TOPIC)
_SUB = Kind.SUB  # reading a member of an enum is slow
_STAMPED_KINDS = (Kind.TOPIC, Kind.RETAINED)
FRAME_OVERHEAD = 48
ITEM_OVERHEAD = 16
"""Approximate wire bytes of a frame and of a message in it, without names and body."""
ITEM_HEADER_MAX = 256
"""The most bytes that a station's window counts for a message beside its body."""
ACK_WITH_DATA_INTERVAL = 100 * MS
"""An ACK follows a message while the radio is awake anyway, but not every message of a rapid exchange."""
FIRST_MESSAGES_WAIT = SECOND
"""The longest time for which a drain's first PING waits for the messages that accompany WELCOME to be acknowledged."""
DEADLINE_CAPPED = (
    "a deadline of {:g} s exceeds the group's live-delta of {:g} s, and a live message never waits for its recipient; "
    "for a message that should wait for a limited time, pass ttl instead"
)

SessionFrame = (
    Msg | Uack | Pong | Wait | Unsubscribed | LiveMsg | LiveRefused | Fragment | Progress | Rejected | RetainedPage
)


def _runs(numbers: Sequence[int], start: int) -> list[list[int]]:
    """Return [first, last] of each run of consecutive `numbers`. The first run begins at `start`, unless that is 0."""
    runs: list[list[int]] = []
    for number in sorted(numbers):
        if runs and runs[-1][1] == number - 1:
            runs[-1][1] = number
        else:
            runs.append([number if runs else start or number, number])
    return runs


class Session:
    """The open session, or the last one. The core sets `now` at the start of each tick."""

    def __init__(
        self, name: str, image: AgentImage, settings: AgentSettings, effects: EffectBuffer, opened: Instant = NO_INSTANT
    ) -> None:
        self.now = 0
        self.incarnation = image.incarnation
        self.inbox = Inbox(image, settings)
        self.outbox = Outbox(image, settings, opened)
        self.outcomes = Outcomes(image, self.outbox, effects)
        self.keys = IdempotencyKeys(image, settings.idempotency_keys, self.outbox, effects)
        self.liveness = Liveness(settings)
        self.listing = Listing()
        self.is_open = False
        self.is_station_alone = False
        """Whether a session is open at the group's only station; see `resume_token.py`."""
        self.opened_at = 0
        self.pongs = 0
        """The number of PONGs in this session."""
        self.backlog_end: int | None = None
        """The position that covers all that the station had for this host at its last PONG; None before one."""
        self._first_messages_end = 0
        """The last position of the MSG frames that accompanied WELCOME."""
        self._is_last_report_ping = False
        """Whether the last frame that has reported the cursor was a PING."""
        self.live_sent = 0
        self.live_dropped = 0
        self.options: LinkOptions | None = None
        """The options of the current connection; None until they arrive, or if that frame was lost."""
        self.proof = image.proof
        """The newest proof from a station."""
        self._refusals: dict[int, Receipt] = {}
        """Refusals by sequence number, until the UACK that makes them final."""
        self._live_pause = PingBarrier()
        """Pending while the station has been asked to pause live messages."""
        self._live_uplink = LiveUplink(0)
        self._live_number = 0
        """The number of the last live message. They count down from -1, so that they differ from sequence numbers."""
        self._live_delta = 0
        """The group's `live-delta` in microseconds, from the session's WELCOME."""
        self._reported_delta = 0
        self._name = name
        self._settings = settings
        self._effects = effects
        self._epoch = 0
        self.window = settings.window_entries
        """The entries that the station sends without an acknowledgement."""
        self._ack_entries = settings.ack_entries
        self._ack_bytes = settings.ack_bytes
        """The acknowledged entries, and their bytes, that make an ACK due in this session."""
        self._saved_cursor = image.cursor
        self._cursor_dirty = False
        """Whether `flush` must check if the cursor or `seen` has to be saved."""
        self._pack_limits = (0, 0)
        self._unframed = 0
        """The first number that this tick has queued in an open session and not put into a frame, or 0."""
        self._last_framed = 0
        """The first number in the last frame, if that frame has never been sent before and nothing has followed it."""
        self.may_extend_frame = False
        """Set by the driver for one tick if it holds the last DATA back, and will drop it for a longer pack."""
        self._sent_data = False
        self._ack_with_data_at = 0
        """The time from which an ACK accompanies a message again."""
        self._timestamps: Timestamps | None = None
        """The clock of the current session; None without a grant, when the station sets the timestamps."""

    # ---- begin and end ----

    def freeze_cursor(self) -> tuple[int, int]:
        """Return the last session's epoch and cursor for a HELLO. The cursor is frozen until the next WELCOME."""
        self.inbox.freeze()
        self._cursor_reported()
        return self.inbox.last_epoch, self.inbox.cursor

    def open(self, frame: Welcome, station: int, leaving: bool, lost: bool) -> None:
        """Start the session of a WELCOME: save it, acknowledge it, and send the whole outbox.

        Messages that no station has any more are reported as `lost` if they had been acknowledged, and otherwise as
        `unknown`. They are not sent again, because hosts of the lost station may have received them.

        Args:
            station: the station's slot.
            leaving: send LEAVE again.
            lost: deliver StateLost first.
        """
        self.expire_unsent()
        self.is_open = True
        self.is_station_alone = frame.is_alone
        self.opened_at = self.now
        self.pongs = self.listing.sent = 0
        self.backlog_end = None
        self._first_messages_end = frame.at if frame.sent is None else frame.sent
        self._epoch = frame.epoch
        self._refusals.clear()
        self._live_uplink = LiveUplink(self.now)
        self._live_pause = PingBarrier()
        self.window = frame.window_entries
        self._live_delta = frame.live_delta
        self._ack_entries = min(self._settings.ack_entries, max(1, self.window // 4))
        self._ack_bytes = self._settings.ack_bytes
        if self.options is not None:
            self._ack_bytes = min(self._ack_bytes, self.options.window_bytes // 4)
        self._saved_cursor = frame.at
        self._cursor_dirty = False
        self._effects.save(Welcomed(station, frame.epoch, frame.at, frame.gap, frame.last_number, lost))
        if lost:
            self.inbox.notify(StateLost(0))
        self.outbox.message_bytes_max = frame.message_bytes_max
        absent = frozenset(frame.absent)
        self._report_lost(frame.absent, frame.absent_from)
        self._keep_proof(frame.proof)
        self._stored(frame.last_number, None, absent)
        if sent_to := self.outbox.turn_to(station):
            self._effects.save(SentTo(sent_to))
        self.inbox.open(frame.epoch, frame.at, frame.gap, self.now, frame.reading, frame.grant)
        self.inbox.clock.open(self.now, frame.reading)
        self._timestamps = None
        if frame.grant is not None:
            latest = max([frame.grant.clock, *(entry.timestamp for entry in self.outbox.entries.values())])
            self._timestamps = Timestamps(self.incarnation, latest, frame.reading, self.now)
        self.inbox.end_subscriptions(frame.ended, welcome=True)
        self._raise_seen(frame.passed)
        self.liveness.open(self.now)
        self.liveness.record_traffic(self.now)
        self.liveness.progress(self.now, bool(self.outbox))
        self._effects.send(Ack(frame.epoch, frame.at, self.inbox.resume.report()))
        # Only now is it known that no other copy of the state has sent these messages, and cut them differently.
        self._pack_limits = frame.pack_limits
        if self.outbox.highest > self.outbox.highest_sent:
            self._cut(self.outbox.highest_sent + 1)
            self.outbox.highest_sent = self.outbox.highest
            self._effects.save(Sent(self.outbox.highest_sent))
        for entry in self.outbox.entries.values():
            entry.cursor = frame.at
        self._send_data(self.outbox.first_unacked)
        if leaving:
            self.send_leave()

    def close(self) -> None:
        """End the session. Buffered messages are dropped, and the next session replays them."""
        self.send_queued()
        self.is_open = self.is_station_alone = False
        self.liveness.stop_waiting()
        self.inbox.drop_buffer()

    def renew(self, incarnation: int) -> None:
        """Start a new incarnation, which has no session and no acknowledged position."""
        self.incarnation = incarnation
        self.inbox.renew()
        self.listing.renew(self.outbox.highest)
        self._saved_cursor = 0
        self._cursor_dirty = False

    # ---- frames ----

    def receive(self, frame: SessionFrame) -> str | None:
        """Process a frame from the station. Return why the session is over, or None."""
        reason = self._receive(frame)
        liveness = self.liveness
        liveness.received_at = self.now
        if (
            reason is None
            and liveness.awaits_pong
            and self.now >= liveness.ping_at
            and not isinstance(frame, Progress | Uack)
        ):
            self.send_ack()  # the PONG is queued behind a long download, and the station disconnects silent hosts
            liveness.schedule_ping(self.now)
        return reason

    @property
    def problem(self) -> str | None:
        """The reason why nothing gets through although the session is open, or None."""
        liveness = self.liveness
        if not self.is_open:
            return None
        if liveness.stalled(self.now):
            return "stalled: the station's answer is overdue"
        if liveness.waiting is not None and self.now < liveness.wait_until:
            return f"the station accepts no messages: {liveness.waiting.reason}"
        return None

    def _receive(self, frame: SessionFrame) -> str | None:
        match frame:
            case Msg():
                return self.receive_messages(frame)
            case LiveMsg():
                return self._receive_live(frame)
            case Uack():
                return self._uack(frame)
            case RetainedPage():
                return self._receive_page(frame)
            case Pong():
                return self._receive_pong(frame)
            # A large frame can take longer than a timeout on a slow link, and would look like a dead link. A fragment
            # shows that a download advances, and PROGRESS that an upload does. The driver reassembles the fragments.
            case Fragment():
                self.liveness.fragment_passed(self.now, uplink=False, continues=frame.offset > 0)
                self._live_uplink.download_advanced(self.now)
            case Progress():
                self.liveness.fragment_passed(self.now, uplink=True)
            case Rejected(epoch, number):
                # The UACK that follows covers this message too, and would make its receipt `stored`. A placeholder is
                # always refused, and its receipt must stay `expired`.
                entry = self.outbox.entries.get(number)
                if epoch == self._epoch and entry is not None and not entry.is_placeholder:
                    count = number - self.outbox.first_in_pack(number) + 1
                    for refusal in _refusals(number, count, (frame.slot, frame.n), frame.reason):
                        self._refusals[refusal.number] = refusal
            case Wait():
                self.liveness.wait(frame, self.now)
            case LiveRefused(code, text, tag):
                self._effects.report("live-refused", code=code, text=text)
                # The receipts of live messages have negative numbers, and the tag is the absolute value.
                self._effects.emit(self.drop_live(-tag, code))
            case Unsubscribed(epoch, ended, past):
                if epoch == self._epoch:
                    self.inbox.resume.extend_past(past)
                    self.inbox.end_subscriptions(ended, welcome=False)
                    self._effects.send(Heard(epoch))
        return None

    def _receive_pong(self, frame: Pong) -> str | None:
        """Apply the station's answer to a PING. Return why the session is over, or None."""
        if self._timestamps is not None and frame.reading:
            self._timestamps.set_wall_clock(frame.reading, self.now)
        self.inbox.clock.observe(self.now, frame.reading, self.liveness.asked_at)
        self.liveness.ponged(self.now)
        self._live_uplink.ponged(self.now, self.liveness.delay.shortest_round_trip)
        if self._live_pause.ponged():
            self._effects.send(LiveFlow(paused=False))
        # A barrier that began while a PING was outstanding needs a second PONG. Without another PING, live
        # messages would stay stopped until the next regular one.
        if self._live_uplink.barrier.pending or self._live_pause.pending:
            self.ping()
        self.outbox.replicated(frame.safe)
        self.listing.receive(frame)
        self._keep_proof(frame.proof)
        self.liveness.limit_idle_ping(frame.ping_max * SECOND, self.now)
        if frame.stable and self.inbox.repeats.forget(frame.stable):
            self._effects.save_lazily(Stable(frame.stable))
        self._raise_seen(frame.passed)
        # If the last MSG of a burst is lost, no later frame has a `prev` that shows the gap. Its messages would
        # wait until the station had something else to send.
        if frame.sent > self.inbox.position or frame.pages > self.inbox.pages.received:
            return "frame lost"
        self.inbox.pages.repeat_report()
        self.pongs += 1
        self.backlog_end = frame.end
        return None

    def receive_messages(self, frame: Msg) -> str | None:
        """Buffer the entries of a MSG frame. Return why the session is over, or None."""
        inbox = self.inbox
        # If the frame with position 1 was lost and this one with position 2 were accepted, the cursor would pass
        # position 1, and no later session would replay that message.
        if frame.prev != inbox.position or inbox.pages.is_awaited:
            return "frame lost"
        inbox.resume.begin_frame(frame.skipped)
        if self._timestamps is not None:
            self._timestamps.follow(frame.clock)
        before = frame.prev
        sub = None  # the previous entry, if it is a SUB: its retained message may follow at the same position
        for position, item in frame.entries:
            own = item.sender == self._name and self._is_own(item)
            if position == before and sub is not None:
                if item.kind not in VALUE_KINDS or item.topic != sub.topic:
                    return "bad frame"
                if self._is_own(sub):
                    inbox.put_retained(item, own)
                sub = None
                continue
            if not before < position <= frame.last or (own and self._is_foreign(item.number)):
                return "bad frame"
            before = position
            sub = item if item.kind is _SUB else None
            if own:
                # Only the UACK has the proof, without which nobody could show that a lone station has gone back.
                if self.is_station_alone and item.number in self.outbox.entries:
                    return "frame lost"
                self._own_message_received(item)
            inbox.put(position, item, own)
        if frame.last < before:
            return "bad frame"
        if sub is not None and sub.topic.endswith(WILDCARD):
            inbox.await_pages()
        inbox.position = frame.last
        inbox.resume.end_frame(frame.last)
        inbox.advance()
        self._extend_timeouts(frame.entries)
        (self.liveness.record_received if frame.entries else self.liveness.record_answer)(self.now)
        self._check_clock(frame.entries)
        if inbox.unacknowledged_entries > self.window * self._settings.window_excess:
            return "window exceeded"
        return None

    def _extend_timeouts(self, entries: Iterable[tuple[int, Item]]) -> None:
        """Allow for the time for which a frame with these entries has occupied the downlink."""
        if self.liveness.awaits_answer:
            sizes = [ITEM_OVERHEAD + len(item.sender) + len(item.topic) + len(item.body) for _, item in entries]
            self.liveness.received(self.now, FRAME_OVERHEAD + sum(sizes))

    def _check_clock(self, entries: Iterable[tuple[int, Item]]) -> None:
        """Ask for the station's clock if it has sent the body of a message that has expired by the estimate."""
        for _, item in entries:
            if item.expires and not item.is_placeholder and has_expired(item.expires, self.inbox.clock.at(self.now)):
                self.inbox.clock.is_in_doubt = True
                if not self.liveness.awaits_pong:
                    self.ping()
                return

    def _receive_page(self, frame: RetainedPage) -> str | None:
        """Buffer some of a wildcard's retained messages. Return why the session is over, or None."""
        if not self.inbox.pages.accepts(frame.page):
            return "frame lost"
        if any(item.kind not in VALUE_KINDS for _, item in frame.entries):
            return "bad frame"
        self.inbox.put_page(((owner, item, self._is_own(item)) for owner, item in frame.entries), frame.is_last)
        self._extend_timeouts(frame.entries)
        self.liveness.record_traffic(self.now)
        self._check_clock(frame.entries)
        return None

    def _receive_live(self, frame: LiveMsg) -> str | None:
        """Buffer a live message behind all earlier ones. Return why the session is over, or None."""
        # If the MSG before this frame was lost, the live message would be delivered now, and the durable message that
        # precedes it only in the next session.
        if frame.last != self.inbox.position:
            return "frame lost"
        self.inbox.resume.extend_past(frame.past)
        if self._timestamps is not None:
            self._timestamps.follow(frame.clock)
        message = LiveDelivered(0, frame.id, frame.sender, frame.incarnation32, frame.kind, frame.topic, frame.body)
        age = self.inbox.put_live(message, self.now, frame.at, frame.left)
        if not self._live_pause.pending and age > self._settings.live_backlog:
            self._pause_live()
        if self._live_pause.pending:
            self.liveness.received(self.now, FRAME_OVERHEAD + ITEM_OVERHEAD + len(frame.body))
        return None

    def _pause_live(self) -> None:
        """Ask the station to stop live messages, which arrive faster than the link carries them."""
        self._effects.send(LiveFlow(paused=True))
        self._live_pause.start(ping_outstanding=self.liveness.awaits_pong)
        if not self.liveness.awaits_pong:
            self.ping()

    def _is_own(self, item: Item) -> bool:
        """Return whether this incarnation sent the item. Presence names the host as sender, but stations send it."""
        mine = item.incarnation32 == self.incarnation & 0xFFFFFFFF and item.sender == self._name
        return mine and item.kind not in PRESENCE_KINDS

    def _is_foreign(self, number: int) -> bool:
        """Return whether no frame of this state can end with the sequence number that a station reports."""
        return number > self.outbox.highest or self.outbox.splits_pack(number)

    def _own_message_received(self, item: Item) -> None:
        """Handle the host's own message in its stream: it and all earlier ones are stored, even without a UACK."""
        # If the UACK is lost, the application has received a message that is still in its outbox. Its receipt would
        # stay pending until the next UACK or WELCOME, or become `unknown` after a loss of state.
        self._accepted(item.number, (item.slot, item.n))
        if item.kind in (Kind.REFUSED, Kind.NOSUB):
            for refusal in _refusals(item.number, item.count, (item.slot, item.n), item.body.decode(errors="replace")):
                self.outcomes.fail(refusal)

    def _uack(self, frame: Uack) -> str | None:
        if frame.epoch != self._epoch:
            return None
        if self._is_foreign(frame.last_number):
            return "bad frame"
        self.liveness.record_answer(self.now)
        self.liveness.data_answered(self.now)
        self._keep_proof(frame.proof)
        self._accepted(frame.last_number, (frame.slot, frame.n) if frame.n else None)
        if self.liveness.waiting is not None:  # the station accepts messages again, and ignored those sent meanwhile
            self.liveness.stop_waiting()
            self.liveness.progress(self.now, bool(self.outbox))
            self.send_queued(again=True)
        return None

    def _keep_proof(self, proof: bytes) -> None:
        """Store a station's proof with the next fact, which may be one that it supports."""
        if proof:
            self.proof = proof
            self._effects.save_lazily(Proof(proof))

    def _accepted(self, last_number: int, last_id: tuple[int, int] | None) -> None:
        """Record that the station has stored the messages up to `last_number`, which has the id `last_id`."""
        if self._stored(last_number, last_id):
            self._effects.save_lazily(OutboxTrimmed(last_number))
            self.liveness.progress(self.now, bool(self.outbox.entries))

    def _stored(self, last_number: int, last_id: tuple[int, int] | None, absent: Container[int] = ()) -> bool:
        """Remove the messages up to `last_number` and emit their receipts. Return whether there were any."""
        before = len(self.outbox.entries)
        removed = self.outbox.stored(last_number, absent)
        if removed and not (self._refusals or absent) and removed[-1] - removed[0] < len(removed):
            last = removed[-1]
            self._effects.emit(Receipt(last, "stored", last_id if last == last_number else None, count=len(removed)))
            return True
        for number in removed:
            if (refusal := self._refusals.pop(number, None)) is not None:
                self.outcomes.fail(refusal)
            elif number in absent:
                self.outcomes.fail(Receipt(number, "unknown"))
            else:
                self._effects.emit(Receipt(number, "stored", last_id if number == last_number else None))
        return len(self.outbox.entries) < before

    def _report_lost(self, absent: Sequence[int], absent_from: int) -> None:
        """Emit `lost` receipts for the stored messages in `absent`, which no remaining station has."""
        for first, last in _runs(absent, absent_from):
            self.outcomes.lose(first, last)

    def _raise_seen(self, passed: tuple[tuple[int, int], ...]) -> None:
        """Record, for a later SEEN, up to which number of each slot nothing is pending for this host."""
        self.inbox.raise_seen(passed)
        self._cursor_dirty = True

    # ---- sending ----

    def submit(self, payloads: Sequence[bytes], to: str | None, kind: int, lifetime: Lifetime | None = None) -> range:
        """Queue messages and, in an open session, send them. See `AgentCore.submit_many`."""
        numbers = self.outbox.extend(to, payloads, self.inbox.delivered_position, kind, lifetime)
        entries = self.outbox.entries
        if len(numbers) == 1:
            self._effects.save(Queued(numbers[0], to, payloads[0], self.is_open, entries[numbers[0]].kind))
        elif numbers:
            self._effects.save(QueuedMany(numbers[0], to, tuple(payloads), self.is_open, entries[numbers[0]].kind))
        if lifetime is not None and numbers:
            self._effects.save(Expiring(numbers[0], numbers[-1], lifetime))
        if self.is_open and numbers:
            self.outbox.highest_sent = numbers[-1]
            self._unframed = self._unframed or numbers[0]
            if len(entries) == len(numbers):
                self.liveness.progress(self.now, outstanding=True)
        return numbers

    def send_queued(self, again: bool = False) -> None:
        """Send the messages that this tick has queued so far, or with `again` the whole outbox.

        They wait until the end of the tick, so that the messages of several calls can share a pack.
        """
        first, self._unframed = self._unframed, 0
        if first:
            start = self._last_framed if self.may_extend_frame and self._last_framed in self.outbox.entries else first
            if start < self.outbox.highest and any(begin < first <= last for begin, last in self._cut(start)):
                first = start
        self.may_extend_frame = False
        if again:
            self._send_data(self.outbox.first_unacked)
        elif first:
            self._last_framed = self._send_data(first)

    def _cut(self, first: int) -> list[tuple[int, int]]:
        """Form and save the packs of the messages from number `first` on, and return them."""
        cut = self.outbox.cut(first, *self._pack_limits)
        # Suppose that the pack 1 to 5 is sent at a station that fails, and that the process crashes. If the next run
        # sent 1 to 8 elsewhere, no station could deliver 6 to 8 without repeating 1 to 5.
        self._effects.save(*starmap(Packed, cut))
        return cut

    def expire_unsent(self) -> None:
        """Give the messages whose lifetime has ended before they could be sent the receipt `expired`."""
        for number in self.outbox.expire(self.now):
            self._effects.save(Queued(number, EXPIRED, b"", sent=False))
            self.outcomes.fail(Receipt(number, "expired"))

    def _arrival(self) -> int:
        """Return the station's time at which a frame that is sent now should arrive; 0 if that is unknown.

        The estimate of that clock lags by the delay of the downlink, so a whole round trip is added.
        """
        wall = self.inbox.clock.at(self.now)
        return wall and wall + self.liveness.delay.shortest_round_trip

    def send_live(self, payload: bytes, to: str | None, kind: Kind, deadline: float, room: bool, since: int) -> Receipt:
        """Send a live message. See `AgentCore.send_live`."""
        if kind not in LIVE_KINDS:
            raise ValueError("a retained message cannot have a deadline")
        if not 0 < deadline < NEVER:
            raise ValueError("deadline must be positive and finite")
        is_topic = kind is Kind.TOPIC
        self.outbox.check(to, payload, kind, LIVE_BYTES_MAX)
        self._live_number -= 1
        number = self._live_number
        if not self.is_open or not room or self._uplink_congested():
            return self.drop_live(number, "congested" if self.is_open else "not-attached")
        delta = self._live_delta
        if deadline > delta > 0 and delta != self._reported_delta:
            self._reported_delta = delta
            self._effects.report("deadline-capped", reason=DEADLINE_CAPPED.format(deadline / SECOND, delta / SECOND))
        self.send_queued()
        self._last_framed = 0  # a later message must not overtake this one
        left = max(1, int(deadline))
        frame = LiveData(
            epoch=self._epoch,
            number=self.outbox.highest,
            to=to,
            is_topic=is_topic,
            deadline=left,
            body=payload,
            tag=-number,
            arrival=self._arrival(),
        )
        self._effects.send_live(frame, since)
        self.liveness.record_traffic(self.now)
        self.live_sent += 1
        self._live_uplink.sent(FRAME_OVERHEAD + len(payload))
        if not self.liveness.awaits_pong and self._live_uplink.probe_due(self.now):
            self.ping()
        return Receipt(number, "sent")

    def _uplink_congested(self) -> bool:
        return self._live_uplink.congested(self.now, self.liveness.delay.shortest_round_trip) or self.liveness.stalled(
            self.now
        )

    def drop_live(self, number: int, reason: str) -> Receipt:
        """Count a dropped outgoing live message, and return its receipt."""
        self.live_dropped += 1
        return Receipt(number, "dropped", reason=reason)

    @property
    def live_counts(self) -> dict[str, int]:
        """Counters of live messages: `sent` and `dropped` are outgoing, `given` (delivered) and `expired` incoming."""
        return {
            "sent": self.live_sent,
            "given": self.inbox.live_delivered,
            "dropped": self.live_dropped,
            "expired": self.inbox.live_expired,
        }

    @property
    def is_window_tight(self) -> bool:
        """Whether the next message may exceed the window's bytes."""
        headers = (self.inbox.unacknowledged + 1) * ITEM_HEADER_MAX
        needed = self.inbox.unacknowledged_bytes + self._settings.message_bytes_max + headers
        return self.options is not None and needed > self.options.window_bytes

    @property
    def is_window_full(self) -> bool:
        """Whether the station sends nothing more until the application acknowledges."""
        inbox = self.inbox
        has_more = self.backlog_end is not None and self.backlog_end > inbox.position
        awaits_report = inbox.pages.is_awaited and inbox.pages.is_report_due
        return self.is_open and (inbox.in_window >= self.window or awaits_report or (has_more and self.is_window_tight))

    @property
    def is_handling_first_messages(self) -> bool:
        """Whether a drain should hold back its first PING, which can then also confirm its acknowledgements."""
        return self.inbox.cursor < self._first_messages_end and self.now < self.opened_at + FIRST_MESSAGES_WAIT

    @property
    def is_confirmed(self) -> bool:
        """Whether a PING has reported all acknowledgements, and has been answered."""
        is_unreported = self.inbox.unreported or self.inbox.resume.is_unreported
        return self.is_open and self._is_last_report_ping and not (is_unreported or self.liveness.awaits_pong)

    def ack(self, token: int) -> None:
        """Acknowledge all deliveries up to `token`. Raises LocalProtocolError."""
        self.inbox.ack(token)
        self._cursor_dirty = True

    def ping(self, timeout: int | None = None, login: bytes = b"") -> None:
        """Send PING; `timeout` (microseconds) in place of the usual one. `login` is a new pass."""
        self._cursor_reported()
        self._is_last_report_ping = True
        self.listing.sent = self.listing.due(self.outbox.first_unacked)
        self._effects.send(Ping(self._epoch, self.inbox.cursor, self.inbox.resume.report(), self.listing.sent, login))
        self._live_uplink.pinged(self.now)
        self.liveness.pinged(self.now, bool(self.outbox) or self.inbox.unacknowledged > 0, timeout)

    def send_ack(self) -> None:
        """Send ACK."""
        self._cursor_reported()
        self._effects.send(Ack(self._epoch, self.inbox.cursor, self.inbox.resume.report()))
        self.liveness.record_answer(self.now)

    def send_seen(self, epoch: int) -> None:
        """Answer the ASK of the attempt or session `epoch`."""
        self._cursor_dirty = True
        seen = tuple(sorted(self.inbox.seen.items()))
        self._effects.send(
            Seen(epoch, seen, self.outbox.first_unacked - 1, self.outbox.highest_sent, tuple(self.outbox.unreplicated))
        )

    def send_leave(self) -> None:
        """Send LEAVE."""
        self.send_queued()
        self._effects.send(Leave(self._epoch))
        self.liveness.leaving(self.now)

    def run_timers(self) -> str | None:
        """Run the timers that are due. Return why the session is over, or None."""
        reason = self.liveness.overdue(self.now)
        if reason is not None:
            self.liveness.timed_out(self.now)
        elif self.liveness.ping_due(self.now):
            self.ping()
        return reason

    def flush(self) -> None:
        """Finish the tick: send an ACK or a query if one is due, and save the inbox's changes."""
        inbox = self.inbox
        if self._unframed:
            self.send_queued()
        if self.listing.is_open and self.is_open and not self.liveness.awaits_pong:
            self._ask_for_subscriptions()
        if self.is_open and (inbox.unreported or inbox.resume.is_unreported):
            if (
                inbox.unreported >= self._ack_entries
                or inbox.unreported_bytes >= self._ack_bytes
                or (self._sent_data and self.now >= self._ack_with_data_at)
                or self.now >= self.liveness.ack_at
            ):
                self.send_ack()
                if self._sent_data:
                    self._ack_with_data_at = self.now + ACK_WITH_DATA_INTERVAL
            elif self.liveness.ack_at == NEVER:
                self.liveness.ack_at = self.now + self._settings.ack_delay
        if inbox.pages.is_report_due and self.is_open:
            self._report_pages()
        self._sent_data = False
        if (token := inbox.resume.take_unsaved()) is not None:
            self._effects.save(token)
        if inbox.repeats.unsaved:
            self._effects.save(inbox.repeats.take_unsaved())
        if inbox.facts:
            self._effects.save(*inbox.facts)
            inbox.facts = []
        if self._cursor_dirty:
            self._cursor_dirty = False
            cursor = inbox.cursor
            seen = tuple(inbox.seen_changes.items())
            if cursor != self._saved_cursor or seen or inbox.covered_late:
                self._saved_cursor = cursor
                # `seen` is saved with the cursor. If a crash could undo it, the host would answer a second ASK with
                # less than it has reported in its first SEEN.
                self._effects.save(Acked(inbox.last_epoch, cursor, tuple(inbox.covered_late), seen))
                inbox.covered_late = []
                inbox.seen_changes = {}

    def _ask_for_subscriptions(self) -> None:
        if self.listing.due(self.outbox.first_unacked) > self.listing.sent:
            self.ping()

    def _report_pages(self) -> None:
        """Send RETAINED_ACK, unless more than a window of retained messages is unacknowledged."""
        window_bytes = self._settings.ack_bytes if self.options is None else self.options.window_bytes
        if (page := self.inbox.pages.take_report(self.window, window_bytes)) is not None:
            self._effects.send(RetainedAck(self._epoch, page))

    def _cursor_reported(self) -> None:
        """Record that a frame of this tick reports the cursor, which must therefore be saved."""
        self.inbox.unreported = self.inbox.unreported_bytes = 0
        self.liveness.ack_at = NEVER
        self._cursor_dirty = True
        self._is_last_report_ping = False

    def _send_data(self, start: int) -> int:
        """Send the outbox from number `start` on. Return the first number in the last frame; 0 if there is none."""
        epoch, send, entries = self._epoch, self._effects.send, self.outbox.entries
        first = self._last_framed = 0
        stamped = []
        for first, number in self.outbox.frames(start):
            entry, count = entries[number], number - first + 1
            body = entry.body if count == 1 else packs.pack([entries[each].body for each in range(first, number + 1)])
            left = arrival = 0
            if number in (lifetimes := self.outbox.lifetimes):
                # The frame carries the rest of the lifetime. With the whole `ttl`, each resend would start the lifetime
                # again.
                end = min(lifetimes[each].end for each in range(first, number + 1))
                left, arrival = max(1, end - self.now), self._arrival()
            if entry.kind:
                kind, topic = Kind(entry.kind), entry.to or ""
                if kind in _STAMPED_KINDS and not entry.timestamp and self._timestamps is not None:
                    entry.timestamp = self._timestamps.next(self.now, count)
                    stamped.append((number, entry.timestamp))
                # Positional, because keywords would add about 1 us to every message.
                send(TopicData(epoch, number, entry.cursor, kind, topic, body, entry.timestamp, left, arrival, count))
            else:
                send(Data(epoch, number, entry.cursor, entry.to, body, left, arrival, count))
        if stamped:
            # A retained message is sent, its UACK is lost, and the process crashes. The next run resends it at another
            # station. If that copy had a new timestamp, subscribers of the two stations would see different stamps, and
            # it could replace a newer retained message.
            self._effects.save(Stamped(tuple(stamped)))
        if first:
            self._sent_data = True
            self.liveness.record_sent(self.now)
        return first


def _refusals(last: int, count: int, refusal_id: tuple[int, int], reason: str) -> list[Receipt]:
    """Return the receipts for the refusal of a message, or of a pack of `count`."""
    if reason.startswith(EXPIRED_REFUSAL):
        return [Receipt(last, "expired")]
    return [Receipt(number, "refused", refusal_id, reason=reason) for number in numbers_of(last, count)]
