"""The times at which the guards of the listening sockets measure and end their connections.

Times are monotonic microseconds.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from roamcast.middleware.model.settings import MS
from roamcast.mss_station.net.guard import PortGuard
from roamcast.mss_station.system.memory import resident_bytes

CHECK_INTERVAL: Final = 100 * MS
BUSY_CHECK_INTERVAL: Final = 10 * MS
"""The time between two checks while the loop is awake anyway."""
STALL: Final = 2 * CHECK_INTERVAL
"""The time without a check after which another thread enforces the budget."""
GROWTH_BYTES: Final = 8 << 20
"""All connections are measured whenever the process has grown by this much."""
CONNECTIONS_PER_SECOND: Final = 32
"""The connections of a port that are measured each second, in turn, whatever the process's size."""
SWEEP_CONNECTIONS: Final = 256
"""The connections of a port that are measured between two polls while all are due."""


class GuardSchedule:
    """When the guards work. Measuring a connection takes system calls, so all are measured only as memory grows.

    Args:
        resident: Returns the process's resident memory in bytes.
    """

    def __init__(
        self, guards: Sequence[PortGuard], now: Callable[[], int], resident: Callable[[], int] = resident_bytes
    ) -> None:
        self._guards = guards
        self._now = now
        self._resident = resident
        self._checked_at = now() - CHECK_INTERVAL
        self._lowest = resident()
        """The least resident memory since all connections were measured."""
        self._resident_in_stall = 0
        """The resident memory when `enforce_during_stall` last measured in the current stall."""
        self._unmeasured = 0
        """The connections that the current sweep has yet to measure at the largest port."""

    def next_deadline(self) -> int | None:
        """Return when `check` is due. An unfinished message does not wake the loop."""
        if self._unmeasured > 0:
            return 0
        return self._checked_at + CHECK_INTERVAL if any(self._guards) else None

    def check(self) -> None:
        """Measure all connections if the process has grown, a share at a time. Call this after every poll."""
        if (now := self._now()) >= self._checked_at + BUSY_CHECK_INTERVAL:
            for guard in self._guards:
                guard.retire_ended_queues()
            self._check_growth(now)
        if self._unmeasured > 0:
            self._unmeasured -= SWEEP_CONNECTIONS
            for guard in self._guards:
                guard.measure(SWEEP_CONNECTIONS)

    def _check_growth(self, now: int) -> None:
        self._checked_at = now
        resident = self._resident()
        self._lowest = min(self._lowest, resident)
        if resident >= self._lowest + GROWTH_BYTES:
            self._lowest = resident
            for guard in self._guards:
                guard.monitor.catch_up()  # the newest connections may be the cause
            self._unmeasured = max(1, *map(len, self._guards))

    def enforce_during_stall(self) -> None:
        """Enforce the budget if the loop is held up, as by a slow disk. Call this regularly from another thread."""
        is_stalled = any(self._guards) and self._now() >= self._checked_at + STALL
        if is_stalled and (resident := self._resident()) >= max(self._lowest, self._resident_in_stall) + GROWTH_BYTES:
            self._resident_in_stall = resident
            for guard in self._guards:
                guard.enforce_budget(resident - self._lowest)
        elif not is_stalled:
            self._resident_in_stall = 0

    def check_some(self) -> None:
        """End overdue connections, and measure a few. Call this once a second."""
        for guard in self._guards:
            guard.report_other_protocols()
            guard.expire()
            guard.measure(CONNECTIONS_PER_SECOND)
