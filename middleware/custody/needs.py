"""Which entries a station must keep: those that are not settled, and those that a host in their audience may need."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice, zip_longest

from roamcast.middleware.model.backlog import EVERYBODY, NOBODY
from roamcast.middleware.model.host_state import HostState, Stage
from roamcast.middleware.model.rows import SUBSCRIPTION_KINDS, MessageId, Row, Vector, entry
from roamcast.middleware.state.station import StationState

HOSTS_PER_STEP = 1_000


class Needs:
    """The needs of all hosts during one collection, for the entries up to `settled`.

    The computation may take several ticks. That is safe: floors only rise, and a host that enrols, returns or
    subscribes later does not need entries that were already settled.
    """

    def __init__(self, station: StationState, settled: Vector) -> None:
        self._station = station
        self._settled = settled
        self._limits: dict[int, Vector] = {NOBODY: settled}
        """The entries that no member of each audience needs."""
        self._any_topic = settled
        """The limit of all topics, which the hosts with unknown subscriptions lower."""
        self._released: set[MessageId] = set()
        """The entries that `check_aliases` has found to be unneeded."""

    def compute(self) -> Iterator[int]:
        """Compute the limits of broadcasts and topics, yielding the number of hosts visited in each step."""
        station = self._station
        registry = station.registry
        self._limits[EVERYBODY] = self._settled
        for states in self._steps(registry.states):
            self._limits[EVERYBODY] = _lowest(self._limits[EVERYBODY], states)
            self._any_topic = _lowest(self._any_topic, [s for s in states if s.stage is Stage.PROVISIONAL])
            yield len(states)
        for topic in list(registry.subscribers):
            if station.table.has_topic_messages(topic) or topic in station.queues.queues:
                self._limits[topic] = self._any_topic
                for states in self._steps(registry.subscribers.get(topic, ())):
                    self._limits[topic] = _lowest(self._limits[topic], states)
                    yield len(states)
            yield 1

    def _steps(self, hosts: Iterable[int]) -> Iterator[list[HostState]]:
        remaining = iter(list(hosts))
        while batch := list(islice(remaining, HOSTS_PER_STEP)):
            yield [state for state in map(self._active_state, batch) if state is not None]

    def _active_state(self, host: int) -> HostState | None:
        """Return the host's state if messages are kept for it."""
        state = self._station.registry.states.get(host)
        return None if state is None or state.has_expired or self._station.has_left(host) else state

    def is_needed(self, row: Row, audience: int) -> bool:
        """Return whether the delivered entry `row`, which belongs to `audience`, must be kept.

        For a broadcast or topic message with an alias, the answer may be a needless True until `check_aliases`.
        """
        if row.n > entry(self._settled, row.slot):
            return True
        if audience >= NOBODY:
            limit = self._limits.get(audience, self._any_topic)
            return not self._station.duplicates.covers(limit, row) and row.id not in self._released
        state = self._active_state(-audience)
        if state is None:
            return False
        if row.kind in SUBSCRIPTION_KINDS:
            return any(change.position == row.position for change in state.changes)
        return not self._station.duplicates.covers(state.floor, row)

    def check_aliases(self, row: Row, audience: int) -> Iterator[int]:
        """Release `row` if some floors cover it and all others cover an alias, which no common limit can show.

        Yield the number of hosts visited in each step.
        """
        station = self._station
        duplicates = station.duplicates
        if audience < EVERYBODY or row.n > entry(self._settled, row.slot) or not duplicates.has_alias(row):
            return
        if audience != EVERYBODY and not duplicates.covers(self._any_topic, row):
            return
        hosts = station.registry.states if audience == EVERYBODY else station.registry.subscribers.get(audience, ())
        for states in self._steps(hosts):
            is_covered = all(duplicates.covers(state.floor, row) for state in states)
            yield len(states)
            if not is_covered:
                return
        self._released.add(row.id)


def _lowest(limit: Vector, states: list[HostState]) -> Vector:
    """Return the componentwise minimum of `limit` and the floors."""
    if not states:
        return limit
    return tuple(map(min, zip_longest(limit, *(state.floor for state in states), fillvalue=0)))
