"""Timers of an open session: when to ping, and when silence means that the connection is dead.

A PING is sent every `ping_active` while something is unacknowledged and once after traffic, otherwise at the idle
interval. At most one is outstanding. The session ends when a PING, DATA or LEAVE stays unanswered for `answer_timeout`
plus the measured delay of the link.

A *lone exchange*, a few messages after a quiet `active_period`, causes no PING, which would keep a phone's radio awake.
DATA and its confirmation test the link as a PING and its PONG do, so each restarts the ping interval. Only a PONG
carries the station's clock and says which messages all stations have, so a PING still leaves once per `active_period`.
A PONG would also reveal that the station's last frame is missing. The first PING of a session, and the one after a
large message, are never postponed. Both rules apply only while the timers have their defaults.

An answer can be queued behind minutes of data in either direction, so time in which the link makes progress does not
count. A fragment that arrives or is confirmed restarts the timers. A small frame extends them only by its line time
at the slowest rate: an occasional message must not hide a dead uplink. No timeout runs for `wait_grace` after a WAIT.

A host with a resume token can continue at another station, so it gives up on a silent one sooner, unless the
application has set the timers. It keeps pinging for `active_period` after traffic, except between periodic messages
(`periodic_sends`), and pings early when DATA is unanswered. A station that answers that PING has the whole
`answer_timeout` for the DATA, because it may be waiting for another station to store a second copy. All these
timeouts grow while no station is quick (`patience`).

All times are monotonic microseconds.
"""

from __future__ import annotations

from roamcast.middleware.mobile_host.patience import Patience
from roamcast.middleware.mobile_host.periodic_sends import PeriodicSends
from roamcast.middleware.mobile_host.settings import AgentSettings, Default
from roamcast.middleware.model.host_frames import Wait
from roamcast.middleware.model.settings import MS, SECOND

NEVER = 1 << 62
LONE_EXCHANGE = 3 * SECOND
"""The time after the first message of a lone exchange in which others, such as a reply, still belong to it."""
FAILOVER_PING = 3 * SECOND
FAILOVER_TIMEOUT = 3 * SECOND
FAILOVER_ROUND_TRIPS = 16
"""Round trips that are added to FAILOVER_TIMEOUT. A narrow link needs about as long for one fragment."""
FAILOVER_GAPS = 8
"""Gaps between fragments or frames that are added as well, because a false alarm restarts a slow transfer."""
FRAME_GAP_MIN = 250 * MS
"""A shorter gap before a small frame is no sign of a slow link, because a station's commit can take as long."""
IDLE_PING_RECOVERY = 3_600 * SECOND
"""A shortened idle interval doubles after this long, so that a false alarm does not cost battery for ever."""


