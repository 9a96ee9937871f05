"""Replace a dead connection within seconds, when the application starts a drain.

A push notification gives an app about 8 s, and the usual timeouts take 10 s or more. Shorter ones would not do, because
silence cannot tell a dead link from a slow one. The agent therefore keeps the silent connection, and dials a *spare*
connection beside it. A handshake needs more round trips than an answer, so the spare takes over only if it is
established first. Handshakes that are already running continue, and the first one to complete is used.

The allowance and any longer timeouts of `liveness` do not delay a spare, but `patience` does: a slow station
completes a handshake sooner than an admission, so each drain would restart the attempt. An agent that is pausing
between attempts dials a spare at once, except in the pause after another process has attached with the same identity.
After SILENCE, the rest of the period allows about nine round trips of 0.4 s.

Through a relay, the first fragment of a download shows only after 8 KiB. Below about 17 kbit/s, that takes longer than
SILENCE, and the agent dials a needless spare.
"""

from __future__ import annotations

from roamcast.middleware.mobile_host.attachment import Attachment, Phase
from roamcast.middleware.mobile_host.liveness import NEVER
from roamcast.middleware.mobile_host.session import Session
from roamcast.middleware.model.settings import MS, SECOND

PERIOD = 8 * SECOND
"""The time after the start of a drain in which spares are dialled."""
PING_DELAY = 250 * MS
"""The time in which a drain usually sends a PING of its own, unless it is waiting for its outbox."""
SILENCE = 4 * SECOND
"""The time for which an answer may be missing. A fragment takes 3.3 s on the slowest supported link."""
SILENCE_AFTER_WAIT = 6 * SECOND
"""A station that cannot answer repeats WAIT every 5 s."""
SILENCE_AFTER_SPARE = 10 * SECOND
"""The time that replaces SILENCE in a session that a spare has opened, until its first PONG."""
TRANSFER_GAPS = 4
"""During a transfer, the silence may last longer by this many of the measured gaps between fragments."""
QUEUEING_MAX = 6 * SECOND
"""The silence may also last longer by the time that the PING has spent behind other frames, up to this limit."""
DIAL_INTERVAL = 3 * SECOND
"""The time from a spare, or from any handshake that is still running, to the next spare."""


class FastReconnect:
    """The timers that all drains of an agent share. Times are monotonic microseconds."""

    def __init__(self, attachment: Attachment, session: Session) -> None:
        self._attachment = attachment
        self._session = session
        self._since = self._until = self._dialled_at = -NEVER
        self._ping_at = NEVER
        self._turn = 0
        """The index of the next spare's station."""
        self._has_spares = False
        self.spare_epoch = -1
        """The epoch of the last attempt in which a spare replaced a session; -1 if there was none."""

    def begin(self) -> None:
        """Start the period, or prolong the one that is running."""
        now = self._session.now
        if now > self._until:
            self._since = now
        self._until = now + PERIOD
        self._ping_at = min(self._ping_at, now + PING_DELAY)
        self._dialled_at = self._last_dial

    def stop(self) -> None:
        """End the period, because the agent has closed all connections."""
        self._until, self._ping_at, self._has_spares = -NEVER, NEVER, False

    def next_deadline(self) -> int:
        """Return when to call `run_timers`; NEVER if no timer is running."""
        now = self._session.now
        if now > self._until and not self._has_spares:
            return self._ping_at
        return now if self._is_answered else min(self._ping_at, self._dial_at)

    def run_timers(self) -> None:
        """Close needless spares, test the session, and dial a spare if that is due."""
        session = self._session
        if session.now < self.next_deadline():
            return
        if self._is_answered:
            self._has_spares = False
            if session.is_open:
                self._attachment.close_unused()
        if session.now >= self._ping_at:
            is_silent = session.liveness.received_at <= self._ping_at - PING_DELAY
            self._ping_at = NEVER
            # A drain sends its own PING only once its outbox is empty. If one message is confirmed and the link then
            # dies, nothing else would test the link.
            if session.is_open and (is_silent or len(session.outbox)) and not session.liveness.awaits_pong:
                session.ping()
        if session.now >= self._dial_at:
            self._dial()

    @property
    def _is_answered(self) -> bool:
        return self._has_spares and self._attachment.heard_at >= self._dialled_at

    @property
    def _last_dial(self) -> int:
        return max(self._dialled_at, self._attachment.newest_dial)

    @property
    def _dial_at(self) -> int:
        attachment, session = self._attachment, self._session
        liveness = session.liveness
        if session.now > self._until or (session.is_open and not liveness.awaits_pong):
            return NEVER
        at = max(self._since, self._last_dial + DIAL_INTERVAL, attachment.back_off_until)
        if attachment.is_established:
            asked_at = max(self._since, liveness.asked_at) if session.is_open else self._since
            extra = liveness.patience.extra(max(asked_at, attachment.heard_at))
            at = max(at, max(asked_at + SILENCE, attachment.heard_at + self._silence) + extra)
        return at if at <= self._until else NEVER

    @property
    def _silence(self) -> int:
        """The time after the last frame from which the current connection is in doubt."""
        liveness, heard_at, is_open = self._session.liveness, self._attachment.heard_at, self._session.is_open
        # On a narrow link, a radio stall can delay a fragment by more than SILENCE. A spare would then overtake a
        # transfer that was working, and the transfer would start again.
        transfer = TRANSFER_GAPS * liveness.delay.gap if is_open and liveness.is_transferring else 0
        if is_open and liveness.is_new and self._attachment.epoch == self.spare_epoch:
            # Through a relay on a narrow link, a session's first fragment can take longer than SILENCE. If the
            # application drains in a loop, each spare would replace the previous one, and the download would never
            # finish.
            return SILENCE_AFTER_SPARE + transfer
        if heard_at < liveness.wait_until:
            return SILENCE_AFTER_WAIT + transfer
        # Frames that arrived after the PING show that it is queued on a narrow link. A freeze of the process shows
        # nothing of the kind, and counting it would delay the spare just when a push has woken the device.
        queueing = min(heard_at - max(liveness.asked_at, liveness.restarted_at), QUEUEING_MAX) if is_open else 0
        return SILENCE + max(transfer, queueing)

    def _dial(self) -> None:
        """Dial the stations in turn, beginning with that of the last session."""
        attachment = self._attachment
        if self._dialled_at <= max(self._since, attachment.heard_at if attachment.is_established else -NEVER):
            self._turn = 0
        stations = sorted(attachment.roaming.stations, key=lambda station: station[1] != attachment.last)
        if attachment.phase is Phase.PAUSED:
            attachment.start_round(attachment.last)
        attachment.dial_spare(stations[self._turn % len(stations)])
        self._turn += 1
        self._dialled_at = self._session.now
        self._has_spares = attachment.is_established
