"""Periodic work in a thread, for the few jobs that must not wait for their caller or hold it up."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager


@contextmanager
def repeating(work: Callable[[], None], interval_s: float, name: str) -> Iterator[None]:
    """Call `work` after each interval in a thread with this name, until the block ends."""
    ended = threading.Event()

    def run() -> None:
        while not ended.wait(interval_s):
            work()

    thread = threading.Thread(target=run, name=name, daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
