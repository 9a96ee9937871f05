"""The faults that accompany another one. Each is a context manager that ends its fault."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from roamcast.mss_station import Error
from tests.soak.faults import asleep
from tests.soak.small.clocks import set_offset
from tests.soak.small.context import Context

STEPS_S = (2, 90, 600, 86_400)


@contextmanager
def sleep(context: Context) -> Iterator[None]:
    """Suspend a host."""
    with _absent(context, "suspending") as host, asleep(context.hosts, [host]):
        yield


@contextmanager
def tunnel(context: Context) -> Iterator[None]:
    """Hold all data of a host, in one direction or in both. The run heals its links."""
    up, down = context.rng.choice(((True, True), (True, False), (False, True)))
    with _absent(context, f"holding the data{' from' * up}{' and' * (up and down)}{' to' * down}") as host:
        for proxy in context.group.links.select(host, None):
            proxy.blackhole(up, down)
        yield


@contextmanager
def crash(context: Context) -> Iterator[None]:
    """Kill a process with its agents, at the end of the fault."""
    worker = context.rng.choice(context.hosts.workers)
    yield
    context.show(f"killing the process of {', '.join(worker.hosts)}")
    worker.kill()
    worker.start()
    context.hosts.load(worker.hosts)


@contextmanager
def clock(context: Context) -> Iterator[None]:
    """Step a station's clock, and step it back at the end."""
    station = context.rng.choice(context.group.members)
    step_s = context.rng.choice(STEPS_S) * context.rng.choice((-1, 1))
    context.show(f"stepping the clock of {station.id} by {step_s:+} s")
    set_offset(station.directory, step_s)
    context.pause(0.2)
    yield
    set_offset(station.directory, 0)


@contextmanager
def configure(context: Context) -> Iterator[None]:
    """Change one setting at all stations that accept it, before they can hear of each other's change."""
    values = {station: f"{context.rng.randint(30, 300)}d" for station in context.group.members}
    yield
    for station, value in values.items():
        try:
            station.admin.settings.set("logs-keep", value)
            context.show(f"logs-keep is {value} at {station.id}")
        except Error as refusal:
            if "clock" not in context.episode.sides:
                raise
            context.show(f"{station.id} refuses a change: {refusal}")


@contextmanager
def slow(context: Context) -> Iterator[None]:
    """Delay the links between the stations, each by another time."""
    links = context.group.links.of_stations
    proxies = [links[one.id, other.id] for one in context.group.members for other in context.group.peers_of(one)]
    context.show("delaying the links between the stations")
    for proxy in proxies:
        proxy.slow(delay_s=context.rng.uniform(0, 0.2))
    yield
    for proxy in proxies:
        proxy.slow()


@contextmanager
def _absent(context: Context, action: str) -> Iterator[str]:
    host = context.rng.choice(context.hosts.present)
    context.show(f"{action} {host}")
    context.hosts.absent.add(host)
    yield host
    context.hosts.absent.remove(host)
