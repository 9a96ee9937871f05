"""The part of the hosts' latency that is spent at the station, and how busy the station is."""

from __future__ import annotations

import threading
import time
from typing import Any

import zmq

from benchmarks.rig.child import Json
from benchmarks.rig.figures import percentile
from roamcast.mss_station.net.hosts import HostPort
from roamcast.mss_station.runtime.engine import Engine


class AnswerMeter:
    """The time from the arrival of each frame of a host to the end of its tick's sends, including waits for a core.

    An arrival cannot be observed, so it is taken as the last moment without an unread frame. Time in the kernel, in
    libzmq's I/O thread and in waking from a poll is not included. Create the meter in the station's thread.
    """

    def __init__(self) -> None:
        self._thread = threading.get_ident()
        self._is_installed = False
        self._began = self._cpu_s = self._emptied_at = 0.0
        self._arrivals: list[float] = []
        self._waits_s: list[float] = []

    def take(self) -> Json:
        """Return the 99th percentile and the thread's share of a core since the last call, which starts measuring."""
        if not self._is_installed:
            self._is_installed = True
            self._install()
        waits_s, self._waits_s = self._waits_s, []
        began, self._began = self._began, time.monotonic()
        cpu_s, self._cpu_s = self._cpu_s, time.clock_gettime(time.pthread_getcpuclockid(self._thread))
        return {"p99_ms": 1_000 * percentile(waits_s, 0.99), "busy": (self._cpu_s - cpu_s) / (self._began - began)}

    def _install(self) -> None:
        poll, drain, schedule_timers = zmq.Poller.poll, HostPort.drain, Engine._schedule_timers

        def timed_poll(*arguments: Any) -> Any:
            began = time.monotonic()
            ready = poll(*arguments)
            self._emptied_at += time.monotonic() - began  # a poll waits only while there is nothing to read
            return ready

        def timed_drain(port: HostPort, limit: int, *arguments: Any) -> int:
            count = drain(port, limit, *arguments)
            self._arrivals += [self._emptied_at] * count
            if count < limit:
                self._emptied_at = time.monotonic()
            return count

        def tick_ended(engine: Engine) -> None:
            now = time.monotonic()
            self._waits_s += [now - arrival for arrival in self._arrivals]
            self._arrivals.clear()
            schedule_timers(engine)

        self._emptied_at = time.monotonic()
        for owner, name, hook in (
            (zmq.Poller, "poll", timed_poll),
            (HostPort, "drain", timed_drain),
            (Engine, "_schedule_timers", tick_ended),
        ):
            setattr(owner, name, hook)
