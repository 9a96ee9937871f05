"""Three stations under `open-signup` that obey `machine_faults`, and what their applications do."""

from __future__ import annotations

import itertools
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from examples.support.cluster import Cluster, Station
from roamcast.mh_agent import Agent, Subscription
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.config.profiles import OPEN_SIGNUP
from roamcast.mss_station.services import catching_up
from roamcast.mss_station.testing.local_station import fork_command
from tests.integration.station.catch_up_checks import is_ready
from tests.support import machine_faults
from tests.support.incoming_links import reconnect
from tests.support.waiting import TIMEOUT_S, until

PATIENT = {"down-after": "60s"}
"""Settings with which a lagging station does not count as dead, even on a busy machine."""
CHANCE_S = 0.5
"""The time that a station gets to make a wrong decision. A right result does not depend on it."""

_numbers = itertools.count()


def launch_impatient(arguments, output, environment):
    """Start a station whose deletions wait 2 s for a slow peer."""
    return fork_command(arguments, output, environment, _run_impatient)


def _run_impatient(arguments: list[str]) -> int:
    assert catching_up.DELETIONS_WAIT == 30 * SECOND
    catching_up.DELETIONS_WAIT = 2 * SECOND
    return machine_faults.run_with_faults(arguments)


class Trio(Cluster):
    """All hosts may receive the topic `news`, and `@room` the topic `room`. `pool` runs requests that may wait."""

    def __init__(self, home: Path, settings=(), launch=machine_faults.launch) -> None:
        super().__init__(home, 3, launch=launch, settings={**OPEN_SIGNUP.settings, **dict(settings)})
        self.pool = self._cleanup.enter_context(ThreadPoolExecutor(16))
        self.admin.groups.add("backend", ["backend"])
        self.admin.topics.add("news", receive="*")
        self.admin.topics.add("room", receive=["@room"])

    def sync(self) -> None:
        super().sync()
        running = [station for station in self.stations if station.running]
        until(lambda: not any(each.status()["catch_up"]["behind"] for each in running), "no station is behind")

    def __exit__(self, *_: object) -> None:
        for station in self.stations:
            machine_faults.slow_disk(station, 0)
            machine_faults.narrow_links(self, station)
            reconnect(self, station)
        self.close()

    @contextmanager
    def lagging(self, station: Station) -> Iterator[None]:
        """Hold all data between a station and its peers, without losing any, until a little after the block."""
        self.cut(station.id, silent=True)
        yield
        time.sleep(CHANCE_S)
        reconnect(self, station)

    def begin_bulk_change(self, writer: Station, count: int) -> Future:
        """Begin to add names to the host group `all`."""
        return self.pool.submit(writer.admin.groups.add, "all", [f"member-{number}" for number in range(count)])


def members(station: Station, name: str) -> tuple[str, ...]:
    """Return the members of a host group that a station has now, without asking its peers."""
    return next((group.hosts for group in station.admin.groups.list() if group.name == name), ())


def problems(station: Station) -> list[str]:
    return [problem.kind for problem in station.admin.health().problems]


def restart_in_turn(*stations: Station) -> None:
    for station in stations:
        station.restart()
        until(lambda: all(map(is_ready, stations)), "the stations are ready")


def sign_up(*stations: Station) -> None:
    """Enrol a new host at each station. An error is not repeated, and the host must have two copies."""
    for station in stations:
        assert not station.admin.hosts.enrol(f"user-{next(_numbers)}", groups=["phones"]).single_copy


@contextmanager
def steady_sign_ups(*stations: Station) -> Iterator[None]:
    """Enrol hosts at each station throughout the block, and once more after it. Raises the first failure."""
    done = threading.Event()

    def repeat(station: Station) -> None:
        sign_up(station)
        while not done.wait(0.1):
            sign_up(station)
        sign_up(station)

    with ThreadPoolExecutor(len(stations)) as pool:
        results = pool.map(repeat, stations)
        try:
            yield
        finally:
            done.set()
        list(results)


def next_change(agent: Agent) -> tuple[str, str]:
    """Return the topic and state of the next event, which must be about a subscription."""
    event = agent.receive(timeout=TIMEOUT_S)
    assert isinstance(event, Subscription), f"{agent.name} got {event}: {agent.status}"
    event.ack()
    return event.topic, event.state


def subscribe(agent: Agent, *topics: str) -> None:
    for topic in topics:
        agent.subscribe(topic)
        assert next_change(agent) == (topic, "subscribed")
