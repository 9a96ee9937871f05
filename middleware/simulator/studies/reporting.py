"""The result of a study, and its progress display."""

from __future__ import annotations

import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from types import FrameType
from typing import TextIO

PROGRESS_INTERVAL_S = 2.0


@dataclass(frozen=True, slots=True)
class StudyResult:
    """The result of a study."""

    table: str
    chart: str
    """The chart as SVG text."""
    broken: bool
    """Whether a guarantee or a published bound was violated."""


@dataclass(slots=True)
class Progress:
    """The progress of a study, counted in runs. The study sets `total` and iterates over its seeds with `track`."""

    total: int = 0
    done: int = 0
    activity: str = ""

    def track(self, seeds: range, activity: str) -> Iterator[int]:
        """Yield `seeds`, and count a finished run after each."""
        self.activity = activity
        for seed in seeds:
            yield seed
            self.done += 1


@contextmanager
def show_progress(name: str, out: TextIO) -> Iterator[Progress]:
    """Print a line to `out` at the start, every `PROGRESS_INTERVAL_S` seconds, and at the successful end.

    A single run can take longer than the interval, so a SIGALRM handler prints the periodic lines. Call this from the
    main thread.
    """
    progress = Progress()
    started = time.monotonic()

    def show(activity: str) -> None:
        elapsed = time.monotonic() - started
        print(f"{name}: [{progress.done}/{progress.total}] {elapsed:.0f} s, {activity}", file=out, flush=True)

    def on_alarm(number: int, frame: FrameType | None) -> None:
        with suppress(OSError):  # the interrupted run would report the error as a violation
            show(progress.activity)

    print(f"{name}: started", file=out, flush=True)
    previous = signal.signal(signal.SIGALRM, on_alarm)
    signal.setitimer(signal.ITIMER_REAL, PROGRESS_INTERVAL_S, PROGRESS_INTERVAL_S)
    try:
        yield progress
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous)
    show("done")


def seed_span(seeds: range) -> str:
    """Describe `seeds` for the title of a table or chart."""
    return f"seeds {seeds[0]} .. {seeds[-1]}"
