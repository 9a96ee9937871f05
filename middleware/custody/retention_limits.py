"""Which entries a station must keep: those that are not settled, that a host may need, or that lack their report."""

from __future__ import annotations

from collections.abc import Collection, Generator, Iterable, Iterator
from itertools import chain, islice

from roamcast.middleware.custody.floors import FloorCache, lowest
from roamcast.middleware.model.backlog import EVERYBODY, NOBODY, BacklogEntry, BacklogMessage
from roamcast.middleware.model.host_state import Change, HostState
from roamcast.middleware.model.rows import SUBSCRIPTION_KINDS, MessageId, Row, Vector, entry, is_wildcard, wildcard_of
from roamcast.middleware.state.station import StationState

HOSTS_PER_STEP = 1_000
CACHED_FROM = 256
"""The floors of a smaller audience are all read in each collection."""


class RetentionLimits:
    """For each audience, the entries up to `settled` that none of its hosts needs. It lasts for one collection.

    The computation may take several ticks. That is safe: a host that enrols, joins, returns or subscribes later does
    not need entries that were already settled, and only a join lowers a floor.
    """

    def __init__(self, station: StationState, settled: Vector) -> None:
        self._station = station
        self._unreported = station.unreported
        self._settled = settled
        self._limits: dict[int, Vector] = {NOBODY: settled}
        """The entries that no member of each audience needs."""
        self._any_topic = settled
        """The limit of all topics, which the hosts with unknown subscriptions lower."""
        self._released: set[MessageId] = set()
        """The entries that `check_aliases` has found to be unneeded."""
        self._changes: dict[int, tuple[tuple[Change, ...], set[int]]] = {}
        """By host, the subscription changes that were read last, and their positions."""

    def compute(self, cache: FloorCache) -> Iterator[int]:
        """Compute the limits of broadcasts and topics, yielding the cost of each step."""
        station = self._station
        registry = station.registry
        self._limits[EVERYBODY] = yield from self._limit(cache, EVERYBODY, registry.states, self._settled)
        self._any_topic = yield from self._limit(cache, NOBODY, registry.provisional, self._settled)
        topics = [*station.table.topics_with_messages(), *station.queues.topics]
        for topic in dict.fromkeys([*station.queues.families, *filter(is_wildcard, topics), *topics]):
            if topic in registry.subscribers:
                hosts = registry.subscribers[topic]
                self._limits[topic] = yield from self._limit(cache, topic, hosts, self._inherited_limit(topic))
            yield 1

    def _inherited_limit(self, topic: int) -> Vector:
        """Return the limit of a topic without regard to its own subscribers. That of a member is its wildcard's."""
        wildcard = wildcard_of(topic)
        return self._limits.get(wildcard, self._any_topic) if wildcard else self._any_topic

    def _limit(
        self, cache: FloorCache, audience: int, hosts: Collection[int], limit: Vector
    ) -> Generator[int, None, Vector]:
        """Return the minimum of `limit` and the floors of `hosts`. Yield the cost of each step."""
        if len(hosts) > CACHED_FROM:
            return lowest([limit, *(yield from cache.minima(audience, hosts, self._floors))])
        floors = self._floors(hosts)
        yield len(floors)
        return lowest([limit, *floors])

    def _floors(self, hosts: Iterable[int]) -> list[Vector]:
        return [state.floor for state in map(self._active_state, hosts) if state is not None]

    def _steps(self, hosts: Iterable[int]) -> Iterator[list[HostState]]:
        remaining = iter(list(hosts))
        while batch := list(islice(remaining, HOSTS_PER_STEP)):
            yield [state for state in map(self._active_state, batch) if state is not None]

    def _active_state(self, host: int) -> HostState | None:
        """Return the host's state if messages are kept for it."""
        state = self._station.registry.states.get(host)
        return None if state is None or state.has_expired or self._station.has_left(host) else state

    def is_needed(self, row: Row | BacklogMessage, audience: int) -> bool:
        """Return whether the delivered entry `row`, which belongs to `audience`, must be kept.

        For a broadcast or topic message with an alias, the answer may be a needless True until `check_aliases`.
        """
        if row.n > entry(self._settled, row.slot):
            return True
        if audience >= NOBODY:
            limit = self._limits[audience] if audience in self._limits else self._inherited_limit(audience)
            return not self._station.duplicates.covers(limit, row) and (row.slot, row.n) not in self._released
        if -audience in self._unreported.newest and self._unreported.keeps(row, -audience):
            return True
        state = self._active_state(-audience)
        if state is None:
            return False
        if row.kind in SUBSCRIPTION_KINDS:
            return row.position in self._change_positions(state)
        return self._needs(state, row)

    def is_settled(self, row: Row) -> bool:
        """Return whether no station needs the delivered entry `row`."""
        return row.n <= entry(self._settled, row.slot)

    def is_unread(self, row: Row, audience: int) -> bool:
        """Return whether `row`, which `is_needed`, is known to be needed by a host, and not only by a station."""
        if audience >= NOBODY:
            return self.is_settled(row)
        state = self._active_state(-audience)
        return state is not None and (self.is_settled(row) or self._needs(state, row))

    def readers_without(self, stored: BacklogEntry) -> Generator[int, None, list[HostState]]:
        """Return the states of the hosts for which an entry of the backlog is kept. Yield the cost of each step."""
        readers = []
        for states in self._steps(self._audience(stored.audience)):
            readers += [state for state in states if self._needs(state, stored.row)]
            yield len(states)
        return readers

    def _audience(self, audience: int) -> Iterable[int]:
        """Return the hosts of an audience, as far as their subscriptions are known."""
        registry = self._station.registry
        if audience <= EVERYBODY:
            return registry.states if audience == EVERYBODY else (-audience,)
        on_topic = (registry.subscribers.get(topic, ()) for topic in (audience, wildcard_of(audience)))
        return dict.fromkeys(chain.from_iterable(on_topic))

    def _needs(self, state: HostState, row: Row | BacklogMessage) -> bool:
        """Return whether a host in the audience of the message `row` needs it.

        A message that another station has refused is kept only for this station's hosts. The station of any other
        host may omit it, and that host's floor would then stay below it.
        """
        station = self._station
        if station.duplicates.covers(state.floor, row):
            return False
        return not station.duplicates.was_refused(row) or bool(station.records_of(state.number))

    def _change_positions(self, state: HostState) -> set[int]:
        """Return the log positions of the host's subscription changes, which are read only once for each state."""
        known = self._changes.get(state.number)
        if known is None or known[0] is not state.changes:
            known = self._changes[state.number] = state.changes, {change.position for change in state.changes}
        return known[1]

    def check_aliases(self, row: Row, audience: int) -> Iterator[int]:
        """Release `row` if some floors cover it and all others cover an alias, which no common limit can show.

        Yield the number of hosts visited in each step.
        """
        # Suppose that a broadcast was resent and has two entries. One absent host has acknowledged it under the first
        # id, and another under the second. The minimum of their floors covers neither id, so without this check the
        # message would be kept although both hosts have it.
        station = self._station
        duplicates = station.duplicates
        if audience < EVERYBODY or row.n > entry(self._settled, row.slot) or not duplicates.has_alias(row):
            return
        if audience != EVERYBODY and not duplicates.covers(self._any_topic, row):
            return
        for states in self._steps(self._audience(audience)):
            is_covered = not any(self._needs(state, row) for state in states)
            yield len(states)
            if not is_covered:
                return
        self._released.add(row.id)
