"""The faults that accompany another one. Each is a context manager that ends its fault."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from roamcast.mss_station import Error
from tests.soak.faults import asleep
from tests.soak.small.clocks import set_offset
from tests.soak.small.stage import Stage

STEPS_S = (2, 90, 600, 86_400)


@contextmanager
def sleep(stage: Stage) -> Iterator[None]:
    """Suspend a host."""
    with _absent(stage, "suspending") as host, asleep(stage.hosts, [host]):
        yield


@contextmanager
def tunnel(stage: Stage) -> Iterator[None]:
    """Hold all data of a host, in one direction or in both. The run heals its links."""
    up, down = stage.rng.choice(((True, True), (True, False), (False, True)))
    with _absent(stage, f"holding the data{' from' * up}{' and' * (up and down)}{' to' * down}") as host:
        for proxy in stage.group.links.select(host, None):
            proxy.blackhole(up, down)
        yield


@contextmanager
def crash(stage: Stage) -> Iterator[None]:
    """Kill a process with its agents, at the end of the fault."""
    worker = stage.rng.choice(stage.hosts.workers)
    yield
    stage.show(f"killing the process of {', '.join(worker.hosts)}")
    worker.kill()
    worker.start()
    stage.hosts.load(worker.hosts)


@contextmanager
def clock(stage: Stage) -> Iterator[None]:
    """Step a station's clock, and step it back at the end."""
    station = stage.rng.choice(stage.group.members)
    step_s = stage.rng.choice(STEPS_S) * stage.rng.choice((-1, 1))
    stage.show(f"stepping the clock of {station.id} by {step_s:+} s")
    set_offset(station.directory, step_s)
    stage.pause(0.2)
    yield
    set_offset(station.directory, 0)


@contextmanager
def configure(stage: Stage) -> Iterator[None]:
    """Change one setting at all stations that accept it, before they can hear of each other's change."""
    values = {station: f"{stage.rng.randint(30, 300)}d" for station in stage.group.members}
    yield
    for station, value in values.items():
        try:
            station.admin.settings.set("logs-keep", value)
            stage.show(f"logs-keep is {value} at {station.id}")
        except Error as refusal:
            if "clock" not in stage.episode.sides:
                raise
            stage.show(f"{station.id} refuses a change: {refusal}")


@contextmanager
def slow(stage: Stage) -> Iterator[None]:
    """Delay the links between the stations, each by another time."""
    links = stage.group.links.of_stations
    proxies = [links[one.id, other.id] for one in stage.group.members for other in stage.group.peers_of(one)]
    stage.show("delaying the links between the stations")
    for proxy in proxies:
        proxy.slow(delay_s=stage.rng.uniform(0, 0.2))
    yield
    for proxy in proxies:
        proxy.slow()


@contextmanager
def _absent(stage: Stage, action: str) -> Iterator[str]:
    host = stage.rng.choice(stage.hosts.present)
    stage.show(f"{action} {host}")
    stage.hosts.absent.add(host)
    yield host
    stage.hosts.absent.remove(host)
