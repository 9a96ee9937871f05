"""A process for each trial, because damage may cause an endless loop, a huge allocation or a crash in SQLite."""

from __future__ import annotations

import os
import pickle
import resource
import signal
import sys
import tempfile
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from roamcast.mss_station.testing.fork_server import Forked, ForkServer

CPU_S = 60
ELAPSED_S = 600
MEMORY_BYTES = 2 << 30

_server = ForkServer(__name__, "tests.damage.trials", "roamcast.mh_agent.network.link")


class Died(Exception):
    """The process has ended without a result."""


def isolated[T](work: Callable[[], T]) -> T:
    """Return the result of a picklable function from a forked process. Raises Died."""
    read, write = os.pipe()
    with open(read, "rb") as answer, open(os.devnull) as nothing, tempfile.TemporaryFile() as log:
        with open(write, "wb"):
            process = Forked(_server, partial(_answer, work), (nothing.fileno(), write, log.fileno()), os.environ)
        data = answer.read()
        if code := process.wait():
            log.seek(0)
            cause = signal.strsignal(-code) if code < 0 else f"exit code {code}"
            raise Died(f"{log.read()[-4_000:].decode(errors='replace')}\n{cause}")
    return pickle.loads(data)


def _answer(work: Callable[[], object]) -> int:
    signal.setitimer(signal.ITIMER_PROF, CPU_S)
    signal.alarm(ELAPSED_S)
    with suppress(ValueError):  # macOS refuses this limit
        resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES, MEMORY_BYTES))
    pickle.dump(work(), sys.stdout.buffer)
    return 0
