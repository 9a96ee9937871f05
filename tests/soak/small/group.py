"""The stations of a run: a `Cluster` whose stations can be destroyed, copied and replaced."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from examples.support.cluster import Cluster, Station
from examples.support.commands import CommandFailed
from roamcast.mss_station.log.files import segments
from roamcast.mss_station.system.files import read_station
from roamcast.mss_station.testing import GroupError, wait_for
from roamcast.mss_station.testing.fault_proxy import Proxy
from roamcast.mss_station.testing.waiting import TIMEOUT_S, poll
from tests.soak.small import clocks
from tests.soak.small.scenario import Scenario

TOPICS = ("news", "weather", "road")
SETTINGS = {
    "presence": "on",
    "presence-grace": "1s",
    "spool-grace": "1s",
    "attach-interval": "100ms",
}
SKEW_S_MAX = 60
"""The clock difference that stations may still report after a step has been undone."""


def expect(find_obstacles: Callable[[], Iterable[str]], what: str, timeout_s: float = TIMEOUT_S) -> None:
    """Wait until `find_obstacles` yields nothing. Raises GroupError with the last ones."""
    obstacles: list[str] = []

    def is_clear() -> bool:
        obstacles[:] = find_obstacles()
        return not obstacles

    if not poll(is_clear, timeout_s):
        raise GroupError(f"not within {timeout_s:g} s: {what}: {'; '.join(obstacles)}")


class Group(Cluster):
    """The stations of `scenario`, with a spare for each episode."""

    def __init__(self, home: Path, scenario: Scenario) -> None:
        self._episodes = len(scenario.episodes)
        self.lost: dict[str, Path] = {}
        """The directories of the lost stations as they were at their end, by id."""
        settings = {**SETTINGS, "copies": scenario.copies}
        super().__init__(
            home, scenario.stations, later=self._episodes, launch=clocks.launch, topics=TOPICS, settings=settings
        )

    def _found(self, topics: Sequence[str], settings: Mapping[str, Any]) -> None:
        for station in (*self.stations, *self.spares):  # the replacements of s1 are s1.2, s1.3 and so on
            routes = station.routes.items()
            station.routes |= {f"{to}.{n + 2}": proxy for to, proxy in routes for n in range(self._episodes)}
        super()._found(topics, settings)

    # ---- links ----

    def peers_of(self, station: Station) -> list[Station]:
        return [each for each in self.members if each is not station]

    def proxies_of(self, station: Station) -> list[Proxy]:
        """Return the proxies of all the station's links, to peers and from hosts."""
        links = {**self.links.of_hosts, **self.links.of_stations}
        return [proxy for ends, proxy in links.items() if station.id in ends]

    def heal(self) -> None:
        """End the faults of all links, without waiting for the stations."""
        for proxy in self.links.select(None, None):
            if not proxy.is_open:
                proxy.heal()

    # ---- stores ----

    def destroy(self, station: Station) -> None:
        """Kill a station so that nobody hears of it, as in a power loss. Its links stay silent until `reconnect`."""
        for proxy in self.proxies_of(station):
            proxy.blackhole()
        station.kill()

    def reconnect(self, station: Station) -> None:
        """Restore the links of a destroyed station, and discard what was in transit."""
        for proxy in self.proxies_of(station):
            proxy.cut()
            proxy.heal()

    def snapshot(self, station: Station, to: Path) -> None:
        """Copy a running station's directory at one instant, as a snapshot of its volume does."""
        station.freeze()
        threads = Path(f"/proc/{station.process.pid}/task")
        wait_for(lambda: all(") T " in stat.read_text() for stat in threads.glob("*/stat")), f"{station.id} to freeze")
        _copy(station.directory, to)
        station.thaw()

    def keep_lost(self, station: Station, directory: Path | None = None) -> None:
        """Keep a copy of a lost station's last directory, which is `directory` if it has been moved."""
        self.lost[station.id] = self.directory / "lost" / station.id
        _copy(directory or station.directory, self.lost[station.id])

    def replace(self, station: Station, *arguments: object) -> None:
        """Run a command that makes a new station in a lost one's directory, and start that."""
        self.reconnect(station)  # the command reaches the peers by the station's routes
        with station.log.open("ab") as log:
            command = station.launch([*map(str, arguments)], log, os.environ)
        if not poll(lambda: command.poll() is not None) or command.poll():
            raise CommandFailed(f"mss-station {arguments[0]} of {station.id} failed:\n{station.output()[-2000:]}")
        new = read_station(station.directory).info
        self.links.rename(station.id, new.id)
        station.id, station.slot = new.id, new.slot
        station.start()

    def end_the_day(self) -> None:
        """Stop the stations, and run them for a moment days later, so that their logs reach the end of the last day."""
        for station in self.members:
            station.stop()
        for station in self.members:
            last = segments(station.directory)[-1]
            clocks.set_offset(station.directory, 3 * clocks.DAY_S)
            station.start()
            wait_for(lambda s=station, last=last: segments(s.directory)[-1] > last, f"a new segment at {station.id}")
            station.stop()

    # ---- waiting ----

    def status_of(self, station: Station) -> dict[str, Any]:
        """Return the status of a station that must be running. Raises GroupError."""
        found: list[dict[str, Any] | None] = []
        poll(lambda: found.append(station.status()) or found[-1] is not None or not station.running)
        if found[-1] is None:
            state = "does not answer" if station.running else f"has exited with code {station.wait_end()}"
            raise GroupError(f"{station.id} {state}:\n{station.output()[-2000:]}")
        return found[-1]

    def wait_unlinked(self, station: Station) -> None:
        """Wait until no peer has a link to a station that is down."""
        peers = self.peers_of(station)
        expect(lambda: (peer.id for peer in peers if station.id in peer.linked_peers()), f"{station.id} is unlinked at")

    def wait_healthy(self) -> None:
        """Wait until all stations are ready, linked, agreed on the members, and have the same configuration."""
        expect(lambda: (text for each in self.members for text in self._problems(each)), "the stations are healthy")
        self.sync()

    def _problems(self, station: Station) -> Iterable[str]:
        status = self.status_of(station)
        health = status["health"]
        if not health["ready"]:
            yield f"{station.id}: {health['text']}"
        for problem in health["problems"]:
            if problem["kind"] != "live_refused":  # live messages pause after every failover
                yield f"{station.id}: {problem['text']}"
        linked = {link["id"] for link in status["links"] if link["linked"] and abs(link["skew_s"] or 0) < SKEW_S_MAX}
        if linked != {peer.id for peer in self.peers_of(station)}:
            yield f"{station.id} is linked and in step with {sorted(linked)}"
        if abs(skew_s := status["configuration"]["skew_s"] or 0) >= SKEW_S_MAX:
            yield f"{station.id} takes its clock to be {skew_s:.0f} s ahead"
        if any(end["cut"] is None for end in status["group"]["ended"]):
            yield f"a removal is not final at {station.id}"

    def wait_replicated(self) -> None:
        """Wait until every station has delivered all the entries that any has stored now."""
        streams = [stream for station in self.members for stream in self.status_of(station)["streams"]]

        def lagging() -> Iterable[str]:
            for station in self.members:
                delivered = {each["origin"]: each["delivered"] for each in self.status_of(station)["streams"]}
                for stream in streams:
                    if delivered.get(stream["origin"], stream["stored"]) < stream["stored"]:
                        yield f"{station.id} lacks {stream['origin']}:{stream['stored']}"

        expect(lagging, "the stations have each other's entries")


def _copy(directory: Path, to: Path) -> None:
    shutil.copytree(directory, to, ignore=lambda folder, names: [n for n in names if Path(folder, n).is_socket()])
