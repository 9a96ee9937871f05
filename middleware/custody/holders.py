"""The search for the hosts and stations that hold a full queue, so that an operator can free it."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Generator, Iterable, Iterator
from itertools import chain
from typing import Any, NamedTuple

from roamcast.middleware.custody.retention_limits import RetentionLimits
from roamcast.middleware.custody.watermark import Watermark
from roamcast.middleware.model.backlog import EVERYBODY, NOBODY, BacklogEntry, queue_of
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.state.quotas import Quotas
from roamcast.middleware.state.station import StationState

QUEUES_MAX = 10
"""Only the largest queues are examined."""
NAMES_MAX = 10
STOPPED_AFTER = 60 * SECOND
"""The time without progress after which a reader counts as stopped."""
SEARCH_COST = 1_000
"""The cost of finding the middle of a queue, in the units of `custody.retention`."""


class Holders(NamedTuple):
    """The reason why at least half of a queue is kept."""

    hosts: list[int]
    """The readers that lack it, the one that has been stopped for longest first."""
    slot: int
    """The station that lacks it, or 0."""


class FullQueues:
    """The queues that are too large for the disk, or for which a quota has lately refused a message."""

    def __init__(self, station: StationState, quotas: Quotas, watermark: Watermark) -> None:
        self._station = station
        self._quotas = quotas
        self._watermark = watermark
        self._holders: dict[int, Holders] = {}
        """By queue, the result of the last collection, the largest queue first."""

    def review(self, limits: RetentionLimits, grown: Iterable[int]) -> Iterator[int]:
        """Find the holders, and log those that are new. `grown` has the hosts whose queues have grown. Yield costs."""
        queues, room = self._station.queues, self._quotas.room
        full = self._quotas.refused_queues()
        if room.is_tight():
            candidates = chain([EVERYBODY], queues.topics, self._holders, (-host for host in grown))
            full += filter(room.is_too_large, dict.fromkeys(map(queue_of, candidates)))
        found = {}
        for queue in sorted(dict.fromkeys(full), key=queues.bytes_in, reverse=True)[:QUEUES_MAX]:
            yield SEARCH_COST
            if (middle := self._middle(queue)) is not None:
                found[queue] = yield from self._find(limits, middle)
        before, self._holders = self._holders, {queue: holders for queue, holders in found.items() if any(holders)}
        for queue, holders in self._holders.items():
            if holders != before.get(queue):
                report = self._report(queue)
                report["hosts"] = ",".join(report["hosts"])
                fields = {key: report[key] for key in ("queue", "bytes", "station", "hosts", "command") if report[key]}
                self._station.notice("warning", "queue-full", **fields)

    def _middle(self, queue: int) -> BacklogEntry | None:
        """Return the entry that divides the queue's bytes in half."""
        queues = self._station.queues
        half = queues.bytes_in(queue) // 2
        positions = range(self._station.table.first_logged)
        position = bisect_left(positions, True, key=lambda after: queues.size_after(queue, after)[1] <= half)
        return next(queues.read(queue, max(0, position - 1), 1), None)

    def _find(self, limits: RetentionLimits, middle: BacklogEntry) -> Generator[int, None, Holders]:
        station = self._station
        readers = sorted((yield from limits.readers_without(middle)), key=lambda state: (state.read_at, state.number))
        # A reader that is behind but still reads will free its part by itself. Naming it beside one that has stopped
        # would invite the operator to discard its messages for nothing.
        stopped = [state for state in readers if station.wall - state.read_at >= STOPPED_AFTER]
        slot = 0 if limits.is_settled(middle.row) else self._watermark.slowest_station()
        return Holders([state.number for state in stopped or readers], slot)

    def hosts_of(self, queue: int) -> list[int]:
        """Return the hosts that hold a full queue."""
        return self._holders[queue].hosts if queue in self._holders else []

    def reports(self) -> list[dict[str, Any]]:
        """Return the section `full_queues` of the status."""
        return [self._report(queue) for queue in self._holders if queue in self._station.queues]

    def _report(self, queue: int) -> dict[str, Any]:
        station = self._station
        hosts, slot = self._holders[queue]
        names = [station.name_of(host) for host in hosts[:NAMES_MAX]]
        if queue < NOBODY:
            name, selection = f"host {station.name_of(-queue)}", ""
        elif queue == EVERYBODY:
            name, selection = "broadcasts", "--broadcasts"
        else:
            name, selection = f"topic {station.topic_name(queue)}", f"--topic '{station.topic_name(queue)}'"
        return {
            "queue": name,
            "bytes": station.queues.bytes_in(queue),
            "hosts": names,
            "host_count": len(hosts),
            "station": next((each[0] for each in station.stations if each[1] == slot), slot or None),
            "command": f"mss-station hosts expire DIR {names[0] if len(hosts) == 1 else selection}" if hosts else None,
        }
