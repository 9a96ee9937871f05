"""The result of a study, and its progress display."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TextIO

PROGRESS_INTERVAL_S = 2.0


@dataclass(frozen=True, slots=True)
class Finding:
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

    A thread prints the periodic lines, because a single run can take longer than the interval.
    """
    progress = Progress()
    started = time.monotonic()
    finished = threading.Event()

    def show(activity: str) -> None:
        elapsed = time.monotonic() - started
        print(f"{name}: [{progress.done}/{progress.total}] {elapsed:.0f} s, {activity}", file=out, flush=True)

    def show_periodically() -> None:
        while not finished.wait(PROGRESS_INTERVAL_S):
            show(progress.activity)

    print(f"{name}: started", file=out, flush=True)
    thread = threading.Thread(target=show_periodically, name="study progress", daemon=True)
    thread.start()
    try:
        yield progress
    finally:
        finished.set()
        thread.join()
    show("done")


def seed_span(seeds: range) -> str:
    """Describe `seeds` for the title of a table or chart."""
    return f"seeds {seeds[0]} .. {seeds[-1]}"
