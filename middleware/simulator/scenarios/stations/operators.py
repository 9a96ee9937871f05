"""Operator actions on a running group: adding a station, retiring one, declaring one lost, and expiring a host.

The operator repeats a request until it succeeds, also after the fault phase. The replicated configuration, which lists
the stations that have ended, reaches each station after a delay and again after each start.
"""

from __future__ import annotations

from random import Random

from roamcast.middleware.model.effects import GroupEffect, Halt, HandedOver, Notice, SlotGiven
from roamcast.middleware.model.settings import MS
from roamcast.middleware.simulator.checkers.losses import Losses, check_body_lost
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.nodes.station import StationNode
from roamcast.middleware.simulator.scenarios.stations.deployment import Deployment

RETRY_INTERVAL = 100 * MS
"""Interval at which the operator repeats a request."""
LIVING_MIN = 2


class Operators:
    """The joins, retirements and losses of one run."""

    def __init__(self, seed: int, deployment: Deployment, losses: Losses | None) -> None:
        self._deployment = deployment
        self._options = deployment.options
        self._world = deployment.world
        self._trace = deployment.trace
        self._group = deployment.group
        self._losses = losses
        self._rng = stream(seed, "operators")
        self._joining: dict[int, int] = {}
        """Generation of each joining station -> slot of its sponsor."""
        self.retiring: dict[int, int] = {}
        """Slot of each retiring station -> slot of its successor, or 0 if none is chosen yet."""
        self._released: set[int] = set()
        self._waits_for_nobody = False
        self._spread_max = 10 * self._options.wired_delay
        for station in self._group.stations.values():
            station.on_group_effect = self.effect

    def expire(self, rng: Random) -> None:
        """Expire a random host at a random station, like `mss-station hosts expire`."""
        station, host = self._group.stations[rng.choice(self._group.slots)], rng.choice(self._group.hosts)
        if station.up:
            self._trace.note("expire", host.name, station.slot)
            station.put("expire_host", host.number)

    # ---- join ----

    def join(self, rng: Random) -> None:
        """Start a join with a random sponsor, like `mss-station invite` and `join`."""
        generation = rng.getrandbits(62) + 1
        self._joining[generation] = rng.choice(self._group.slots)
        self._repeat_join(generation)

    def _repeat_join(self, generation: int) -> None:
        if generation not in self._joining:
            return
        sponsor = self._group.stations[self._joining[generation]]
        if not sponsor.serves():
            self._joining[generation] = self._rng.choice(self._group.slots)
        elif sponsor.up:
            sponsor.put("reserve", f"s{generation & 0xFFFF}", generation)
        self._world.after(RETRY_INTERVAL, self._repeat_join, generation)

    def effect(self, node: StationNode, effect: GroupEffect | Notice) -> None:
        """Handle an effect that a station emits for its operator or for the configuration."""
        match effect:
            case SlotGiven(_, generation, slot):
                if generation in self._joining:
                    node.put("add_station", slot)
                    self._world.after(5 * MS, self._admit, generation, slot, node)
            case Halt():  # a joining station that came too late, or that only its lost sponsor knew: declare it lost
                if node.slot not in self._group.ended:
                    self._group.lost.append(node.slot)
                    self.end(node.slot, 0)
                    if self._waits_for_nobody:
                        self.release()
            case Notice(_, _, fields):
                self._trace.note("body lost", node.slot, *fields["message"])
                check_body_lost(self._group, self._losses, fields["message"])
            case HandedOver(successor):
                self._trace.note("handed over", node.slot, successor)
                self.end(node.slot, successor)

    def _admit(self, generation: int, slot: int, sponsor: StationNode) -> None:
        """Answer the JOIN, and so start the new station, once its membership is durable at the sponsor."""
        view = sponsor.disk.state.view
        if generation in self._joining and view is not None and slot in view.members and not sponsor.ended:
            del self._joining[generation]
            self._deployment.add_station(slot, sponsor.slot).on_group_effect = self.effect

    # ---- retire ----

    def retire(self, rng: Random) -> None:
        """Retire a random station, like `mss-station stations retire`."""
        able = [slot for slot in self._group.slots if slot not in self.retiring and self._may_end(slot)]
        if able:
            self.retiring[rng.choice(able)] = 0
            self._repeat_retire()

    def _may_end(self, slot: int) -> bool:
        leaving = [s for s in self.retiring if not self._group.stations[s].ended]
        serving = [s for s in self._group.slots if s != slot and s not in leaving and self._group.stations[s].serves()]
        return len(serving) >= LIVING_MIN - 1

    def _repeat_retire(self) -> None:
        for slot, successor in list(self.retiring.items()):
            station = self._group.stations[slot]
            if slot in self._group.ended:
                continue
            if successor == 0 or successor in self._group.ended or successor in self.retiring:
                able = [s for s in self._group.slots if s not in self.retiring and self._group.stations[s].serves()]
                self.retiring[slot] = successor = self._rng.choice(able) if able else 0
            if successor and station.up:
                station.put("retire", successor)
        if any(slot not in self._group.ended for slot in self.retiring):
            self._world.after(RETRY_INTERVAL, self._repeat_retire)

    # ---- lose ----

    def lose(self, rng: Random) -> None:
        """Declare a random station lost, like `stations retire --lost`, unless an earlier end is still unsettled."""
        settled = all(self._final_everywhere(slot) for slot in self._group.ended)
        able = [slot for slot in self._group.slots if self._may_end(slot)]
        if not settled or not able:
            return
        slot = rng.choice(able)
        self._group.lost.append(slot)
        if not self._options.lost_alive:
            self._group.stations[slot].destroy()
        self._trace.note("lost", slot)
        self.end(slot, 0)

    def _final_everywhere(self, slot: int) -> bool:
        views = [self._group.stations[s].disk.state.view for s in self._group.slots]
        return all(view is not None and slot in view.final for view in views)

    def end(self, slot: int, successor: int) -> None:
        """Record in the configuration that a station has ended, and notify the others after a delay."""
        if slot in self._group.ended:
            return
        self._group.ended[slot] = successor
        for other in self._group.stations.values():
            # a station that has ended would also learn of its own end
            if other.slot not in self._group.ended and not other.ended:
                delay = self._rng.randint(0, self._spread_max)
                self._world.after(delay, other.configure, "close_station", slot, successor)
        self._deployment.publish()

    def release(self) -> None:
        """Stop waiting for the hosts of lost stations, including stations that are lost later."""
        self._waits_for_nobody = True
        for slot in [slot for slot in self._group.lost if slot not in self._released]:
            self._released.add(slot)
            for station in [self._group.stations[s] for s in self._group.slots]:
                station.configure("close_station", slot, 0)
                station.configure("release_station", slot)

    def _runs(self, slot: int) -> bool:
        return not self._group.stations[slot].ended

    def remind(self) -> None:
        """Deliver the configuration to stations that have ended but are still running."""
        for slot, successor in self._group.ended.items():
            if self._runs(slot):
                self._group.stations[slot].configure("close_station", slot, successor)

    def unfinished(self) -> list[str]:
        """Describe the requested membership changes that are not complete."""
        left = [f"a joining station waits for station {sponsor}" for sponsor in self._joining.values()]
        for slot, successor in self.retiring.items():
            core = self._group.stations[slot].core
            if slot not in self._group.ended and core is not None:
                left.append(f"station {slot} waits to hand over to {successor}: {core.drain.obstacles()}")
        left += [f"station {slot} does not know that it has ended" for slot in self._group.ended if self._runs(slot)]
        for slot in self._group.slots:
            self._group.stations[slot].disk.sync()
            view = self._group.stations[slot].disk.state.view
            if view is None:
                continue
            if view.sponsor or not view.serving:
                left.append(f"station {slot} does not serve yet: {view.members}")
            if view.final.keys() != self._group.ended.keys() & set(view.members):
                left.append(f"stations {list(self._group.ended)} have ended; {slot} has settled {list(view.final)}")
        return left
