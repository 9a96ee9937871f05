"""The protocol of one mobile host, without input or output.

The host numbers its attempts to attach; that number is the *epoch*. An attempt is a new connection and a HELLO. A
*session* begins with the WELCOME for the current epoch, and ends when the connection breaks, falls silent, or
loses a frame. Nothing is repaired within a session. The next HELLO names the last session and the *cursor*, the
position up to which the application has acknowledged, and the station replays the rest. In the other direction, WELCOME
names the host's highest stored sequence number, and the host resends everything above it.

Every fact that a frame reports is durable before the frame leaves: `flush` returns one `Save` ahead of all other
effects. `attachment.py` shows the phases.

When a station is permanently lost, its knowledge of its hosts is lost too. The next station sends ASK, and the host
answers with SEEN from its own durable state. WELCOME then reports which of its messages were lost.

The core reports these events:

    attached, session-ended, attempt-failed, paused, state-lost, ended
    bad-frame            an invalid frame ended the session (not repeated for the same reason)
    station-too-old      a station below host link 1.7 was declined (not repeated for the same station)
    replaced             another process has attached with this identity
    took-over            this new state replaces an older one of the same host
    stations             the list of stations has changed
    live-refused         a station refused or dropped a live message
    deadline-capped      a live message's deadline exceeds the group's live-delta (reported once)
    idle-ping-shortened  a NAT seems to drop idle connections

docs/internals/host-link.md specifies the protocol. It extends the mobile host of Ohori et al. (causal broadcast and
handoff), which keeps no state.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Any

from roamcast.middleware.mobile_host.attachment import Attachment, Phase
from roamcast.middleware.mobile_host.effect_buffer import EffectBuffer
from roamcast.middleware.mobile_host.effects import AgentEffect, ConnectionEvent, Delivery, Ended, Receipt
from roamcast.middleware.mobile_host.errors import AgentEnded
from roamcast.middleware.mobile_host.fast_reconnect import FastReconnect
from roamcast.middleware.mobile_host.identity import Identity
from roamcast.middleware.mobile_host.lifetimes import NO_INSTANT, Instant, Lifetime
from roamcast.middleware.mobile_host.liveness import NEVER
from roamcast.middleware.mobile_host.optional_facts import Excluded
from roamcast.middleware.mobile_host.parking import Parking
from roamcast.middleware.mobile_host.redelivery import Redelivery
from roamcast.middleware.mobile_host.session import Session, SessionFrame
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.mobile_host.state import AgentImage, Station
from roamcast.middleware.model.fragments import Fragment
from roamcast.middleware.model.host_frames import (
    JOINED_AT,
    PROTOCOL_VERSION,
    Ask,
    Detach,
    DownFrame,
    Left,
    LinkOptions,
    LiveMsg,
    Move,
    Msg,
    NoSession,
    Pong,
    Refused,
    Replaced,
    Reset,
    Stale,
    Uack,
    Wait,
    Welcome,
)
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND

TAKEN = "this host has attached with another state, which this one would replace"
FINAL_CODES = ("version", "name", "gone", "revoked")
"""Codes of REFUSED after which no attempt can succeed."""
_OPEN = Phase.OPEN  # reading a member of an enum is slow
_CONNECTED = (Phase.OPEN, Phase.ATTACHING)


class AgentCore:
    """The protocol of one host. The driver runs ticks: `begin`, any inputs and calls, `expire`, `flush`.

    The driver also reassembles fragments.

    Args:
        name: the host's name.
        stations: the stations of its credential. A list in `image` takes precedence.
        enrolled_at: the slot of the station that enrolled the host.
        image: the durable state at the start. The core does not change it.
        settings: limits and timers.
        rng: the source of incarnations, the order of stations, and pauses.
        ephemeral: whether stations may remove the host 60 s after its connection ends.
        boot: the boot of the operating system, for a driver that uses `redelivery` and the session's `outcomes`.
        key: the host's public key. With it, a permanent end of the membership is saved, and settles the receipts.
        opened: the device's clocks at the start, against which the lifetimes in `image` continue.
        login: the pass of its credential, if that has one.
    """

    def __init__(
        self,
        *,
        name: str,
        stations: Sequence[Station],
        enrolled_at: int,
        image: AgentImage,
        settings: AgentSettings,
        rng: random.Random,
        ephemeral: bool = False,
        boot: str = "",
        key: str = "",
        opened: Instant = NO_INSTANT,
        login: bytes = b"",
    ) -> None:
        self._key = key
        self._settings = settings
        self._answers_later_runs = bool(boot)
        """Whether the driver looks up the receipts of earlier runs, so that outcomes must be saved promptly."""
        self._now = 0
        self._end: Ended | None = None
        self._leaving = False
        self._slept_in_epoch = 0
        """The epoch of the last attempt during which the process was frozen."""
        self._opened = opened
        self.unsaved = False
        """Set by the driver from a failed Save until it has rewritten the state."""
        self._bad_frame = ""
        """The reason of the last invalid frame that ended a session."""
        self._at_bad_frame = False
        """Whether no valid frame has arrived since then. Each new session may fail at the same frame."""
        self._effects = EffectBuffer(image)
        self.parking = Parking(image, self._effects)
        self._session = Session(name, image, settings, self._effects, opened)
        self.keys = self._session.keys
        self.redelivery = Redelivery(image, settings, self._session, self._effects, boot)
        self._attachment = Attachment(name, stations, image, settings, self._effects, self._session, rng, ephemeral)
        self._attachment.login = login
        self._fast_reconnect = FastReconnect(self._attachment, self._session)
        self._identity = Identity(enrolled_at, self._effects, self._session, self._attachment, rng)
        if image.incarnation == 0:
            self._identity.new_incarnation(lost=False)
        if image.excluded is not None and image.excluded.key == key:
            self._set_end(image.excluded.code, image.excluded.text)
            self._session.outcomes.set_exclusion(f"{image.excluded.code}: {image.excluded.text}")

    # ---- the tick ----

    def begin(self, now: int) -> None:
        """Open a tick at `now`, in monotonic microseconds. After a long freeze, test the link with a PING."""
        session = self._session
        before = self._now
        self._now = session.now = now
        if now - before <= self._settings.freeze:
            return
        due = self._attachment.next_deadline() if self._attachment.phase is Phase.ATTACHING else None
        if due is not None and now - max(before, due) > self._settings.freeze:
            self._slept_in_epoch = self._attachment.epoch
        if session.is_open and now - max(before, session.liveness.next_deadline()) > self._settings.freeze:
            session.liveness.restart(now)
            session.ping(self._settings.suspect_timeout)

    def expire(self) -> None:
        """Run the timers that are due."""
        self._session.expire_unsent()
        if self._attachment.phase is _OPEN:
            reason = self._session.run_timers()
            if reason is not None:
                self._connection_over(reason)
        else:
            self._attachment.run_timers()
        self._fast_reconnect.run_timers()

    def next_deadline(self) -> int | None:
        """Return when to call `expire` next, in monotonic microseconds; None if no timer is running."""
        if self._attachment.phase is _OPEN:
            return min(self._session.liveness.next_deadline(), self._fast_reconnect.next_deadline())
        deadline, expiry = self._attachment.next_deadline(), self._session.outbox.next_expiry
        if deadline is None:
            return None
        return min(deadline, NEVER if expiry is None else expiry, self._fast_reconnect.next_deadline())

    def next_wakeup(self) -> int | None:
        """Return `next_deadline`, or an earlier time at which `status` changes without any input."""
        deadline = self.next_deadline()
        if deadline is None or self._attachment.phase is not _OPEN:
            return deadline
        return min(deadline, self._session.liveness.next_status_change(self._now))

    def flush(self) -> list[AgentEffect]:
        """Close the tick and return its effects in order. At most one is a Save, and it comes first."""
        self._session.flush()
        self._session.liveness.set_token(self._session.inbox.resume.is_valid, self._now)
        self._attachment.input_is_outdated = False
        return self._effects.flush(self._attachment.epoch)

    # ---- commands ----

    def start(self) -> None:
        """Attach, unless that is under way."""
        if self._attachment.phase is Phase.OFF:
            self._attachment.start_round(self._attachment.last)

    def resume(self) -> None:
        """Attach again after `suspend` or `detach`."""
        self.start()

    def suspend(self) -> None:
        """Close the connection and stop all timers, until `resume`."""
        if self._attachment.phase not in (Phase.OFF, Phase.ENDED):
            self._stop(Phase.OFF, "suspended")

    def network_changed(self) -> None:
        """Reconnect now, because the device has changed network."""
        self._session.liveness.idle_ping.reset()
        self._session.liveness.patience.reset()
        if self._attachment.phase not in (Phase.OFF, Phase.ENDED):
            self._close("network changed")
            self._attachment.abandon_handshakes()
            self._attachment.roaming.forget_failures()
            self._attachment.start_round(self._attachment.last)

    def renew(self, login: bytes) -> None:
        """Use a new pass. An open session continues with it, and a host without one attaches at once."""
        self._attachment.login = login
        self._attachment.lapse = None
        if self._attachment.phase is Phase.OPEN:
            self._session.ping(login=login)
        else:
            self.network_changed()

    def reconnect_if_dead(self) -> None:
        """Test the link, and replace it within seconds if it is dead, because a drain has begun.

        See `fast_reconnect.py`.
        """
        if self._attachment.phase not in (Phase.OFF, Phase.ENDED):
            self._fast_reconnect.begin()

    def move(self, station: int | str) -> None:
        """Attach at the station with this slot or id, trying it first. Raises LocalProtocolError if it is unknown."""
        attachment = self._attachment
        slot = attachment.preferred = attachment.roaming.select(station)
        already_there = attachment.station == slot and attachment.phase in (Phase.OPEN, Phase.ATTACHING)
        if attachment.phase is not Phase.ENDED and not already_there:
            self._close("moved")
            attachment.start_round(slot, attachment.last)

    def detach(self) -> None:
        """Send pending acknowledgements and DETACH, then stop until `resume`."""
        if self._attachment.phase is not Phase.OPEN:
            self.suspend()
            return
        self._session.send_queued()
        if self._session.inbox.unreported or self._session.inbox.resume.is_unreported:
            self._session.send_ack()
        self._effects.send(Detach(self._attachment.epoch))
        self._stop(Phase.OFF, "detached", polite=True)

    def leave(self) -> None:
        """Ask to end the membership, and stop accepting messages. LEAVE is repeated in every session until answered."""
        self._leaving = True
        if self._attachment.phase is Phase.OPEN:
            self._session.send_leave()

    def rejoin(self) -> None:
        """After being replaced, continue as a new incarnation. Raises AgentEnded after any other end."""
        if self._end is None or self._end.code != "replaced":
            self._check_member()
            return
        self._end = self._attachment.problem = None
        self._session.outcomes.set_exclusion("")
        self._identity.restart("the application rejoins")

    def expect_messages(self, duration: int) -> None:
        """Test the link as often as under steady traffic, for `duration` microseconds."""
        self._session.liveness.expect_messages(self._now, duration)

    def probe(self) -> None:
        """Send a PING to find the end of the backlog (`backlog.py`), unless one is outstanding or it is too early."""
        session = self._session
        is_held_back = session.liveness.awaits_pong or session.is_handling_first_messages
        if self._attachment.phase is Phase.OPEN and not is_held_back:
            session.ping()

    # ---- the application ----

    def submit(
        self, body: bytes, to: str | None = None, kind: Kind = Kind.BROADCAST, lifetime: Lifetime | None = None
    ) -> int:
        """Queue a durable message and return its sequence number. All kinds share one order.

        Args:
            body: the payload. An empty body with RETAINED clears the topic's retained message.
            to: the recipient for MAIL, the topic for TOPIC, RETAINED, SUB and UNSUB, and None for BROADCAST.
            kind: one of those kinds.
            lifetime: the time after which the message is not delivered; not for SUB and UNSUB.

        Raises:
            OutboxFull, MessageTooLarge, BadAddressee, TypeError, AgentEnded: nothing has changed.
        """
        return self.submit_many((body,), to, kind, lifetime)[0]

    def submit_many(
        self,
        bodies: Sequence[bytes],
        to: str | None = None,
        kind: Kind = Kind.BROADCAST,
        lifetime: Lifetime | None = None,
    ) -> range:
        """Queue all messages or none, like `submit`, and return their sequence numbers."""
        self._check_member()
        return self._session.submit(bodies, to, int(kind), lifetime)

    def send_live(
        self,
        body: bytes,
        deadline: float,
        to: str | None = None,
        kind: Kind = Kind.BROADCAST,
        room: bool = True,
        since: int | None = None,
    ) -> Receipt:
        """Send a live message now, or drop it. It follows everything sent and delivered before, and is never repeated.

        Args:
            body: the payload.
            deadline: microseconds within which it must be delivered.
            to: as in `submit`.
            kind: BROADCAST, MAIL or TOPIC.
            room: False if the driver cannot take another live frame.
            since: the time of the application's call, if that was before this tick.

        Returns:
            A receipt with a negative number that is unique in this process: `sent`, or `dropped` with the reason
            `not-attached` or `congested`. A `dropped` receipt may follow `sent`.

        Raises:
            ValueError: the kind or the deadline is invalid.
            MessageTooLarge, BadAddressee, TypeError, AgentEnded: as in `submit`.
        """
        self._check_member()
        return self._session.send_live(body, to, kind, deadline, room, self._now if since is None else since)

    def drop_live(self, number: int, reason: str) -> Receipt:
        """Count a live message that the driver could not send, and return its receipt. This needs no tick."""
        return self._session.drop_live(number, reason)

    def withdraw(self, first: int) -> None:
        """Undo the messages from number `first` on, whose Save failed.

        The driver discards that tick's frames and ends the session.
        """
        self._session.outbox.withdraw(first)
        self.keys.withdraw(first)

    def list_subscriptions(self) -> int:
        """Ask a station for the host's subscriptions. Return the number for `session.listing`. Raises AgentEnded."""
        self._check_member()
        return self._session.listing.ask(self._session.outbox.highest)

    def save_lazy_facts(self) -> None:
        """Save in this tick what could wait for the next fact, such as the confirmation of messages."""
        self._effects.save_lazy_facts()

    def _check_member(self) -> None:
        if self._end is not None:
            remedy = "; call rejoin() to continue in its place" if self._end.code == "replaced" else ""
            raise AgentEnded(self._end.text + remedy)
        if self._leaving:
            raise AgentEnded("the host is leaving")

    def take(self, limit: int = 1) -> Delivery | None:
        """Deliver the next event, a `Run` of up to `limit` events, or None. After the end, every call returns Ended."""
        # Suppose that UNSUBSCRIBED raises the token's `past`, and that Save fails. The notice stays queued when the
        # session ends. If the application got it now and then crashed, the next run could resume at a station that has
        # not yet delivered what preceded the notice.
        if self.unsaved and self._session.inbox.resume.is_valid:
            return self._end
        return self._session.inbox.take(self._now, limit) or self._end

    def ack(self, token: int) -> None:
        """Acknowledge all deliveries up to `token`; the next `flush` saves that. Raises LocalProtocolError."""
        self._session.ack(token)

    @property
    def session(self) -> Session:
        """The current or last session, for inspection only."""
        return self._session

    @property
    def station_clock(self) -> int:
        """The station's wall clock in this tick, as the agent estimates it; 0 until a station has reported it.

        After the end of the membership no station will, so the device's wall clock stands in.
        """
        wall = self._session.inbox.clock.at(self._now)
        return wall if wall or self._end is None else self._opened.wall + self._now - self._opened.now

    @property
    def phase(self) -> Phase:
        """The phase of the attachment, whose value is the `state` in `status`."""
        return self._attachment.phase

    @property
    def connecting(self) -> bool:
        """Whether a handshake or an attempt to attach is under way."""
        return self._attachment.connecting

    @property
    def is_revoked(self) -> bool:
        """Whether a station has ended this agent because its host is revoked."""
        return self._end is not None and self._end.code == "revoked"

    @property
    def login(self) -> bytes:
        """The newest pass; empty if there is none."""
        return self._attachment.login

    @property
    def is_lapsed(self) -> bool:
        """Whether a station has refused that pass since the last session."""
        return self._attachment.lapse is not None

    @property
    def lapse(self) -> str | None:
        """That station's reason."""
        return self._attachment.lapse

    def status(self) -> dict[str, Any]:
        """Return the status as plain values, with stations named by id. `Agent.status` documents the keys."""
        session = self._session
        attachment = self._attachment
        wait = session.liveness.waiting if self._now < session.liveness.wait_until else None
        name = attachment.roaming.name_of
        round_trip = session.liveness.delay.round_trip if session.is_open else None
        return {
            "state": attachment.phase.value,
            "station": name(attachment.station) if attachment.phase in (Phase.OPEN, Phase.ATTACHING) else None,
            "stations": [known for known, *_ in attachment.roaming.stations],
            "waiting": {"reason": wait.reason, "station": name(wait.station), "since": wait.since} if wait else None,
            "problem": attachment.problem or (self._bad_frame if self._at_bad_frame else session.problem),
            "lapsed": self.is_lapsed,
            "outbox": len(session.outbox),
            "in_hand": session.inbox.buffered + self.parking.undelivered,
            "parked": len(self.parking),
            "unacknowledged": session.inbox.unacknowledged,
            "live": session.live_counts,
            "round_trip": None if round_trip is None else round_trip / SECOND,
            "ping_idle": session.liveness.idle_ping.interval / SECOND,
            "epoch": attachment.epoch,
            "incarnation": f"{session.incarnation & 0xFFFFFFFF:08x}",
        }

    # ---- the link ----

    def connection_changed(self, event: ConnectionEvent) -> None:
        """Process the driver's report on a handshake. A connection is reported as established before its frames."""
        if (better := self._attachment.connection_changed(event)) is not None:
            is_dead = self._session.is_open and self._attachment.is_overtaken_by(better)
            if is_dead:
                self._record_loss()
            self._close("no answer" if is_dead else "moved")
            self._attachment.attempt(better)
            if is_dead:
                self._fast_reconnect.spare_epoch = self._attachment.epoch

    def link_lost(self, reason: str) -> None:
        """Handle the loss of the current connection, or the failure to establish it."""
        if self._attachment.input_is_outdated:
            return
        if self._attachment.phase is Phase.OPEN:
            self._connection_over(reason)
        elif self._attachment.phase is Phase.ATTACHING:
            self._attachment.failed(reason)

    def receive(self, frame: DownFrame) -> None:
        """Process a frame from the current connection. Before WELCOME, only answers to HELLO have an effect."""
        attachment = self._attachment
        if attachment.input_is_outdated or attachment.phase not in _CONNECTED:
            return
        if attachment.phase is Phase.ATTACHING:
            attachment.frame_received()
        match frame:
            case Msg() | LiveMsg() | Uack():  # the frequent frames come first
                self._receive_in_session(frame)
            # A connection can carry several HELLOs, so an answer may belong to an earlier attempt. Such a WELCOME would
            # open a session that the newer HELLO ends, and such a RESET or STALE says nothing about the current
            # attempt.
            case Welcome():
                if attachment.phase is Phase.ATTACHING and frame.epoch == attachment.epoch:
                    self._welcomed(frame)
            case Stale(highest):
                if attachment.phase is Phase.ATTACHING and highest >= attachment.epoch:
                    attachment.stale_epoch(highest)
            case Reset(epoch, last_number):
                if epoch == attachment.epoch:
                    self._lose_state("unknown to the stations", last_number)
            case Replaced(epoch):
                self._replaced(epoch)
            case Refused(code, text):
                self._refused(code, text)
            case LinkOptions():
                # This frame precedes WELCOME, so `_receive_in_session` would ignore it.
                self._session.options = frame
            case Fragment() if attachment.phase is Phase.ATTACHING:
                # A large answer is arriving. On a slow link, the attempt could time out before its last fragment.
                attachment.restart_timeout()
            case NoSession():
                # The connection still works. If it counted as lost while idle, the agent would shorten its ping
                # interval as it does behind a NAT.
                self._session.liveness.received_at = self._now
                self.link_lost("no session")
            case Left():
                if self._leaving:
                    self._exclude("left", "the host has left")
            case Wait():
                attachment.problem = None  # an earlier attempt's failure is not what the host waits for
                self._session.liveness.wait(frame, self._now)
            case Ask(epoch):
                if epoch == attachment.epoch:
                    self._answer_ask(epoch)
            case Move(stations):
                self._redirected(stations)
            case _:
                self._receive_in_session(frame)

    def _receive_in_session(self, frame: SessionFrame) -> None:
        # Suppose that the previous session received nothing, that the next WELCOME is lost, and that its session's
        # first MSG arrives. That frame's positions would move the cursor of the previous session, and the next HELLO
        # would report a position that the host has never reached there.
        if self._attachment.phase is not _OPEN:
            return
        reason = self._session.receive(frame)
        if reason is not None:
            self._session_over(reason)
        elif isinstance(frame, (Msg, Pong)):  # the stream has advanced past any invalid frame
            self._at_bad_frame = False
            if self.redelivery.doubt:
                self.redelivery.received_in_doubt(frame)
        elif isinstance(frame, LiveMsg) and self._session.liveness.has_token:
            self._session.liveness.record_traffic(self._now)

    def _welcomed(self, frame: Welcome) -> None:
        attachment = self._attachment
        joined = frame.at == JOINED_AT and self._session.inbox.last_epoch == 0  # there was an older incarnation
        if frame.version[0] != PROTOCOL_VERSION[0]:
            self._finish("version", f"the station speaks version {frame.version[0]}.{frame.version[1]}")
        elif not frame.lifetimes:  # a station of 0.6.0 names a lower version in WELCOME, so only this shows 1.7
            attachment.decline_old_station(frame.stations)
        elif joined and not (self._settings.may_take_over or self._identity.renewed):
            self._finish("taken", TAKEN)
        elif self._slept_in_epoch == attachment.epoch:
            # A WELCOME arrives, and the device sleeps for an hour before the agent reads it. The reading of the
            # station's clock in it is then an hour old, and a message with a lifetime of a minute would still be
            # delivered.
            attachment.failed("frozen while attaching")
        elif self._session.outbox.is_rolled_back(frame.last_number):
            # The state is a backup from before message 7 was sent. If the host continued, its next message would be a
            # second number 7, which the station would confirm and discard as a duplicate.
            self._lose_state("the agent's state was rolled back", frame.last_number)
        else:
            attachment.welcomed(frame.stations)
            self._session.open(frame, attachment.station, self._leaving, lost=joined and not self._identity.renewed)
            if joined and self._key and not self._identity.renewed:
                self._effects.report("took-over")
            self._identity.renewed = False
            self.redelivery.session_opened(frame, attachment.station, joined)
            self._effects.report("attached", station=attachment.station, epoch=attachment.epoch, gap=frame.gap)
            attachment.update_stations(frame.stations)

    def _answer_ask(self, epoch: int) -> None:
        """Answer ASK. An attempt then waits as after a WAIT, because the station is working on it."""
        if self._attachment.phase is Phase.ATTACHING:
            wait = Wait("a station is lost; another one is recovering this host's messages", 0, 0)
            self._session.liveness.wait(wait, self._now)
        self._session.send_seen(epoch)

    def _redirected(self, stations: tuple[Station, ...]) -> None:
        """Handle MOVE: end the session or attempt normally, and attach elsewhere. Nothing queued is lost."""
        session = self._session
        was_open = session.is_open
        age = self._now - session.opened_at if was_open else 0
        self._close("sent to another station")
        self._attachment.update_stations(stations)
        self._attachment.redirected(was_open, age)

    # ---- endings ----

    def _close(self, reason: str) -> None:
        if self._session.is_open:
            self._session.close()
            self.redelivery.session_closed()
            # A UACK is saved only with the next fact. If the agent closed without one, the next run would report the
            # stored message as pending until it had attached.
            if self._answers_later_runs:
                self._effects.save_lazy_facts()
            self._effects.report("session-ended", station=self._attachment.station, reason=reason)

    def _stop(self, phase: Phase, reason: str, polite: bool = False) -> None:
        self._close(reason)
        self._fast_reconnect.stop()
        self._attachment.phase = phase
        self._attachment.abandon_handshakes()
        self._attachment.disconnect(polite)

    def _record_loss(self) -> None:
        liveness = self._session.liveness
        liveness.idle_ping.connection_lost(self._attachment.station, self._now, liveness.idle_time(self._now))

    def _connection_over(self, reason: str) -> None:
        self._record_loss()
        if self._session.inbox.resume.is_valid and not reason.startswith("bad frame"):
            self._close(reason)
            self._attachment.fail_over(self._now - self._session.opened_at, is_stuck=reason == "no progress")
        else:
            self._session_over(reason)

    def _session_over(self, reason: str) -> None:
        self._close(reason)
        if reason.startswith("bad frame"):
            if reason != self._bad_frame:
                self._effects.report("bad-frame", station=self._attachment.station, reason=reason)
            self._bad_frame = reason
            self._at_bad_frame = True
        self._attachment.after_session(self._now - self._session.opened_at)

    def _replaced(self, epoch: int) -> None:
        if epoch == 0:
            self._exclude("replaced", "a newer incarnation of this host has joined")
        elif epoch == self._attachment.epoch:
            self._close("replaced")
            self._effects.report("replaced", station=self._attachment.station)
            self._attachment.back_off_after_replacement()

    def _refused(self, code: str, text: str) -> None:
        if code == "gone" and self._leaving:
            self._exclude("left", "the host has left")
        # "revoked" is saved as permanent only in a session. Before WELCOME it may come from a station that has not
        # learnt of the host yet, and a later run must then be free to try again.
        elif code == "gone" or (code == "revoked" and self._session.is_open):
            self._exclude(code, text)
        elif code == "lapsed" and self._attachment.phase is Phase.ATTACHING:
            # Another station may accept the pass: this one may not know its signer yet, or its clock may be fast.
            self._attachment.lapse = text
            self._attachment.failed(f"refused: {code}: {text}")
        elif code in FINAL_CODES:
            self._finish(code, text)
        else:
            self._close(f"refused: {code}")
            self._attachment.problem = f"refused: {code}: {text}"
            self._attachment.pause(self._attachment.problem)

    def _lose_state(self, reason: str, last_number: int) -> None:
        self._close(reason)
        self._identity.restart(reason, last_number)

    def _finish(self, code: str, text: str) -> None:
        self._stop(Phase.ENDED, code)
        self._set_end(code, text)

    def _exclude(self, code: str, text: str) -> None:
        """Finish for good: no later run of this incarnation can attach either."""
        self._finish(code, text)
        if self._key:
            self._effects.save(Excluded("gone" if code == "left" else code, text, self._key))
            self._session.outcomes.set_exclusion(f"{code}: {text}")

    def _set_end(self, code: str, text: str) -> None:
        self._end = Ended(code, text)
        self._attachment.phase = Phase.ENDED
        self._attachment.problem = f"{code}: {text}"
        self._effects.report("ended", code=code, text=text)
