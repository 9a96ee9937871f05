"""Crash points inside `mss-station up`."""

from __future__ import annotations

import itertools
import os
import signal

from roamcast.mss_station.setup import peer_apis, startup


def die_at_step(count: int) -> None:
    """Kill the process before the `count`-th call that puts a file or a folder into place."""
    calls = itertools.count(1)

    def counted(function):
        def call(*arguments, **options):
            if next(calls) == count:
                os.kill(os.getpid(), signal.SIGKILL)
            return function(*arguments, **options)

        return call

    for name in ("link", "replace", "rename", "rmdir"):
        setattr(os, name, counted(getattr(os, name)))
    hurry()


def hurry() -> None:
    """Ask the peers more often, and give up on a silent one sooner."""
    peer_apis.TIMEOUT_S = 3
    startup.PAUSE_S = 0.2
