"""Sessions: their opening, confirmation and end (docs/internals/custody.md). `custody.admission` decides to open one.

- *open*: the record is durable and WELCOME has been sent. The host may not have received it, so its next HELLO can name
  either this session or the previous one.
- *confirmed*: the host has sent a frame in the session, or has named it in a later HELLO. Only this session can be
  named from then on. A later incarnation of a name becomes its newest only now, with a JOIN entry, so that a delayed
  HELLO cannot displace a running agent.
- *ended*: the channel is lost or replaced. The record stays until a later session has been published.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from heapq import nlargest

from roamcast.middleware.custody.nameless import NamelessHosts
from roamcast.middleware.custody.reports import Reports
from roamcast.middleware.custody.rollback import RollbackEvidence
from roamcast.middleware.custody.undeliverable import Undeliverable
from roamcast.middleware.delivery.downlink import Downlink
from roamcast.middleware.delivery.presence import Presence
from roamcast.middleware.delivery.subscriptions import ALL_SUBS, Subscriptions
from roamcast.middleware.live.service import Live
from roamcast.middleware.model.delivery_log import RESUMED, TOKEN
from roamcast.middleware.model.effects import Channel, SendHost
from roamcast.middleware.model.host_frames import (
    ABSENT_MAX,
    JOINED_AT,
    PROTOCOL_VERSION,
    DownFrame,
    Grant,
    Hello,
    LinkOptions,
    NoSession,
    Replaced,
    Welcome,
)
from roamcast.middleware.model.host_state import EndedSub, HostProgress, Stage
from roamcast.middleware.model.rows import HostId, Kind, Vector, covers
from roamcast.middleware.model.sent_entries import SentEntries
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.writes import PutRecord, Write
from roamcast.middleware.state.backpressure import Backpressure
from roamcast.middleware.state.contenders import after_session
from roamcast.middleware.state.host_rules import join_payload
from roamcast.middleware.state.log_events import log_ended, log_session, unacked_events
from roamcast.middleware.state.quotas import pack_limits
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.refusals import skipped_refusals
from roamcast.middleware.state.session import HostSession, Pages, SentBefore
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import base_of, vector_pairs


@dataclass(frozen=True, slots=True)
class Opening:
    """The decision to open a session for the `hello` that has arrived on `channel`."""

    channel: Channel
    hello: Hello
    base: Vector
    """The entries that the host's stream omits."""
    gap: bool
    """True if the host lacks some of them."""
    skips: bool
    """True if it lacks its whole backlog."""
    former: int
    """The slot of the station that the host comes from; 0 for this one."""
    is_failover: bool
    """True if that station has not answered."""


