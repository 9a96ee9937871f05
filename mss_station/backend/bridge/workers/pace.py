"""The number of rows that share a transaction.

A finished row cannot commit while a later row's handler runs. So rows share one only where that pays and is likely to
be harmless: in a backlog whose rows have been quick.
"""

from __future__ import annotations

from typing import Final

BATCH_S: Final = 0.1
"""A transaction whose handlers have taken this long starts no further one."""
SLOW_S: Final = 0.5
CAUTION: Final = 30
"""After a slow row, rows are handled singly for this many times its duration."""
CAUTION_S_MAX: Final = 600.0


class Pace:
    """The size of the next claim. Times are seconds of a monotonic clock."""

    def __init__(self, batch: int) -> None:
        self._batch = batch
        self._streak = 0
        self._row_s = 0.0
        self._single_until = float("-inf")

    def size(self, now: float) -> int:
        """Return the number of rows to claim."""
        if now < self._single_until:
            return 1
        return max(1, min(self._batch, self._streak // 2, int(BATCH_S / max(self._row_s, 1e-6))))

    def handled(self, started: float, now: float) -> None:
        """Learn from one row."""
        self._streak += 1
        self._row_s += (now - started - self._row_s) / min(self._streak, 8)
        if now - started >= SLOW_S:
            self._single_until = max(self._single_until, now + min(CAUTION * (now - started), CAUTION_S_MAX))

    def restart(self) -> None:
        """Begin with single rows again."""
        self._streak = 0
