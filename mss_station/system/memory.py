"""Measuring the process's memory, and returning freed memory to the operating system.

libzmq allocates about 100 KiB per connection. glibc keeps that memory when the connections end, so a station would
stay at the size of its largest wave of reconnections.
"""

from __future__ import annotations

import ctypes
import gc
import mmap
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

INTERVAL_S: Final = 10.0


def resident_bytes() -> int:
    """Return the resident memory of this process, or 0 if the system does not tell."""
    try:
        with open("/proc/self/statm", "rb", buffering=0) as file:
            return int(file.read(128).split()[1]) * mmap.PAGESIZE
    except OSError:
        return 0


def collect_frozen() -> None:
    """Free unreachable objects, including those that `Store.load` has excluded from garbage collection."""
    if gc.isenabled():
        gc.unfreeze()
        gc.collect()
        gc.freeze()


@contextmanager
def returning_free_memory(interval_s: float = INTERVAL_S) -> Iterator[None]:
    """Call glibc's `malloc_trim` periodically in a thread. With another C library, do nothing."""
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    ended = threading.Event()

    def run() -> None:
        while trim is not None and not ended.wait(interval_s):
            trim(ctypes.c_size_t(0))

    thread = threading.Thread(target=run, name="roamcast-memory", daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
