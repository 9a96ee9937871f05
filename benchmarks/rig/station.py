"""`mss-station run` with a meter: `python -m benchmarks.rig.station DIR [--alone]`.

The `split` request installs timers around the parts of the main thread (see cpu_breakdown.py). Until then the station
runs unchanged.
"""

from __future__ import annotations

import cProfile
import logging
import sys
import time
from typing import Any

from benchmarks.rig.answers import AnswerMeter
from benchmarks.rig.child import Json, serve_in_background, usage
from benchmarks.rig.cpu_breakdown import DECODE_PEER, CpuBreakdown, PeerFrames
from benchmarks.rig.figures import percentile
from benchmarks.rig.lan_meter import LanMeter
from benchmarks.rig.ticks import TickMeter
from roamcast.mss_station import Station
from roamcast.mss_station.net import peers
from roamcast.mss_station.system.memory import paced_collections
from tests.support.cpu import tree_usage


class Meter:
    """The handlers of the benchmark's requests about the station's resource use and counters."""

    def __init__(self, station: Station) -> None:
        self._metrics = station._metrics
        self._station = station
        self._split = CpuBreakdown()
        self._frames = PeerFrames()
        self._received = PeerFrames(DECODE_PEER, peers)
        self._commits = 0
        self._profile: cProfile.Profile | None = None

    def usage(self) -> Json:
        """Return the CPU use and the station's counters."""
        return {**usage(), "counters": dict(self._metrics.counters)}

    def live(self) -> Json:
        """Return the counters of live messages."""
        named = {name: count for name, count in self._metrics.counters.items() if name.startswith("live_")}
        engine = self._station._engine
        return {**(engine.core.live.counts if engine else {}), **named}

    def log(self) -> Json:
        """Return the numbers of hosts and of log entries in memory and on disk; nothing until the first tick ends."""
        engine = self._station._engine
        if engine is None or engine._timer_at == 0:
            return {}
        state = engine.core.station
        return {
            "hosts": len(state.registry.states),
            "entries": state.table.rows_total,
            "backlog": state.queues.entries,
        }

    def commits(self) -> Json:
        """Return percentiles, in milliseconds, of the commits since the last call (at most the last 1,024)."""
        count = self._metrics.counters.get("commits", 0)
        kept = list(self._metrics._commits)[-(count - self._commits) :] if count > self._commits else []
        self._commits = count
        taken = [1_000 * seconds for seconds in kept]
        return {"count": len(taken), "p50_ms": percentile(taken, 0.5), "p99_ms": percentile(taken, 0.99)}

    def split(self, on: bool) -> Json:
        """Start or stop timing the parts of the main thread. Stopping returns the CPU seconds and calls of each."""
        return self._split.begin() if on else self._split.end()

    def profile(self, file: str | None = None) -> Json:
        """Start profiling the main thread, which slows it severalfold; with `file`, stop and write the profile."""
        if file is None:
            self._profile = cProfile.Profile(time.thread_time)
            self._profile.enable()
        elif self._profile is not None:
            self._profile.disable()
            self._profile.dump_stats(file)
        return {}

    def peer_frames(self) -> Json:
        """Return the count and bytes of frames sent to peers, by type, since the last call."""
        return self._frames.take()

    def received_frames(self) -> Json:
        """Return the count and bytes of frames received from peers, by type, since the last call."""
        return self._received.take()


def main(arguments: list[str]) -> None:
    """Run the station until stdin ends."""
    logging.basicConfig(level="WARNING", format="%(asctime)s %(levelname)s %(message)s", stream=sys.stderr)
    with paced_collections(), Station(arguments[0], alone="--alone" in arguments) as station:
        meter = Meter(station)
        handlers: dict[str, Any] = {
            "hello": dict,
            "usage": meter.usage,
            "commits": meter.commits,
            "live": meter.live,
            "log": meter.log,
            "ticks": TickMeter().take,
            "answers": AnswerMeter().take,
            "peak": lambda: {"mib": max(used.peak_mib for used in tree_usage().values())},
            "split": meter.split,
            "profile": meter.profile,
            "peer_frames": meter.peer_frames,
            "received_frames": meter.received_frames,
            "lan": LanMeter(station._metrics).take,
        }
        serve_in_background(handlers, station.stop)
        station.run()


if __name__ == "__main__":
    main(sys.argv[1:])
