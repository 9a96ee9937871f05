"""One simulated upgrade. The simulator's checkers judge the whole history, before, during and after the switch.

1. Released stations and agents run under the faults of the scenario `failover`. Some hosts leave coverage.
2. At a random moment, once no join or retirement is under way, the stations are upgraded in a random order. The others
   and the agents keep running meanwhile. Some stations crash again in their first ticks.
3. A second fault phase follows, in which failover may be turned on, and then the simulator's final phases.

Each agent is upgraded at a random moment of the fault phases, or never.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import patch

from roamcast.middleware.model.writes import DurableState
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.result import Result
from roamcast.middleware.simulator.scenarios.runner import play
from roamcast.middleware.simulator.scenarios.stations import deployment, run
from roamcast.middleware.simulator.scenarios.stations.faults import Adversary
from roamcast.middleware.simulator.scenarios.stations.operators import Operators
from roamcast.middleware.simulator.scenarios.stations.options import Options, draw
from tests.compat.upgrade.hosts import UpgradableHost
from tests.compat.upgrade.stations import UpgradableStation, VersionedNet

ABSENT = 0.3
"""Probability that a host leaves coverage before the upgrade."""
CRASHES_AGAIN = 0.4
"""Probability that a station crashes within `CRASH_EFFECTS_MAX` effects of its first start with the current core."""
CRASH_EFFECTS_MAX = 12


class ReleasedDeployment(deployment.Deployment):
    """A deployment whose new stations run the release until `is_upgraded` is set."""

    def __init__(self, *arguments: Any) -> None:
        self.is_upgraded = False
        self.cleanup = ExitStack()
        self._directory = Path(self.cleanup.enter_context(TemporaryDirectory(prefix="roamcast-upgrade-")))
        super().__init__(*arguments)

    def _make_station(self, slot: int, founders: tuple[int, ...], state: DurableState) -> UpgradableStation:
        node = super()._make_station(slot, founders, state)
        if not self.is_upgraded:
            node.install_release(self._directory / str(slot))
            self.cleanup.callback(node.released_store.close)
        return node

    def listed(self) -> tuple[tuple[str, int, str, bytes], ...]:
        """Return the stations with an address and a key that the codecs accept. Nothing connects to them."""
        return tuple((name, slot, f"tcp://{name}.invalid:1", b"0" * 40) for name, slot, _, _ in super().listed())

    def enable_failover(self, rng: Random) -> None:
        if self.is_upgraded:
            super().enable_failover(rng)


class PatientOperators(Operators):
    """Operators who begin no change of the membership while `is_paused` is set."""

    is_paused = False

    def join(self, rng: Random) -> None:
        if not self.is_paused:
            super().join(rng)

    def retire(self, rng: Random) -> None:
        if not self.is_paused:
            super().retire(rng)

    def lose(self, rng: Random) -> None:
        if not self.is_paused:
            super().lose(rng)


class RepeatingAdversary(Adversary):
    """An adversary for two fault phases."""

    def begin_again(self) -> None:
        """Start another fault phase, with other random streams. The labels of messages continue."""
        self._seed = ~self._seed
        self.begin()


class Upgrade(run.Simulation):
    """A simulation whose set-up is followed by a fault phase with the upgrade in it."""

    def __init__(self, seed: int, options: Options) -> None:
        super().__init__(seed, options)
        self._rng = stream(seed, "upgrade")
        self._migrated: Counter[str] = Counter()

    def run(self) -> None:
        options = self.options
        rng = self._rng
        self._set_up()
        adversary = RepeatingAdversary(self._seed, self.deployment, self.operators)
        for station in self.stations.values():
            station.faults = self.deployment.station_faults()
        moment = rng.randint(options.duration // 5, options.duration)
        upgraded_agents = rng.choice((0.0, 0.5, 0.5, 1.0))
        for host in self.hosts:
            host.behaviour.kill_per_effect = options.kill_per_effect
            if rng.random() < ABSENT:
                self.world.after(rng.randint(0, moment), host.set_radio, False)
            if rng.random() < upgraded_agents:
                self.world.after(rng.randint(0, 2 * options.duration), host.upgrade)
        end = self.world.now + options.duration
        adversary.begin()
        self.advance_by(moment)
        self._upgrade_stations()
        self.advance_to(end)
        adversary.begin_again()
        self.advance_by(options.duration)
        self._finish(adversary)

    def _lives(self, name: str) -> list[int]:
        """The released store has no host states."""
        number = self.group.named[name].number
        stores = (station.disk.state for station in self.stations.values() if station.is_upgraded)
        return [store.host_states[number].life for store in stores if number in store.host_states]

    def _upgrade_stations(self) -> None:
        rng = self._rng
        self.operators.is_paused = True
        self._wait("membership of the release", run.AWAY_MAX, self._membership_changes)
        pause_max = rng.choice((0, 0, self.options.duration // 20, self.options.duration // 4))
        for slot in rng.sample(self.group.slots, len(self.group.slots)):
            station = self.stations[slot]
            station.upgrade()
            self._count(station.disk.state)
            station.crash_in = rng.randint(0, CRASH_EFFECTS_MAX) if rng.random() < CRASHES_AGAIN else None
            self.world.after(rng.randint(0, self.options.duration // 4), station.start_again, station.boot)
            self.advance_by(rng.randint(0, pause_max))
        self.deployment.is_upgraded = True
        self.operators.is_paused = False

    def _membership_changes(self) -> list[str]:
        self.operators.remind()
        return self.operators.unfinished()

    def _count(self, state: DurableState) -> None:
        records = state.records.values()
        self._migrated.update(
            {
                "migrated entries": len(state.rows),
                "migrated spool entries": sum(map(len, state.spools.values())),
                "migrated retained messages": len(state.last),
                "migrated records": len(records),
                "migrated records in a handoff": sum(not record.legacy.sole for record in records),
                "migrated expired records": sum(record.legacy.expired for record in records),
            }
        )

    def counts(self) -> dict[str, int]:
        """Return the simulator's counters, and what the stores held at their migration."""
        agents = Counter("upgraded agents" if host.is_upgraded else "released agents" for host in self.hosts)
        return {**super().counts(), **self._migrated, **agents}


