"""The subscriptions that a peer has accepted, and whose permission this station has not seen.

The log can overtake the configuration. Suppose that s1 grants a topic to a host, accepts its SUB, and dies before the
grant has left. To the others this looks like a revocation, and no check among them finds the grant. So every station
stores such an *unexplained* subscription with its *source*, the station that has accepted it. The host's stream pauses,
and the denial is not checked (`delivery.denials`) until the source has sent all its entries or has been removed.

While a station is catching up, its permissions explain nothing, because they may be about to be replaced. It then
records every subscription of its peers, and a joining station also reviews those in its snapshot.

A record is stored in the commit that delivers the SUB. It is also deleted when the subscription is permitted or ends,
or its topic is removed.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from roamcast.middleware.model.rows import Kind, Row
from roamcast.middleware.model.writes import UNREVIEWED, DropUnexplained, PutUnexplained, UnexplainedKey, Write
from roamcast.middleware.state.host_rules import subs_since_floor
from roamcast.middleware.state.station import StationState


class Unexplained:
    """The unexplained subscriptions at one station."""

    def __init__(self, station: StationState, stored: Collection[UnexplainedKey]) -> None:
        self._station = station
        self.serial = 0
        """The number of the newest record. Those from before the start have 0."""
        self._hosts: dict[int, dict[int, dict[int, int]]] = {}
        """The number of each record, by host, topic and source."""
        self.silent: Collection[int] = ()
        """The slots of the peers from which the driver expects no answer."""
        self.holds_senders = False
        """Whether a repeated SUB waits for the next review."""
        self._is_unreviewed = UNREVIEWED in stored
        for key in sorted(stored):
            if key != UNREVIEWED:
                self._add(key)

    def __contains__(self, host: int) -> bool:
        return host in self._hosts

    def __bool__(self) -> bool:
        return bool(self._hosts) or self.holds_senders

    def hosts(self) -> list[int]:
        """Return the hosts that have a record."""
        return list(self._hosts)

    def topics(self, host: int) -> Collection[int]:
        """Return the topics of a host's records."""
        return self._hosts.get(host, ())

    def pauses(self, host: int) -> bool:
        """Return whether one of the host's unexplained subscriptions is denied."""
        return host in self._hosts and not all(self._station.topics.may_receive(t, host) for t in self._hosts[host])

    def expects_answer(self, host: int, topic: int) -> bool:
        """Return whether a source of this subscription responds, so that a decision about it will follow soon."""
        return any(source not in self.silent for source in self._hosts.get(host, {}).get(topic, ()))

    def sources(self) -> list[int]:
        """Return the slots of the stations for which a host's stream waits."""
        may_receive = self._station.topics.may_receive
        return sorted({source for host, topic, source in self._keys(self._hosts) if not may_receive(topic, host)})

    def note(self, row: Row) -> list[Write]:
        """Record a peer's SUB unless it is explained. The result must be stored together with the entry's position."""
        if row.kind is not Kind.SUB or self._is_explained(key := (row.host, row.addressee, row.slot)):
            return []
        self.serial += 1
        return [self._add(key)]

    def note_inherited(self) -> list[int]:
        """Once the configuration is settled, record the subscriptions of `UNREVIEWED`. Return their hosts."""
        station = self._station
        if not (self._is_unreviewed and station.configured and station.catch_up.is_settled):
            return []
        self._is_unreviewed = False
        self.serial += 1
        states = station.registry.states.values()
        keys = ((state.number, topic, sub.slot) for state in states for topic, sub in subs_since_floor(state))
        station.persist(*(self._add(key) for key in keys if not self._is_explained(key)), DropUnexplained(UNREVIEWED))
        return self.hosts()

    # ---- deletion: each method returns the hosts that have lost a record ----

    def drop_obsolete(self, hosts: Iterable[int]) -> list[int]:
        """Delete the records of these hosts' subscriptions that have been explained or have ended."""
        return self._drop([key for key in self._keys(hosts) if self._is_explained(key) or self._has_ended(*key[:2])])

    def drop_topic(self, host: int, topic: int) -> list[int]:
        """Delete a host's records for one topic."""
        return self._drop([(host, topic, source) for source in self._hosts.get(host, {}).get(topic, ())])

    def drop_source(self, source: int, serial: int) -> list[int]:
        """Delete a source's records up to the number `serial`."""
        keys = (key for key in self._keys(self._hosts) if key[2] == source)
        return self._drop([key for key in keys if self._hosts[key[0]][key[1]][source] <= serial])

    def _is_explained(self, key: UnexplainedKey) -> bool:
        station, (host, topic, source) = self._station, key
        if source == station.own or source in station.view.closed:
            return True
        if not station.configured:
            return False
        if not station.catch_up.has_peers or station.topics.was_removed(topic):
            return True
        return station.catch_up.is_settled and station.topics.may_receive(topic, host)

    def _has_ended(self, host: int, topic: int) -> bool:
        return self._station.has_left(host) or not subs_since_floor(self._station.registry.state(host), (topic,))

    def _keys(self, hosts: Iterable[int]) -> list[UnexplainedKey]:
        return [(host, t, source) for host in hosts for t in self.topics(host) for source in self._hosts[host][t]]

    def _add(self, key: UnexplainedKey) -> Write:
        host, topic, source = key
        self._hosts.setdefault(host, {}).setdefault(topic, {})[source] = self.serial
        return PutUnexplained(key)

    def _drop(self, keys: list[UnexplainedKey]) -> list[int]:
        for host, topic, source in keys:
            topics = self._hosts[host]
            del topics[topic][source]
            if not topics[topic]:
                del topics[topic]
            if not topics:
                del self._hosts[host]
        if keys:
            self._station.persist(*map(DropUnexplained, keys))
        return list(dict.fromkeys(host for host, _, _ in keys))
