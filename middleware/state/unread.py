"""The size of the direct messages that a host has not acknowledged, as any station can tell it.

A station also keeps acknowledged messages: for some seconds, and while another station is down. They must not count, so
a host with too much in the store is measured from its replicated floor.
"""

from __future__ import annotations

from itertools import takewhile

from roamcast.middleware.model.rows import Kind, Vector
from roamcast.middleware.state.station import StationState

CACHED_MAX = 1_000


class Unread:
    """The backlogs of direct messages at one station."""

    def __init__(self, station: StationState) -> None:
        self._station = station
        self._cache: dict[int, tuple[object, int]] = {}
        """By host, the state in which `_acknowledged` was last called, and its result. New messages change neither."""

    def exceeds(self, host: int, limit: int) -> bool:
        """Return whether more than `limit` payload bytes wait for the host."""
        station = self._station
        archived = station.queues.size_after(-host, 0)[1]
        stored = archived + station.table.sums.by_queue.get(-host, 0)
        if stored <= limit:
            return False
        floor = station.registry.state(host).floor
        state = floor, archived, station.table.first_logged
        if host not in self._cache or self._cache[host][0] != state:
            if len(self._cache) >= CACHED_MAX:
                self._cache.clear()
            self._cache[host] = state, self._acknowledged(host, floor, archived)
        return stored - self._cache[host][1] > limit

    def _acknowledged(self, host: int, floor: Vector, archived: int) -> int:
        """Return the stored bytes that precede the first entry beyond `floor`, or that were counted twice."""
        table, queues = self._station.table, self._station.queues
        first = queues.first_position_beyond(floor, tuple(table.vector("floor"))) or table.first_position_beyond(floor)
        size = archived - queues.size_after(-host, first - 1)[1]
        if (queue := queues.queues.get(-host)) is not None:  # archived entries stay in the table until the commit
            first = max(first, queue.last_position + 1)
        earlier = takewhile(lambda placed: placed[0] < first, table.to_host(host, 0))
        return size + sum(row.size for _, row in earlier if row.kind is Kind.MAIL)
