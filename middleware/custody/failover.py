"""Sending hosts away when this station is stopping, is cut off or has a wrong clock (docs/internals/failover.md).

With two copies, a station whose entries no peer stores can neither acknowledge nor deliver them, and one that hears no
peer receives nothing. Its hosts with a resume token, and new devices, are better served elsewhere. The others stay: no
station could admit them without this one's answer.

With the defaults, a station is isolated after 3 s in which it has heard no peer, or after 6 s in which its peers have
answered but stored none of its entries. A station that keeps one copy needs no peer, and goes on serving. So does
a station of a pair (`custody.pair`).
"""

from __future__ import annotations

from roamcast.middleware.custody.admission import Admission
from roamcast.middleware.custody.attempt import may_fail_over
from roamcast.middleware.custody.pair import Pair
from roamcast.middleware.custody.sessions import Sessions
from roamcast.middleware.model.host_frames import Hello, Move, NoSession, UpFrame
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState

CHECKS_PER_TIMEOUT = 4
"""The number of checks for isolation per `Settings.failover_timeout`."""
STATIONS_TO_KNOW = 3
"""A host that knows fewer of the current stations may find none that can serve it after a failure."""


class Failover:
    """The availability of one station for hosts. It is idle at a lone station."""

    def __init__(self, station: StationState, sessions: Sessions, admission: Admission) -> None:
        self.station = station
        self._sessions = sessions
        self._admission = admission
        self.pair = Pair(station)
        self.is_isolated = False
        """True while the station is cut off from its peers, and sends away the hosts that can fail over."""
        self.is_stopping = False
        """True once a planned stop has sent all hosts away."""
        self._check_at = 0
        """The time of the next check; 0 while there are none."""
        self._started_at = 0
        """The monotonic time of the start, or of the end of a freeze. The peers' silence counts from here."""
        self._copied = 0
        """The highest own entry that had a second copy at the last check."""
        self._copied_at = 0
        """The last time at which all entries had a second copy, or more of them than before."""
        self._sent_away: list[Record] = []
        """The records of the sessions that `stop` has ended."""
        self._answer_until = 0
        """The monotonic time until which a stopping station waits for handoff requests about those hosts."""

    @property
    def _has_peers(self) -> bool:
        """Whether there is another station to send hosts to."""
        return bool(self.station.fifo.peers)

    def start(self) -> None:
        """Start the timeouts, in the first tick."""
        self._started_at = self._copied_at = self.station.now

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
            if not self.is_isolated:
                self.start()

    def redirects(self, frame: UpFrame) -> bool:
        """Return whether to answer a host's frame with MOVE."""
        steps_aside = self.is_isolated or self.station.clock.is_wrong
        return self.is_stopping or (steps_aside and isinstance(frame, Hello) and may_fail_over(frame))

    def clock_is_wrong(self, has_jumped: bool) -> None:
        """Send away the hosts that can fail over. `has_jumped` means that the wrong time was in use until now."""
        if self._has_peers:
            self._send_away("the clock of this station is wrong")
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

    # ---- isolation ----

    def next_deadline(self) -> int | None:
        """Return the monotonic time at which `run_timers` must run, or None."""
        if self.is_stopping and self.station.now < self._answer_until:
            return self._answer_until
        return self._check_at if self._has_peers else None

    def run_timers(self) -> None:
        """Check whether the station is isolated: periodically, and in every tick while it is."""
        station = self.station
        if not self.is_isolated and not self._has_peers:
            self._check_at = 0
            self._copied_at = station.now
            return
        if not self.is_isolated and station.now < self._check_at:
            return
        self._check_at = station.now + station.settings.failover_timeout // CHECKS_PER_TIMEOUT if self._has_peers else 0
        was_isolated, self.is_isolated = self.is_isolated, self._lacks_peers()
        if self.is_isolated and not was_isolated:
            hosts = sum(session.record.tokens for session in station.channels.values())
            station.notice("warning", "isolated", hosts=hosts)
            self._send_away("this station is cut off from the other stations")
        elif was_isolated and not self.is_isolated:
            station.notice("info", "isolation-ended")

    def _lacks_peers(self) -> bool:
        station = self.station
        fifo = station.fifo
        now = station.now
        copied = fifo.copied
        is_transferring = any(fifo.timing.is_transferring(peer, now) for peer in fifo.peers)
        if copied > self._copied or copied >= station.table.origins[station.own].stored or is_transferring:
            self._copied_at = now
        self._copied = copied
        if not self._has_peers or not fifo.guarantees_copy:
            return False
        # Hearing the peers is not enough. Suppose that their frames arrive here, but this station's entries reach none
        # of them. No entry then gets its second copy, so the hosts here get no receipts although every peer looks live.
        heard_at = max(self._started_at, *(fifo.last_heard.get(peer, 0) for peer in fifo.peers))
        timeout = station.settings.isolation_timeout + max(map(fifo.timing.allowance, fifo.peers))
        # A new entry queues behind the ones in transit, so a slow link gets twice the time to confirm it.
        return now - heard_at >= max(timeout, 2 * station.settings.heartbeat) or now - self._copied_at >= 2 * timeout
