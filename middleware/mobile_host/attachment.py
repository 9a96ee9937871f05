"""Attach to a station: open a connection, send HELLO, time the attempt out, and pause after a failed round.

    OFF --start--> ATTACHING --WELCOME--> OPEN
                    |  ^  ^                 |
       round failed |  |  +--session lost---+
                    v  | pause over
                   PAUSED

`suspend` and `detach` lead from any phase to OFF. A final refusal, or leaving, leads to ENDED.

Each HELLO has a new epoch. An attempt that fails or times out moves on to the next station of the round (`roaming`),
while its handshake may continue (`handshakes`). If no station is quick, HELLO gets more time (`patience`).

A silent station looks like a gap in radio coverage or a connection that a NAT has dropped. A host with a resume token
therefore redials the same station first, but gives it only a short head start over the next one.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from enum import Enum

from roamcast.middleware.mobile_host.effect_buffer import EffectBuffer
from roamcast.middleware.mobile_host.effects import Connect, ConnectionEvent, Disconnect
from roamcast.middleware.mobile_host.handshakes import Handshake, Handshakes
from roamcast.middleware.mobile_host.liveness import NEVER
from roamcast.middleware.mobile_host.roaming import Roaming
from roamcast.middleware.mobile_host.session import Session
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.mobile_host.state import AgentImage, Station, Stations
from roamcast.middleware.model.host_frames import PROTOCOL_VERSION, Hello
from roamcast.middleware.model.settings import MS, SECOND

EPOCH_LEAP_MAX = 1 << 32
"""A STALE answer that exceeds the host's epoch by more than this is invalid."""
TOO_OLD = "station {} is too old for this agent; upgrade the group's stations to Roamcast 0.6.0 or newer"
HEAD_START = 250 * MS
"""A redial gets this time, plus twice the duration of the last handshake, before the next station is dialled too."""


class Phase(Enum):
    """The state of the attachment. The values appear in `status["state"]`."""

    OFF = "off"
    PAUSED = "paused"
    ATTACHING = "attaching"
    OPEN = "open"
    ENDED = "ended"


