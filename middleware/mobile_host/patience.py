"""Wait longer for answers while no station is quick (docs/internals/host-link.md, "Patience").

The usual timeouts let a host leave a silent station within seconds. If every station needs 4 s for a commit, they end
each attempt before its WELCOME, and each new HELLO makes the stations start again. The host would never attach.

The agent therefore counts the timeouts of established connections. One ailing station causes at most two in a row: in
the session, and in the redial. The third shows that moving on does not help, and lengthens the timeouts. A host with
fewer stations has less to try, and waits sooner. A handshake never gets more time, so a dead or frozen station is
passed over as quickly as ever.

All times are monotonic microseconds.
"""

from __future__ import annotations

from roamcast.middleware.mobile_host.settings import AgentSettings

TIMEOUTS_TO_WAIT = 3
"""The number of timeouts from which the agent waits longer, unless it knows fewer stations."""


class Patience:
    """The count of timeouts in the current *slow period*, which each timeout and each late answer prolongs."""

    def __init__(self, settings: AgentSettings) -> None:
        self._settings = settings
        self._period = 3 * settings.answer_timeout
        """The time by which a slow period outlasts its last sign. By default it is 30 s."""
        self._timeouts = 0
        self._slow_until = -1
        self._was_blocked = False
        self.stations = TIMEOUTS_TO_WAIT
        """The number of stations that the host knows."""

    def extra(self, asked_at: int) -> int:
        """Return the time to add to the timeout of a request that was made at `asked_at`."""
        if asked_at > self._slow_until or (surplus := self._surplus) < 0:
            return 0
        # Suppose that a partition keeps the host's last message from the only station that it reaches, which therefore
        # repeats WAIT. If each such attempt doubled the time, the host would take minutes to notice that its former
        # station is within reach again.
        doublings = 0 if self._was_blocked else min(surplus + 1, 16)
        return min(self._period << doublings, self._settings.timeout_backoff_max)

    def timed_out(self, asked_at: int, now: int, is_blocked: bool = False) -> None:
        """Record that the agent has given up an established connection.

        Args:
            is_blocked: the station was quick to complete the handshake, and has answered HELLO with WAIT.
        """
        if asked_at > self._slow_until:
            self._timeouts = 0
        self._timeouts += 1
        self._was_blocked = is_blocked
        self._slow_until = now + self._period

    def answered(self, asked_at: int, now: int, round_trip: int) -> bool:
        """Record an answer, and return whether it was prompt. A late one prolongs the slow period."""
        is_prompt = now - asked_at <= self._settings.attach_timeout + round_trip
        if not is_prompt and asked_at <= self._slow_until:
            self._slow_until = now + self._period
        return is_prompt

    def welcomed(self, dialled_at: int, now: int, round_trip: int) -> None:
        """Record a WELCOME. Unlike a PONG, it follows a commit, so a prompt one ends the slow period."""
        if self.answered(dialled_at, now, round_trip):
            self.reset()
        elif self._surplus < 0 and self._timeouts > 1:
            # Suppose that two stations have timed out, and that the third answers just within its allowance. If that
            # did not count, the host would abandon the new session at its first message. After a single timeout, the
            # delay is that of an ordinary failover.
            self._timeouts += 1

    def reset(self) -> None:
        """End the slow period."""
        self._slow_until = -1

    @property
    def _surplus(self) -> int:
        """The timeouts beyond those from which the agent waits longer; negative until then."""
        return self._timeouts - min(self.stations, TIMEOUTS_TO_WAIT)