def draw_upgrade(seed: int, overrides: Mapping[str, Any]) -> Options:
    """Return the options of the scenario `failover`, without live messages and clusters, which leave nothing stored."""
    rng = stream(seed, "upgrade options")
    fixed = {"live": 0, "live_steps": 0, "clusters": False, "gateways_count": 0, "layouts_count": 0}
    fixed["family"] = fixed["catch_up"] = 0  # the release has neither topic families nor end marks
    chosen = {"failover": rng.random() < 0.5, "failover_late": True, "old_agents": 1.0}
    return draw("failover", seed, {**fixed, **chosen, **overrides})


@contextmanager
def simulated(seed: int, overrides: Mapping[str, Any]) -> Iterator[Upgrade]:
    """Yield a simulation that has not started. Its stores are deleted at the end."""
    options = draw_upgrade(seed, overrides)
    nodes = {"ClusterStationNode": UpgradableStation, "LiveHost": UpgradableHost, "WiredNet": VersionedNet}
    with (
        patch.multiple(deployment, **nodes),
        patch.multiple(run, Deployment=ReleasedDeployment, Operators=PatientOperators),
    ):
        upgrade = Upgrade(seed, options)
        with upgrade.deployment.cleanup:
            yield upgrade


def run_upgrade(seed: int, overrides: Mapping[str, Any] | None = None) -> Result:
    """Run and check one seed. Raises ValueError for an unknown option."""
    with simulated(seed, overrides or {}) as upgrade:
        return play("upgrade", seed, upgrade)
