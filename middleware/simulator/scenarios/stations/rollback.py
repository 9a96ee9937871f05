"""The scenario `rollback`: a station goes back to an earlier state, and those who know better return late.

1. Hosts send and roam under faults, and the disk of one station is copied.
2. Half of the hosts go on. In some seeds, only one peer gets that station's entries.
3. The station goes back to the copy. That peer is down, and some or all of those hosts are absent.
4. The others go on under faults, so that the log grows beyond its former end and the station restarts.
5. Everybody returns. If the station stops, the operator recovers it.

No other station may stop, nor this one before it has gone back. No loss may be silent, and every host must then be able
to reach every other.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass
from itertools import product
from typing import Any

from roamcast.middleware.model.effects import Notice
from roamcast.middleware.model.reports import Outcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.simulator.checkers.arrival import MarkChecker
from roamcast.middleware.simulator.checkers.rollback import RollbackChecker
from roamcast.middleware.simulator.engine.disk import Disk, apply_writes, copy_state
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.result import Result
from roamcast.middleware.simulator.nodes.application import Behaviour
from roamcast.middleware.simulator.nodes.mixed_live import LiveHost
from roamcast.middleware.simulator.nodes.station import StationNode, false_rollback
from roamcast.middleware.simulator.nodes.station_faults import Halted
from roamcast.middleware.simulator.scenarios.runner import Draw, play
from roamcast.middleware.simulator.scenarios.stations.faults import Adversary
from roamcast.middleware.simulator.scenarios.stations.options import Options, draw
from roamcast.middleware.simulator.scenarios.stations.run import Simulation

SETTLE = 5 * SECOND
RETURN_MAX = 60 * SECOND


@dataclass(frozen=True, slots=True)
class RollbackOptions(Options):
    """The options of `mixed`, and those of the rollback. `away` is the probability that a host returns late."""

    has_witness: bool
    """Whether only one peer has the lost entries, and returns late. It needs three stations."""
    keeps_run: bool
    """Whether a lone station goes on in the same run, as after a snapshot with memory that its clocks do not show."""


def draw_rollback(seed: int, overrides: Mapping[str, Any] | None = None) -> RollbackOptions:
    """Return the options of a seed. Raises ValueError for an unknown option."""
    source = Draw(RollbackOptions, seed, overrides)
    stations = source.pick("stations", 1, 1, 2, 3, 3, 4)
    drawn = asdict(draw("mixed", seed)) | {
        "stations": stations,
        "hosts": source.integer("rollback hosts", 4, 6),
        "away": source.choice("rollback away", 0.5, 1.0, 1.0),
        "has_witness": stations > 2 and source.chance("has_witness", 0.7),
        "keeps_run": stations == 1 and source.chance("keeps_run", 0.3),
    }
    unused = ("late_hosts", "wipes_count", "leaves_count", "naps_count", "expiry", "expiries_count", "unknown")
    return source.build(drawn | dict.fromkeys(unused, 0))


class RollbackRun(Simulation):
    """One seed of the scenario."""

    options: RollbackOptions

    def __init__(self, seed: int, options: RollbackOptions, disk_faults: frozenset[str] = frozenset()) -> None:
        super().__init__(seed, options, disk_faults)
        self._events = RollbackChecker()
        self._marks = MarkChecker(self._events.observe)
        self.trace.listener = self._marks.observe
        self._rng = stream(seed, "rollback")
        self._victim = self.stations[self._rng.choice(self.group.slots)]
        self._forks = 0

    def run(self) -> None:
        """Run all phases. Raises Violation."""
        options, victim = self.options, self._victim
        self._set_up()
        for host in self.hosts:
            self._bring_back(host)
        self._load(1)
        unaware, aware = self.hosts[::2], self.hosts[1::2]
        self._send_away(unaware)
        victim.disk.sync()
        copy = victim.disk.load()

        peers = [slot for slot in self.group.slots if slot != victim.slot]
        witness = self.stations[peers.pop()] if options.has_witness else None
        if witness is not None:
            for slot, other in product(peers, (victim, witness)):
                self.wired.partition(slot, other.slot, self.world.now + 2 * options.duration)
        self._load(2)

        victim.crash()
        self._send_away([host for host in aware if self._rng.random() < options.away])
        if witness is not None:
            witness.crash()
            witness.ended = True
        self.advance_by(20 * options.wired_delay)
        self.wired.heal()
        victim.crash()  # it may have been restarted meanwhile
        for node in self.stations.values():  # replicas may differ from here on, so they are no longer compared
            node.disk.sync()
            node.disk = Disk(copy if node is victim else node.disk.state, apply_writes, copy_state, self._rng)
            node.on_rollback = self._alarm
        self.trace.note("rollback", victim.slot)
        victim.start(begins_run=not options.keeps_run)
        for host in unaware:
            self._bring_back(host)
        self._load(3)

        if witness is not None:
            witness.ended = False
        self._return_late()

    def _send_away(self, hosts: list[LiveHost]) -> None:
        for host in hosts:
            host.kill()
            host.set_radio(False)

    def _load(self, phase: int) -> None:
        """Send and roam under faults for `options.duration`."""
        for station in self.stations.values():
            station.faults = self.deployment.station_faults()
        Adversary(self._seed * 4 + phase, self.deployment, self.operators, f"p{phase}m").begin()
        self.advance_by(self.options.duration)

    def _alarm(self, node: StationNode, notice: Notice) -> None:
        if notice.event == "stream-forked" and notice.fields["slot"] == self._victim.slot:
            self._forks += 1
        elif node is self._victim:
            self.trace.note("stops", node.slot, notice.fields)
            node.destroy()
            self.group.lost.append(node.slot)
            if self.group.slots:
                self.world.after(self._rng.randint(0, self.options.duration), self.operators.end, node.slot, 0)
            else:
                self._continue_alone()
            raise Halted
        else:
            false_rollback(node, notice)

    def _continue_alone(self) -> None:
        """Replace the stopped lone station, like `mss-station recover`. Absent hosts stay out of coverage."""
        self.group.ended[self._victim.slot] = 0
        self.deployment.restore_station(self._victim)
        for host in self.hosts:
            host.provision(self.deployment.listed())
            host.start()

    def _return_late(self) -> None:
        """End all faults, bring everybody back, and check the result."""
        self._heal()
        for host in self.hosts:
            host.behaviour, host.kill_in = Behaviour(), None
            self._bring_back(host)
        self.advance_by(SETTLE + self.options.duration)
        names = [host.name for host in self.hosts]
        self._wait("silent loss", RETURN_MAX, lambda: self._events.silent_losses(names))
        labels = [f"last-{name}" for name in names]
        for host, label in zip(self.hosts, labels, strict=True):
            host.submit(label, label.encode() + b" ", None, True)
        self._wait("stalled by a rollback", RETURN_MAX, lambda: self._events.undelivered(labels, names))

    def counts(self) -> dict[str, int]:
        """Return the activity counters."""
        events, stopped = self._events, len(self.group.lost)
        counts = {"messages": len(events.stored), "stopped": stopped, "forks": self._forks, "gaps": events.gaps}
        return counts | ({"marks": self._marks.outcomes[Outcome.DELIVERED]} if self.options.confirm else {})


def run_rollback(
    seed: int, disk_faults: frozenset[str] = frozenset(), overrides: Mapping[str, Any] | None = None
) -> Result:
    """Run and check one seed. Raises ValueError for an unknown option."""
    return play("rollback", seed, RollbackRun(seed, draw_rollback(seed, overrides), disk_faults))
