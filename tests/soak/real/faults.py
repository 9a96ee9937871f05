"""The faults of an endurance run. Each is a context manager that chooses its target and yields the target's name."""

from __future__ import annotations

import itertools
import math
import random
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager

from examples.support.cluster import Cluster
from examples.support.commands import check_command
from examples.support.link_profiles import PROFILES
from roamcast.mss_station.testing.fault_proxy import Proxy
from tests.soak.faults import asleep, frozen, killed, partitioned, restarted
from tests.soak.real.fleet import Fleet
from tests.soak.real.small_disk import SmallDisk

Fault = Callable[[], AbstractContextManager[str]]

HOST_NETWORKS = ("lan", "lte", "3g")
"""All hosts of a process share the rates of one such link to each station."""
SLEEPING = 0.2
"""The share of the hosts that sleep at a time."""
BULK_MESSAGES = 40
BULK_BYTES = 64 << 10


class Faults:
    """The faults, one at a time. The first station is never restarted, so that a memory leak would show there.

    Args:
        disk: The volume of the last station, or None to leave out the full disk.
    """

    def __init__(self, cluster: Cluster, fleet: Fleet, disk: SmallDisk | None, rng: random.Random) -> None:
        self._cluster = cluster
        self._fleet = fleet
        self._disk = disk
        self._rng = rng
        self.kinds: dict[str, Fault] = {
            "station killed": self._kill,
            "station restarted": self._restart,
            "station frozen": self._freeze,
            "station cut off": self._partition,
            "slow link between stations": self._slow_station_link,
            "hosts' network changed": self._change_network,
            "hosts' network silent": self._silence_hosts,
            "hosts asleep": self._sleep,
            "agent process killed": self._kill_agents,
            "backup": self._back_up,
        }
        if disk is not None:
            self.kinds["disk full"] = self._fill_disk

    def schedule(self) -> Iterator[str]:
        """Yield the kinds of fault without end, each once per round, in random order."""
        while True:
            yield from self._rng.sample(list(self.kinds), len(self.kinds))

    @contextmanager
    def _kill(self) -> Iterator[str]:
        station = self._rng.choice(self._cluster.stations[1:])
        with killed(station):
            yield station.id

    @contextmanager
    def _restart(self) -> Iterator[str]:
        station = self._rng.choice(self._cluster.stations[1:])
        with restarted(station, at_once=True):
            yield station.id

    @contextmanager
    def _freeze(self) -> Iterator[str]:
        station = self._rng.choice(self._cluster.stations)
        with frozen(station):
            yield station.id

    @contextmanager
    def _partition(self) -> Iterator[str]:
        station = self._rng.choice(self._cluster.stations)
        with partitioned(self._cluster, station, silent=True):
            yield station.id

    @contextmanager
    def _slow_station_link(self) -> Iterator[str]:
        ends = [station.id for station in self._rng.sample(self._cluster.stations, 2)]
        proxies = [self._cluster.links.of_stations[pair] for pair in itertools.permutations(ends)]
        for proxy in proxies:
            proxy.shape(PROFILES["3g"], self._rng.getrandbits(32))
        yield " and ".join(ends)
        for proxy in proxies:
            proxy.shape(None)

    @contextmanager
    def _change_network(self) -> Iterator[str]:
        """Reset the connections of all hosts, which stay on the new network."""
        network = self._rng.choice(HOST_NETWORKS)
        seeds = {proxy: self._rng.getrandbits(32) for proxy in self._host_links()}
        self._on_host_links(lambda proxy: proxy.shape(PROFILES[network], seeds[proxy]))
        self._on_host_links(Proxy.cut)
        yield f"all hosts to {network}"

    @contextmanager
    def _silence_hosts(self) -> Iterator[str]:
        self._on_host_links(Proxy.blackhole)
        yield "all hosts"
        self._on_host_links(Proxy.heal)

    def _on_host_links(self, change: Callable[[Proxy], object]) -> None:
        """Change all links at once. One by one, each would wait for the relay, which the fault keeps busy."""
        proxies = self._host_links()
        with ThreadPoolExecutor(len(proxies)) as pool:
            list(pool.map(change, proxies))

    def _host_links(self) -> list[Proxy]:
        return [proxy for by_station in self._fleet.proxies.values() for proxy in by_station.values()]

    @contextmanager
    def _sleep(self) -> Iterator[str]:
        hosts = self._rng.sample(self._fleet.hosts, math.ceil(len(self._fleet.hosts) * SLEEPING))
        with asleep(self._fleet, hosts):
            yield f"{len(hosts)} hosts"

    @contextmanager
    def _kill_agents(self) -> Iterator[str]:
        worker = self._rng.choice(self._fleet.workers)
        worker.kill()
        yield worker.name
        self._fleet.start(worker)
        self._fleet.load(worker.hosts)

    @contextmanager
    def _back_up(self) -> Iterator[str]:
        station = self._rng.choice(self._cluster.stations)
        check_command("mss-station", "backup", station.directory, self._cluster.directory / f"{station.id}.backup")
        yield station.id

    @contextmanager
    def _fill_disk(self) -> Iterator[str]:
        """Fill the volume, and send more than the store has free pages for."""
        assert self._disk is not None
        sender, recipient = self._rng.sample(self._fleet.hosts, 2)
        with self._disk.filled():
            self._fleet.ask("send", [sender], count=BULK_MESSAGES, to=recipient, size=BULK_BYTES)
            yield self._cluster.stations[-1].id
