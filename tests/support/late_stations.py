"""A group under `open-signup` in which one station gets its configuration late, over a slow link."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from examples.support.cluster import Cluster, Station
from roamcast.mss_station import Error, NewHost
from roamcast.mss_station.config.profiles import OPEN_SIGNUP
from roamcast.mss_station.store import read_lan
from tests.support.incoming_links import reconnect, throttle
from tests.support.waiting import TIMEOUT_S, until

BITS_PER_S = 320_000
"""Carries about 100 hosts a second, however fast the machine is, and lets heartbeats through in time."""
ROUND_TRIP_S = 0.1
"""Holds back the configuration, which takes a round trip for each packet, more than the copy of the message log."""


class LateGroup(Cluster):
    """`count` stations and a spare one. The host `backend` is enrolled."""

    def __init__(self, home: Path, count: int) -> None:
        super().__init__(home, count, later=1, settings=OPEN_SIGNUP.settings)

    def __enter__(self) -> LateGroup:
        self.admin.groups.add("backend", ["backend"])
        super().__enter__()
        self.enrol("backend", "s1")
        return self

    def enrol_crowd(self, count: int) -> list[str]:
        """Enrol members of `@phones` that never attach, at the first station, and return their names."""
        names = [f"crowd-{number}" for number in range(count)]
        self.admin.hosts.enrol_many([NewHost(name, groups=["phones"]) for name in names], self.directory / "crowd")
        return names

    def add_readers(self, count: int) -> None:
        """Add names to `@readers`. Each is an entry, which costs less than a host and leaves the log as it is."""
        self.admin.groups.add("readers", [f"reader-{number}" for number in range(count)])

    @contextmanager
    def missed_by(self, station: Station, how: str) -> Iterator[None]:
        """Keep the block's changes from a station. Afterwards it is linked again, and receives them slowly.

        `how` is `restart`, `partition`, or `killed` for a restart with a crash during the transfer.
        """
        if how == "partition":
            self.cut(station.id)
        else:
            station.stop()
        until(lambda: station.id not in self.stations[0].linked_peers(), f"{station.id} is unlinked")
        yield
        throttle(self, station, bits_per_s=BITS_PER_S)
        reconnect(self, station)
        self._link(station, how)

    def join_slowly(self, how: str = "join") -> Station:
        """Join and start the spare station, which receives slowly. With `how` as `killed`, it crashes meanwhile."""
        station = self.join(self.stations[0])
        assert station.has_joined(TIMEOUT_S)
        throttle(self, station, ROUND_TRIP_S)
        self._link(station, how)
        return station

    def wait_for_a_part(self, station: Station) -> None:
        """Wait until a station has stored further entries, more than those that stations write about themselves."""
        before = _entries(station)
        until(lambda: _entries(station) >= before + 50, f"{station.id} has a part of the configuration")

    def _link(self, station: Station, how: str) -> None:
        station.start()
        if how == "killed":
            self.wait_for_a_part(station)
            station.kill()
            station.start()
        first = self.stations[0]
        until(lambda: first.id in station.linked_peers() and station.id in first.linked_peers(), "the link is open")


def _entries(station: Station) -> int:
    return len(read_lan(station.directory).entries)


def repeated[T](change: Callable[[], T]) -> T:
    """Return the result of a change, and repeat it while it fails because a station is catching up."""

    def attempt() -> list[T]:
        try:
            return [change()]
        except Error as error:
            if "catching up" not in str(error):
                raise
            return []

    return until(attempt, "the change is accepted")[0]
