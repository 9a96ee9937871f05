"""The attached hosts, which send to the backend in turn: `python -m benchmarks.deployment.traffic FILE.json`.

They keep running between the benchmark's requests. Each host numbers its messages from 0.
"""

from __future__ import annotations

import gc
import json
import queue
import random
import sys
import threading
import time
from collections import Counter
from contextlib import closing
from pathlib import Path

from benchmarks.peers.bodies import numbered
from benchmarks.rig.agent_fleet import AgentFleet
from benchmarks.rig.child import Handler, Json, answer, percentile
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.mobile_host.state import AgentImage
from roamcast.middleware.model.host_frames import VERSION_1_7
from roamcast.mss_station.config.profiles import BACKEND

IDLE_S = 0.02
BURST_MAX = 20
"""The most messages that a generator which is behind sends without reading."""


class Traffic:
    """A fleet that sends at a steady rate, whether or not its messages are confirmed."""

    def __init__(self, fleet: AgentFleet) -> None:
        self._fleet = fleet
        self._rate = 0.0
        self._due = 0.0
        self._sent = 0

    def step(self) -> None:
        """Drive the hosts until the next message is due, and send it."""
        fleet = self._fleet
        fleet.drive(min(IDLE_S, self._due - time.monotonic()) if self._rate else IDLE_S)
        for _ in range(BURST_MAX):
            if not self._rate or self._due > time.monotonic():
                return
            number, index = divmod(self._sent, len(fleet.hosts))
            fleet.send(fleet.hosts[index], BACKEND, numbered(number, 1)[0])
            self._sent += 1
            self._due += 1 / self._rate

    def offer(self, rate: float) -> Json:
        """Send `rate` messages per second from now on. Return the counts."""
        self._rate, self._due = rate, time.monotonic()
        return self.counts()

    def counts(self) -> Json:
        """Return the numbers of messages and of lost sessions so far, and that of the open sessions."""
        sessions = self._fleet.counts
        return {
            "at": time.monotonic(),
            "sent": self._sent,
            "confirmed": len(self._fleet.confirmation_s),
            "sessions_lost": sessions["sessions_lost"],
            "open": sessions["sessions"] - sessions["sessions_lost"],
        }

    def places(self) -> Json:
        """Return the number of attached hosts by station id."""
        return dict(Counter(host.core.status()["station"] for host in self._fleet.hosts if host.is_open))

    def waits(self, first: int) -> Json:
        """Return percentiles of the time until a confirmation, from the confirmation number `first` on."""
        waits_s = self._fleet.confirmation_s[first:]
        shares = {"p50_ms": 0.5, "p99_ms": 0.99, "max_ms": 1.0}
        return {name: 1_000 * percentile(waits_s, share) for name, share in shares.items()}


def _roaming_fleet(places: list[Json]) -> AgentFleet:
    """Return a fleet in which each host knows the stations of all hosts, and so can fail over."""
    fleet = AgentFleet(places)
    stations = sorted({(f"s{each['slot']}", each["slot"], each["endpoint"], each["key"].encode()) for each in places})
    for host, place in zip(fleet.hosts, places, strict=True):
        host.core = AgentCore(
            name=place["name"],
            stations=stations,
            enrolled_at=place["slot"],
            image=AgentImage(),
            settings=AgentSettings(),
            rng=random.Random(place["name"]),
            version=VERSION_1_7,
        )
    gc.freeze()
    return fleet


def main(file: Path) -> None:
    """Serve until stdin ends."""
    lines: queue.SimpleQueue[str] = queue.SimpleQueue()

    def read() -> None:
        for line in sys.stdin:
            lines.put(line)

    reader = threading.Thread(target=read, daemon=True)
    reader.start()
    with closing(_roaming_fleet(json.loads(file.read_text()))) as fleet:
        traffic = Traffic(fleet)
        handlers: dict[str, Handler] = {name: getattr(traffic, name) for name in ("offer", "counts", "places", "waits")}
        while reader.is_alive():
            if not lines.empty():
                answer({"hello": dict, **handlers}, lines.get())
            traffic.step()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
