"""The live service of a station: hosts' live messages are delivered in the common causal order, or not at all.

A live message follows the log entries that its sender may have seen (its *floor*) and older live messages. The rules:

- It waits first for its floor, then for the older live messages (`delta_causal`). It then goes only to hosts that have
  been sent all their pending entries, so it never overtakes a log entry.
- A log entry never waits for a live message. It carries the live messages that precede it (its *tag*). Those that have
  arrived are delivered before the entry; those that arrive later are dropped.
- Tags are kept in memory until they expire. A station that has lost a tag sends a conservative bound.
- A handoff carries the live messages that the host may have received. Without that answer, the service pauses.
- A station whose clock was set or is wrong cannot tell when a tag expires, and times it by the monotonic clock.

So no host receives a live message twice or after one of its successors, wherever it moves.
docs/internals/delta-causal.md has the proof.

If the clock steps forward, all waiting messages would expire at once. If it steps back, none would expire until it had
caught up. A step of more than skew therefore restarts the core, which forgets its tags. To make up for them, the tags
of the next delta + 2 * skew have a horizon that covers everything up to the former clock reading plus 2 * skew. A
forward step may also mean that a virtual machine was paused, so the station then refuses live messages until it has
compared clocks with its peers again, for at most 8 s.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

from roamcast.middleware.delivery.downlink import Downlink
from roamcast.middleware.delivery.subscriptions import Subscriptions
from roamcast.middleware.delta_causal.errors import LiveRefused as NotSent
from roamcast.middleware.delta_causal.messages import Deliver as Arrived
from roamcast.middleware.delta_causal.messages import DropReason, LiveEffect, LiveMessage
from roamcast.middleware.delta_causal.settings import LiveSettings
from roamcast.middleware.delta_causal.station import LiveStation
from roamcast.middleware.live.log import LiveLog
from roamcast.middleware.live.pending import DROPPED, FloorQueue, OwnMessage, OwnQueue
from roamcast.middleware.live.skew import SkewCheck
from roamcast.middleware.live.tags import HeldHorizon, TagTable, newest_of, pack, unpack
from roamcast.middleware.model.catch_up import PROVISIONAL_PERMISSION
from roamcast.middleware.model.effects import Broadcast, Channel, Deliver, Effect, Reject, SendLive, SendPeer
from roamcast.middleware.model.host_frames import LIVE_BYTES_MAX, LiveData, LiveMsg, LiveRefused
from roamcast.middleware.model.live_past import NOTHING, Id, Lists, Past
from roamcast.middleware.model.payloads import counted_size
from roamcast.middleware.model.rows import Kind, Row
from roamcast.middleware.model.settings import MS, Settings, earliest
from roamcast.middleware.model.station_frames import DataBatch, LiveCast
from roamcast.middleware.state.quotas import HELD, HOLD, Quotas
from roamcast.middleware.state.session import HostSession
from roamcast.middleware.state.station import StationState, not_a_member

DROP_AT_ONCE = frozenset({DropReason.AHEAD, DropReason.DELTA, DropReason.LATE})
"""The reasons for which a received message is dropped without waiting for its floor."""
EXTENSION = "live"
"""The STATE extension with the live messages that the host may have received."""
KINDS = frozenset({Kind.BROADCAST, Kind.MAIL, Kind.TOPIC})
"""The kinds that a live message may have."""


@dataclass(frozen=True, slots=True)
class _Carried(LiveMessage):
    """A `LiveCast` in the form that the delta-causal core orders."""

    cast: LiveCast

    @property
    def size(self) -> int:
        return len(self.cast.body)


class Live:
    """The live service of one station. `start` must be called in the first tick."""

    def __init__(self, station: StationState, downlink: Downlink, subscriptions: Subscriptions, quotas: Quotas) -> None:
        self.station = station
        self.counts: Counter[str] = Counter()
        """Status counters: accepted messages ('taken'), deliveries ('given'), and drops by cause."""
        self.sends = 0
        """The frames emitted, counted for each host and each peer. They measure the driver's work."""
        self.skew = SkewCheck(station)
        self._log = LiveLog(station)
        self.core: LiveStation
        """The delta-causal core, created by `start`."""
        self._downlink = downlink
        self._subscriptions = subscriptions
        self._quotas = quotas
        self._has_started = False
        self._tags: TagTable
        self._held = HeldHorizon(station)
        self._peers: tuple[int, ...] = ()
        self._clock_offset: int | None = None
        """The wall clock minus the monotonic clock in the previous tick."""
        self._floors = FloorQueue(station)
        self._own = OwnQueue(station)
        self.before_entries: Callable[[], None] = lambda: None
        """Called before MSG frames are emitted ahead of a live message."""
        self._early: list[Deliver | SendLive] = []
        """The frames emitted before the end of this tick, which `flush` checks again."""
        self._revoked: set[Channel] = set()
        """The channels that have lost a permission since the first of those frames."""

    def start(self) -> None:
        """Start or restart the service. It pauses until all messages that an earlier run knew of have expired."""
        station = self.station
        settings = _settings(station.settings)
        self.core = LiveStation(station.own, station.fifo.peers, settings, station.wall)
        self._tags = TagTable(self.core, station.table.vector("stored"), self._held)
        self._has_started = True

    def configure(self) -> None:
        """Apply changed settings. Before the first tick there is nothing to do, since `start` reads them."""
        if self.station.wall:
            self._perform(self.core.configure(_settings(self.station.settings), self.station.wall))

    def follow(self) -> None:
        """Follow changes of the membership and of the clock at the start of a tick.

        A step of the wall clock restarts the service. Otherwise all waiting messages would expire at once, or none
        would until the clock had caught up. The restart forgets the live past and the tags, so a held horizon covers
        every timestamp that the former clock allowed.
        """
        station = self.station
        before = self._clock_offset
        self._clock_offset = station.wall - station.now
        if before is None:
            before = self._clock_offset
        step = abs(self._clock_offset - before)
        if step > station.settings.live_skew:
            station.notice("warning", "live-begins-anew", clock_set_by_ms=step // MS)
            # Suppose that a host here answers the live message x with a durable one, and that the clock jumps a minute
            # ahead before the answer is retransmitted. Without the horizon, the answer would travel without its tag,
            # and a station at which x is delayed would deliver x after it.
            self._held.hold(self.core.bound(station.now + before))
            self._floors = FloorQueue(station)
            self._own = OwnQueue(station)
            self.start()
        if self._peers is not self.station.fifo.peers:
            self._peers = self.station.fifo.peers
            self.core.follow(self._peers)
        self.core.read(station.wall)

    def pause(self) -> None:
        """Pause the service, because a host arrives from a station that cannot report what its hosts received."""
        self._perform(self.core.pause(self.station.wall))
        self._overtake(self.core.newest)

    def refusal_reason(self, wall: int = 0) -> str | None:
        """Return why live messages are refused at the UTC time `wall`, or in the last tick if that is later."""
        if not self.station.wall:
            return None  # no tick yet
        if (refusal := self.skew.refusal()) is not None:
            return refusal[1]
        left = self.core.quiet_until - max(wall, self.core.read(self.station.wall))
        if left < 0:
            return None
        return f"paused for another {left // MS + 1} ms after a start, a failover or a change of live-delta"

    # ---- from a host ----

    def accept(self, session: HostSession, frame: LiveData) -> None:
        """Handle a host's live message: send it to all stations at once, or refuse it."""
        station, channel = self.station, session.channel
        if frame.number > station.registry.accepted(session.host_id):
            # An earlier durable message is missing, and may arrive through another station.
            self.counts["unfounded"] += 1
            if frame.tag:
                station.send_to_host(channel, LiveRefused("unfounded", DROPPED["unfounded"], frame.tag))
            return
        left = frame.deadline - station.delay_of_frame(session, frame.arrival)
        if left <= 0 < frame.deadline:
            self.counts["expired"] += 1
            if frame.tag:
                station.send_to_host(channel, LiveRefused("expired", DROPPED["expired"], frame.tag))
            return
        kind, addressee, refusal = self._audience(session, frame)
        catch_up = station.catch_up
        host = session.host_id.number
        if refusal is None and catch_up.is_incomplete and catch_up.is_provisional(kind, host, addressee):
            refusal = ("no-right", PROVISIONAL_PERMISSION)
        if refusal is None and self._quotas.applies_to(host):
            refusal = self._charge(host, len(frame.body))
        if refusal is None:
            refusal = self.skew.refusal()
        if refusal is None:
            try:
                message = self.core.send(None, b"", station.wall)
            except NotSent as reason:
                refusal = (reason.code, str(reason))
        if refusal is not None:
            self.counts["refused"] += 1
            station.send_to_host(channel, LiveRefused(*refusal, frame.tag))
            return
        floor = station.view.void(station.past())
        cast = LiveCast(
            stamp=message.stamp,
            delta=message.delta,
            past=message.past.rest,
            floor=tuple([(slot, n) for slot, n in enumerate(floor) if n]),
            deadline=max(0, min(left, message.delta)),
            host=session.host_id.number,
            incarnation32=session.host_id.incarnation & 0xFFFFFFFF,
            kind=kind,
            addressee=addressee,
            body=frame.body,
        )
        self.counts["taken"] += 1
        self._log.accepted(session, frame.number, cast)
        station.out.append(Broadcast(cast))
        self.sends += len(self._peers)
        self._own.append(OwnMessage(message.id, cast, session, frame.tag))
        self.pump()

    def _audience(self, session: HostSession, frame: LiveData) -> tuple[Kind, int, tuple[str, str] | None]:
        """Return the message's kind and addressee, and a (code, text) refusal or None. Permissions are checked here."""
        station = self.station
        topics = station.topics
        if counted_size(frame.body) > LIVE_BYTES_MAX:
            return Kind.BROADCAST, 0, ("too-large", f"a live message has at most {LIVE_BYTES_MAX} bytes")
        if frame.to is None:
            return Kind.BROADCAST, 0, self._forbidden(session, None)
        if frame.is_topic:
            number = topics.number(frame.to, station.numbers)
            if topics.exists(number) and topics.may_send(number, session.host_id.number):
                return Kind.TOPIC, number, None
            if (setting := topics.denied_by(number, session.host_id.number, is_sending=True)) is not None:
                self._quotas.report(session.host_id.number, "refused", setting)
            reason = f"no topic {frame.to!r}, or no right to send (settings/topic-default, or the topic's own list)"
            return Kind.TOPIC, number, ("no-right", reason)
        number = station.numbers.get(frame.to, 0)
        unknown = None if station.is_member(number) else ("unknown", not_a_member(frame.to))
        return Kind.MAIL, number, self._forbidden(session, number) or unknown

    def _forbidden(self, session: HostSession, addressee: int | None) -> tuple[str, str] | None:
        refusal = self._quotas.forbidden(session.host_id.number, addressee)
        if refusal is not None:
            self._quotas.report(session.host_id.number, "refused", refusal.setting)
        return None if refusal is None else ("no-right", refusal.reason)

    def _charge(self, host: int, size: int) -> tuple[str, str] | None:
        """Count a message against the sender's rates, or return its refusal: a live message cannot wait."""
        if self._quotas.is_held(host):
            self._quotas.report(host, "refused", HOLD)
            return "rate", HELD
        if (setting := self._quotas.exceeded_rate(host)) is not None:
            self._quotas.report(host, "refused", setting)
            return "rate", f"this host sends too much (settings/{setting})"
        self._quotas.charge(host, size)
        return None

    # ---- from another station ----

    def receive(self, slot: int, cast: LiveCast) -> None:
        """Handle a live message from its origin `slot`."""
        fault = self._fault(cast)
        if fault is not None:
            self.station.out.append(Reject(slot, "live-cast", fault))
            return
        if self.skew.refusal() is not None:
            self.counts["refused"] += 1
            return
        if cast.delta != (delta := self.station.settings.live_delta):  # normal only while the setting changes
            self.station.notice(
                "warning", "live-delta-differs", slot=slot, theirs_ms=cast.delta // MS, ours_ms=delta // MS
            )
        blocker = self._floors.blocker(cast)
        if blocker is None:
            self._pass_to_core((cast.stamp, slot), cast)
        elif (why := self.core.refusal(_carried((cast.stamp, slot), cast), self.station.wall)) in DROP_AT_ONCE:
            self.counts[why.value] += 1
            self._log.dropped(why.value, slot)
        elif not self._floors.hold((cast.stamp, slot), cast, blocker):
            self.counts["full"] += 1

    def _fault(self, cast: LiveCast) -> str | None:
        """Return a description of an invalid message, or None if it is valid."""
        if cast.kind not in KINDS or not 0 <= cast.deadline <= cast.delta or counted_size(cast.body) > LIVE_BYTES_MAX:
            return f"kind {cast.kind}, deadline {cast.deadline}, delta {cast.delta}, {len(cast.body)} bytes"
        return None

    def _pass_to_core(self, message_id: Id, cast: LiveCast) -> None:
        """Pass a message whose floor has been delivered to the delta-causal core."""
        self._perform(self.core.receive(message_id[1], _carried(message_id, cast), self.station.wall))

    def give_up(self, stamp: int) -> None:
        """Stop waiting for the messages up to `stamp`. Those that wait are delivered; later arrivals are dropped."""
        self._perform(self.core.settle(Past((), stamp), self.station.wall))

    def _perform(self, effects: Iterable[LiveEffect]) -> None:
        """Carry out the effects of the delta-causal core."""
        for effect in effects:
            if isinstance(effect, Reject):
                self.station.out.append(effect)
            elif not isinstance(effect, Arrived):
                self.counts[effect.why.value] += 1
                self._log.dropped(effect.why.value, effect.src)
            elif isinstance(effect.message, _Carried):
                self._deliver(effect.message.id, effect.message.cast)

    # ---- to hosts ----

    def pump(self) -> None:
        """Release the messages whose floor has been delivered. They follow the frames of all delivered entries."""
        while self._own and self._floors.blocker(self._own[0].cast) is None:
            own = self._own.popleft()
            self._own.report_drop(own, self._deliver(own.id, own.cast))
        if self._floors:
            for message_id, cast in self._floors.freed():
                self._pass_to_core(message_id, cast)

    def _deliver(self, message_id: Id, cast: LiveCast) -> str:
        """Send a message to the local recipients that have been sent all their pending entries. The others miss it.

        Return the cause if the whole message is dropped, or an empty string.
        """
        station = self.station
        at = self.core.read(station.wall)
        left = cast.stamp + cast.deadline - at
        if left < 0:
            self.counts["expired"] += 1
            return "expired"
        # Suppose that this message has expired at a station with a fast clock, whose host then sends a successor. The
        # successor does not name it, and is delivered here at once. By this station's clock the message has not
        # expired, so without this check it would follow its successor.
        if cast.stamp + cast.delta < self.core.newest:
            self.counts["overtaken"] += 1
            return "overtaken"
        self._emit_entries()
        groups: dict[int, list[Channel]] = {}
        for channel in self._channels(cast):
            end = self._downlink.places.end_of(channel)
            if end is not None:
                groups.setdefault(end, []).append(channel)
            else:
                self.counts["unready"] += 1
        if not groups:
            return ""
        topic = station.topic_name(cast.addressee) if cast.kind is Kind.TOPIC else ""
        frame = partial(
            LiveMsg,
            id=message_id,
            sender=station.name_of(cast.host),
            incarnation32=cast.incarnation32,
            kind=cast.kind,
            topic=topic,
            left=left,
            at=at,
            body=cast.body,
        )
        hosts = 0
        for last, channels in groups.items():
            hosts += len(channels)
            plain, with_token = self._downlink.by_token(channels)
            if plain:
                self._emit(SendLive(plain, frame(last=last)))
            if with_token:
                past = station.vector() if last < station.table.last_position else ()
                self._emit(SendLive(with_token, frame(last=last, past=past, clock=station.hlc)))
        self.counts["given"] += hosts
        self.sends += hosts
        self._log.delivered(message_id, at, hosts)
        return ""

    def _emit_entries(self) -> None:
        """Emit the shared frames of the entries delivered so far, which precede the next live message."""
        self.before_entries()
        out = self.station.out
        first = len(out)
        self._collect_revoked()
        self._downlink.flush(early=True)
        if len(out) > first:
            self._early += [effect for effect in out[first:] if isinstance(effect, Deliver)]

    def _emit(self, effect: SendLive) -> None:
        self.station.out.append(effect)
        self._early.append(effect)

    def _channels(self, cast: LiveCast) -> list[Channel]:
        """Return the channels of the audience, without the sender."""
        station = self.station
        if cast.kind is Kind.MAIL:
            wanted: Iterable[Channel] = self._downlink.channels_of(cast.addressee)
        else:
            on_topic = cast.kind is Kind.TOPIC
            wanted = self._subscriptions.recipients(cast.addressee) if on_topic else station.channels
        excluded = self._downlink.channels_of(cast.host)
        return [channel for channel in wanted if channel not in excluded]

    def flush(self) -> None:
        """Emit the tick's remaining MSG frames, and withdraw early frames that have become invalid.

        An early frame is withdrawn if its session has ended, because its entries may be dropped in this tick, or if its
        host has lost a permission; that host then attaches again.
        """
        self._log.flush(self.counts)
        self._collect_revoked()
        self._downlink.flush()
        if not self._early:
            return
        early, self._early = self._early, []
        for effect in early:
            effect.channels = [channel for channel in effect.channels if self._is_served(channel)]
        self._revoked.clear()
        if any(not effect.channels for effect in early):
            out = self.station.out
            self.station.out = [other for other in out if not isinstance(other, Deliver | SendLive) or other.channels]

    def _is_served(self, channel: Channel) -> bool:
        """Return whether the channel's session is still open and has lost no permission in this tick."""
        return channel in self.station.channels and channel not in self._revoked

    def _collect_revoked(self) -> None:
        if self._early:
            self._revoked |= self._subscriptions.revoked_channels

    # ---- ordering against log entries ----

    def tag_own_entry(self, row: Row) -> None:
        """Tag a new entry of this station with all live messages known here."""
        if self._has_started:
            self._tags.keep(row.id, self.core.tail(self.station.wall))

    def deliver_predecessors(self, row: Row) -> None:
        """Deliver the live messages that precede `row`, which is about to be delivered. Later arrivals are dropped."""
        if not self._has_started:
            return
        if self._own or self._floors:
            self.pump()
        past = self._tags.of(row)
        # Suppose that a host at another station receives the live message x and answers with the durable `row`, while x
        # is delayed on its way here. The answer must not wait. Unless its tag is settled now, hosts here get x after
        # it.
        if past != NOTHING and row.slot != self.station.own:
            self._perform(self.core.settle(past, self.station.wall))
            # A host of this station may have failed over, and sent `row` while its live message still waits here.
            self._overtake(past.horizon)

    def placed(self) -> None:
        """Release the messages that waited for the entry that has just been delivered."""
        if self._own or self._floors:
            self.pump()

    def learn(self, batch: DataBatch) -> None:
        """Store the tags of a batch of entries from another station."""
        if batch.live:
            self._tags.learn(batch)
            self._hold_if_clock_is_wrong(max(newest_of(past) for _, past in batch.live))

    def _hold_if_clock_is_wrong(self, stamp: int) -> None:
        """Keep another station's tag from expiring early, or from being cut, by this station's wrong clock."""
        if self.skew.refusal() is not None:
            self._held.hold(stamp)

    def tagged(self, effects: Sequence[Effect]) -> list[Effect]:
        """Return `effects` with the tags added to each batch of entries."""
        return [self._tagged(effect) for effect in effects]

    def _tagged(self, effect: Effect) -> Effect:
        if isinstance(effect, Broadcast | SendPeer) and isinstance(effect.frame, DataBatch):
            live = self._tags.of_batch(effect.frame)
            if live:
                effect.frame = replace(effect.frame, live=live)
        return effect

    # ---- handoff ----

    def extensions(self) -> dict[str, bytes]:
        """Return the STATE extension with the live messages that a host of this station may have received."""
        # Suppose that a host receives the live message x here, moves, and answers with a durable message. If x has not
        # reached its new station, only this extension puts x into the answer's tag. Without it, a third station could
        # deliver x after the answer.
        past = self._held.applied_to(self.core.tail(self.station.wall))
        return {} if past == NOTHING else {EXTENSION: pack(past)}

    def inherit(self, extensions: Mapping[str, bytes]) -> None:
        """Add the live past in a STATE to this station's past.

        Raises:
            ValueError: The live extension is malformed.
        """
        past = unpack(extensions[EXTENSION]) if EXTENSION in extensions else NOTHING
        if past != NOTHING:
            self._perform(self.core.inherit(past, self.station.wall))
            self._overtake(newest_of(past))
            self._hold_if_clock_is_wrong(newest_of(past))

    def _overtake(self, stamp: int) -> None:
        """Drop the waiting local messages up to `stamp`, whose successors hosts here may get first."""
        if dropped := self._own.overtake(stamp):
            self.counts["overtaken"] += dropped

    # ---- time ----

    def run_timers(self) -> None:
        """Drop expired messages, and deliver those whose wait is over."""
        self._perform(self.core.expire(self.station.wall))
        self.pump()
        if behind := self._floors.forget(self.core.clock) + self._own.expire(self.core.clock):
            self.counts["behind"] += behind

    def next_deadline(self) -> int | None:
        """Return the monotonic time at which `run_timers` must run, or None."""
        if not self.station.wall:
            return None  # no tick yet
        own = self._own[0].expires_at if self._own else None
        due = earliest(own, self._floors.next_deadline(), self.core.next_deadline())
        return None if due is None else self.station.now + max(0, due - self.core.clock)


def check_extensions(extensions: Mapping[str, bytes]) -> None:
    """Raise ValueError if the live extension of a STATE is malformed."""
    if EXTENSION in extensions:
        unpack(extensions[EXTENSION])


def _carried(message_id: Id, cast: LiveCast) -> _Carried:
    stamp, slot = message_id
    return _Carried(slot, stamp, cast.delta, None, Lists(cast.past), b"", cast)


def _settings(settings: Settings) -> LiveSettings:
    return LiveSettings(delta=settings.live_delta, skew=settings.live_skew, entries_max=settings.live_entries)
