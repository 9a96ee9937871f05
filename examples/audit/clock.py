"""A wall clock that the example's processes share and that can be set, so that days pass in seconds."""

from __future__ import annotations

import mmap
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path
from unittest.mock import patch

_true_ns = time.time_ns


class SharedClock:
    """An offset from the machine's clock, which stays as it is."""

    def __init__(self, offset_ns: memoryview) -> None:
        self._offset_ns = offset_ns

    def time_ns(self) -> int:
        """Return the time, as `time.time_ns` does."""
        return _true_ns() + self._offset_ns[0]

    def set(self, moment: datetime) -> None:
        """Let the clock run on from `moment`, in all processes."""
        self._offset_ns[0] = int(moment.timestamp()) * 10**9 - _true_ns()


@contextmanager
def following(path: Path) -> Iterator[SharedClock]:
    """Make this process follow the clock in a file, which is created if necessary."""
    with path.open("a+b") as file:
        file.truncate(8)
        clock = SharedClock(memoryview(mmap.mmap(file.fileno(), 8)).cast("q"))
    with patch("time.time_ns", clock.time_ns):
        yield clock
