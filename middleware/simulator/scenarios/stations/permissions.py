"""Topic permissions that operators change during a run, and their propagation to the stations.

Each version contains the complete topic configuration and reaches each station after a random delay, so for a while
stations enforce different permissions.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from random import Random

from roamcast.middleware.model.rows import PRESENCE
from roamcast.middleware.model.topics import PRESENCE_PREFIX, Topic, Topics
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.world import Trace, World
from roamcast.middleware.simulator.nodes.group import Group
from roamcast.middleware.simulator.nodes.station import StationNode
from roamcast.middleware.simulator.scenarios.stations.options import Options

NEVER = 1 << 62
Key = tuple[str, str, str]
"""(host, topic, 'send' or 'receive')."""


class AllBut(Container[int]):
    """The set of all hosts, including future ones, except `hosts`."""

    def __init__(self, hosts: Iterable[int]) -> None:
        self._hosts = frozenset(hosts)

    def __contains__(self, host: object) -> bool:
        return host not in self._hosts


class Permissions:
    """The true permissions, and the times from which all stations enforce them."""

    def __init__(self, seed: int, options: Options, world: World, trace: Trace, group: Group) -> None:
        self._options = options
        self._world = world
        self._trace = trace
        self._group = group
        self._rng = stream(seed, "rights spread")
        self.names = tuple(f"t{i}" for i in range(1, options.topics + 1))
        self.presence = options.presence
        self.spread_max = options.rights_spread
        self._denied: dict[Key, None] = {}
        self._since: dict[Key, int] = {}
        """The time of the last change of each permission."""
        self._joined: dict[str, int] = {}
        """The time by which all stations know each host."""
        self._version = 0
        self.ever_denied: set[tuple[str, str]] = set()
        """(host, topic) for each permission to receive that was ever revoked."""

    def all_topics(self) -> list[str]:
        """Return the topics to which a host can subscribe."""
        about = [f"{PRESENCE_PREFIX}{host.name}" for host in self._group.hosts] if self.presence else []
        return [*self.names, *about]

    def number(self, name: str) -> int:
        """Return the number of a topic, or 0 if it does not exist."""
        if name.startswith(PRESENCE_PREFIX):
            numbers = (host.number for host in self._group.hosts if host.name == name.removeprefix(PRESENCE_PREFIX))
            return next((PRESENCE | number for number in numbers), 0)
        return self.names.index(name) + 1 if name in self.names else 0

    def topics(self) -> Topics:
        """Return the current topic configuration."""
        found = []
        for number, name in enumerate(self.names, start=1):
            send, receive = (
                AllBut(h.number for h in self._group.hosts if (h.name, name, what) in self._denied)
                for what in ("send", "receive")
            )
            found.append(Topic(number, name, send, receive))
        return Topics(found, presence=self.presence)

    def toggle(self, rng: Random) -> None:
        """Grant or revoke a random permission."""
        host = rng.choice(self._group.hosts).name
        name = rng.choice(self.names)
        what = rng.choice(("receive", "receive", "send"))
        key = (host, name, what)
        if key in self._denied:
            del self._denied[key]
        else:
            self._denied[key] = None
            if what == "receive":
                self.ever_denied.add((host, name))
        self._since[key] = self._world.now
        self._trace.note("permission", *key, key in self._denied)
        self._trace.report("permission", host, name, what)
        self.publish()

    def joined(self, host: str) -> None:
        """Record the enrolment of a host, and publish its permissions."""
        self._joined[host] = self._world.now + self._options.duration // 4
        self.publish()

    def initialise(self, station: StationNode) -> None:
        """Give a joining station the current configuration."""
        station.set_topics(self._version, self.topics())

    def publish(self) -> None:
        """Send a new version to every station, each after a random delay."""
        self._version += 1
        topics = self.topics()
        for station in self._group.stations.values():
            delay = self._rng.randint(0, self.spread_max) if self.spread_max else 0
            self._world.after(delay, station.set_topics, self._version, topics)

    def publish_immediately(self) -> None:
        """Give every station a new version without delay."""
        self._version += 1
        topics = self.topics()
        for station in self._group.stations.values():
            station.set_topics(self._version, topics)

    def certain(self, host: str, topic: str, what: str) -> tuple[bool, int]:
        """Return whether `what` ("send" or "receive") is allowed, and the time from which all stations agree."""
        joined = self._joined.get(host, NEVER)
        if topic.startswith(PRESENCE_PREFIX):
            other = self._joined.get(topic.removeprefix(PRESENCE_PREFIX), NEVER)
            return (self.presence and what == "receive"), max(joined, other) + self.spread_max + 1
        key = (host, topic, what)
        allowed = topic in self.names and key not in self._denied
        return allowed, max(self._since.get(key, 0), joined) + self.spread_max + 1

    def known(self, host: str, topic: str, what: str) -> bool | None:
        """Return whether a request made now must be accepted (True) or refused (False), or None for either."""
        allowed, since = self.certain(host, topic, what)
        return allowed if self._world.now >= since else None
