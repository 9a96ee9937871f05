"""One run of the scenario `clusters`: elements restart, end and join, over links that lose, duplicate and delay.

After the fault phase all living elements run while the links stay lossy, and every entry must become known stable
everywhere. After that, only heartbeats may be sent.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.simulator.checkers.clusters import ClusterChecker
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.result import Result, Violation
from roamcast.middleware.simulator.nodes.cluster_element import GatewayNode, Node, StationNode
from roamcast.middleware.simulator.reference.lop.frames import Claims, Frame, Nack
from roamcast.middleware.simulator.reference.lop.table import Roster, StreamTable
from roamcast.middleware.simulator.scenarios.clusters.options import ClusterOptions, draw_clusters
from roamcast.middleware.simulator.scenarios.runner import Run, play

STABLE_WITHIN = 300 * SECOND
"""Time limit for all entries to become known stable after the fault phase."""
FIRST_JOINER = 501


class ClusterRun(Run[ClusterOptions]):
    """The elements and the network of one seed."""

    EVENTS_MAX = 1_500_000

    def __init__(self, seed: int, options: ClusterOptions) -> None:
        super().__init__(options)
        self.checker = ClusterChecker()
        self.layout = options.layout(seed)
        self.loss = options.loss
        self.frames: dict[str, int] = {}
        self.broadcasts: dict[tuple[int, int], int] = {}
        """Number of broadcast frames, by (element, cluster)."""
        self._seed = seed
        self._net = stream(seed, "net")
        self._settings = options.settings()
        self.nodes: dict[int, Node] = {}
        self.stations: dict[int, StationNode] = {}
        self.members: dict[int, list[int]] = {}
        self._closed: list[int] = []
        for cluster in range(self.layout.clusters):
            self.members[cluster] = self.layout.stations_of(cluster) + self.layout.gateways_of(cluster)
        for station, cluster in self.layout.stations.items():
            self._station(self._roster(cluster, station), StreamTable(self.members[cluster]))
            self.checker.joins(station, cluster, True)
        for gateway, clusters in self.layout.gateways.items():
            rosters = [self._roster(cluster, gateway) for cluster in clusters]
            active = self.layout.standby_of.get(gateway)
            rng = stream(seed, f"element {gateway}")
            node = GatewayNode(self.world, self, rng, rosters, active, self._settings)
            self._admit(node)
            for cluster in clusters:
                self.checker.joins(gateway, cluster, False)

    def _roster(self, cluster: int, own: int) -> Roster:
        stations = self.layout.stations_of(cluster)
        gateways = self.layout.gateways_of(cluster)
        return Roster(cluster, own, set(stations), set(gateways))

    def _station(self, roster: Roster, table: StreamTable) -> None:
        rng = stream(self._seed, f"element {roster.own}")
        node = StationNode(self.world, self, rng, roster, table, self._settings)
        self.stations[roster.own] = node
        self._admit(node)

    def _admit(self, node: Node) -> None:
        node.service = self.options.service
        node.queue = self.options.queue
        self.nodes[node.element] = node

    # ---- the elements' environment ----

    def broadcast(self, cluster: int, sender: int, frame: Frame) -> None:
        """Send a frame to all other elements of the cluster."""
        self.broadcasts[sender, cluster] = self.broadcasts.get((sender, cluster), 0) + 1
        self._note(cluster, sender, 0, frame)
        for element in self.members[cluster]:
            if element != sender:
                self._transmit(cluster, sender, element, frame)

    def send(self, cluster: int, sender: int, target: int, frame: Frame) -> None:
        """Send a frame to one element."""
        self._note(cluster, sender, target, frame)
        self._transmit(cluster, sender, target, frame)

    def _note(self, cluster: int, sender: int, target: int, frame: Frame) -> None:
        name = type(frame).__name__
        self.frames[name] = self.frames.get(name, 0) + 1
        if isinstance(frame, Claims):
            self.trace.note(name, cluster, sender, target, frame.sent, frame.stored, frame.stable, frame.closed)
        else:
            last = frame.last if isinstance(frame, Nack) else frame.first + len(frame.items) - 1
            self.trace.note(name, cluster, sender, target, frame.stream, frame.first, last)

    def _transmit(self, cluster: int, sender: int, target: int, frame: Frame) -> None:
        options = self.options
        rng = self._net
        for _ in range(1 + (rng.random() < options.repeat)):
            if rng.random() < self.loss:
                continue
            most = 10 * options.delay if rng.random() < options.slow else options.delay
            self.world.after(rng.randint(500, most), self.nodes[target].arrive, cluster, sender, frame)

    # ---- load and faults ----

    def _enter(self, station: int) -> None:
        node = self.stations[station]
        if node.is_running:
            entry = self.checker.enter(station)
            self.trace.note("enter", station, entry.n)
            node.enter(entry)

    def _restart(self, station: int, up_after: int) -> None:
        node = self.stations[station]
        if not node.is_running or station in self._closed:
            return
        self.trace.note("stop", station)
        node.stop()
        self.world.after(up_after, self._start, station)

    def _start(self, station: int) -> None:
        node = self.stations[station]
        if not node.is_up and station not in self._closed:
            self.trace.note("start", station)
            self.checker.starts((station, node.roster.cluster))
            node.start()

    def _remove(self, element: int, suspected_after: int) -> None:
        """Crash an element, unless it is to be wrongly suspected, and schedule its removal."""
        if not self.options.suspicion:
            self.trace.note("crash", element)
            self.nodes[element].stop()
        self.world.after(suspected_after, self._suspect, element)

    def _suspect(self, element: int) -> None:
        self.trace.note("suspected", element)
        self.checker.ends(element)
        self._closed.append(element)
        rng = stream(self._seed, f"suspect {element}")
        near = sorted({i for cluster in self._clusters_of(element) for i in self.members[cluster]} - {element})
        up = [i for i in near if self.nodes[i].is_running]
        for other in rng.sample(up, rng.randint(1, len(up))) if up else ():
            self.nodes[other].close(element)

    def _clusters_of(self, element: int) -> list[int]:
        return [cluster for cluster, members in self.members.items() if element in members]

    def _add(self, joiner: int, cluster: int) -> None:
        up = [self.stations[i] for i in self.members[cluster] if i in self.stations and self.stations[i].is_running]
        if not up:
            return
        sponsor = up[0]
        self.trace.note("add", joiner, cluster, sponsor.element)
        self.checker.joins(joiner, cluster, True, (sponsor.element, cluster))
        roster, table = sponsor.sponsor(joiner)
        self.members[cluster].append(joiner)
        self._station(roster, table)
        for _ in range(3):
            self.world.after(self._net.randint(0, self.options.duration), self._enter, joiner)

    def _plan(self) -> None:
        options = self.options
        rng = stream(self._seed, "accidents")
        world = self.world
        stations = sorted(self.layout.stations)

        def some_time() -> int:
            return rng.randint(0, options.duration)

        for _ in range(options.rows):
            world.at(some_time(), self._enter, rng.choice(stations))
        for _ in range(options.restarts):
            world.at(some_time(), self._restart, rng.choice(stations), rng.randint(MS, 300 * MS))
        if options.stopped:
            world.at(options.duration // 4, self._restart, rng.choice(stations), 10 * SECOND)
        victims = rng.sample(stations, min(options.removals, len(stations) - 2)) if len(stations) > 2 else []
        active = [gateway for gateway in self.layout.gateways if gateway not in self.layout.standby_of]
        victims += rng.sample(active, min(options.takeovers, len(active)))
        for victim in victims:
            world.at(some_time(), self._remove, victim, rng.choice((0, 50 * MS, 500 * MS)))
        for number in range(options.additions):
            world.at(some_time(), self._add, FIRST_JOINER + number, rng.randrange(self.layout.clusters))

    # ---- phases ----

    def run(self) -> None:
        """Run all phases. Raises Violation."""
        self._plan()
        self.advance_to(self.options.duration + 600 * MS)
        for element in self._closed:  # the operator notifies all elements
            for node in self.nodes.values():
                if node.is_running and node.element != element:
                    node.close(element)
        self.advance_to(self.options.duration + 12 * SECOND if self.options.stopped else self.world.now)
        end = self.world.now + STABLE_WITHIN
        while not self.checker.is_done() and self.world.now < end:
            self.advance_to(self.world.now + 500 * MS)
        self.checker.finish()
        self._check_idle()

    def _check_idle(self) -> None:
        """Check that all tables are drained and that each element sends only one frame per heartbeat."""
        self.loss = 0.0
        beat = self._settings.heartbeat
        self.advance_to(self.world.now + 4 * beat + 30 * self.options.delay)
        before = dict(self.frames)
        broadcasts = dict(self.broadcasts)
        self.advance_to(self.world.now + 3 * beat)
        for name in ("Data", "Nack"):
            if self.frames.get(name, 0) != before.get(name, 0):
                raise Violation("not quiet", [f"{name} frames are sent although all entries are known stable"])
        for place, count in self.broadcasts.items():
            if self.nodes[place[0]].is_running and count - broadcasts.get(place, 0) > 4:
                raise Violation("not quiet", [f"{place} sends {count - broadcasts.get(place, 0)} idle frames"])
        for node in self.nodes.values():
            for part in node.parts():
                if node.is_running and node.element not in self._closed and not part.is_drained():
                    raise Violation("not drained", [f"{node.element} in {part.roster.cluster} still holds entries"])

    def counts(self) -> dict[str, int]:
        """Return the activity counters."""
        return {
            "rows": sum(map(len, self.checker.entered.values())),
            "accepted": self.checker.accepted,
            **{f"level {level}": count for level, count in self.checker.reports.items()},
            **{name: self.frames.get(name, 0) for name in ("Data", "Claims", "Nack")},
            "removed": len(self._closed),
            "restarts": sum(node.restarts for node in self.stations.values()),
            "overruns": sum(node.overruns for node in self.nodes.values()),
            "events": self.world.events_run,
        }


def run_clusters(seed: int, overrides: Mapping[str, Any] | None = None) -> Result:
    """Run and check one seed. Raises ValueError for an unknown option."""
    return play("clusters", seed, ClusterRun(seed, draw_clusters(seed, overrides)))
