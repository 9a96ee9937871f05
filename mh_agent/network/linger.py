"""Decide how long `close` waits for queued messages when the caller gives no timeout.

As with the socket option SO_LINGER, that wait is called *lingering*. It lasts while the link makes progress, and ends
early if no station can be reached.
"""

from __future__ import annotations

from typing import Final

from roamcast.middleware.mobile_host.attachment import Phase
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.effects import ConnectionEvent
from roamcast.middleware.model.settings import SECOND
from roamcast.transport.sockets.monitor import NO_HANDSHAKE

TOTAL: Final = 30 * SECOND
"""The longest wait."""
CONTACT: Final = 9 * SECOND
"""The time until some address must have accepted a connection. It allows for skipping a dead station, a name lookup
and a TCP handshake, at a round trip of 3 s."""
ATTACH: Final = 24 * SECOND
"""The time to attach if an address has accepted. It adds five round trips, for the handshake and HELLO."""
ANSWER: Final = 3 * SECOND
"""The time for the next confirmation, beyond the time to attach and to transmit the oldest message."""
SLOWEST_BYTES_PER_SECOND: Final = 1_000
_ATTACHING: Final = (Phase.ATTACHING, Phase.PAUSED)


class Linger:
    """The deadline of `close`, which follows the progress of the link. Times are monotonic microseconds."""

    def __init__(self, core: AgentCore) -> None:
        self._core = core
        self._attaching_since: int | None = None
        self._contacted = False
        """Whether an address has accepted a connection since the agent began to attach."""
        self._attach_time = 0
        """The time that the last attaching took, as a measure of the link's delay."""
        self._oldest = 0
        """The lowest unconfirmed sequence number. It last changed, or the session began, at `_progress_at`."""
        self._progress_at = 0

    def connection_changed(self, event: ConnectionEvent) -> None:
        """Record whether any address has accepted a connection."""
        if event.state == "established" or event.reason == NO_HANDSHAKE:
            self._contacted = True

    def observe(self, now: int) -> None:
        """Record the agent's phase and the outbox's progress."""
        if self._core.phase in _ATTACHING:
            if self._attaching_since is None:
                self._attaching_since = now
        elif self._attaching_since is not None:
            self._attach_time = now - self._attaching_since
            self._attaching_since = None
            self._contacted = False
            self._progress_at = now
        if (oldest := self._core.session.outbox.first_unacked) != self._oldest:
            self._oldest = oldest
            self._progress_at = now

    def deadline(self, started: int) -> int:
        """Return when a `close` that began at `started` should stop waiting, given what is known now."""
        session = self._core.session
        if session.is_open:
            oldest = session.outbox.entries.get(session.outbox.first_unacked)
            line_time = len(oldest.body) * SECOND // SLOWEST_BYTES_PER_SECOND if oldest else 0
            end = max(started, self._progress_at) + ANSWER + self._attach_time + line_time
        elif self._attaching_since is not None and self._core.connecting:
            limit = ATTACH if self._contacted else CONTACT
            end = max(self._attaching_since + limit, started + SECOND)
        else:
            end = started
        return min(end, started + TOTAL)
