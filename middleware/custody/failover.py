"""Sending hosts away when this station is stopping or stands aside (docs/internals/failover.md).

`custody.duties` decides whether it stands aside. It then sends away the hosts with a resume token, and new devices.
The others stay: no station could admit them without this one's answer.
"""

from __future__ import annotations

from roamcast.middleware.custody.admission import Admission
from roamcast.middleware.custody.attempt import may_fail_over
from roamcast.middleware.custody.duties import Duties
from roamcast.middleware.custody.isolation import Isolation
from roamcast.middleware.custody.pair import Pair
from roamcast.middleware.custody.sessions import Sessions
from roamcast.middleware.model.host_frames import Hello, Move, NoSession, UpFrame
from roamcast.middleware.state.backpressure import Backpressure
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState

CHECKS_PER_TIMEOUT = 4
"""The number of checks for isolation per `Settings.failover_timeout`."""
STATIONS_TO_KNOW = 3
"""A host that knows fewer of the current stations may find none that can serve it after a failure."""


class Failover:
    """The availability of one station for hosts. It is idle at a lone station."""

    def __init__(
        self, station: StationState, sessions: Sessions, admission: Admission, backpressure: Backpressure
    ) -> None:
        self.station = station
        self._sessions = sessions
        self._admission = admission
        self.pair = Pair(station)
        self.isolation = Isolation(station)
        self.duties = Duties(station, backpressure, self.isolation)
        self.is_stopping = False
        """True once a planned stop has sent all hosts away."""
        self._check_at = 0
        """The time of the next check; 0 while there are none."""
        self._sent_away: list[Record] = []
        """The records of the sessions that `stop` has ended."""
        self._answer_until = 0
        """The monotonic time until which a stopping station waits for handoff requests about those hosts."""

    @property
    def _has_peers(self) -> bool:
        """Whether there is another station to send hosts to."""
        return bool(self.station.fifo.peers)

    def stations_changed(self) -> None:
        """Make the hosts with a token attach again if they know too few stations, because only WELCOME lists them."""
        current = {slot for _, slot, _, _ in self.station.stations}
        for session in list(self.station.channels.values()):
            known = current.intersection(slot for _, slot, _, _ in session.stations)
            if session.record.tokens and len(known) < min(STATIONS_TO_KNOW, len(current)):
                self._sessions.end(session.record, NoSession(), "the list of stations has changed")

    def begin_tick(self) -> None:
        """Detect that the process was frozen for so long that its hosts may have moved on without its answer.

        Their unread live messages would then get timestamps after those of their successors, so the live service
        pauses. The peers' silence meanwhile is no evidence of isolation.
        """
        station = self.station
        is_checking = self._has_peers and self._check_at > 0
        if is_checking and station.now > self._check_at + station.settings.failover_timeout // 2:
            station.thawed_at = station.now
            self._sessions.live.pause()
            self._check_at = station.now
            self.isolation.restart()

    def redirects(self, frame: UpFrame) -> bool:
        """Return whether to answer a host's frame with MOVE."""
        return self.is_stopping or (isinstance(frame, Hello) and self.duties.is_aside and may_fail_over(frame))

    def clock_is_wrong(self, has_jumped: bool) -> None:
        """Act on that verdict before the tick's input. `has_jumped` means that the wrong time was in use until now."""
        self._review_duties()
        if has_jumped:  # until their next PONG, the remaining agents would expire messages by the wrong time
            for session in list(self.station.channels.values()):
                self._sessions.end(session.record, NoSession(), "the time of this station has been corrected")

    # ---- a planned stop ----

    def stop(self) -> None:
        """Send all hosts away, and accept no more frames from hosts."""
        station = self.station
        if self._has_peers and not self.is_stopping:
            self.is_stopping = True
            self._sent_away = [session.record for session in station.channels.values()]
            self._answer_until = station.now + station.settings.failover_timeout // 2
            self._send_away("this station is stopping")

    @property
    def has_flushed(self) -> bool:
        """Whether all live peers have this station's entries, and its hosts have had time for an ordinary handoff."""
        station = self.station
        fifo = station.fifo
        if not self.is_stopping:
            return True
        stored = station.table.origins[station.own].stored
        live = [peer for peer in fifo.place.near if fifo.is_live(peer, station.now)]
        # The hosts that were sent away name this station in their next HELLO. If it exited before it had answered for
        # them, a planned restart would turn their ordinary handoffs into failovers.
        if live and station.now < self._answer_until and any(record.moved_to is None for record in self._sent_away):
            return False
        return all(fifo.copies_at.get(peer, 0) >= stored for peer in live)

    def _send_away(self, reason: str) -> None:
        station = self.station
        move = Move(station.stations)
        for session in list(station.channels.values()):
            if self.is_stopping or session.record.tokens:
                self._sessions.end(session.record, move, reason)
        for attempt in list(self._admission.attempts.values()):
            if self.redirects(attempt.hello):
                self._admission.cancel(attempt)
                station.send_to_host(attempt.channel, move)

    # ---- standing aside ----

    def next_deadline(self) -> int | None:
        """Return the monotonic time at which `run_timers` must run, or None."""
        if self.is_stopping and self.station.now < self._answer_until:
            return self._answer_until
        return self._check_at if self._has_peers else None

    def run_timers(self) -> None:
        """Check for isolation: periodically, and at every call while isolated. Then review the station's duties."""
        station = self.station
        if self.isolation.is_isolated or not self._has_peers or station.now >= self._check_at:
            interval = station.settings.failover_timeout // CHECKS_PER_TIMEOUT
            self._check_at = station.now + interval if self._has_peers else 0
            self.isolation.check()
        self._review_duties()

    def _review_duties(self) -> None:
        was_aside = self.duties.is_aside
        self.duties.review(self.is_stopping)
        if self.duties.is_aside and not was_aside:
            self._send_away("this station stands aside")
