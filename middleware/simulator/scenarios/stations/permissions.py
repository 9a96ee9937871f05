"""Topic permissions that operators change during a run, and their propagation to the stations.

Each version contains the complete topic configuration and reaches each station after a random delay, so for a while
stations enforce different permissions.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from random import Random

from roamcast.middleware.model.rows import FAMILIES_FROM
from roamcast.middleware.model.topics import PRESENCE_PREFIX, Topic, Topics
from roamcast.middleware.simulator.checkers.topic_names import FAMILY, FAMILY_PREFIX, configured, owner
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.world import Trace, World
from roamcast.middleware.simulator.nodes.group import Group
from roamcast.middleware.simulator.nodes.station import StationNode
from roamcast.middleware.simulator.scenarios.stations.options import Options

NEVER = 1 << 62
Key = tuple[str, str, str]
"""(host, configured topic, 'send' or 'receive')."""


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
        """The ordinary topics."""
        self._configured = {name: number for number, name in enumerate(self.names, start=1)}
        if options.family:
            self._configured[FAMILY] = 5 * FAMILIES_FROM
        self.presence = options.presence
        self.spread_max = options.rights_spread
        self._denied: dict[Key, None] = {}
        self._since: dict[Key, int] = {}
        """The time of the last change of each permission."""
        self._joined: dict[str, int] = {}
        """The time by which all stations know each host."""
        self._version = 0
        self.closed: frozenset[int] = frozenset()
        """The hosts whose own topics are closed, by number."""
        self._closed_owners: set[str] = set()
        """The same by name."""
        self.ever_denied: set[tuple[str, str]] = set()
        """(host, configured topic) for each permission to receive that was ever revoked."""

    def all_topics(self) -> list[str]:
        """Return the topics to which a host can subscribe."""
        about = [f"{PRESENCE_PREFIX}{host.name}" for host in self._group.hosts] if self.presence else []
        return [*self.names, *about]

    def uses_family(self, rng: Random) -> bool:
        """Decide whether the next use of a topic concerns the family."""
        return bool(self._options.family) and rng.random() < self._options.family

    def subscription(self, rng: Random) -> str:
        """Return a random topic or wildcard to which a host can subscribe."""
        if not self.uses_family(rng):
            return rng.choice(self.all_topics())
        prefix = PRESENCE_PREFIX if self.presence and rng.random() < 0.2 else FAMILY_PREFIX
        return prefix + rng.choice(("*", rng.choice(self._group.hosts).name))

    def numbers(self) -> dict[str, int]:
        """Return the numbers of the topics on which hosts can send, by name."""
        owners = self._group.hosts if FAMILY in self._configured else ()
        members = {FAMILY_PREFIX + host.name: self._configured[FAMILY] | host.number for host in owners}
        return {name: self._configured[name] for name in self.names} | members

    def topics(self) -> Topics:
        """Return the current topic configuration."""
        found = []
        for name, number in self._configured.items():
            send, receive = (
                AllBut(h.number for h in self._group.hosts if (h.name, name, what) in self._denied)
                for what in ("send", "receive")
            )
            found.append(Topic(number, name, send, receive))
        return Topics(found, presence=self.presence, closed=self.closed)

    def toggle(self, rng: Random) -> None:
        """Grant or revoke a random permission."""
        host = rng.choice(self._group.hosts).name
        name = FAMILY if self.uses_family(rng) else rng.choice(self.names)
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

    def revoke_in_partition(self, host: str, topic: str, cut_off: StationNode) -> None:
        """Revoke a permission to send. The station `cut_off` does not learn of it before `end_partition`."""
        key = (host, topic, "send")
        self._denied[key] = None
        self._since[key] = NEVER
        self._trace.note("permission", *key, True)
        self._trace.report("permission", *key)
        self._version += 1
        for station in self._group.stations.values():
            if station is not cut_off:
                station.set_topics(self._version, self.topics())

    def end_partition(self) -> None:
        """Let all stations learn what `revoke_in_partition` has revoked."""
        if delayed := [key for key, since in self._since.items() if since == NEVER]:
            self._since.update(dict.fromkeys(delayed, self._world.now))
            self.publish()

    def joined(self, host: str) -> None:
        """Record the enrolment of a host, and publish its permissions."""
        self._joined[host] = self._world.now + self._options.duration // 4
        self.publish()

    def close(self, host: int) -> None:
        """Close the own topics of a host that is about to be forgotten.

        A station that has yet to learn of the revocation then refuses the host's messages on them.
        """
        self.closed |= {host}
        for name in (each.name for each in self._group.hosts if each.number == host):
            self._closed_owners.add(name)
            self._trace.report("permission", name, FAMILY, "send")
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
        if (other := owner(topic)) is not None:
            joined = max(joined, self._joined.get(other, NEVER))
        if topic.startswith(PRESENCE_PREFIX):
            return (self.presence and what == "receive"), joined + self.spread_max + 1
        key = (host, configured(topic), what)
        if what == "send" and other == host and host in self._closed_owners:
            return False, NEVER
        is_foreign = what == "send" and key[1] == FAMILY and other != host
        allowed = key[1] in self._configured and key not in self._denied and not is_foreign
        return allowed, max(self._since.get(key, 0), joined) + self.spread_max + 1

    def known(self, host: str, topic: str, what: str) -> bool | None:
        """Return whether a request made now must be accepted (True) or refused (False), or None for either."""
        allowed, since = self.certain(host, topic, what)
        return allowed if self._world.now >= since else None
