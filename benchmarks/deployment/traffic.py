"""The attached hosts, which send to the backend in turn: `python -m benchmarks.deployment.traffic FILE.json`.

They keep running between the benchmark's requests. Each host numbers its messages from 0.
"""

from __future__ import annotations

import gc
import json
import random
import sys
import time
from collections import Counter
from contextlib import closing
from pathlib import Path

from benchmarks.peers.bodies import numbered
from benchmarks.rig.agent_fleet import AgentFleet, Host, now
from benchmarks.rig.child import Handler, Json, serve_between
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.mobile_host.state import AgentImage
from roamcast.middleware.model.settings import MS
from roamcast.mss_station.config.profiles import BACKEND

START_INTERVAL = 5 * MS
"""The hosts start one after another, so that each attaches at the station that has enrolled it."""
IDLE_S = 0.02
BURST_MAX = 20
"""The most messages that a generator which is behind sends without reading."""


class RoamingFleet(AgentFleet):
    """Hosts that know the stations of all hosts, and so can fail over."""

    def __init__(self, host_specs: list[Json]) -> None:
        super().__init__(host_specs)
        self.names: list[str] = [host_spec["name"] for host_spec in host_specs]
        self.stations: dict[Host, str] = {}
        """The station of each attached host."""
        self.ends: Counter[str] = Counter()
        stations = sorted(
            {(f"s{one['slot']}", one["slot"], one["endpoint"], one["key"].encode()) for one in host_specs}
        )
        for index, (host, host_spec) in enumerate(zip(self.hosts, host_specs, strict=True)):
            host.core = AgentCore(
                name=host_spec["name"],
                stations=stations,
                enrolled_at=host_spec["slot"],
                image=AgentImage(),
                settings=AgentSettings(),
                rng=random.Random(host_spec["name"]),
            )
            host.due = now() + index * START_INTERVAL
            self._timers[index] = host.due, index
        gc.freeze()

    def _step(self, host: Host) -> None:
        super()._step(host)
        if host.is_open and host not in self.stations:
            self.stations[host] = host.core.status()["station"]
        elif not host.is_open and host in self.stations:
            self.ends[f"{self.stations.pop(host)}: {host.core.status()['problem'] or 'closed'}"] += 1


class Traffic:
    """A fleet that sends at a steady rate, whether or not its messages are confirmed."""

    def __init__(self, fleet: RoamingFleet) -> None:
        self._fleet = fleet
        self._rate = 0.0
        self._due = 0.0
        self._sent = self._reported = 0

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
            "sent": self._sent,
            "confirmed": len(self._fleet.confirmation_s),
            "sessions_lost": sessions["sessions_lost"],
            "open": sessions["sessions"] - sessions["sessions_lost"],
        }

    def by_station(self) -> Json:
        """Return the number of attached hosts by station id."""
        return dict(Counter(self._fleet.stations.values()))

    def ends(self) -> Json:
        """Return the number of sessions that have ended since the last call, by station and cause."""
        ends, self._fleet.ends = self._fleet.ends, Counter()
        return dict(ends)

    def sent(self) -> Json:
        """Return the number of messages that each host has sent."""
        names = self._fleet.names
        return {name: len(range(index, self._sent, len(names))) for index, name in enumerate(names)}

    def waits(self) -> Json:
        """Return the time until each confirmation since the last call."""
        first, self._reported = self._reported, len(self._fleet.confirmation_s)
        return {"seconds": self._fleet.confirmation_s[first:]}


def main(file: Path) -> None:
    """Serve until stdin ends."""
    with closing(RoamingFleet(json.loads(file.read_text()))) as fleet:
        traffic = Traffic(fleet)
        handlers: dict[str, Handler] = {
            name: getattr(traffic, name) for name in ("offer", "counts", "by_station", "ends", "sent", "waits")
        }
        serve_between({"hello": dict, **handlers}, traffic.step)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
