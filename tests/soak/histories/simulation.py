"""A simulated group that lives through several midnights, and what its applications receive."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from roamcast.middleware.mobile_host.effects import Delivered, Discontinuity, SubscriptionEnded
from roamcast.middleware.model.packs import ID_STEP
from roamcast.middleware.model.rows import PRESENCE_KINDS
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.nodes.mixed_live import LiveHost
from roamcast.middleware.simulator.scenarios.stations.faults import Adversary
from roamcast.middleware.simulator.scenarios.stations.options import Options, draw
from roamcast.middleware.simulator.scenarios.stations.run import Simulation

Client = tuple[int, int]
"""(host number, incarnation)"""
Entry = tuple[int, int]
"""(slot, n)"""
Place = tuple[int, int]
"""(epoch, position)"""

SKEW_MAX = 20 * MS
REPORTS_EVERY = 4
"""In one of this many seeds, direct messages ask for arrival reports."""


def options_of(seed: int) -> Options:
    """Return a small group with topics, in which any of the simulator's operations may meet any other."""
    rng = stream(seed, "history")
    pick = rng.choice
    scenario = pick(("topics", "topics", "failover", "ttl"))
    overrides = {
        "stations": pick((1, 2, 3, 3)) if scenario == "topics" else pick((3, 3, 4)),
        "hosts": rng.randint(3, 6),
        "messages": rng.randint(12, 30),
        "duration": pick((600 * MS, 1200 * MS, 2 * SECOND)),
        "hops_count": pick((0, 3, 8, 20)),
        "cuts_count": pick((0, 2, 6)),
        "naps_count": pick((1, 4, 8)),
        "topics": pick((1, 1, 2)),
        "on_topic": pick((0.4, 0.7)),
        "changes_count": rng.randint(6, 24),
        "rights_count": pick((0, 0, 3, 8)),
        "expiry": pick((0, 50 * MS, 150 * MS, 300 * MS)),
        "wipes_count": pick((0, 0, 1, 2)),
        "revocations_count": pick((0, 0, 1, 2)),
        "added_count": pick((0, 0, 0, 1)),
        "retired_count": pick((0, 0, 0, 1)),
        "lost_count": pick((0, 0, 0, 1)),
        "burst": pick((0.0, 0.1)),
        "away": pick((0.3, 0.6)),
        # The calendar gives the stations their clocks, and the nights carry nothing about live messages or clusters.
        "skew": 0,
        "outage_lead": 0,
        "live": 0,
        "live_steps": 0,
        "clusters": False,
        "gateways_count": 0,
        "layouts_count": 0,
    }
    if seed % REPORTS_EVERY == 0:
        overrides |= {"confirm": pick((0.5, 1.0)), "mail": 0.8, "header_bytes": 0}
    return draw(scenario, seed, overrides)


@dataclass
class Receipt:
    """One delivery to an application."""

    client: Client
    entry: Entry
    label: str
    place: Place
    time: int
    is_acknowledged: bool = False
    behind: int = 0
    """The number of later messages in its pack."""


@dataclass
class Applications:
    """All that the applications saw, without presence and retained messages."""

    receipts: list[Receipt] = field(default_factory=list)
    ends: list[tuple[Client, int]] = field(default_factory=list)
    """The client and the time of each notice of a gap or of an ended subscription."""


class RecordingHost(LiveHost):
    def __init__(self, applications: Applications, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._applications = applications
        self._unacknowledged: dict[int, Receipt] = {}

    def start(self) -> None:
        self._unacknowledged = {}
        super().start()

    def _consume(self, event: Any) -> str | None:
        label = super()._consume(event)
        client = self.number, self.core.session.incarnation
        if isinstance(event, Delivered) and not event.retained and event.kind not in PRESENCE_KINDS:
            behind, n = divmod(event.id[1], ID_STEP)
            receipt = Receipt(client, (event.id[0], n), label, event.place, self._world.now, behind=behind)
            self._applications.receipts.append(receipt)
            self._unacknowledged[event.token] = receipt
        elif isinstance(event, Discontinuity | SubscriptionEnded):
            self._applications.ends.append((client, self._world.now))
        return label

    def _acknowledge(self, core: Any, count: int, done: list[Callable[[], None]]) -> None:
        for token, _ in self._held[:count]:
            if receipt := self._unacknowledged.pop(token, None):
                done.append(lambda receipt=receipt: setattr(receipt, "is_acknowledged", True))
        super()._acknowledge(core, count, done)


class Days(Simulation):
    """The simulator's phases, with further traffic while hosts are away and after they have returned.

    The stations restate after each midnight. The last midnight follows all traffic.
    """

    def __init__(self, seed: int) -> None:
        super().__init__(seed, options_of(seed))
        self.applications = Applications()
        self.deployment.host_type = lambda _: lambda *arguments: RecordingHost(self.applications, *arguments)
        self.midnights: list[int] = []
        self.is_faulty = False
        """Whether a fault has been planted, so that the applications may wait for ever."""
        self._rng = stream(seed, "midnights")
        self._skew = self._rng.choice((0, SKEW_MAX))

    def lead(self, slot: int) -> int:
        """Return the time by which a station's clock is ahead."""
        return stream(self._seed, f"lead {slot}").randint(-self._skew, self._skew)

    def _set_up(self) -> None:
        super()._set_up()
        self._begin_traffic(self._rng.choice((1, 1, 2)))

    def _finish(self, adversary: Adversary) -> None:
        self._heal()
        if self.options.outage and self._rng.random() < 0.5:
            self._outage(adversary)
        self._away()
        self._load(adversary, 1, self._rng.choice((0, 1)))
        for host in self.hosts:
            if not host.vanished:
                self._bring_back(host)
        self._load(adversary, 2, self._rng.choice((1, 2)))
        self._return()

    def _load(self, adversary: Adversary, number: int, midnights: int) -> None:
        self._begin_traffic(midnights)
        adversary.begin_load(self.options.duration, f"{number} more")
        self.advance_by(self.options.duration)

    def _begin_traffic(self, midnights: int) -> None:
        begin, end = self.world.now, self.world.now + self.options.duration
        for _ in range(midnights):
            self._add_midnight(self._rng.randint(begin + SKEW_MAX, end))

    def _add_midnight(self, time: int) -> None:
        if all(abs(time - other) > 4 * SKEW_MAX for other in self.midnights):
            self.midnights = sorted([*self.midnights, time])
            self.world.at(time - SKEW_MAX, self._restate, time)

    def _restate(self, midnight: int) -> None:
        for slot, station in self.stations.items():
            self.world.at(midnight - self.lead(slot), station.restate)

    def _wait(self, rule: str, limit: int, what_is_left: Callable[[], list[str]]) -> None:
        super()._wait(rule, limit, lambda: [] if self.is_faulty else what_is_left())
        if self.is_faulty:
            self.advance_by(SECOND)

    def end(self) -> None:
        """Let the stations restate once more, which also makes the last acknowledgements durable, and end the day."""
        self.advance_to(max([self.world.now, *self.midnights]) + 2 * SKEW_MAX)
        for station in self.stations.values():
            station.restate()
        self.advance_by(300 * MS)
        self.midnights.append(self.world.now + SECOND)
