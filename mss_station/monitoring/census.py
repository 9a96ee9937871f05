"""The count of the messages that wait for absent hosts, for the live page.

A count visits every host, so it runs only while somebody watches a page of the group, between ticks, and in short
slices with pauses. Times are monotonic microseconds.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace
from typing import Final

from roamcast.middleware.model.health_frames import Waiting
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.mss_station.errors import StoreNotCommitted
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.services.waiting import WaitingHosts

SLICE: Final = MS // 2
PAUSE_PER_SLICE: Final = 9
"""The pause after a slice, as a multiple of its duration. Counting thus takes at most a tenth of the loop's time."""
REST: Final = SECOND // 2
"""The time between two counts."""


class Census:
    """The repeated count of what waits for the hosts that `mss-station hosts waiting` would name."""

    def __init__(self, engine: Engine, waiting: WaitingHosts) -> None:
        self._engine = engine
        self._waiting = waiting
        self.counts: dict[int, Waiting] = {}
        """The last count, by the slot of the hosts' last station, or 0 if that is lost. Only the first is partial."""
        self._homes: Collection[int] = ()
        self._steps: Iterator[None] | None = None
        self._due = 0
        self._is_in_loop = False
        """Whether the loop calls this object. A station whose pages nobody opens is spared that in every tick."""

    def cover(self, homes: Collection[int]) -> None:
        """Count the hosts of the slots `homes` from the next count on. Without any, stop and forget the result."""
        self._homes = homes
        if not homes:
            self.counts, self._steps = {}, None
        elif not self._is_in_loop:
            self._is_in_loop = True
            self._engine.loop.before_poll(self._advance)
            self._engine.loop.add_deadline(self._next_deadline)

    def _next_deadline(self) -> int | None:
        return self._due if self._homes and not self._engine.has_open_tick else None

    def _advance(self) -> None:
        now = self._engine.clock.now
        if (due := self._next_deadline()) is None or (began := now()) < due:
            return
        self._steps = self._steps or self._count()
        try:
            for _ in self._steps:
                if (spent := now() - began) >= SLICE:
                    self._due = began + spent + min(REST, PAUSE_PER_SLICE * spent)
                    return
        except StoreNotCommitted:
            self.counts = {}
        self._steps, self._due = None, now() + REST

    def _count(self) -> Iterator[None]:
        counts = dict.fromkeys(self._homes, Waiting(is_partial=True))
        if counts.keys() - self.counts.keys():
            self.counts = counts
        earliest: dict[int, int] = {}  # by slot, the lowest log position whose time has been looked up
        for host in list(self._engine.core.absences().hosts()):  # hosts come and go between the slices
            yield
            core = self._engine.core.inspect()
            home = core.keeper_of(host)
            absence = self._waiting.absence(host) if home in counts else None
            if absence is None or (found := core.waiting_for(absence)) is None:
                continue
            messages, first = found
            oldest = core.time_of(first) if home not in earliest or first[0] < earliest[home] else 0
            if oldest:
                earliest[home] = first[0]
            counts[home] += Waiting(1, messages, oldest)
        self.counts = {home: replace(count, is_partial=False) for home, count in counts.items()}
