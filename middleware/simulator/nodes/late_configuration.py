"""A stand-in for the replicated configuration of a station that must catch up after each start.

The core first gets a mixture, in which some permissions and host names are missing, and the rest in pieces. The
checkers know only the true configuration, so any refusal or ended subscription that the mixture causes is a violation.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from random import Random

from roamcast.middleware.model.catch_up import CatchUpState
from roamcast.middleware.model.topics import Topic, Topics
from roamcast.middleware.simulator.engine.world import World
from roamcast.middleware.station.core import StationCore

BEHIND = CatchUpState(has_peers=True, is_behind=True, is_incomplete=True)
CAUGHT_UP = CatchUpState(has_peers=True)
IN_STEP = CatchUpState(has_peers=True, may_lag=True)


class LateConfiguration:
    """The missing part of one station's configuration.

    Args:
        delay: The longest time that a catch-up or a check of denials takes, in microseconds.
        put: Queues a call of one of the core's methods.
        true_topics: Returns the topics that the station will have once it has caught up.
        lags: Whether the core is not told that it is behind, so that only its checks protect it.
    """

    def __init__(
        self,
        world: World,
        rng: Random,
        delay: int,
        put: Callable[..., None],
        true_topics: Callable[[], Topics],
        lags: bool,
    ) -> None:
        self._lags = lags
        self.missing_hosts: dict[int, str] = {}
        self._missing_topics: list[int] = []
        self._world = world
        self._rng = rng
        self._delay = delay
        self._put = put
        self._true_topics = true_topics
        self._starts = 0
        self._checks: Counter[str] = Counter()
        self._asking: StationCore | None = None
        """The core whose sources have been asked and have not answered."""

    @property
    def state(self) -> CatchUpState:
        """The state for the core."""
        return IN_STEP if self._lags else CAUGHT_UP if self._has_arrived else BEHIND

    @property
    def _has_arrived(self) -> bool:
        return not (self.missing_hosts or self._missing_topics)

    def topics(self) -> Topics:
        """Return the topics as far as they have arrived. A list that is missing permits no host."""
        true = self._true_topics()
        arrived = (Topic(one.number, one.name, (), ()) if one.number in self._missing_topics else one for one in true)
        return Topics(arrived, presence=true.presence, closed=true.closed)

    def start(self, hosts: Mapping[int, str]) -> None:
        """Withhold about half of the topics and of the known `hosts` from a new process."""
        self._starts += 1
        self._asking = None
        self.missing_hosts = {number: name for number, name in hosts.items() if self._rng.random() < 0.5}
        self._missing_topics = [topic.number for topic in self._true_topics() if self._rng.random() < 0.5]
        for number in (*self.missing_hosts, *self._missing_topics):
            self._world.after(self._rng.randint(0, self._delay), self._arrive, self._starts, number)

    def _arrive(self, start: int, number: int) -> None:
        if start != self._starts:
            return
        if number in self.missing_hosts:
            self._put("learn_host", number, self.missing_hosts.pop(number))
        else:
            self._missing_topics.remove(number)
            self._put("set_topics", self.topics())
        self._put("set_catch_up", self.state)

    def ask_sources(self, core: StationCore) -> None:
        """Let the sources of the core's unexplained subscriptions answer after a delay, once it has caught up."""
        if self._asking is not core and self._has_arrived:
            self._asking = core
            asked = core.awaited_sources(), core.subscriptions.unexplained.serial
            self._world.after(self._rng.randint(1, self._delay), self._answer, core, *asked)

    def _answer(self, core: StationCore, slots: list[int], serial: int) -> None:
        if self._asking is core:
            self._asking = None
            self._put("review_unexplained")
            for slot in slots:
                self._put("source_answered", slot, serial)

    def begin_check(self, end: str) -> None:
        """Call the core's method `end` after a delay, and not before the station has caught up."""
        self._checks[end] += 1
        self._world.after(self._rng.randint(1, self._delay), self._end_check, end, self._checks[end])

    def _end_check(self, end: str, check: int) -> None:
        if check != self._checks[end]:
            return
        if self._has_arrived:
            self._put(end)
        else:
            self.begin_check(end)
