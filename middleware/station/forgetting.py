"""The core's part in forgetting revoked hosts (docs/internals/forgetting.md)."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence, Set

from roamcast.middleware.model.rows import PRESENCE, Vector, covers, enrolling_slot, is_wildcard
from roamcast.middleware.model.writes import DropHost, PutHighestForgotten
from roamcast.middleware.state.station import StationState


class LogBarrier:
    """A wait until every station has delivered all entries that any station had created at its beginning.

    A host may have sent one message through two stations before its revocation. A station that forgot the host's
    sequence numbers between the two entries would deliver both.

    The barrier appends an empty entry. Once that is settled (`custody.watermark`), this station has all earlier entries
    of the others. Once those are settled too, every station has them.
    """

    def __init__(self, station: StationState) -> None:
        self._station = station
        station.publish([])
        self._own_entry = station.table.origins[station.own].stored
        self._all_entries: Vector | None = None

    def has_passed(self) -> bool:
        """Advance the barrier, and return whether the wait is over."""
        station = self._station
        settled = station.table.vector("settled")
        if self._all_entries is None and settled[station.own] >= self._own_entry:
            self._all_entries = station.vector()
        return self._all_entries is not None and covers(settled, self._all_entries)


class Forgetting:
    """The removal of revoked hosts from one core. Their messages stay until the recipients have acknowledged them.

    Args:
        highest: The stored `DurableState.highest_forgotten`.
        caches: Functions that remove a host number from the other parts.
    """

    def __init__(self, station: StationState, highest: int, caches: Sequence[Callable[[int], None]]) -> None:
        self._station = station
        self._caches = caches
        self.highest = highest

    def unneeded(self, hosts: Collection[int]) -> set[int]:
        """Return the hosts that are offline, and whose own topics have no subscriber.

        A subscriber of `pos.ada` needs the name `ada` in order to unsubscribe.
        """
        families = [PRESENCE, *filter(is_wildcard, self._station.topics.names())]
        return {host for host in hosts if not self._is_online(host) and not self._has_subscriber(host, families)}

    def _is_online(self, host: int) -> bool:
        value = self._station.retained.get(PRESENCE | host)
        return self._station.topics.presence and value is not None and not value.is_offline

    def _has_subscriber(self, host: int, families: Sequence[int]) -> bool:
        station = self._station
        subscribers = (other for family in families for other in station.registry.subscribers.get(family | host, ()))
        return not all(map(station.has_left, subscribers))

    def left_over(self) -> list[int]:
        """Return the hosts that were closed when this station joined, and of which it has no record.

        The sponsor may have sent a host just before it stored the deletion of that host's record. The tombstone has no
        number, so it cannot remove the host here. The result holds once this station has every member's configuration.
        """
        station = self._station
        return [
            host for host, state in station.registry.states.items() if state.was_closed and host not in station.names
        ]

    def forget(self, hosts: Set[int]) -> None:
        """Delete everything about `hosts`, which have no custody records."""
        station = self._station
        highest = max((host for host in hosts if enrolling_slot(host) == station.own), default=0)
        if highest > self.highest:
            self.highest = highest
            station.persist(PutHighestForgotten(highest))
        for host in sorted(hosts):
            station.persist(*station.retained.remove(station.retained.owned_by(host)), DropHost(host))
            self._drop_name(host)
            station.hosts.pop(host, None)
            station.rekeys.pop(host, None)
            for forget in self._caches:
                forget(host)
        station.revoked -= hosts
        station.erased -= hosts
        station.registry.forget(hosts)
        station.expired_spans = {key: span for key, span in station.expired_spans.items() if key[0] not in hosts}

    def _drop_name(self, host: int) -> None:
        station = self._station
        name = station.names.pop(host, "")
        if station.numbers.get(name) == host:
            del station.numbers[name]
            station.superseded.pop(name, None)
