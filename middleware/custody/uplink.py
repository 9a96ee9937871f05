"""The frames that a host sends: messages, acknowledgements, pings and the end of a session.

A message with the next sequence number always becomes a log entry, even if it is refused. The refusal then has a place
in the host's stream, and a replay gives the same answer. A pack (`model.packs`) is accepted or refused as a whole.

With two copies, an entry is delivered in a later tick than it was stored: the one that learns of its second copy. The
message is safe by then, and that tick's commit only adds its position, so the UACK goes ahead of the commit.
A subscription's UACK follows the commit. Otherwise, after a crash, a message that was published after the receipt could
get an earlier position than the subscription.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from itertools import chain, islice

from roamcast.middleware.custody.expiry import Expiry, has_expired
from roamcast.middleware.custody.isolation import Isolation
from roamcast.middleware.custody.latency import DeliveryLatency
from roamcast.middleware.custody.reuse import checksum
from roamcast.middleware.custody.sessions import Sessions
from roamcast.middleware.custody.slowed import SlowedSenders
from roamcast.middleware.delivery.downlink import Downlink
from roamcast.middleware.delivery.subscriptions import Subscriptions
from roamcast.middleware.live.service import Live
from roamcast.middleware.model import packs
from roamcast.middleware.model.catch_up import PROVISIONAL_PERMISSION
from roamcast.middleware.model.delivery_log import ACK
from roamcast.middleware.model.effects import Channel, Effect, SendHost
from roamcast.middleware.model.fragments import Fragment
from roamcast.middleware.model.host_frames import (
    EXPIRED,
    EXPIRED_REFUSAL,
    JOINED_AT,
    PACKS_VERSION,
    Ack,
    Data,
    DataRun,
    Detach,
    Heard,
    Leave,
    Left,
    LiveData,
    LiveFlow,
    NoSession,
    Ping,
    Pong,
    Progress,
    Refused,
    Rejected,
    RetainedAck,
    Seen,
    TopicData,
    TopicRun,
    Uack,
    UpFrame,
)
from roamcast.middleware.model.payloads import MARKER, body_of
from roamcast.middleware.model.rows import (
    CLOCK_MAX,
    FAMILIES_FROM,
    MESSAGE_KINDS,
    PRESENCE,
    REFUSAL_KINDS,
    SUBSCRIPTION_KINDS,
    TOPIC_KINDS,
    Kind,
    Row,
    Vector,
    covers,
    numbers_of,
    owner_of,
)
from roamcast.middleware.model.runs import expand
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.topics import HOST_PLACEHOLDER, PRESENCE_PREFIX, WILDCARD
from roamcast.middleware.state.backpressure import Backpressure
from roamcast.middleware.state.quotas import Quotas
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.session import HostSession
from roamcast.middleware.state.station import StationState, not_a_member
from roamcast.middleware.state.stream import passed_vector, vector_pairs

ACKS_PER_PROGRESS = 64
"""ACKs have no answer, and hundreds can pile up behind a long upload. This many take about as long as a fragment."""
SILENCE_CHECKS_PER_TICK = 500
"""The most sessions that one tick checks for silence, and so the most that it closes."""
PROOF_INTERVAL = SECOND
PROOFS_PER_TICK = 32
"""With `PROOF_INTERVAL`, the limits on the proofs that follow deliveries. One witness of a rollback is enough."""
TIMESTAMP_LEAD = 300 * SECOND
"""The most by which an agent's timestamp may lead the fastest station's wall clock; it may also lead the hybrid clock
by `TIMESTAMP_STEP`. Otherwise the station sets it, so that a faulty host cannot push all clocks into the future."""
TIMESTAMP_STEP = MS
OVERDUE = 86_400 * SECOND
"""A message that arrives expired gets an expiry this far in the past, so that slower clocks agree."""
ASKS_AGAIN_WITHIN = 8 * SECOND
"""The longest time between two PINGs of one drain. An earlier PING says nothing about what a push has announced."""
OUT_OF_REACH = 1 << 40
"""Added to `Pong.end` while the end is not known. An agent keeps the lowest that it is told."""
FOREIGN_WILDCARDS = ("+", "#", ">")
"""The wildcards of MQTT and NATS."""
UNKNOWN_OR_FORBIDDEN = (
    b"no such topic, or no right to use it (settings/topic-default, or the topic's own list); an operator can check "
    b"with `mss-station topics list`"
)
ONLY_DIRECT = b"only a direct message can ask for an arrival report, because any other has no single recipient"
MAY_NOT_ASK = b"no right to ask for an arrival report, which shows when a host is online (settings/may-see-presence)"
ASKS_IN_PACK = b"a message that asks for an arrival report cannot be part of a pack"
NO_PACKS = "this group still admits agents of Roamcast 0.6.0, which cannot read a pack; send the messages again"
CANNOT_READ_PACKS = (
    "a pack of messages waits for this host, and its agent cannot read one; upgrade the agent to Roamcast 0.7.0 or "
    "later, which keeps its state and its messages"
)
_RETAINED, _MAIL = Kind.RETAINED, Kind.MAIL  # reading a member of an enum is slow

_Content = tuple[Kind, int, bytes]
"""(kind, addressee, body) of the log entry for a message."""


def _no_such_topic(name: str) -> bytes:
    """Return the reason for refusing a change of the subscription to `name`, which matches nothing."""
    if WILDCARD not in name and not name.endswith(FOREIGN_WILDCARDS):
        return b"no such topic"
    prefix = name.removesuffix(WILDCARD)
    is_plain = prefix.isascii() and all(sign.isalnum() or sign in "._-" for sign in prefix)  # safe in a command
    if not is_plain or not prefix.endswith("."):
        return b"no such topic: a wildcard is the prefix of a topic family followed by '*', as in 'pos.*'"
    command = f"mss-station topics add DIR '{prefix}{HOST_PLACEHOLDER}'"
    return f"no such topic family; an operator can create it with `{command}`".encode()


def _is_foreign(topic: int, host: int) -> bool:
    """Return whether `topic` is the wildcard of a configured family, or another host's member."""
    return FAMILIES_FROM <= topic < PRESENCE and owner_of(topic) != host


