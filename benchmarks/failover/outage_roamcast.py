"""Outages of one of three stations with default settings. Each station has one agent."""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

from benchmarks.failover import outage_load
from benchmarks.rig.child import Json
from examples.support.cluster import Cluster, Station
from examples.support.commands import CommandFailed, launch_script
from roamcast.mh_agent import Agent, Message, Receipt
from roamcast.mss_station.testing import wait_for
from roamcast.mss_station.testing.fault_proxy import Proxy

FAULTS = ("kill", "freeze", "cut-off", "rolling restart")
POLL_S = 0.05


class AgentClient(outage_load.Client):
    """An agent with a state file, and the threads that wait for its receipts and messages."""

    def __init__(self, index: int, credential: Path) -> None:
        super().__init__(index)
        self.agent = Agent(credential)
        self._receipts: queue.SimpleQueue[Receipt] = queue.SimpleQueue()
        self._running = True
        self._threads = [threading.Thread(target=work, daemon=True) for work in (self._confirm, self._receive)]
        for thread in self._threads:
            thread.start()

    def submit(self, body: bytes) -> None:
        """See `Client.submit`."""
        self._receipts.put(self.agent.broadcast(body))

    def _confirm(self) -> None:
        while self._running:
            try:
                receipt = self._receipts.get(timeout=POLL_S)
            except queue.Empty:
                continue
            while self._running and receipt.wait(POLL_S) == "pending":
                pass
            if receipt.state == "stored":
                self.note_confirmed()

    def _receive(self) -> None:
        with self.agent.reader():
            while self._running:
                if isinstance(event := self.agent.receive(POLL_S), Message):
                    self.note_received(event.body)

    def place(self, station: Station) -> None:
        """Move to `station`, and wait for the session. Raises GroupError on timeout."""
        self.agent.move(station.id)
        wanted = {"state": "open", "station": station.id}.items()
        wait_for(lambda: wanted <= self.agent.status.items(), f"{self.agent.name} to attach at {station.id}")

    def close(self) -> None:
        """See `Client.close`."""
        self._running = False
        for thread in self._threads:
            thread.join()
        self.agent.close(0)


def measure(workdir: Path, fault: str) -> Json:
    """Run one of `FAULTS` and its repair in a new group. Return the result of `outage_load.verdict`."""
    workdir.mkdir()
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(workdir, 3, proxies=fault == "cut-off", launch=launch_script))
        cluster.enrol([f"host{station.slot}" for station in cluster.stations])
        clients = [
            stack.enter_context(closing(AgentClient(index, credential)))
            for index, credential in enumerate(cluster.credentials.values())
        ]
        for client, station in zip(clients, cluster.stations, strict=True):
            client.place(station)
        return outage_load.run(clients, _steps(cluster, fault))


def _steps(cluster: Cluster, fault: str) -> list[Callable[[], object]]:
    """Return the steps that cause and repair `fault`."""
    victim = cluster.stations[0]

    def on_links(action: Callable[[Proxy], None]) -> None:
        for ends, proxy in cluster.links.of_stations.items():
            if victim.id in ends:
                action(proxy)

    def rejoin(repair: Callable[[], object]) -> None:
        repair()
        cluster.sync()

    restart = partial(rejoin, cluster.start)
    match fault:
        case "kill":
            return [victim.kill, restart]
        case "freeze":
            return [victim.freeze, partial(rejoin, victim.thaw)]
        case "cut-off":
            return [partial(on_links, Proxy.blackhole), partial(rejoin, partial(on_links, Proxy.heal))]
        case _:
            return [step for station in cluster.stations for step in (partial(_stop, station), restart)]


def _stop(station: Station) -> None:
    if code := station.stop():
        raise CommandFailed(f"{station.id} exited with {code} after SIGTERM:\n{station.output()[-4000:]}")
