"""Tell a slow disk from a single slow sync and from a busy processor. Times are in seconds."""

from __future__ import annotations

from collections import deque
from statistics import median_low
from typing import Final

SLOW_S: Final = 0.25
"""The duration from which a sync is slow."""
CPU_SHARE_MAX: Final = 0.05
"""The most of that duration that the thread may have computed. With more, it may have been waiting for a processor."""
WINDOW: Final = 8
"""The number of recent syncs that are judged. Half of them must be slow."""
VERY_SLOW_S: Final = 2.0
"""The duration of which two syncs suffice, because waiting for more would take long."""
NEGLIGIBLE_S: Final = 0.05
"""The duration below which a sync counts as instant when stations compare their disks."""
FORGET_AFTER_S: Final = 60.0
"""The time without a slow sync after which the earlier ones no longer count."""


class SyncTimes:
    """The durations of a store's recent syncs. `now` is the monotonic time."""

    def __init__(self) -> None:
        self._recent: deque[float] = deque(maxlen=WINDOW)
        """The duration of each slow sync, and 0 for each other one."""
        self._slow_at = 0.0
        self._latest: deque[float] = deque([0.0], maxlen=2)
        """The durations of the last syncs, whatever has delayed them."""

    def add(self, duration_s: float, cpu_s: float, now: float) -> None:
        """Record a sync that has just ended, and the processor time that its thread has used for it."""
        self._latest.append(duration_s if duration_s >= NEGLIGIBLE_S else 0.0)
        is_slow = duration_s >= SLOW_S and cpu_s <= CPU_SHARE_MAX * duration_s
        if is_slow:
            if now - duration_s - self._slow_at >= FORGET_AFTER_S:
                self._recent.clear()
            self._slow_at = now
        self._recent.append(duration_s if is_slow else 0.0)

    def slow_s(self, now: float) -> float | None:
        """Return the typical duration of the slow syncs if the disk is slow, and otherwise None."""
        slow = [each for each in self._recent if each]
        is_repeated = 2 * len(slow) >= WINDOW or sum(each >= VERY_SLOW_S for each in slow) > 1
        return median_low(slow) if is_repeated and now - self._slow_at < FORGET_AFTER_S else None

    def latest_s(self) -> float:
        """Return the duration of the last sync, or of the one before if that was longer."""
        return max(self._latest)