class Uplink:
    """The handler of hosts' frames at one station."""

    def __init__(
        self,
        station: StationState,
        downlink: Downlink,
        expiry: Expiry,
        backpressure: Backpressure,
        sessions: Sessions,
        subscriptions: Subscriptions,
        live: Live,
        quotas: Quotas,
        isolation: Isolation,
        split_request: Callable[[bytes], tuple[bytes, int]],
    ) -> None:
        self._split_request = split_request
        self.station = station
        self._isolation = isolation
        self.live = live
        live.before_entries = self._precede_echoes
        self.subscriptions = subscriptions
        self.downlink = downlink
        self.places = downlink.places
        self.expiry = expiry
        self.backpressure = backpressure
        self.sessions = sessions
        self.quotas = quotas
        self.latency = DeliveryLatency(station)
        self._uack: dict[Channel, Record] = {}
        """The channels that get a UACK at the end of this tick, if they then still have a session of that stay."""
        self._early: dict[Channel, int] = {}
        """By channel, the last sequence number delivered in this tick; 0 if any confirmation must await the commit."""
        self.slowed = SlowedSenders(station, quotas, self._accept_slowed, self._schedule_uack)
        self._progress: dict[Channel, None] = {}
        """Channels that get a PROGRESS at the end of this tick."""
        self.silence_at = 0
        """The monotonic time of the next check for silent channels."""
        self._unchecked: deque[Channel] = deque()
        """The channels that the current check has left for later ticks."""

    def receive(self, channel: Channel, host: int, frame: UpFrame) -> None:
        """Handle a frame of a session from the host number `host`, which the driver has authenticated.

        The session's first frame shows that its WELCOME has arrived. Every frame that can add to the log or move the
        cursor therefore passes `_confirm_session`, which acts once and is true from then on.
        """
        session = self.station.channels.get(channel)
        if session is None or session.host_id.number != host:
            self.station.send_to_host(channel, NoSession())
            return
        if isinstance(frame, Fragment | LiveFlow):  # the driver acts on these
            session.last_received_at = self.station.now
            # A large message has no UACK until its last fragment. Without PROGRESS, the agent would take a slow uplink
            # for a dead one.
            if isinstance(frame, Fragment):
                self._progress[channel] = None
            return
        if frame.epoch != session.epoch:
            self.station.send_to_host(channel, NoSession())
            return
        session.last_received_at = self.station.now
        record = session.record
        match frame:
            case Ack(_, cursor, acked):
                if self._acknowledge(session, cursor, acked):
                    self.sessions.reports.acknowledged(record)
                # On a slow uplink, a PING can wait behind queued ACKs for longer than its timeout. Without an answer to
                # some of them, the agent would end the session.
                record.unanswered_acks += 1
                if record.unanswered_acks >= ACKS_PER_PROGRESS:
                    record.unanswered_acks = 0
                    self._progress[channel] = None
            case Data() | TopicData():
                if self._confirm_session(session):
                    self._admit(session, frame, self.quotas.applies_to(host))
            case DataRun() | TopicRun():
                if self._confirm_session(session):
                    is_limited = self.quotas.applies_to(host)
                    for message in expand(frame):
                        self._admit(session, message, is_limited)
            case Ping(_, cursor, acked, query):
                record.unanswered_acks = 0
                if self._acknowledge(session, cursor, acked):
                    self.sessions.reports.acknowledged(record)
                    self.station.send_to_host(channel, self.subscriptions.answer(record, query, self._pong(session)))
                    self.subscriptions.report_ended(session)
            case LiveData():
                if self._confirm_session(session):
                    self.live.accept(session, frame)
            case Heard():
                self.subscriptions.report_acknowledged(record)
            case RetainedAck(_, page):
                session.pages.acknowledge(page)
                self.places.window_opened(channel)
            case Detach():
                self.sessions.detach(record)
            case Leave():
                if self._confirm_session(session) and not self.slowed.holds_leave(session, frame):
                    self._leave(session)

    def seen(self, channel: Channel, host: int, frame: Seen) -> None:
        """Note a SEEN that answers an ASK in the session as a sign of life. Any other is for `custody.admission`."""
        session = self.station.channels.get(channel)
        if session is not None and (session.host_id.number, session.epoch) == (host, frame.epoch):
            session.last_received_at = self.station.now

    def _pong(self, session: HostSession) -> Pong:
        """Return a PONG: the last position sent, and the state that the host reports if this station is lost."""
        station, record = self.station, session.record
        stable = station.fifo.stable
        slot, n = session.last_id
        is_safe = stable[slot] >= n and covers(stable, record.stream.past)
        safe = station.registry.delivered.get(session.host_id, 0) if is_safe else 0
        sent, pages = self.places.sent_to(session), session.pages.count
        passed = () if record.tokens and record.stream.acked else self._passed(record)
        before, session.reported_stable = session.reported_stable, tuple(stable) if record.tokens else ()
        ping_max = -(-station.settings.ping_idle_max // SECOND)
        proof = self.sessions.evidence.proof(session)
        risen = session.reported_stable if session.reported_stable != before else ()
        return Pong(
            sent=sent,
            safe=safe,
            passed=passed,
            reading=station.wall,
            pages=pages,
            proof=proof,
            ping_max=ping_max,
            stable=risen,
            end=self.downlink.backlog_end(session) + (0 if self._has_all(session) else OUT_OF_REACH),
        )

    def _has_all(self, session: HostSession) -> bool:
        """Return whether this station has stored what its peers had when the host began to ask for its backlog."""
        # Suppose that a peer has a message for this host, and has woken it. If this station has a full disk, or is
        # still fetching that entry, the host's drain would be complete without the message, and no further push comes.
        station, fifo = self.station, self.station.fifo
        is_asking_again = station.now - session.ponged_at < ASKS_AGAIN_WITHIN + 4 * fifo.fitness.sync
        session.missing = fifo.missing(station.now, session.missing if is_asking_again and fifo.can_store else {})
        session.ponged_at = station.now
        return not (session.missing or self._isolation.hears_nobody or fifo.awaits_reports(station.now))

    def _passed(self, record: Record) -> tuple[tuple[int, int], ...]:
        return () if record.spool else vector_pairs(self.station, passed_vector(self.station, record))

    def delivered(self, row: Row) -> None:
        """Acknowledge a host's message that has been delivered here, whichever station has accepted it."""
        station = self.station
        for session in tuple(self.downlink.sessions_of(row.host)):
            if session.host_id.incarnation != row.incarnation:
                continue
            if row.slot != station.own and session.sent_before.disowns(row.slot, row.number, station.replacements):
                # Either the host has moved on, or its state is an old copy. Its next HELLO shows which.
                self.sessions.end(session.record, NoSession(), "the host has sent a message at another station")
                continue
            session.last_id = (row.slot, row.n)
            self._schedule_uack(session)
            is_early = self._early.get(session.channel) != 0 and self._is_safe(row)
            self._early[session.channel] = row.number if is_early else 0

    def _is_safe(self, row: Row) -> bool:
        """Return whether the receipt for an entry that has just been delivered holds even if this tick is lost."""
        station = self.station
        # A peer's entry does not qualify. Suppose that the host has sent the message at a station that has failed
        # since, and that its entry arrives here late. The second copy is then the one that this very tick has yet to
        # commit.
        return row.slot == station.own and row.kind not in SUBSCRIPTION_KINDS and station.fifo.has_two_copies(row.n)

    def _schedule_uack(self, session: HostSession) -> None:
        self._uack[session.channel] = session.record

    def resume(self) -> None:
        """Send a UACK to each host that was sent WAIT, which makes it retransmit."""
        for session in self.backpressure.release():
            self._schedule_uack(session)

    def close_silent(self) -> None:
        """Close the channels that have been silent for twice their ping interval plus `silence_slack`."""
        station = self.station
        if station.now < self.silence_at:
            return
        unchecked, slack = self._unchecked, station.settings.silence_slack
        if not unchecked:
            unchecked.extend(station.channels)
        for _ in range(min(len(unchecked), SILENCE_CHECKS_PER_TICK)):
            session = station.channels.get(unchecked.popleft())
            if session is not None and station.now - session.last_received_at > 2 * session.ping_us + slack:
                self.sessions.detach(session.record)
                station.close_channel(session.channel, "silent")
        self.silence_at = station.now if unchecked else station.now + slack // 2

    def flush(self) -> None:
        """Emit the tick's PROGRESS frames, and one cumulative UACK per sender for its delivered messages."""
        for channel in self._progress:
            self.station.send_to_host(channel, Progress())
        self._progress.clear()
        if self._uack:
            self._send_uacks()

    def refuse_outdated(self) -> None:
        """End the sessions whose streams have reached a pack that their agents cannot read."""
        for channel in list(self.downlink.outdated):
            record = self.station.channels[channel].record
            self.sessions.end(record, Refused("version", CANNOT_READ_PACKS), "its agent cannot read packs")

    def _precede_echoes(self) -> None:
        """At a lone station, send the UACKs now, because its agents accept no own message before its UACK."""
        if self._uack and self.sessions.is_alone:
            self._send_uacks()

    def _send_uacks(self) -> None:
        station = self.station
        early = {channel: number for channel, number in self._early.items() if number}
        self._early.clear()
        if early:
            for effect in station.out:
                if type(effect) is SendHost:  # a UACK must not overtake a WELCOME or a WAIT
                    early.pop(effect.channel, None)
        first: list[Effect] = []
        for channel, record in self._uack.items():
            if (session := station.channels.get(channel)) is not None and session.record is record:
                last_number = station.registry.delivered.get(session.host_id, 0)
                is_first = early.get(channel) == last_number
                if not is_first:  # it may repeat a lost UACK, and no receipt should come without its proof
                    self.sessions.evidence.may_have_missed(channel)
                proof = self.sessions.evidence.proof(session, precedes_commit=is_first)
                uack = SendHost(channel, Uack(session.epoch, last_number, *session.last_id, proof))
                (first if is_first else station.out).append(uack)
                if session.wait_sent_at:  # the agent takes a UACK for the end of the WAIT
                    self.backpressure.send_wait(channel)
        self._uack.clear()
        station.out[:0] = first

    def prove_deliveries(self) -> None:
        """Send a proof, in a UACK, to hosts that have just been sent entries of which no peer needs to have a copy.

        A host that only receives would otherwise get its next proof with a PONG, minutes later. Until then it could not
        show that this station has gone back, although nobody else may know.
        """
        station = self.station
        receivers, self.downlink.receivers = self.downlink.receivers, []
        if station.fifo.peers and station.fifo.copies > 1:
            return
        sessions = map(station.channels.get, chain.from_iterable(receivers))
        for session in islice(filter(self._lacks_proof, filter(None, sessions)), PROOFS_PER_TICK):
            session.proven_at = station.now
            if proof := self.sessions.evidence.proof(session):
                last_number = station.registry.delivered.get(session.host_id, 0)
                station.send_to_host(session.channel, Uack(session.epoch, last_number, *session.last_id, proof))

    def _lacks_proof(self, session: HostSession) -> bool:
        if session.wait_sent_at or session.proven >= self.station.table.last_position:
            return False
        # An agent takes a UACK as a sign that its frames arrive, so a silent host gets no second one.
        at = session.proven_at
        return at is None or (self.station.now - at >= PROOF_INTERVAL and session.last_received_at >= at)

    def _confirm_session(self, session: HostSession) -> bool:
        """Confirm the session if necessary. Return False if the frame must be ignored, to be retransmitted later."""
        record = session.record
        if record.session_confirmed:
            return True
        if record.join and not self.station.may_write:
            self.backpressure.send_wait(session.channel)
            return False
        self.sessions.confirm(record)
        return True

    def _acknowledge(self, session: HostSession, cursor: int, acked: Vector) -> bool:
        """Apply the host's cumulative acknowledgement. Return False if it is invalid or the session cannot proceed."""
        station, channel, record = self.station, session.channel, session.record
        stream = record.stream
        if acked != stream.acked and acked and record.tokens:
            acked = station.view.void(acked)
            if not covers(station.vector(), acked):
                station.refuse(channel, "bad-ack", "the resume token covers messages that were never sent")
                return False
            stream.acknowledge_token(acked)
            station.touched[record] = None
        if cursor == stream.acked_cursor and record.session_confirmed:
            self.places.window_opened(channel)
            return True
        sent = self.places.sent_to(session)
        if not stream.acked_cursor <= cursor <= sent:
            if cursor > station.table.last_position:
                station.notice("alarm", "host-knows-more", host=session.host_id.number, c=cursor)
            station.refuse(channel, "bad-ack", f"position {cursor} is not in {stream.acked_cursor}..{sent}")
            return False
        if not self._confirm_session(session):
            return False
        stream.acknowledge(cursor)
        station.touched[record] = None
        self.latency.sample(session, cursor)
        station.log(ACK, *session.host_id, session.epoch, cursor, *session.entries.acknowledge(cursor))
        if record.spool and record.spool[-1].position <= cursor:
            stream.checkpoint()
            station.save(record, *station.spools.trim(record, cursor))
            if not record.tokens and self.sessions.may_grant_token(record):
                self.sessions.end(record, NoSession(), "the inherited spool has been read, so a token can be granted")
                return False
        self.places.window_opened(channel)
        return True

    def _admit(self, session: HostSession, frame: Data | TopicData, is_limited: bool) -> None:
        """Accept a message now, unless a quota delays it."""
        is_change = isinstance(frame, TopicData) and frame.kind in SUBSCRIPTION_KINDS
        if not (is_limited or self.slowed.queues or is_change) or not self.slowed.holds(session, frame):
            self._data(session, frame, is_limited)

    def _accept_slowed(self, session: HostSession, frame: Data | TopicData | Leave, is_checked: bool) -> None:
        if isinstance(frame, Leave):
            self._leave(session)
        else:
            self._data(session, frame, True, is_checked)

    def _data(self, session: HostSession, frame: Data | TopicData, is_limited: bool, is_checked: bool = False) -> None:
        """Turn the host's next message into a log entry. `delivered` acknowledges it.

        The stages choose the entry's `kind`, `addressee` and `body`. Each may turn it into a refusal, which is an entry
        for the sender with the reason as its body. A refusal is final, so a message waits instead if missing
        configuration could reverse the decision.

        `is_limited` is false if `Quotas.applies_to` is. `is_checked` is true if the station has asked its peers for
        their configuration since the message arrived.
        """
        if not self._check_turn(session, frame):
            return
        station = self.station
        catch_up = station.catch_up
        # A host may have been enrolled or given a permission at another station a moment ago. Unless this station asks
        # its peers first, or waits while it is behind them, it refuses a valid message for good.
        needs_check = catch_up.may_lag and not is_checked
        if catch_up.is_behind and self._awaits_configuration(session, frame):
            self._postpone(session, frame, needs_check)
            return
        if (content := self._decide(session, frame, needs_check)) is None:
            return
        kind, addressee, body = content
        timestamp = self._timestamp(frame) if isinstance(frame, TopicData) else 0
        expires = self._expiry(session, frame) if frame.lifetime else 0
        if 0 < expires <= station.wall and not timestamp and kind in (Kind.RETAINED, Kind.CLEAR):
            kind = Kind.TOPIC  # with this station's timestamp, it would replace a newer retained message
        if is_limited or kind is _RETAINED or (kind is _MAIL and self.quotas.limits_recipient(addressee)):
            if (content := self._apply_quotas(session, frame, (kind, addressee, body), needs_check)) is None:
                return
            kind, addressee, body = content
        self._write_entry(session, frame, (kind, addressee, body), timestamp, expires)

    def _check_turn(self, session: HostSession, frame: Data | TopicData) -> bool:
        """Return whether the message is the host's next and can be handled now. If not, answer the host."""
        station, channel = self.station, session.channel
        # `hold` discards the message and sends WAIT. The agent resends its outbox at the UACK that ends the wait, so
        # the session's later messages are discarded until then too.
        if self.backpressure.blocked_reason() is not None or session.wait_sent_at:
            self.backpressure.hold(session)
            return False
        if frame.number != station.registry.accepted(session.host_id) + frame.count:
            if (first := numbers_of(frame.number, frame.count).start) < 1:
                station.refuse(channel, "bad-number", f"sequence number {first} is not positive")
            self._schedule_uack(session)  # a duplicate or a gap: acknowledge what is stored
            return False
        if not JOINED_AT <= frame.cursor <= self.places.sent_to(session):
            station.refuse(channel, "bad-number", f"DATA names position {frame.cursor}, which was never sent")
            return False
        # The expiry is computed from this station's clock. If that were behind, the others would discard a fresh
        # message.
        if frame.lifetime and station.clock.is_in_doubt:
            self.backpressure.hold(session)
            return False
        is_subscribing = isinstance(frame, TopicData) and frame.kind is Kind.SUB
        # The refusal of a repeated SUB would end the subscription that a check may be about to save.
        if is_subscribing and station.catch_up.is_settled and session.host_id.number in self.subscriptions.denials:
            self.backpressure.hold(session)
            return False
        return True

    def _decide(self, session: HostSession, frame: Data | TopicData, needs_check: bool) -> _Content | None:
        """Return the entry's content according to the configuration, or make the message wait and return None."""
        station, host = self.station, session.host_id.number
        catch_up = station.catch_up
        if (reason := self._exceeded_setting(frame)) is not None:
            kind, addressee, body = Kind.REFUSED, host, reason.encode()
        elif isinstance(frame, TopicData):
            kind, addressee, body = self._on_topic(session, frame)
        else:
            kind, addressee, body = self._addressed(session, frame, needs_check)
        if body.startswith(MARKER) and self._asks(body):
            content = self._with_request(host, (kind, addressee, body), needs_check)
            kind, addressee, body = content if frame.count == 1 else (Kind.REFUSED, host, ASKS_IN_PACK)
        is_subscribing = isinstance(frame, TopicData) and frame.kind is Kind.SUB
        # A SUB repeats a subscription whose permission may exist only at another station, so a refusal could end a
        # valid one. If that station responds, the SUB waits for it. Otherwise it could be accepted and then ended,
        # where the application expects a refusal.
        if is_subscribing and self._repeats_undecided(session, kind, addressee):
            unexplained = self.subscriptions.unexplained
            if kind is Kind.NOSUB and unexplained.expects_answer(host, addressee):
                unexplained.holds_senders = True
                self.backpressure.hold(session)
                return None
            kind, body = Kind.SUB, b""  # it stays as it is: in force, or paused
        # A partial transfer is a mixture of old and new entries, which may permit what no operator has permitted.
        elif catch_up.is_incomplete and catch_up.is_provisional(kind, host, addressee):
            kind, addressee = (Kind.NOSUB, addressee) if kind is Kind.SUB else (Kind.REFUSED, host)
            body = PROVISIONAL_PERMISSION.encode()
        if needs_check and kind in REFUSAL_KINDS and self._awaits_configuration(session, frame):
            self.slowed.await_check(session, frame)
            return None
        if kind in REFUSAL_KINDS and isinstance(frame, TopicData) and frame.kind is not Kind.UNSUB:
            number = station.topics.number(frame.topic, station.numbers)
            if (setting := station.topics.denied_by(number, host, is_sending=not is_subscribing)) is not None:
                self.quotas.report(host, "refused", setting)
        return kind, addressee, body

    def _exceeded_setting(self, frame: Data | TopicData) -> str | None:
        """Return why the group's settings rule out a message or pack, whoever sends it; None if they do not."""
        settings = self.station.settings
        limit = settings.message_bytes_max
        if len(frame.body) > limit and (size := max(packs.sizes(frame.body, frame.count))) > limit:
            return f"message body is too large: {size} bytes; settings/message-bytes-max is {limit}"
        return NO_PACKS if frame.count > 1 and settings.lowest_version < PACKS_VERSION else None

    def _asks(self, payload: bytes) -> bool:
        """Return whether a message asks for an arrival report."""
        return self._split_request(payload)[1] > 0

    def _with_request(self, host: int, content: _Content, needs_check: bool) -> _Content:
        """Return the `content` of a message that asks for an arrival report, or a refusal if it may not ask."""
        station = self.station
        if content[0] is not _MAIL:
            return Kind.REFUSED, host, ONLY_DIRECT
        if not station.topics.may_watch(host):
            if not needs_check:
                self.quotas.report(host, "refused", "may-see-presence")
            return Kind.REFUSED, host, MAY_NOT_ASK
        return (Kind.REFUSED, host, PROVISIONAL_PERMISSION.encode()) if self._may_not_ask_yet(host) else content

    def _may_not_ask_yet(self, host: int) -> bool:
        """Return whether the host lacks the right to ask for a report, or has it only through a partial transfer."""
        station = self.station
        return not station.topics.may_watch(host) or station.catch_up.is_provisional(Kind.TOPIC, host, PRESENCE)

    def _apply_quotas(
        self, session: HostSession, frame: Data | TopicData, content: _Content, needs_check: bool
    ) -> _Content | None:
        """Charge the sender and return `content` or a refusal, or make the message wait and return None."""
        host = session.host_id.number
        kind, addressee, _ = content
        refusal = self.quotas.over_quota(session.host_id, kind, addressee, frame)
        if refusal is not None and (needs_check or self.station.catch_up.is_behind):  # a higher limit may be on its way
            if not needs_check:
                self.quotas.report(host, "slowed", refusal.setting)
            self._postpone(session, frame, needs_check)
            return None
        for size in packs.sizes(frame.body, frame.count):
            self.quotas.charge(host, size)
        if refusal is None:
            return content
        self.quotas.report(host, "refused", refusal.setting)
        return Kind.REFUSED, host, refusal.reason.encode()

    def _write_entry(
        self, session: HostSession, frame: Data | TopicData, content: _Content, timestamp: int, expires: int
    ) -> None:
        """Append the message's entry to this station's stream, and report a refusal at once."""
        station = self.station
        kind, addressee, body = content
        station.registry.entered[session.host_id] = frame.number
        if kind is Kind.REFUSED:
            # Another station may accept this message with its timestamp, which must not outrank those of successors.
            station.merge_clock(timestamp)
            timestamp = self._checksum(frame)
        elif kind not in TOPIC_KINDS:
            # A recipient that got the header and passed it on would ask for a report without knowing it.
            body, timestamp = self._split_request(body) if body.startswith(MARKER) else (body, 0)
        row = station.write_row(
            kind,
            *session.host_id,
            number=frame.number,
            sender_cursor=(session.epoch, frame.cursor),
            addressee=addressee,
            body=body,
            topic=frame.topic if isinstance(frame, TopicData) and kind >= Kind.TOPIC else "",
            timestamp=timestamp,
            expires=expires if kind in MESSAGE_KINDS else 0,
            count=frame.count,
        )
        if kind in REFUSAL_KINDS:
            # The refusal in the host's stream may wait behind a full window, which the UACK does not.
            station.send_to_host(session.channel, Rejected(session.epoch, frame.number, *row.id, body.decode()))

    def _checksum(self, frame: Data | TopicData) -> int:
        """Return the checksum of a message as another station would have stored it."""
        if isinstance(frame, Data):
            return checksum(frame.to or "", self._split_request(frame.body)[0])
        return checksum(frame.topic, b"" if frame.kind in SUBSCRIPTION_KINDS else frame.body)

    def _postpone(self, session: HostSession, frame: Data | TopicData, needs_check: bool) -> None:
        """Let a message wait for a check or, if that has not helped, until the station is no longer behind."""
        if needs_check:
            self.slowed.await_check(session, frame)
        else:
            self.backpressure.hold(session)

    def _awaits_configuration(self, session: HostSession, frame: Data | TopicData) -> bool:
        """Return whether entries that have yet to arrive could reverse the decision about a message."""
        station, host = self.station, session.host_id.number
        catch_up = station.catch_up
        if self._exceeded_setting(frame) is not None:
            return True
        if isinstance(frame, TopicData):
            kind, addressee, _ = self._on_topic(session, frame)
            return kind in REFUSAL_KINDS or catch_up.is_provisional(kind, host, addressee)
        senders = station.topics.senders
        if frame.to is None:
            return not senders.may_broadcast(host) or catch_up.is_provisional(Kind.BROADCAST, host, 0)
        if frame.to == EXPIRED:
            return False
        if self._asks(frame.body) and self._may_not_ask_yet(host):
            return True
        addressee = station.numbers.get(frame.to, 0)
        is_permitted = addressee and senders.may_send(host, addressee)
        return not is_permitted or catch_up.is_provisional(Kind.MAIL, host, addressee)

    def _repeats_undecided(self, session: HostSession, kind: Kind, topic: int) -> bool:
        """Return whether a SUB repeats a subscription whose permission only an unreachable station may have."""
        unexplained = self.subscriptions.unexplained.topics(session.host_id.number)
        is_repeated = kind in (Kind.SUB, Kind.NOSUB) and session.channel in self.subscriptions.subscribers(topic)
        return is_repeated and (self.station.catch_up.is_incomplete or topic in unexplained)

    def _expiry(self, session: HostSession, frame: Data | TopicData) -> int:
        """Return the UTC time at which a message with a lifetime expires."""
        station = self.station
        left = frame.lifetime - station.delay_of_frame(session, frame.arrival)
        return min(station.wall + left, CLOCK_MAX) if left > 1 else max(1, station.wall - OVERDUE)

    def _timestamp(self, frame: TopicData) -> int:
        """Return the agent's timestamp, or 0 if it has none or it lies too far in the future."""
        # Suppose that a host publishes the retained message v1 at a station that is frozen. It resends v1 elsewhere,
        # and then publishes v2. If stations set the timestamps, the frozen one would give its late copy of v1 the
        # highest, and v1 would replace v2. The agent's timestamp is the same in both copies.
        station = self.station
        limit = max(station.wall + TIMESTAMP_LEAD, station.hlc + TIMESTAMP_STEP)
        if frame.timestamp > limit:  # the agent may have followed the clock of its former station
            limit = self.live.skew.recent_clock() + TIMESTAMP_LEAD
        return frame.timestamp if frame.count <= frame.timestamp <= limit else 0

    def _addressed(self, session: HostSession, frame: Data, needs_check: bool) -> _Content:
        """Return the content of the entry for a broadcast or direct message, which may be a refusal."""
        station = self.station
        if frame.to == EXPIRED:
            return Kind.REFUSED, session.host_id.number, EXPIRED_REFUSAL.encode()
        addressee = 0 if frame.to is None else station.numbers.get(frame.to, 0)
        refusal = self.quotas.forbidden(session.host_id.number, None if frame.to is None else addressee)
        if refusal is not None:
            if not needs_check:
                self.quotas.report(session.host_id.number, "refused", refusal.setting)
            return Kind.REFUSED, session.host_id.number, refusal.reason.encode()
        if frame.to is None:
            return Kind.BROADCAST, 0, frame.body
        if not station.is_member(addressee):
            return Kind.REFUSED, session.host_id.number, not_a_member(frame.to).encode()
        if (state := station.registry.states.get(addressee)) is not None and state.has_expired:
            return Kind.REFUSED, session.host_id.number, has_expired(frame.to).encode()
        return Kind.MAIL, addressee, frame.body  # a direct message

    def _on_topic(self, session: HostSession, frame: TopicData) -> _Content:
        """Return the content of the entry for a frame on a topic, which may be a refusal.

        Permissions are checked here, on entry, so that a replay cannot give a different answer.
        """
        topics = self.station.topics
        host = session.host_id.number
        number = topics.number(frame.topic, self.station.numbers)
        known = topics.exists(number)
        if frame.kind is Kind.UNSUB:
            if topics.hides_names_from(host) and not topics.may_receive(number, host):
                return Kind.NOSUB, number, UNKNOWN_OR_FORBIDDEN
            return (Kind.UNSUB, number, b"") if number else (Kind.NOSUB, 0, _no_such_topic(frame.topic))
        if frame.kind is Kind.SUB:
            if frame.topic.startswith(PRESENCE_PREFIX) and not topics.presence:
                return Kind.NOSUB, number, b"settings/presence is off; an operator can set it to on"
            if frame.topic.startswith(PRESENCE_PREFIX) and not topics.may_receive(PRESENCE, host):
                return Kind.NOSUB, number, b"no right to see presence (settings/may-see-presence)"
            if not known or not topics.may_receive(number, host):
                setting = topics.denied_by(number, host, is_sending=False)
                reason = f"no right to receive ({setting})".encode() if known else _no_such_topic(frame.topic)
                return Kind.NOSUB, number, UNKNOWN_OR_FORBIDDEN if topics.hides_names_from(host) else reason
            if not self.subscriptions.has_room(session.channel, number, self.station.settings.topics_max):
                return Kind.NOSUB, number, f"limit of {self.station.settings.topics_max} topics a host".encode()
            return Kind.SUB, number, b""
        if not known or not topics.may_send(number, host):
            if topics.hides_names_from(host):
                return Kind.REFUSED, host, UNKNOWN_OR_FORBIDDEN
            why = "no right to send on" if known else "no such topic:"
            rule = ": a host sends only on its own topic of a family" if _is_foreign(number, host) else ""
            if (setting := topics.denied_by(number, host, is_sending=True)) is not None:
                rule = f" ({setting})"
            return Kind.REFUSED, host, f"{why} {frame.topic!r}{rule}".encode()
        cleared = frame.kind is Kind.RETAINED and not body_of(frame.body)
        return Kind.CLEAR if cleared else frame.kind, number, frame.body

    def _leave(self, session: HostSession) -> None:
        """End the host's membership: delete its record atomically with the LEAVE entry, then send LEFT."""
        # Suppose that a host sends a message to a name that this station does not know yet, and then leaves. The
        # message waits until the station has caught up. If the LEAVE overtook it, it would never be delivered.
        if self.backpressure.blocked_reason() is not None or session.wait_sent_at:
            self.backpressure.send_wait(session.channel)
            return
        self.expiry.leave(session.record)
        self.station.send_to_host(session.channel, Left())