class Sessions:
    """The sessions of the hosts at one station."""

    def __init__(
        self,
        station: StationState,
        downlink: Downlink,
        backpressure: Backpressure,
        subscriptions: Subscriptions,
        presence: Presence,
        live: Live,
    ) -> None:
        self.station = station
        self.downlink = downlink
        self.backpressure = backpressure
        self.subscriptions = subscriptions
        self.presence = presence
        self.live = live
        self.arrived: dict[Record, None] = {}
        """The records of hosts that have moved here and confirmed their session. `ProgressPublisher` empties it."""
        self.evidence = RollbackEvidence(station)
        self.nameless = NamelessHosts(station)
        self.reports = Reports(station)
        self.undeliverable = Undeliverable(station, self.reports)
        self._announced: tuple[int, ...] = ()
        """The `View.lossy` for which the attached hosts were last made to attach again."""
        self.welcomes: list[tuple[HostSession, Welcome, SendHost]] = []
        """The sessions that this tick has opened, until `announce_first_frames`."""

    def next_join_order(self) -> int:
        """Assign a join order. Any station may do so, and all read the same clock: the fastest."""
        self.station.merge_clock(self.live.skew.group_clock())
        return self.station.next_join_order()

    def open(self, record: Record, opening: Opening, writes: Sequence[Write]) -> None:
        """Open a session: renumber the spool, save the record, and send WELCOME. MSG frames follow at the tick's end.

        Args:
            record: The record of an absent host, with the spool and `join` of the new session.
            writes: Writes to persist atomically with the record.
        """
        station = self.station
        channel, hello = opening.channel, opening.hello
        writes = [*writes, *self.subscriptions.drop_revoked(record), *station.spools.renumber(record)]
        self._renew(record, opening)
        session = self._attach(record, channel, hello)
        ended = self._ended(record, hello)
        if not record.join:
            self._log_session(record, hello, opening.is_failover)
        # This write precedes WELCOME. Otherwise, after a crash, the host would name a session of which no station has a
        # record. Without a resume token, it would be answered with RESET, and its application would be told that its
        # state is lost.
        station.save(record, *writes)
        station.send_to_host(channel, LinkOptions(station.settings.window_bytes, runs=True, properties=True))
        welcome = self._welcome(session, opening, ended)
        self.reports.welcomed(record, hello, welcome.reading)
        station.out.append(effect := SendHost(channel, welcome))
        self.welcomes.append((session, welcome, effect))
        if self.backpressure.blocked_reason() is not None:
            self.backpressure.hold(session)
        self.downlink.add(session)
        self.subscriptions.pause_if_denied(record)

    def announce_first_frames(self) -> None:
        """Complete the tick's WELCOME frames with `sent`, which is known only once its MSG frames are emitted."""
        for session, welcome, effect in self.welcomes:
            if (sent := self.downlink.places.sent_to(session)) != welcome.at:
                effect.frame = replace(welcome, sent=sent)
        self.welcomes.clear()

    def _renew(self, record: Record, opening: Opening) -> None:
        """Enter the terms of the new session in the record, which needs them also after the connection has ended."""
        station, hello = self.station, opening.hello
        unbound = HostId(record.host_id.number, 0)
        replaces = bool(record.join) and not hello.last_epoch and not station.is_current(unbound)
        at = JOINED_AT if replaces else -len(record.spool) - 1
        record.stream = record.stream.for_next_session(opening.base, station.vector(), at)
        record.last_epoch, record.session_epoch = hello.last_epoch, hello.epoch
        record.tokens = hello.token is not None or self.may_grant_token(record)
        record.ephemeral, record.minor_version = hello.ephemeral, hello.version[1]
        record.gap, record.former = opening.gap, opening.former
        record.lossy = self._losses(record.host_id.number)
        record.legacy = None

    def may_grant_token(self, record: Record) -> bool:
        """Return whether a host can get its first token. No token describes a spool inherited from a former device."""
        return not (record.spool and record.stream.base_cursor == JOINED_AT)

    def _attach(self, record: Record, channel: Channel, hello: Hello) -> HostSession:
        """Create and register the session. `detach` is the inverse."""
        station = self.station
        session = station.channels[channel] = HostSession(
            record,
            channel,
            record.host_id,
            hello.epoch,
            hello.version,
            station.stations,
            ping_us=hello.ping_s * SECOND,
            clock_offset=station.wall - station.now,
            sent_before=SentBefore(hello.first_unacked, hello.sent_to),
            pages=Pages.resuming(*hello.retained),
            entries=SentEntries(record.stream.base_cursor),
            opened_at=station.now,
            opened_position=station.table.last_position,
            sent=record.stream.base_cursor,
            last_received_at=station.now,
            order=record.join or station.bound_order(record.host_id) or 0,
        )
        record.attach(channel, hello.epoch)
        return session

    def _losses(self, host: int) -> tuple[int, ...]:
        """Return the losses that a host must be told of: `View.lossy`, its name's superseded numbers, a clash."""
        station = self.station
        superseded = station.superseded.get(station.name_of(host), ()) if station.superseded else ()
        state = station.registry.states.get(host)
        clashes = (state.clash,) if state is not None and state.clash else ()
        return station.view.lossy + (() if host in superseded else superseded) + clashes

    def has_untold_loss(self, host: int) -> bool:
        """Return whether the host's replicated state lacks one of its `_losses`."""
        return not set(self._losses(host)).issubset(self.station.registry.state(host).lossy)

    def announce_superseded(self, name: str, number: int) -> None:
        """Report a gap to the host `name`, because the messages for its other number `number` were discarded."""
        self._add_loss(name, number)
        self.announce_losses_of(self.station.numbers.get(name, 0), "another enrolment of the host had messages")

    def announce_losses_of(self, host: int, reason: str) -> None:
        """Make the host attach again if its `_losses` have changed, because only WELCOME reports a gap."""
        for session in list(self.downlink.sessions_of(host)):
            if session.record.lossy != self._losses(host):
                self.end(session.record, NoSession(), reason)

    def doubt_history(self, host: int, claim: int) -> bool:
        """Prepare a gap for a host that claims more than it was sent. Return whether it must be answered with RESET.

        Either the host is faulty, or this station has gone back, and only a proof may stop the station. If the host
        went on from its position, it would skip the messages that have those numbers now. A new incarnation gets them.
        The host is only refused while it has a session here, or until a peer has had its chance to stop the station.
        """
        station = self.station
        station.notice("alarm", "host-knows-more", host=host, c=claim)
        if not station.linked or self.downlink.sessions_of(host):
            return False
        self._add_loss(station.name_of(host), station.table.timeline.runs(station.own)[-1].id)
        return True

    def _add_loss(self, name: str, cause: int) -> None:
        """Extend the `_losses` of the host `name`."""
        superseded = self.station.superseded
        superseded[name] = tuple(sorted({*superseded.get(name, ()), cause}))

    def _lacks_loss_notice(self, record: Record) -> bool:
        """Return whether the session's WELCOME must report a gap for a loss. The host keeps its backlog."""
        return self._is_loss_unpublished(record) and record.lossy != record.lossy_confirmed

    def _is_loss_unpublished(self, record: Record) -> bool:
        return not set(record.lossy).issubset(self.station.registry.state(record.host_id.number).lossy)

    def announce_loss(self) -> None:
        """Make all hosts attach again if messages may have been lost, because only WELCOME reports a gap.

        This precedes the removal's becoming final, and so the delivery of any message that follows a lost one. The
        loss of a body can be found later, but the stream of its recipient waits until then.
        """
        station = self.station
        lossy = station.view.lossy
        if lossy != self._announced:
            self._announced = lossy
            for session in list(station.channels.values()):
                if session.record.lossy != self._losses(session.host_id.number):
                    self.end(session.record, NoSession(), "messages may have been lost")

    def _ended(self, record: Record, hello: Hello) -> tuple[tuple[int, int, str], ...]:
        """Return the ended subscriptions for WELCOME, and log them."""
        station = self.station
        ends = self.subscriptions.unreported(record, 0)
        if hello.last_epoch and record.join:
            has_sent = record.host_id in station.registry.delivered  # those messages were lost with the binding entry
            has_topics = bool(station.topics) or station.topics.presence or not station.catch_up.is_settled
            all_ended = has_sent and has_topics
        else:
            host = record.host_id.number
            all_ended = not record.join and hello.last_epoch < station.registry.state(host).all_ended_in
        if all_ended:
            ends.append(EndedSub(0, 0, *ALL_SUBS, ""))
        for end in ends:
            log_ended(station, record, end.topic, (end.slot, end.n), hello.epoch)
        return tuple(sorted(self.subscriptions.listed(ends)))

    def _log_session(self, record: Record, hello: Hello, is_failover: bool) -> None:
        station = self.station
        if hello.token is not None:
            station.log(RESUMED, *record.host_id, hello.epoch, is_failover, station.view.void(hello.token.acked))
            station.log(TOKEN, *record.host_id, hello.epoch, hello.token.given)
        log_session(station, record, hello.last_epoch, hello.cursor, record.gap or self._lacks_loss_notice(record))

    def _welcome(self, session: HostSession, opening: Opening, ended: tuple[tuple[int, int, str], ...]) -> Welcome:
        station, record, hello = self.station, session.record, opening.hello
        settings = station.settings
        state = station.registry.state(record.host_id.number)
        base = base_of(station, record)
        incarnation, first_lost, last_lost = state.lost
        reports_loss = incarnation == record.host_id.incarnation and hello.last in station.view.final
        lost = range(first_lost, last_lost + 1) if reports_loss else range(0)
        absent = {*lost[-ABSENT_MAX:]}
        if opening.skips or (record.gap and covers(base, station.vector())):
            skipped = skipped_refusals(station, record.host_id, hello.first_unacked) - absent
            absent.update(nlargest(ABSENT_MAX - len(absent), skipped))
        passed = state.floor if record.spool else base
        is_passed_known = hello.token is None and (not record.spool or state.stage is Stage.COMPLETE)
        return Welcome(
            version=PROTOCOL_VERSION,
            epoch=hello.epoch,
            last_number=station.registry.delivered.get(record.host_id, 0),
            gap=record.gap or self._lacks_loss_notice(record),
            at=record.stream.base_cursor,
            message_bytes_max=settings.message_bytes_max,
            window_entries=settings.window_entries,
            stations=station.stations,
            passed=vector_pairs(station, passed) if is_passed_known else (),
            absent=tuple(sorted(absent)),
            ended=ended,
            reading=self.live.core.read(station.wall),
            grant=Grant(base or (0,), station.vector(), station.hlc) if record.tokens else None,
            proof=self.evidence.proof(session),
            absent_from=first_lost if len(lost) > ABSENT_MAX else 0,
            lifetimes=True,
            live_delta=settings.live_delta,
            is_alone=self.is_alone,
            pack_limits=pack_limits(station, record.host_id.number),
        )

    @property
    def is_alone(self) -> bool:
        """Whether the group has no other member."""
        return len(self.station.view.counted) == 1

    def expect_member(self) -> None:
        """End the sessions of a lone station, because it is about to get a peer.

        Their agents do not sync their tokens before a delivery (`Welcome.is_alone`). Suppose that such a session went
        on after the peer's snapshot, and that its host received m and lost power. Its token would not show m, so the
        peer could admit the host without m, and the host's reply to m would overtake m there.
        """
        if self.is_alone:
            for session in list(self.station.channels.values()):
                self.end(session.record, NoSession(), "a second station is joining")

    def confirm(self, record: Record) -> None:
        """Record that the host has received the newest WELCOME. For a join, the station must be able to write."""
        station = self.station
        if record.session_confirmed:
            return
        gap, record.gap = record.gap, False
        previous, record.last_epoch = record.last_epoch, record.session_epoch
        order, record.join = record.join, 0
        reported_loss = self._lacks_loss_notice(record)
        record.lossy_confirmed = record.lossy
        if order:
            log_session(station, record, 0, 0, gap or reported_loss)
            cursor = (record.session_epoch, record.stream.base_cursor + record.stream.shift)
            body = self._join_payload(record)
            station.write_row(
                Kind.JOIN, *record.host_id, PutRecord(record.image()), number=order, sender_cursor=cursor, body=body
            )
        else:
            # Suppose that a host moves here and confirms its session, that this station crashes before it has published
            # that, and that the host does not return. Only this write lets the restarted station publish the session.
            # Without it, the former station would keep its record. Likewise, a host's first session would never be
            # published, and a gap would be reported twice. Any other confirmation waits for the next collection, and a
            # crash before that has the effect of a lost ACK.
            has_moved = record.former or station.registry.state(record.host_id.number).home != station.own
            if has_moved or not previous or gap or reported_loss:
                station.save(record)
            self._publish_still_running(record)
        if self._is_loss_unpublished(record) and station.may_write:  # otherwise another station repeats the gap
            station.publish([HostProgress(*record.host_id, lossy=record.lossy)])
        station.touched[record] = None
        former, record.former = record.former, 0
        if former:
            self.arrived[record] = None
            name = station.name_of(record.host_id.number)
            station.notice("info", "handoff-done", host=name, epoch=record.session_epoch, former=former)
        self.subscriptions.report_acknowledged(record)
        if (session := station.session_of(record)) is not None:
            self.subscriptions.report_ended(session)
            self.presence.confirmed(session)

    def _join_payload(self, record: Record) -> bytes:
        station = self.station
        state = station.registry.state(record.host_id.number)
        is_guessed = not record.is_ordered
        binding = HostProgress(
            *record.host_id,
            floor=station.vector(),
            ephemeral=record.ephemeral,
            welcomed_at=record.stream.past if is_guessed or state.contenders else (),
            is_guessed=is_guessed,
            minor_version=record.minor_version,
        )
        is_bound, has_sent = station.is_current(record.host_id), record.host_id in station.registry.delivered
        return join_payload(state, binding, is_bound=is_bound, has_sent=has_sent)

    def _publish_still_running(self, record: Record) -> None:
        """Publish that the device still runs, so that those which have lost to it cannot displace it any more."""
        station = self.station
        state = station.registry.state(record.host_id.number)
        update = HostProgress(*record.host_id, welcomed_at=record.stream.past)
        if station.is_current(record.host_id) and station.may_write and after_session(state, update) is not state:
            station.publish([update])

    def detach(self, record: Record) -> Channel | None:
        """Stop serving the record's session, and return its channel; None if the host is away."""
        station = self.station
        if (session := station.session_of(record)) is None:
            return None
        self.downlink.remove(session)
        self.backpressure.forget(session)
        del station.channels[session.channel]
        record.stream.stop_at(session.sent)
        station.out += unacked_events([session])
        record.detach(session.last_received_at, station.now, station.wall)
        station.detached.append(record.host_id.number)
        station.touched[record] = station.moved[record.host_id.number] = None
        return session.channel

    def end(
        self, record: Record, frame: DownFrame | None = None, reason: str = "replaced by a newer attachment"
    ) -> None:
        """End the record's session, if it has one: send `frame`, by default REPLACED, and close the channel."""
        channel = self.detach(record)
        if channel is not None:
            self.station.send_to_host(channel, frame or Replaced(record.session_epoch))
            self.station.close_channel(channel, reason)

    def discard(self, record: Record) -> None:
        """End the record's session with REPLACED, if it has one, and delete the record."""
        self.end(record)
        self.station.drop(record)
