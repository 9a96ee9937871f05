"""Faults of the scenario `cmd`: crashes, a long outage, joining and lost stations, and restored backups."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from roamcast.middleware.causal_unicast.station import MailStation
from roamcast.middleware.model.mail_records import MailImage
from roamcast.middleware.simulator.checkers.unicast import MailChecker
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.engine.world import Trace, World
from roamcast.middleware.simulator.nodes.unicast import MailNode
from roamcast.middleware.simulator.scenarios.unicast.options import UnicastOptions


class Adversary:
    """Schedules the faults of one run. `make` adds a station with an empty disk to `nodes` and returns it."""

    def __init__(
        self,
        seed: int,
        options: UnicastOptions,
        world: World,
        trace: Trace,
        checker: MailChecker,
        nodes: Mapping[int, MailNode],
        make: Callable[[int], MailNode],
    ) -> None:
        self.found = 0
        """Number of rolled-back stores that were detected."""
        self._options = options
        self._world = world
        self._trace = trace
        self._checker = checker
        self._nodes = nodes
        self._make = make
        self._seed = seed
        self._down = 0
        """The station that is down until the end of the fault phase, or 0."""
        self._notifications = 0
        """Number of membership notifications that are still pending."""
        self._old: MailImage | None = None

    def begin(self) -> None:
        """Schedule all faults."""
        options = self._options
        world = self._world
        rng = stream(self._seed, "accidents")
        slots = sorted(self._nodes)
        for _ in range(options.crashes):
            time = rng.randint(0, options.duration)
            pause = rng.randint(1, options.duration)
            world.at(time, self.crash, self._nodes[rng.choice(slots)], pause)
        if options.down:
            self._down = rng.choice(slots)
            world.at(rng.randint(0, options.duration // 5), self.crash, self._nodes[self._down], None)
        for number in range(options.joiners):
            world.at(rng.randint(0, options.duration), self._join, slots[-1] + 1 + number)
        for slot in rng.sample(slots, min(options.lost, len(slots) - 2)):
            world.at(rng.randint(options.duration // 10, options.duration), self._destroy, self._nodes[slot])
        if options.backup:
            node = self._nodes[rng.choice(slots)]
            first, second = sorted(rng.randint(0, options.duration) for _ in range(2))
            world.at(first, self._back_up, node)
            world.at(second, self._restore, node)

    def heal(self) -> None:
        """Start all stations that have not ended."""
        self._down = 0
        for node in self._living():
            if node.core is None:
                self._start(node)

    def left(self) -> list[str]:
        """Describe the pending notifications."""
        return [f"{self._notifications} membership notifications are pending"] if self._notifications else []

    def _living(self) -> list[MailNode]:
        return [node for node in self._nodes.values() if not node.gone]

    # ---- crashes ----

    def crash(self, node: MailNode, pause: int | None) -> None:
        """Crash a station for `pause` microseconds or, if that is None, until the end of the fault phase."""
        if node.core is not None:
            self._trace.note("crash", node.slot)
            node.stop()
            if pause is not None:
                self._world.after(pause, self._start, node)

    def _start(self, node: MailNode) -> None:
        if node.core is None and not node.gone and node.slot != self._down:
            self._trace.note("start", node.slot)
            node.start()
            self._link(node)

    def _link(self, node: MailNode) -> None:
        """Set up the links of a started station, and check that no intact store is reported as rolled back."""
        for other in self._living():
            if node.core is None:
                return
            if other.core is None or other is node or node.slot not in other.peers:
                continue
            if self._detects_rollback(other, node) or self._detects_rollback(node, other):
                raise Violation(
                    "false rollback report", [f"station {node.slot} or {other.slot} is wrongly reported as rolled back"]
                )
            other.act(MailStation.link_up, node.slot)
            node.act(MailStation.link_up, other.slot)

    def _detects_rollback(self, one: MailNode, other: MailNode) -> bool:
        """Return whether `one` concludes, while setting up their link, that the store of `other` has rolled back."""
        if one.core is None or other.core is None or other.slot in one.ended:
            return False
        return one.core.is_older(other.slot, other.core.sent_number, other.core.known_of(one.slot))

    # ---- the group ----

    def _join(self, slot: int) -> None:
        self._trace.note("join", slot)
        node = self._make(slot)
        rng = stream(self._seed, f"join {slot}")
        closed = self._checker.closed
        node.ended = sorted(closed)
        node.peers = self._nodes.keys() - closed - {slot}
        for other in self._living():
            if other is not node:
                self._notify_later(rng.randint(0, self._options.hearsay), other, MailNode.add, slot)
        node.start()

    def _destroy(self, node: MailNode) -> None:
        """Destroy a station whose mail may be in flight.

        The group removes it later, and each station then learns so.
        """
        if node.gone:
            return
        self._trace.note("destroy", node.slot)
        self.crash(node, None)
        node.gone = True
        self._notifications += 1
        pause = stream(self._seed, f"burn {node.slot}").randint(0, 2 * self._options.hearsay)
        self._world.after(pause, self._close, node)

    def _close(self, node: MailNode) -> None:
        self._trace.note("close", node.slot)
        self._notifications -= 1
        self._checker.close(node.slot)
        rng = stream(self._seed, f"close {node.slot}")
        for other in self._living():
            self._notify_later(rng.randint(0, 2 * self._options.hearsay), other, MailNode.retire, node.slot)

    def _notify_later(self, delay: int, node: MailNode, method: object, slot: int) -> None:
        self._notifications += 1
        self._world.after(delay, self._notify, node, method, slot)

    def _notify(self, node: MailNode, method: object, slot: int) -> None:
        self._notifications -= 1
        if method is MailNode.retire:
            node.retire(slot)
        elif slot not in node.ended:
            node.add(slot)

    # ---- restored backups ----

    def _back_up(self, node: MailNode) -> None:
        if self._options.backup == "older":
            self._old = node.disk.state.copy()

    def _restore(self, node: MailNode) -> None:
        """Start a station on an old store, check that the rollback is detected if it can be, and remove the station."""
        if node.gone:
            return
        self._trace.note("restore", node.slot)
        if node.core is not None:
            node.stop()
        node.disk.reset(self._old or MailImage())
        others = [other for other in self._living() if other is not node and node.slot in other.peers]
        for other in others:
            self._start(other)
        node.core = MailStation(node.slot, node.peers, node.disk.load(), self._options.settings())
        has_evidence = self._has_evidence(node, others)
        detected = False
        for other in others:
            detected = detected or self._detects_rollback(other, node) or self._detects_rollback(node, other)
        node.core = None
        if has_evidence and not detected:
            raise Violation("rollback undetected", [f"no station detected the rollback of station {node.slot}"])
        self.found += detected
        self._destroy(node)

    def _has_evidence(self, node: MailNode, others: list[MailNode]) -> bool:
        """Return whether a running station has evidence: mail or acknowledgements that the restored store lacks."""
        checker = self._checker
        core = node.core
        return core is not None and any(
            checker.knows(other.slot, node.slot) > core.sent_number
            or checker.acked.get((other.slot, node.slot), 0) > core.known_of(other.slot)
            for other in others
            if other.core is not None
        )
