"""Estimate how long a live message was held up on its way: in the network, in buffers, or while the device slept.

The clocks of station and host are not synchronised, so only differences count. A frame's *delay* is the host's clock
when it is read, minus the station's clock when it was sent. Its *age* is its delay minus the *base delay*, the smallest
recent delay, which stands for an uncongested path. A session's WELCOME is the first sample and counts as fresh.

The base delay is the minimum over two buckets, the current one and the previous one, which covers 30 to 60 s of
traffic. Only a frame ends a bucket, so frames that waited in buffers during a long sleep are compared with those before
it. A closed bucket's minimum is raised by the largest clock drift since its start; otherwise every frame would look old
after a quiet night. This tolerance is normally 3 ms, and 60 ms after ten minutes of silence.

If the station's clock jumps forward, the base delay follows at once. If it jumps back (or stands still, as the clock of
`delta_causal` does), later frames look older by that much and may be dropped. That ends when both buckets hold only
later frames, after at most 60 s of traffic.
"""

from __future__ import annotations

from typing import Final

from roamcast.middleware.model.settings import SECOND

BUCKET: Final = 30 * SECOND
DRIFT: Final = 10_000
"""Two clocks drift apart by at most one part in this many."""
NO_SAMPLE: Final = 1 << 63


class LiveAge:
    """The age estimator of one session. All times are microseconds."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Discard all samples: a new session has another path, and perhaps another station's clock."""
        self._bucket_start = 0
        self._current = self._previous = NO_SAMPLE

    def observe(self, now: int, at: int) -> int:
        """Record a frame that was sent at `at` (station's clock) and is read at `now`. Return its age."""
        delay = now - at
        if self._current == NO_SAMPLE:
            self._bucket_start = now
        elif now - self._bucket_start >= BUCKET:
            self._previous = self._current + (now - self._bucket_start) // DRIFT
            self._bucket_start = now
            self._current = NO_SAMPLE
        self._current = min(self._current, delay)
        return delay - self.base_delay

    @property
    def base_delay(self) -> int:
        """The delay of a frame that was not held up."""
        return min(self._current, self._previous)
