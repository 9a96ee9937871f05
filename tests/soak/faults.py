"""The faults that the soaks inject into real processes. Each lasts as long as its `with` block.

A block that raises leaves its fault in force, because the run then ends and its processes are killed. No function
draws a random number, so a seed's choices depend only on its soak.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Protocol

from examples.support.cluster import Station
from examples.support.commands import CommandFailed
from roamcast.mss_station.testing import LocalGroup


class Agents(Protocol):
    """The agents of a run, which obey the commands of examples/demo/worker.py."""

    def ask(self, do: str, hosts: Sequence[str], /) -> object: ...


@contextmanager
def killed(*stations: Station) -> Iterator[None]:
    """Kill the stations. Afterwards start them one by one, and wait until each answers."""
    for station in stations:
        station.kill()
    yield
    for station in stations:
        station.start()


def stop_cleanly(station: Station) -> None:
    """Stop a station with SIGTERM. Raises CommandFailed unless it exits with 0."""
    if code := station.stop():
        raise CommandFailed(f"{station.id} stopped with code {code}:\n{station.output()[-2000:]}")


@contextmanager
def restarted(station: Station, *, at_once: bool = False) -> Iterator[None]:
    """Stop a station cleanly, and start it after the block, or `at_once`. Afterwards wait until it answers."""
    stop_cleanly(station)
    if at_once:
        station.spawn()
    yield
    if not at_once:
        station.spawn()
    station.wait_ready()


@contextmanager
def frozen(station: Station) -> Iterator[None]:
    """Suspend a station's process. Its connections stay open."""
    station.freeze()
    yield
    station.thaw()


@contextmanager
def partitioned(group: LocalGroup, station: Station, peer: Station | None = None, *, silent: bool) -> Iterator[None]:
    """Cut a station from `peer`, or from all peers, as `LocalGroup.cut` does. Nobody waits for the links afterwards."""
    ends = station.id, None if peer is None else peer.id
    group.cut(*ends, silent=silent)
    yield
    for proxy in group.links.select(*ends):
        proxy.heal()


@contextmanager
def asleep(agents: Agents, hosts: Sequence[str]) -> Iterator[None]:
    """Suspend the agents of these hosts. They keep queueing messages."""
    agents.ask("suspend", hosts)
    yield
    agents.ask("resume", hosts)
