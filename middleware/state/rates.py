"""The token buckets of `sender-rate` and `sender-byte-rate`.

Each message takes the time that the stricter rate gives it, and a sender may be `sender_burst` ahead of the clock. That
lets a file pass at once. Small messages also draw on a second, shallower bucket. A recipient spends about the same time
on each message, so hundreds of them at once would delay its other senders, and no file needs that.
"""

from __future__ import annotations

from typing import NamedTuple

from roamcast.middleware.model.settings import SECOND, Settings

SMALL_BYTES = 16 << 10
SMALL_BURST_SHARE = 10
"""Bodies below `SMALL_BYTES` may use one part in this many of the burst, but at least a second."""


class Buckets(NamedTuple):
    """One sender's use of its rates. Times are in monotonic microseconds."""

    refilled_at: int = 0
    small_refilled_at: int = 0
    """With `refilled_at`, the times at which the buckets are full again."""
    setting: str = ""
    """The setting that has charged the last message."""

    def allowed_at(self, settings: Settings) -> int:
        """Return the time from which the rates allow the next message."""
        small_burst = max(SECOND, settings.sender_burst // SMALL_BURST_SHARE)
        return max(self.refilled_at - settings.sender_burst, self.small_refilled_at - small_burst) + 1

    def charged(self, settings: Settings, size: int, now: int) -> Buckets:
        """Return the buckets after a message with a body of `size` bytes."""
        by_count = -(-SECOND // settings.sender_rate) if settings.sender_rate else 0
        by_size = -(-SECOND * size // settings.sender_byte_rate) if settings.sender_byte_rate else 0
        return Buckets(
            max(self.refilled_at, now) + max(by_count, by_size),
            max(self.small_refilled_at, now) + (by_count if size < SMALL_BYTES else 0),
            "sender-rate" if by_count >= by_size else "sender-byte-rate",
        )
