"""The clocks of a station process."""

from __future__ import annotations

import time
from datetime import UTC, datetime
from typing import Final

from roamcast.middleware.model.settings import SECOND

SIMULTANEOUS_US: Final = 500
"""Two clock readings count as simultaneous if they are at most this far apart."""
ATTEMPTS_MAX: Final = 5


class Clock:
    """The station's source of monotonic and UTC time, both in microseconds."""

    def now(self) -> int:
        """Return the monotonic time."""
        return time.monotonic_ns() // 1_000

    def wall(self) -> int:
        """Return the UTC time."""
        return time.time_ns() // 1_000

    def both(self) -> tuple[int, int]:
        """Return (monotonic, UTC) for one instant, retrying if the process was suspended between the readings."""
        for _ in range(ATTEMPTS_MAX):
            now, wall = self.now(), self.wall()
            if self.now() - now <= SIMULTANEOUS_US:
                break
        return now, wall


def utc_text(wall: int) -> str:
    """Format a time given in UTC microseconds."""
    try:
        return datetime.fromtimestamp(wall / SECOND, UTC).strftime("%Y-%m-%d %H:%M:%S")
    except OverflowError, ValueError, OSError:
        return f"{wall} us after 1970"
