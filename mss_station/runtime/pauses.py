"""The ids of runs, and the detection of the pauses after which a station begins a new one.

A virtual machine that is reverted to a snapshot with memory does not start its station again. The process sees only
that time has passed, or that its wall clock is stepped.
"""

from __future__ import annotations

import secrets
import time
from typing import Final

from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.timeline import RUN_IDS

FREEZE_MIN: Final = 3 * SECOND
"""The time between two readings of the clocks that counts as a freeze. They are read every second."""
STEP_MIN: Final = SECOND
"""The change of the wall clock against the monotonic clock that counts as a step."""


def new_run_id() -> int:
    """Return a random id for a run. It includes the time, because a snapshot may also repeat the random numbers."""
    return RUN_IDS[(secrets.randbits(64) + time.time_ns()) % len(RUN_IDS)]


class PauseDetector:
    """Compares successive readings of the monotonic and the UTC clock, in microseconds."""

    def __init__(self, now: int, wall: int) -> None:
        self.has_paused = False
        """Whether a pause has been seen. The caller resets this when it begins a run."""
        self._now, self._wall = now, wall

    def observe(self, now: int, wall: int) -> bool:
        """Record a reading, and return `has_paused`."""
        elapsed = now - self._now
        if elapsed >= FREEZE_MIN or abs(wall - self._wall - elapsed) >= STEP_MIN:
            self.has_paused = True
        self._now, self._wall = now, wall
        return self.has_paused
