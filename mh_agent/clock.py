"""The agent's monotonic clock, which keeps counting during system sleep where the system allows it, and its origin."""

import time
from pathlib import Path
from typing import Final

# CLOCK_MONOTONIC stops during sleep on Linux, but not on Apple systems. Windows has neither clock.
_CLOCK: Final[int | None] = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))


def now() -> int:
    """Return the time in microseconds."""
    if _CLOCK is not None and hasattr(time, "clock_gettime_ns"):
        return time.clock_gettime_ns(_CLOCK) // 1_000
    return time.monotonic_ns() // 1_000


def wall() -> int:
    """Return the device's UTC time in microseconds."""
    return time.time_ns() // 1_000


def boot_id() -> str | None:
    """Return the identifier of the operating system's current boot; None unless this is Linux or Android."""
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text().strip() or None
    except OSError:
        return None
