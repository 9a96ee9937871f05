"""One run of the scenario `cmd`: stations exchange mail over links that lose, duplicate and reorder it.

Every durable step is checked. After the fault phase no station crashes, the links lose nothing, and all applications
read promptly. All pending mail must then be delivered, and the links must become silent.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from roamcast.middleware.causal_unicast.effects import MailLost
from roamcast.middleware.causal_unicast.rules import Rules
from roamcast.middleware.causal_unicast.station import MailStation
from roamcast.middleware.model.mail_records import InboxItem, Mail, MailFrame, MailWrite
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.simulator.checkers.unicast import MailChecker
from roamcast.middleware.simulator.engine.disk import parse_disk_faults
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.result import Result, Violation
from roamcast.middleware.simulator.nodes.unicast import DEPTH_MAX, LAZY, READ, MailNode, disk_of
from roamcast.middleware.simulator.scenarios.runner import Run, play
from roamcast.middleware.simulator.scenarios.unicast.faults import Adversary
from roamcast.middleware.simulator.scenarios.unicast.options import UnicastOptions, draw_unicast
from roamcast.middleware.simulator.scenarios.unicast.patterns import targets

DELIVERY_MAX = 600 * SECOND
"""Time limit for all pending mail to be delivered after the fault phase."""
QUIET = 30 * SECOND


class UnicastRun(Run[UnicastOptions]):
    """The stations and the network of one seed."""

    EVENTS_MAX = 300_000

    def __init__(
        self, seed: int, options: UnicastOptions, disk_faults: frozenset[str] = frozenset(), rules: Rules | None = None
    ) -> None:
        super().__init__(options)
        self.checker = MailChecker()
        self.nodes: dict[int, MailNode] = {}
        self.frames = 0
        self._in_flight = 0
        self._seed = seed
        self._disk_faults = disk_faults
        self._rules = rules or Rules()
        self._net = stream(seed, "net")
        self._healed = False
        self._traffic = stream(seed, "traffic")
        for slot in range(1, options.stations + 1):
            self.make(slot)
        for node in self.nodes.values():
            node.peers = self.nodes.keys() - {node.slot}
        self.adversary = Adversary(seed, options, self.world, self.trace, self.checker, self.nodes, self.make)

    def make(self, slot: int) -> MailNode:
        """Add a station with an empty disk, without starting it."""
        faults = parse_disk_faults(sorted(self._disk_faults), "station")
        disk = disk_of(stream(self._seed, f"disk {slot}"), faults)
        rng = stream(self._seed, f"station {slot}")
        node = MailNode(self.world, self, slot, self.options.settings(), disk, rng, self._rules)
        node.crash_per_effect = self.options.crash_per_effect
        node.reading = LAZY if rng.random() < self.options.lazy else READ
        self.nodes[slot] = node
        return node

    def living(self) -> list[MailNode]:
        """Return the stations that have not ended, whether up or down."""
        return [node for node in self.nodes.values() if not node.gone]

    # ---- the stations' environment ----

    def transmit(self, source: int, target: int, frame: MailFrame) -> None:
        """Send a frame, which arrives never, once or twice, after a random delay."""
        options = self.options
        rng = self._net
        self.frames += 1
        parts = (frame.number, len(frame.records)) if isinstance(frame, Mail) else frame.numbers
        self.trace.note("send", source, target, *parts)
        if not self._healed and rng.random() < options.loss:
            return
        for _ in range(1 + (not self._healed and rng.random() < options.repeat)):
            most = 10 * options.delay if rng.random() < options.slow else options.delay
            self._in_flight += 1
            self.world.after(rng.randint(options.delay // 10, most), self._arrive, source, target, frame)

    def _arrive(self, source: int, target: int, frame: MailFrame) -> None:
        self._in_flight -= 1
        if source not in self.checker.closed and target not in self.checker.closed:
            self.nodes[target].act(MailStation.receive, source, frame)

    def committed(self, node: MailNode, writes: tuple[MailWrite, ...]) -> None:
        """Check writes that have become durable."""
        self.trace.note("commit", node.slot, *(type(write).__name__ for write in writes))
        self.checker.committed(node.slot, writes, node.disk.state)

    def report_lost(self, node: MailNode, lost: MailLost) -> None:
        """Record that the application was notified of lost mail."""
        self.checker.reported_lost.update((node.slot, number) for number in lost.numbers)

    def crash(self, node: MailNode) -> None:
        """Crash a station between two of its effects, and restart it soon."""
        self.adversary.crash(node, self._net.randint(1, 500 * MS))

    # ---- traffic ----

    def _send_event(self) -> None:
        """Let a random station send, if it is up."""
        options = self.options
        rng = self._traffic
        slots = [node.slot for node in self.living()]
        sender = rng.choice(slots)
        to = [sender] if rng.random() < options.own else targets(options.pattern, sender, slots, rng)
        for target in to:
            self._send(self.nodes[sender], target, 0)

    def read(self, node: MailNode, item: InboxItem) -> None:
        """Check a mail that the application reads. The application may reply, or send to another station."""
        if item.position <= self.checker.read.get(node.slot, 0):
            raise Violation("read again", [f"station {node.slot} delivered position {item.position} after its release"])
        depth = item.body[0]
        self.trace.note("read", node.slot, item.position, item.src, item.number)
        if depth < DEPTH_MAX and self._traffic.random() < self.options.reply and not self._healed:
            slots = [other.slot for other in self.living()]
            onward = targets(self.options.pattern, node.slot, slots, self._traffic)[:1]
            to = item.src if self._traffic.random() < 0.5 or not onward else onward[0]
            self._send(node, to, depth + 1)

    def _send(self, node: MailNode, to: int, depth: int) -> None:
        body = bytes([depth]) + bytes(self._traffic.randint(0, self.options.padding))
        node.act(MailStation.send, to, body)

    # ---- phases ----

    def run(self) -> None:
        """Run all phases. Raises Violation."""
        options = self.options
        for node in self.nodes.values():
            node.start()
        rng = stream(self._seed, "occasions")
        for _ in range(options.messages):
            self.world.at(rng.randint(0, options.duration), self._send_event)
        self.adversary.begin()
        self.advance_to(options.duration)
        self._healed = True
        self.adversary.heal()
        for node in self.nodes.values():
            node.crash_per_effect = 0.0
            node.reading = READ
        self._await_quiescence()

    def _await_quiescence(self) -> None:
        end = self.world.now + DELIVERY_MAX
        while left := self._unsettled():
            if self.world.now >= end:
                raise Violation("not delivered", [f"after {DELIVERY_MAX // SECOND} s without faults:", *left])
            self.advance_by(SECOND)
        before = self.frames
        self.advance_by(QUIET)
        if self.frames != before:
            raise Violation("quiet", [f"{self.frames - before} frames after all mail was delivered"])
        for node in self.living():
            if unreported := self.checker.unreported(node.slot):
                raise Violation("loss not reported", unreported)

    def _unsettled(self) -> list[str]:
        if left := self.checker.undelivered():
            return left
        for node in self.living():
            core = node.core
            image = node.disk.state
            if core is None:
                return [f"station {node.slot} is down"]
            if image.held or image.inbox or any(image.outgoing.values()) or core.next_deadline() is not None:
                return [f"station {node.slot}: {core.status()}"]
        return self.adversary.left() or [f"{self._in_flight} frames are in flight"] * bool(self._in_flight)

    def counts(self) -> dict[str, int]:
        """Return the activity counters."""
        codes: dict[str, int] = {}
        for node in self.nodes.values():
            for code, count in node.codes.items():
                codes[code] = codes.get(code, 0) + count
        return {
            "mails": self.checker.sent,
            "deliveries": self.checker.deliveries,
            "waits": self.checker.waits,
            "compared": self.checker.compared,
            "frames": self.frames,
            "crashes": sum(node.crashes for node in self.nodes.values()),
            "refused": codes.get("mailbox-full", 0) + codes.get("inbox-full", 0),
            "joined": len(self.nodes) - self.options.stations,
            "lost": len(self.checker.closed),
            "told_lost": len(self.checker.reported_lost),
            "went_back": self.adversary.found,
            "events": self.world.events_run,
        }


def run_unicast(
    seed: int,
    disk_faults: frozenset[str] = frozenset(),
    overrides: Mapping[str, Any] | None = None,
    rules: Rules | None = None,
) -> Result:
    """Run and check one seed. Raises ValueError for an unknown option.

    `disk_faults` are the names of injected disk faults; see `parse_disk_faults`. `rules` replaces the delivery rules
    that stations use.
    """
    return play("cmd", seed, UnicastRun(seed, draw_unicast(seed, overrides), disk_faults, rules))
