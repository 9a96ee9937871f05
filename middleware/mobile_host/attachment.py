"""Getting to a station: connection, HELLO, the attempt's timeout, the pause after a failed round.

The session itself is not known here; `session` is asked for its claim (le, c) when a HELLO is made.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from enum import Enum

from roamcast.middleware.mobile_host.effect_buffer import EffectBuffer
from roamcast.middleware.mobile_host.effects import Connect, ConnectionEvent, Disconnect
from roamcast.middleware.mobile_host.handshakes import ROUND_TRIPS, Handshake, Handshakes
from roamcast.middleware.mobile_host.liveness import FAR
from roamcast.middleware.mobile_host.roaming import Roaming
from roamcast.middleware.mobile_host.session import Session
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.mobile_host.state import AgentImage, Station, Stations
from roamcast.middleware.model.host_frames import PROTOCOL_VERSION, Hello
from roamcast.middleware.model.settings import SECOND

EPOCH_LEAP_MAX = 1 << 32
"""An epoch further above the own one than this is nobody's."""


class Phase(Enum):
    """Where the agent stands."""

    OFF = "off"
    PAUSED = "paused"
    ATTACHING = "attaching"
    OPEN = "open"
    ENDED = "ended"


class Attachment:
    """The present connection and attempt. The owner sets `phase` to OFF or ENDED."""

    def __init__(
        self,
        name: str,
        stations: Sequence[Station],
        image: AgentImage,
        settings: AgentSettings,
        journal: EffectBuffer,
        session: Session,
        rng: random.Random,
        ephemeral: bool,
    ) -> None:
        self.phase = Phase.OFF
        self.epoch = image.epoch
        self.last = image.last
        """Station of the last session."""
        self.station = 0
        """Station of the present connection."""
        self.problem: str | None = None
        """Why the last attempt failed, or what else keeps the host from attaching; None once it is attached."""
        self.deaf = False
        """The connection was given up in this tick: what still comes in it is of the old one."""
        self.roaming = Roaming(stations, image.stations, settings, rng)
        self.preferred: int | None = None
        """The station that the application asked for. Its handshake continues during a session elsewhere."""
        self._handshakes = Handshakes(settings)
        self._present: Handshake | None = None
        self._late_failures: dict[Station, str] = {}
        """Why a connection failed after its attempt had timed out; more informative than the next timeout."""
        self._name = name
        self._settings = settings
        self._journal = journal
        self._session = session
        self._ephemeral = ephemeral
        self._stales = 0
        self._attempt_by = FAR
        self._resume_at = FAR
        self._held_until = 0

    @property
    def now(self) -> int:
        """Monotonic microseconds, of the present tick."""
        return self._session.now

    @property
    def connecting(self) -> bool:
        """Whether an attempt or a handshake is under way."""
        return self.phase is Phase.ATTACHING or (self.phase is Phase.PAUSED and bool(self._handshakes.unused))

    def connection_changed(self, event: ConnectionEvent) -> Handshake | None:
        """Process the driver's report. Return a connection to `attempt` in place of the present one, if any."""
        present = self._present
        is_present = present is not None and present.connection == event.connection
        handshake = present if is_present else self._handshakes.unused.get(event.connection)
        if handshake is None:
            return None
        if event.state == "established":
            return self._established(handshake)
        if event.state == "pending":
            handshake.problem = event.reason
        elif is_present:
            self.failed(event.reason)
        else:
            del self._handshakes.unused[event.connection]
            if self.phase is not Phase.OPEN:
                self.problem = self._late_failures[handshake.station] = event.reason
        return None

    def attempt(self, handshake: Handshake) -> None:
        """Make this the present connection, and send HELLO on it."""
        self._present = handshake
        self.station = handshake.slot
        self.phase = Phase.ATTACHING
        self._stales = 0
        self._session.options = None
        self._session.live.new_connection()
        if handshake.established:
            self._begin_using(handshake)
        self._emit_connect(handshake)
        self.deaf = True
        self._hello()

    def heard(self) -> None:
        """Record a frame on the present connection, which no later attempt may reuse."""
        if self._present is not None:
            self._handshakes.unused.pop(self._present.connection, None)

    def restart_timeout(self) -> None:
        """Give the station the full time to answer HELLO, from now."""
        self._attempt_by = self.now + self._settings.attach_timeout + self._session.live.delay.allowance

    def welcomed(self) -> None:
        """Enter the open phase, and close the connections that lost the race."""
        assert self._present is not None
        self.phase = Phase.OPEN
        self.last = self.station
        self.problem = None
        self._late_failures.clear()
        self._close_unused()
        idle_ping = self._session.live.idle_ping
        if idle_ping.attached(self.station, self._present.started):
            self._journal.report("idle-ping-shortened", seconds=idle_ping.interval / SECOND)

    def abandon_handshakes(self) -> None:
        """Give up all unused connections; the next Connect or Disconnect closes them."""
        self._handshakes.keep_only(None)
        self._late_failures.clear()
        self.preferred = None

    def start_round(self, *first: int) -> None:
        """Try the stations, those of `first` before the others; not before a hold has passed."""
        if self.now < self._held_until:
            self.problem = "another holder of this identity has attached"
            self._pause_for(self._held_until - self.now, self.problem)
            return
        self.roaming.begin_round(*first)
        self._next_attempt()

    def pause(self, reason: str) -> None:
        """A round has failed, or a station has refused: back off."""
        self._pause_for(self.roaming.pause_after_round(), reason)

    def after_session(self, age: int) -> None:
        """The session was lost at this age, microseconds: attach again."""
        pause = self.roaming.pause_after_session(age)
        if pause:
            self._pause_for(pause, "the last session was short")
        else:
            self.start_round(self.last)

    def hold(self) -> None:
        """Another holder of this identity has attached: leave it alone for a while."""
        self._held_until = self.now + self.roaming.hold()
        self.abandon_handshakes()
        self.start_round(self.last)

    def failed(self, reason: str) -> None:
        """Give up the present connection, and try the next station."""
        if self._present is not None:
            self._handshakes.unused.pop(self._present.connection, None)
            self._late_failures.pop(self._present.station, None)
        self._move_on(reason)

    def stale(self, highest: int) -> None:
        """An attempt of a former life, or of another holder, had this epoch: go above it, on the same connection."""
        self._stales += 1
        if highest > self.epoch + EPOCH_LEAP_MAX:
            self.failed("bad frame: an epoch out of range")
            return
        self.epoch = highest
        if self._stales > self._settings.stale_max:
            self.failed("stale")
        else:
            self._hello()

    def learn(self, stations: tuple[Station, ...]) -> None:
        """A station tells which stations serve hosts; () = no news."""
        if stations and stations != self.roaming.stations:
            self.roaming.stations = stations
            self._journal.save(Stations(stations))
            self._journal.report("stations", stations=[name for name, *_ in stations])

    def sent_away(self, was_open: bool, age: int) -> None:
        """The station has said MOVE, to a session of this age (microseconds) or, with age 0, to an attempt."""
        self.problem = "the station sends its hosts to the other ones"
        if self.roaming.sent_away(self.station, age):
            self.start_round(self.last)
        elif was_open:
            self.after_session(age)
        else:
            self.failed(self.problem)

    def disconnect(self, polite: bool = False) -> None:
        """Close the connection in use, if any. Handshakes continue."""
        self._session.live.stop_waiting()
        self._present = None
        self._journal.emit(Disconnect(polite, tuple(self._handshakes.unused)))
        self.deaf = True

    def expire(self) -> None:
        """Do what is due."""
        deadline = self.next_deadline()
        if deadline is None or self.now < deadline:
            return
        if self._present is not None:
            self._move_on(self._late_failures.get(self._present.station, self._present.problem))
        else:
            self.start_round(self.last)

    def next_deadline(self) -> int | None:
        """When the attempt or the pause is over; None in other phases."""
        if self.phase is Phase.ATTACHING:
            return max(self._attempt_by, self._session.live.wait_until)
        return self._resume_at if self.phase is Phase.PAUSED else None

    def _established(self, handshake: Handshake) -> Handshake | None:
        self._handshakes.complete(handshake, self.now)
        present = self._present
        if handshake is present:
            self._begin_using(handshake)
            self._emit_connect(handshake)
            self.restart_timeout()
        elif present is None or not present.established or handshake.slot == self.preferred != present.slot:
            return handshake
        elif self.phase is Phase.OPEN:
            self._close_unused()
        return None

    def _begin_using(self, handshake: Handshake) -> None:
        self._handshakes.drop_station(handshake.station)
        self._late_failures.pop(handshake.station, None)
        self._session.live.delay.add_round_trip((handshake.duration or 0) // ROUND_TRIPS)

    def _close_unused(self) -> None:
        before = len(self._handshakes.unused)
        self._handshakes.keep_only(None if self.preferred == self.station else self.preferred)
        if not self._handshakes.unused:
            self.preferred = None
        if len(self._handshakes.unused) < before and self._present is not None and self._present.established:
            self._emit_connect(self._present)

    def _emit_connect(self, handshake: Handshake) -> None:
        _, slot, endpoint, key = handshake.station
        self._journal.emit(Connect(slot, endpoint, key, handshake.connection, tuple(self._handshakes.unused)))

    def _move_on(self, reason: str) -> None:
        self.problem = reason
        self._journal.report("attempt-failed", station=self.station, reason=reason)
        self._next_attempt()

    def _next_attempt(self) -> None:
        self._handshakes.expire(self.now)
        if (ready := self._handshakes.ready()) is not None:
            self.attempt(ready)
        elif (station := self.roaming.next_station()) is not None:
            self.attempt(self._handshakes.to(station, self.now))
        else:
            self.pause("no station answered")

    def _hello(self) -> None:
        self.epoch += 1
        self.restart_timeout()
        session = self._session
        last_epoch, c = session.claim()
        self._journal.send(
            Hello(
                version=PROTOCOL_VERSION,
                name=self._name,
                incarnation=session.incarnation,
                ephemeral=self._ephemeral,
                epoch=self.epoch,
                last=self.last,
                last_epoch=last_epoch,
                cursor=c,
                first_unacked=session.outbox.first_unacked,
                ping_s=self._settings.ping_idle // SECOND,
            )
        )

    def _pause_for(self, duration: int, reason: str) -> None:
        self.phase = Phase.PAUSED
        self._resume_at = self.now + duration
        self.disconnect()
        self._journal.report("paused", reason=reason, microseconds=duration)