class Attachment:
    """The current connection and attempt. The core sets `phase` to OFF or ENDED. Times are monotonic microseconds."""

    def __init__(
        self,
        name: str,
        stations: Sequence[Station],
        image: AgentImage,
        settings: AgentSettings,
        effects: EffectBuffer,
        session: Session,
        rng: random.Random,
        ephemeral: bool,
    ) -> None:
        self.phase = Phase.OFF
        self.epoch = image.epoch
        """The number of the latest attempt. It never decreases, even across restarts and incarnations."""
        self.last = image.last
        """The slot of the last session's station."""
        self.station = 0
        """The slot of the current connection's station."""
        self.problem: str | None = None
        """The reason why the host is not attached; None once it is."""
        self.login = b""
        """The pass for HELLO."""
        self.lapse: str | None = None
        """A station's reason for refusing that pass, if one has done so since the last session."""
        self._version_problem: str | None = None
        """Set if this round has met a station that is too old. That says more than the failures of the others."""
        self._declined: list[int] = []
        """The slots of the stations that were reported as too old."""
        self.input_is_outdated = False
        """Set when the connection changes, because the tick's remaining input belongs to the old one."""
        self.roaming = Roaming(stations, image.stations, settings, rng)
        self.preferred: int | None = None
        """The station that the application asked for. Its handshake continues during a session elsewhere."""
        self._handshakes = Handshakes(settings)
        self._current: Handshake | None = None
        self._late_failures: dict[Station, str] = {}
        """Failures that came after their attempt had timed out. They are more informative than the next timeout."""
        self._name = name
        self._settings = settings
        self._effects = effects
        self._session = session
        self._ephemeral = ephemeral
        self._stale_answers = 0
        """The STALE answers to the current attempt."""
        self._attempt_by = NEVER
        """The time at which the current attempt fails, unless the station has sent WAIT."""
        self._timeout_started = 0
        self._resume_at = NEVER
        """The end of the current pause."""
        self.back_off_until = 0
        """The end of the back-off after another process has replaced this one's session."""

    @property
    def now(self) -> int:
        """The time of the current tick, in monotonic microseconds."""
        return self._session.now

    @property
    def connecting(self) -> bool:
        """Whether an attempt or a handshake is under way."""
        return self.phase is Phase.ATTACHING or (self.phase is Phase.PAUSED and bool(self._handshakes.unused))

    @property
    def is_established(self) -> bool:
        """Whether there is a current connection, and its handshake is complete."""
        return self._current is not None and self._current.established

    @property
    def heard_at(self) -> int:
        """The time of the last frame, or of the last HELLO if that is later."""
        return max(self._session.liveness.received_at, self._timeout_started)

    @property
    def newest_dial(self) -> int:
        """The start of the newest unused connection; -NEVER if there is none."""
        return max((handshake.started for handshake in self._handshakes.unused.values()), default=-NEVER)

    def dial_spare(self, station: Station) -> None:
        """Open a connection beside the current one, unless this tick has dialled the station already."""
        assert self._current is not None
        if any(one.station == station and one.started == self.now for one in self._handshakes.unused.values()):
            return
        if self.is_established:  # otherwise each attempt does this
            self._handshakes.expire(self.now)
        spare = self._handshakes.open(station, self.now)
        name, slot, endpoint, key = station
        keep = (self._current.connection, *self._handshakes.unused)
        self._effects.emit(Connect(slot, endpoint, key, spare.connection, keep, name, is_spare=True))

    def is_overtaken_by(self, handshake: Handshake) -> bool:
        """Return whether the current connection has been silent for the whole of this handshake."""
        return handshake.started > self.heard_at

    def connection_changed(self, event: ConnectionEvent) -> Handshake | None:
        """Process the driver's report. Return a connection to `attempt` in place of the current one, if any."""
        current = self._current
        is_current = current is not None and current.connection == event.connection
        handshake = current if is_current else self._handshakes.unused.get(event.connection)
        if handshake is None:
            return None
        if event.state == "established":
            handshake.round_trips = event.round_trips
            return self._established(handshake)
        if event.state == "pending":
            handshake.problem = event.reason
            handshake.is_accepted = event.is_accepted
        elif is_current:
            self.failed(event.reason)
        else:
            del self._handshakes.unused[event.connection]
            if self.phase is not Phase.OPEN:
                self._late_failures[handshake.station] = event.reason
                self.problem = self._version_problem or event.reason
        return None

    def attempt(self, handshake: Handshake) -> None:
        """Make this the current connection, and send HELLO on it."""
        self._current = handshake
        self.station = handshake.slot
        self.phase = Phase.ATTACHING
        self._stale_answers = 0
        self._session.options = None
        self._session.liveness.new_connection()
        self._session.liveness.patience.stations = len(self.roaming.stations)
        if handshake.established:
            self._begin_using(handshake)
        self._emit_connect(handshake)
        self.input_is_outdated = True
        self._hello()

    def frame_received(self) -> None:
        """Record a frame on the current connection, which no later attempt may reuse."""
        if self._current is not None:
            self._handshakes.unused.pop(self._current.connection, None)

    def restart_timeout(self) -> None:
        """Give the station the full time to answer HELLO, from now."""
        self._timeout_started = self.now
        liveness = self._session.liveness
        extra = liveness.patience.extra(self.now) if self.is_established else 0
        self._attempt_by = self.now + self._settings.attach_timeout + liveness.delay.allowance + extra

    def welcomed(self, stations: Sequence[Station]) -> None:
        """Enter the open phase, and close the connections that lost the race.

        `stations` is the list in WELCOME. It shows if another station has taken the dialled one's address and key.
        """
        assert self._current is not None
        # A station has been replaced by one with the same address and key, but a new slot. If the host kept the slot
        # that it had dialled, its next HELLO would name the wrong station for this session.
        if all(slot != self.station for _, slot, _, _ in stations):
            dialled = self._current.station[2:]
            self.station = next((listed[1] for listed in stations if listed[2:] == dialled), self.station)
        liveness = self._session.liveness
        liveness.patience.welcomed(self._current.started, self.now, liveness.delay.shortest_round_trip)
        self.phase = Phase.OPEN
        self.lapse = None
        self.last = self.station
        self.roaming.attached(self.station)
        self.problem = self._version_problem = None
        self._late_failures.clear()
        self.close_unused()
        idle_ping = liveness.idle_ping
        if idle_ping.attached(self.station, self._current.started):
            self._effects.report("idle-ping-shortened", seconds=idle_ping.interval / SECOND)

    def decline_old_station(self, stations: tuple[Station, ...]) -> None:
        """Decline the WELCOME of a station below host link 1.7, and try the next one.

        To the group that looks like a lost WELCOME, so it keeps the host's messages.
        """
        reason = TOO_OLD.format(self.roaming.name_of(self.station))
        if self.station not in self._declined:
            self._declined.append(self.station)
            self._effects.report("station-too-old", reason=reason)
        self._version_problem = reason
        self.update_stations(stations)
        self.failed(reason)

    def close_unused(self) -> None:
        """Close the unused connections, except those to the station that the application asked for."""
        before = len(self._handshakes.unused)
        self._handshakes.keep_only(None if self.preferred == self.station else self.preferred)
        if not self._handshakes.unused:
            self.preferred = None
        if len(self._handshakes.unused) < before and self._current is not None and self._current.established:
            self._emit_connect(self._current)

    def abandon_handshakes(self) -> None:
        """Give up all unused connections; the next Connect or Disconnect closes them."""
        self._handshakes.keep_only(None)
        self._late_failures.clear()
        self.preferred = None

    def start_round(self, *first: int, avoid: int | None = None) -> None:
        """Start a round of attempts; see `Roaming.begin_round`. Pause instead while backing off after REPLACED."""
        self._version_problem = None
        if self.now < self.back_off_until:
            self.problem = "another process has attached with this host's identity"
            self._pause_for(self.back_off_until - self.now, self.problem)
            return
        self.roaming.begin_round(*first, avoid=avoid)
        self._next_attempt()

    def pause(self, reason: str) -> None:
        """Back off after a failed round or a refusal."""
        self._pause_for(self.roaming.pause_after_round(), reason)

    def after_session(self, age: int) -> None:
        """Attach again after losing a session of this age, in microseconds."""
        pause = self.roaming.pause_after_session(age)
        if pause:
            self._pause_for(pause, "the last session was short")
        else:
            self.start_round(self.last)

    def fail_over(self, age: int, is_stuck: bool) -> None:
        """Attach again with a resume token after a session of this age has timed out or lost its connection.

        Args:
            age: in microseconds.
            is_stuck: the station answers pings but accepts no messages, so a new connection to it would not help.
        """
        handshake_duration = (self._current.duration if self._current is not None else None) or 0
        if pause := self.roaming.pause_after_failure(self.station, age):
            self._pause_for(pause, "the last session was short")
        elif is_stuck:
            self.start_round(avoid=self.last)
        else:
            self.start_round(self.last)
            redial = self._current
            is_redial = redial is not None and redial.slot == self.last and not redial.established
            if is_redial and len(self.roaming.stations) > 1:
                self._attempt_by = min(self._attempt_by, self.now + HEAD_START + 2 * handshake_duration)

    def back_off_after_replacement(self) -> None:
        """Pause, because another process has attached with this identity. The two would otherwise alternate rapidly."""
        self.back_off_until = self.now + self.roaming.pause_after_replacement()
        self.abandon_handshakes()
        self.start_round(self.last)

    def failed(self, reason: str) -> None:
        """Give up the current connection, and try the next station."""
        if self._current is not None:
            self._handshakes.unused.pop(self._current.connection, None)
            self._late_failures.pop(self._current.station, None)
        self._move_on(reason)

    def stale_epoch(self, highest: int) -> None:
        """Handle STALE: an earlier run or another process used epoch `highest`. Repeat HELLO above it."""
        self._stale_answers += 1
        if highest > self.epoch + EPOCH_LEAP_MAX:
            self.failed("bad frame: an epoch out of range")
            return
        self.epoch = highest
        if self._stale_answers > self._settings.stale_max:
            self.failed("stale")
        else:
            self._hello()

    def update_stations(self, stations: tuple[Station, ...]) -> None:
        """Adopt and save a station's list of stations. An empty list changes nothing."""
        if stations and stations != self.roaming.stations:
            self.roaming.stations = stations
            self._effects.save(Stations(stations))
            self._effects.report("stations", stations=[name for name, *_ in stations])

    def redirected(self, was_open: bool, age: int) -> None:
        """Handle MOVE. `age` is that of the session in microseconds, or 0 for an attempt."""
        self.problem = "the station redirects its hosts to other stations"
        if self.roaming.redirected(self.station, age, self._session.inbox.resume.is_valid):
            self.start_round(self.last)
        elif was_open:
            self.after_session(age)
        else:
            self.failed(self.problem)

    def disconnect(self, polite: bool = False) -> None:
        """Close the connection in use, if any. Handshakes continue."""
        self._session.liveness.stop_waiting()
        self._current = None
        self._effects.emit(Disconnect(polite, tuple(self._handshakes.unused)))
        self.input_is_outdated = True

    def run_timers(self) -> None:
        """End the attempt or the pause if its time is up."""
        deadline = self.next_deadline()
        if deadline is None or self.now < deadline:
            return
        if self._current is not None:
            self._count_timeout()
            self._move_on(self._late_failures.get(self._current.station, self._current.problem))
        else:
            self.start_round(self.last)

    def next_deadline(self) -> int | None:
        """Return when the attempt or the pause ends; None in other phases."""
        if self.phase is Phase.ATTACHING:
            return max(self._attempt_by, self._session.liveness.wait_until)
        return self._resume_at if self.phase is Phase.PAUSED else None

    def _established(self, handshake: Handshake) -> Handshake | None:
        """Handle a completed handshake. Return it if it should replace the current connection."""
        self._handshakes.complete(handshake, self.now)
        current = self._current
        if handshake is current:
            self._begin_using(handshake)
            self._emit_connect(handshake)
            self.restart_timeout()
        elif current is None or not current.established or self.is_overtaken_by(handshake):
            self._count_timeout()
            return handshake
        elif handshake.slot == self.preferred and current.slot != self.preferred:
            return handshake  # the application asked for this station
        elif self.phase is Phase.OPEN:
            self.close_unused()
        return None

    def _count_timeout(self) -> None:
        """Record that the current connection is given up for its silence, if it is established."""
        if self._current is not None and (duration := self._current.duration) is not None:
            liveness = self._session.liveness
            asked_at = liveness.asked_at if self.phase is Phase.OPEN else self._timeout_started
            is_blocked = liveness.waiting is not None and duration <= self._settings.attach_timeout
            liveness.patience.timed_out(asked_at, self.now, is_blocked)

    def _begin_using(self, handshake: Handshake) -> None:
        self._handshakes.drop_station(handshake.station)
        self._late_failures.pop(handshake.station, None)
        self._session.liveness.delay.add_round_trip((handshake.duration or 0) // handshake.round_trips)

    def _emit_connect(self, handshake: Handshake) -> None:
        name, slot, endpoint, key = handshake.station
        self._effects.emit(Connect(slot, endpoint, key, handshake.connection, tuple(self._handshakes.unused), name))

    def _move_on(self, reason: str) -> None:
        self.problem = self._version_problem or reason
        self._effects.report("attempt-failed", station=self.station, reason=reason)
        self._next_attempt()

    def _next_attempt(self) -> None:
        self._handshakes.expire(self.now)
        if (ready := self._handshakes.ready()) is not None:
            self.attempt(ready)
        elif (station := self.roaming.next_station()) is not None:
            self.attempt(self._handshakes.reuse_or_open(station, self.now))
        else:
            self.pause("no station answered")

    def _hello(self) -> None:
        self.epoch += 1
        self.restart_timeout()
        session = self._session
        last_epoch, cursor = session.freeze_cursor()
        token = session.inbox.resume.token()
        self._effects.send(
            Hello(
                version=PROTOCOL_VERSION,
                name=self._name,
                incarnation=session.incarnation,
                ephemeral=self._ephemeral,
                epoch=self.epoch,
                last=self.last,
                last_epoch=last_epoch,
                cursor=cursor,
                first_unacked=session.outbox.first_unacked,
                ping_s=self._settings.ping_idle // SECOND,
                token=token,
                retained=session.inbox.pages.resumption(),
                proof=session.proof,
                unchanged_from=0 if token is None else session.outbox.last_change + 1,
                sent_to=session.outbox.sent_to,
                login=self.login,
            )
        )

    def _pause_for(self, duration: int, reason: str) -> None:
        self.phase = Phase.PAUSED
        self._resume_at = self.now + duration
        self.disconnect()
        self._effects.report("paused", reason=reason, microseconds=duration)