class LinkDelay:
    """The round-trip time, smoothed as in RFC 6298, and the pace at which a transfer advances."""

    def __init__(self, allowance_max: int) -> None:
        self.round_trip: int | None = None
        self.shortest_round_trip = 0
        self.allowance = 0
        """The time to add to every timeout on this connection."""
        self._allowance_max = allowance_max
        self._variation = 0
        self.gap = 0
        """The recent time between two fragments."""
        self.frame_gap = 0
        """The longest recent time that a small frame took while an answer waited behind it. Each PONG halves it."""

    def add_round_trip(self, sample: int) -> None:
        """Record the time between a request and its answer."""
        if self.round_trip is None:
            self.round_trip = self.shortest_round_trip = sample
            self._variation = sample // 2
        else:
            self.shortest_round_trip = min(self.shortest_round_trip, sample)
            self._variation += (abs(sample - self.round_trip) - self._variation) // 4
            self.round_trip += (sample - self.round_trip) // 8
        self.gap //= 2
        self._update()

    def add_gap(self, sample: int) -> None:
        """Record the time between two fragments. The estimate rises at once and falls slowly."""
        self.gap = max(sample, self.gap * 7 // 8)
        self._update()

    def add_frame_gap(self, waited: int, line_time: int) -> None:
        """Record the wait for a small frame. It counts beyond a round trip, and up to the frame's `line_time`."""
        if (sample := min(waited - self.shortest_round_trip, line_time)) >= FRAME_GAP_MIN:
            self.frame_gap = max(self.frame_gap, sample)

    def _update(self) -> None:
        self.allowance = min((self.round_trip or 0) + 4 * self._variation + self.gap, self._allowance_max)


class IdlePing:
    """The interval between pings on an idle connection. It shrinks behind a NAT that drops idle connections.

    The evidence is a connection that was lost after an idle period, while a new one to the same station works at once.
    An outage does not qualify, because the new connection fails too.
    """

    def __init__(self, settings: AgentSettings) -> None:
        self.interval = self._longest = settings.ping_idle
        self._settings = settings
        self._shortest = max(SECOND, min(15 * SECOND, settings.ping_idle // 8))
        self._changed_at = 0
        self._loss: tuple[int, int, int] | None = None
        """The last lost connection: station, time of the loss, and idle time before it."""

    def limit(self, limit: int) -> None:
        """Keep the interval at or below the group's `limit`; 0 for none."""
        longest = min(limit or self._settings.ping_idle, self._settings.ping_idle)
        self.interval = longest if self.interval == self._longest else min(self.interval, longest)
        self._longest = longest

    def connection_lost(self, station: int, now: int, idle: int) -> None:
        """Record that a connection was lost after `idle` microseconds without traffic."""
        self._loss = (station, now, idle)

    def attached(self, station: int, connecting_since: int) -> bool:
        """Record a new session. Return whether the interval was shortened."""
        if self._loss is None:
            return False
        former, lost_at, idle = self._loss
        self._loss = None
        at_once = station == former and connecting_since - lost_at < self._settings.attach_timeout
        shorter = max(self._shortest, idle // 3)
        if not at_once or idle <= self._shortest or shorter >= self.interval:
            return False
        self.interval = shorter
        self._changed_at = connecting_since
        return True

    def answered(self, now: int) -> None:
        """Record an answered ping."""
        if now - self._changed_at >= IDLE_PING_RECOVERY:
            self.interval = min(2 * self.interval, self._longest)
            self._changed_at = now

    def reset(self) -> None:
        """Return to the configured interval: the host is on another network."""
        self.interval = self._longest
        self._loss = None


class Liveness:
    """The timers of one session. `delay`, `patience`, `waiting` and `wait_until` also apply before WELCOME."""

    def __init__(self, settings: AgentSettings) -> None:
        self._settings = settings
        self.delay = LinkDelay(settings.allowance_max)
        self.idle_ping = IdlePing(settings)
        self.patience = Patience(settings)
        self.waiting: Wait | None = None
        self.wait_until = 0
        self.ack_at = NEVER
        """The time at which pending acknowledgements must be sent."""
        self.ping_at = NEVER
        self.received_at = 0
        """The arrival time of the last frame."""
        self.has_token = False
        self._active = False
        """Whether pings follow the short interval for traffic, rather than the idle one."""
        self._traffic_at = 0
        """The time of the last traffic, apart from lone exchanges."""
        self._exchange_at = -NEVER
        """The start of the last lone exchange."""
        self._expects_until = 0
        """The end of the time that the application has named with `expect_messages`."""
        self._periodic_sends = PeriodicSends(settings.active_period)
        is_asked_for = settings.active_period > 0 and not isinstance(settings.active_period, Default)
        self._may_skip_pings = isinstance(settings.ping_active, Default) and not is_asked_for
        """Whether the timers have their defaults, so that confirmations and lone exchanges can save pings."""
        self._ping_timeout: int | None = None
        """The timeout of the outstanding PING; None for the usual one."""
        self._ping_sent = 0
        self.asked_at = 0
        """The time of the oldest unanswered PING, or of the last one. A second is outstanding only after a freeze."""
        self.restarted_at = 0
        """The end of the last freeze, a time in which the process was not running, as while the device slept."""
        self._transferring = False
        """A fragment has passed since the last PONG."""
        self._is_new = False
        """The session has had no PONG yet."""
        self._new_session_failed = False
        """A session has timed out before its first PONG, and there has been no PONG since."""
        self._ponged_since_progress = False
        """Whether a PONG has shown that the station is alive since the DATA timeout was last restarted."""
        self._backoff = 0
        """Added to the timeouts after one has interrupted a transfer, which would otherwise restart for ever. By
        default it is 30 s, then 60 s, then 120 s. It ends when a PING is answered without waiting behind data."""
        self._uplink_since = NEVER
        """The time since which the station has confirmed none of the outstanding DATA."""
        # The start of each timeout; NEVER if no answer is outstanding. Progress moves these forward.
        self._ping_since = NEVER
        self._data_since = NEVER
        self._leave_since = NEVER

    def new_connection(self) -> None:
        """Discard what was measured on the previous connection."""
        self.stop_waiting()
        self.delay = LinkDelay(self._settings.allowance_max)

    def open(self, now: int) -> None:
        """Start the timers of a session."""
        self.stop_waiting()
        self.ack_at = self._ping_since = self._data_since = self._leave_since = self._uplink_since = NEVER
        self._active = False
        self._transferring = False
        self._is_new = True
        self.received_at = now
        self.ping_at = now + self.idle_ping.interval

    def set_token(self, is_valid: bool, now: int) -> None:
        """Select the timers of a host with or without a resume token."""
        if is_valid != self.has_token:
            self.has_token = is_valid
            if self._active:
                self.ping_at = min(self.ping_at, now + self._ping_active)

    def limit_idle_ping(self, limit: int, now: int) -> None:
        """Apply the group's limit on the idle interval; 0 for none."""
        self.idle_ping.limit(limit)
        self.ping_at = min(self.ping_at, now + self.idle_ping.interval)

    def wait(self, frame: Wait, now: int) -> None:
        """Suspend the timeouts: the station sent WAIT."""
        self.waiting = frame
        self.received_at = now
        self.wait_until = now + (frame.remaining or self._settings.wait_grace) + self.delay.allowance

    def stop_waiting(self) -> None:
        """Resume the timeouts."""
        self.waiting = None
        self.wait_until = 0

    def record_traffic(self, now: int) -> None:
        """Record traffic, which a PING follows soon."""
        self._periodic_sends.interrupt(now)
        self._prolong(now)

    def _prolong(self, now: int) -> None:
        self._traffic_at = now
        if not self._active:
            self._active = True
            self.ping_at = min(self.ping_at, now + self._ping_active)

    def record_received(self, now: int) -> None:
        """Record a durable message for this host."""
        self._periodic_sends.interrupt(now)
        self._record_message(now)

    def record_sent(self, now: int) -> None:
        """Record a durable message of this host."""
        if self._may_skip_pings and self.has_token:
            self._periodic_sends.sent(now)
        self._record_message(now)

    def _record_message(self, now: int) -> None:
        """Count a message as traffic, unless it belongs to a lone exchange."""
        if self._is_quiet(now):
            if now >= self._exchange_at + self._settings.active_period:
                self._exchange_at = now
            if now <= self._exchange_at + LONE_EXCHANGE:
                return
        self._prolong(now)

    def record_answer(self, now: int) -> None:
        """Record an acknowledgement in either direction. It prolongs traffic, but starts none."""
        if not self._is_quiet(now):
            self._prolong(now)

    def _is_quiet(self, now: int) -> bool:
        return self._may_skip_pings and now >= self._traffic_at + self._settings.active_period

    def expect_messages(self, now: int, duration: int) -> None:
        """Ping as under steady traffic for `duration`, also in later sessions."""
        self._expects_until = max(self._expects_until, now + duration)
        self._periodic_sends.interrupt(self._expects_until)
        self._active = True
        self.ping_at = min(self.ping_at, now + self._ping_active)

    def progress(self, now: int, outstanding: bool) -> None:
        """Restart the DATA timeout, or stop it if nothing is `outstanding`. That can postpone the next PING."""
        self._data_since = self._uplink_since = now if outstanding else NEVER
        self._ponged_since_progress = False
        needs_pong = self._is_new or self._transferring or self._backoff or self.awaits_pong
        if self._may_skip_pings and not needs_pong and now >= self._expects_until:
            self.ping_at = self._postponed(now + self._ping_active)

    def _postponed(self, until: int) -> int:
        """Return the time of the next PING, postponed to `until`, but to at most `active_period` after the last one."""
        latest = self._ping_sent + min(self._settings.active_period, self.idle_ping.interval)
        return max(self.ping_at, min(until, latest))

    def fragment_passed(self, now: int, uplink: bool, continues: bool = False) -> None:
        """Restart all timeouts: a fragment arrived here or, if `uplink`, at the station.

        The gap before it is measured only if the link was not idle: the fragment `continues` the frame of the previous
        one, or an answer was outstanding.
        """
        if continues:
            self.delay.add_gap(now - self.received_at)
        elif self.awaits_answer:
            self.delay.add_gap(self._waited(now))
        self._transferring = True
        if uplink and self._uplink_since != NEVER:
            self._uplink_since = now
        self._extend(now, NEVER)
        self.record_traffic(now)

    def received(self, now: int, size: int) -> None:
        """Extend all timeouts by the time for which `size` bytes may have occupied the downlink."""
        line_time = size * SECOND // self._settings.slowest_bytes_per_s
        # A backlog of small messages crosses a link of 20 kbit/s without any fragment, and the handshake was too short
        # to show the rate. The link would count as fast, and a stall of 3 s would end the session.
        if self.awaits_answer:
            self.delay.add_frame_gap(self._waited(now), line_time)
        # This does not restart the timeouts. If the uplink is dead and a small message arrives every few seconds, the
        # session would otherwise never end, and the outbox would never leave.
        self._extend(now, line_time)

    def data_answered(self, now: int) -> None:
        """Restart the timeouts of PING and LEAVE, which may be queued behind more DATA."""
        self.patience.answered(self._data_since, now, self.delay.shortest_round_trip)
        self._ping_since = _later(self._ping_since, NEVER, now)
        self._leave_since = _later(self._leave_since, NEVER, now)

    def leaving(self, now: int) -> None:
        """Start the LEAVE timeout."""
        self._leave_since = now

    def pinged(self, now: int, active: bool, timeout: int | None = None) -> None:
        """Start the PING timeout.

        Args:
            active: whether anything is unacknowledged, so that the next PING follows soon.
            timeout: the time for the answer, in place of `answer_timeout`.
        """
        if not self.awaits_pong:
            self.asked_at = now
        self._ping_since = self._ping_sent = now
        self._ping_timeout = timeout
        is_recent = self.has_token and now < self._traffic_at + self._settings.active_period
        self._active = active or is_recent or now < self._expects_until
        self.schedule_ping(now)

    def schedule_ping(self, now: int) -> None:
        """Set the next PING one interval from now."""
        idle = self.idle_ping.interval
        self.ping_at = now + (min(self._ping_active, idle) if self._active else idle)

    def ponged(self, now: int) -> None:
        """Stop the PING timeout. The round trip is measured unless the PING or its answer was queued behind data."""
        self.patience.answered(self._ping_since, now, self.delay.shortest_round_trip)
        if self._ping_since == self._ping_sent:
            self.delay.add_round_trip(now - self._ping_sent)
            self._backoff = 0
        elif self.has_token and not self._transferring and now - self._ping_sent < self._silence_timeout // 3:
            self._backoff = 0  # under steady traffic every PONG follows some data
        self.delay.frame_gap //= 2
        self._transferring = self._is_new = self._new_session_failed = False
        self._ponged_since_progress = True
        self._ping_since = NEVER
        self.idle_ping.answered(now)

    def timed_out(self, now: int) -> None:
        """Record that a timeout has ended the session, and lengthen later timeouts if the link seems to be slow.

        A session that fails before its first PONG suggests a slow link. A host with a resume token suspects the station
        the first time, so that it can still leave the next dead station quickly.
        """
        self.patience.timed_out(self._silent_since, now)
        blames_link = self._is_new and (self._new_session_failed or not self.has_token)
        self._new_session_failed |= self._is_new
        # On a congested link of 10 kbit/s, TCP's retransmissions can pause for longer than the timeout. Each new
        # session would restart the large message and time out again, so the next one waits longer.
        if self._transferring or blames_link:
            longer = max(2 * self._backoff, 3 * self._settings.answer_timeout)
            self._backoff = min(longer, self._settings.timeout_backoff_max)

    def restart(self, now: int) -> None:
        """Restart all timeouts: the process was frozen, so the elapsed time is no evidence about the link."""
        self.progress(now, self._data_since != NEVER)
        self._extend(now, NEVER)
        self.received_at = self.restarted_at = now
        self._transferring = self._is_new = self._new_session_failed = False
        self._backoff = 0

    @property
    def awaits_answer(self) -> bool:
        """Whether a PING, DATA or LEAVE is unanswered, so that a timeout is running."""
        return self._ping_since != NEVER or self._data_since != NEVER or self._leave_since != NEVER

    @property
    def awaits_pong(self) -> bool:
        """Whether a PING is unanswered."""
        return self._ping_since != NEVER

    @property
    def is_transferring(self) -> bool:
        """Whether a fragment has passed since the last PONG."""
        return self._transferring

    @property
    def is_new(self) -> bool:
        """Whether the session has had no PONG yet."""
        return self._is_new

    def ping_due(self, now: int) -> bool:
        """Return whether to send a PING."""
        return now >= self._next_ping

    def idle_time(self, now: int) -> int:
        """Return how long the connection had been idle before the first unanswered frame, or before now."""
        return max(0, min(self._silent_since, now) - self.received_at)

    def stalled(self, now: int) -> bool:
        """Return whether an answer is late enough to report in the status."""
        return now >= self._stalled_at

    def overdue(self, now: int) -> str | None:
        """Return why the session is over, or None."""
        if not self.awaits_answer or now < self._over_at:
            return None
        ping_by = self._ping_by + self._slack
        if self._is_probing and self.awaits_pong:
            return "no answer"
        return "no progress" if now < ping_by and self._data_since <= self._leave_since else "no answer"

    def next_deadline(self) -> int:
        """Return when the next timer is due."""
        if not self.awaits_answer:
            return min(self._next_ping, self.ack_at)
        return min(self._over_at, self._next_ping, self.ack_at)

    def next_status_change(self, now: int) -> int:
        """Return when the connection will count as stalled; NEVER if it does already."""
        at = self._stalled_at
        return at if at > now else NEVER

    @property
    def _ping_active(self) -> int:
        interval = self._settings.ping_active
        return FAILOVER_PING if self.has_token and isinstance(interval, Default) else interval

    @property
    def _silence_timeout(self) -> int:
        """The time for which a station may answer nothing at all."""
        timeout = self._settings.answer_timeout
        if self.has_token and isinstance(timeout, Default):
            gap = max(self.delay.gap, self.delay.frame_gap)
            slowness = FAILOVER_ROUND_TRIPS * self.delay.shortest_round_trip + FAILOVER_GAPS * gap
            return min(timeout, FAILOVER_TIMEOUT + slowness)
        return timeout

    @property
    def _is_probing(self) -> bool:
        """Whether outstanding DATA has the shorter timeout, because no PONG has shown that the station is alive."""
        is_unanswered = self._data_since != NEVER and not self._ponged_since_progress
        return is_unanswered and self.has_token and self._silence_timeout < self._settings.answer_timeout

    @property
    def _next_ping(self) -> int:
        if self.awaits_pong:
            return NEVER
        if self._data_since == NEVER:
            return self._postponed(self._periodic_sends.overdue_at) if self._periodic_sends.overdue_at else self.ping_at
        return min(self.ping_at, self._data_since + self._silence_timeout // 3) if self._is_probing else self.ping_at

    @property
    def _slack(self) -> int:
        """The time that is added to the running timeouts."""
        return self.delay.allowance + max(self._backoff, self.patience.extra(self._silent_since))

    @property
    def _ping_by(self) -> int:
        return self._ping_since + (self._silence_timeout if self._ping_timeout is None else self._ping_timeout)

    @property
    def _silent_since(self) -> int:
        return min(self._ping_since, self._data_since, self._leave_since)

    @property
    def _stalled_at(self) -> int:
        if not self.awaits_answer:
            return NEVER
        settings = self._settings
        late = min(self._silent_since + settings.stall_notice, self._uplink_since + settings.answer_timeout)
        return max(late + self.delay.allowance, self.wait_until)

    @property
    def _over_at(self) -> int:
        answer_by = min(self._data_since, self._leave_since) + self._settings.answer_timeout
        if self.awaits_pong:
            answer_by = min(answer_by, self._ping_by)
            if self._is_probing:
                # A PING that left late, because the process was not running, still gets time for its answer.
                timeout = self._silence_timeout
                answer_by = min(answer_by, max(self._data_since + timeout, self._ping_since + timeout // 2))
        return max(answer_by + self._slack, self.wait_until)

    def _waited(self, now: int) -> int:
        """Return the time for which an answer has been outstanding without any frame."""
        return now - max(self._silent_since, self.received_at)

    def _extend(self, now: int, by: int) -> None:
        self._ping_since = _later(self._ping_since, by, now)
        self._data_since = _later(self._data_since, by, now)
        self._leave_since = _later(self._leave_since, by, now)


def _later(since: int, by: int, now: int) -> int:
    """Move the start of a running timeout forward, at most to `now`."""
    return NEVER if since == NEVER else min(since + by, now)
