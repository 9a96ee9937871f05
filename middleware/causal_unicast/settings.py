"""Limits and timers of station mail."""

from __future__ import annotations

from dataclasses import dataclass

from roamcast.middleware.model.settings import MIB, MS, SECOND


@dataclass(frozen=True, slots=True, kw_only=True)
class MailSettings:
    """The settings of a `MailStation`. Durations are in microseconds, and sizes in bytes."""

    body_bytes_max: int = 256 << 10
    """The largest body."""
    outbox_bytes_max: int = 64 * MIB
    """The most unacknowledged mail to one receiver. Beyond it, `send` raises `MailRefused`."""
    held_bytes_max: int = 64 * MIB
    """The most mail that waits here for its predecessors. Further blocked mail is not acknowledged."""
    inbox_bytes_max: int = 64 * MIB
    """The most mail that the application has not consumed. Beyond it, no new mail is accepted."""
    window_mails: int = 64
    """The most mails in flight to one peer."""
    window_bytes: int = MIB
    """The most bytes in flight to one peer. A single mail is always allowed."""
    retry: int = 250 * MS
    """The wait before unacknowledged mail is retransmitted. It doubles with each attempt."""
    retry_max: int = 5 * SECOND
    """The upper limit of that wait."""
    records_max: int = 1 << 16
    """The most s-records in a header, so that it fits in a frame. This is enough for 257 stations."""
    gap_max: int = 1 << 32
    """The most that a count in a header may exceed the local one. Larger jumps are rejected as malformed."""
