"""One run of the scenario `live`: stations exchange live messages over links that lose, duplicate and delay them.

There is no recovery phase, because a message that is not delivered within delta is lost by contract. At the end, no
message may still be waiting.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from roamcast.middleware.delta_causal.messages import LiveMessage
from roamcast.middleware.simulator.checkers.live import LiveChecker
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.result import Result, Violation
from roamcast.middleware.simulator.nodes.live import LiveNode
from roamcast.middleware.simulator.scenarios.live.options import DAY, UNBOUNDED, LiveOptions, draw_live
from roamcast.middleware.simulator.scenarios.runner import Run, play

REPLIES_MAX = 3
"""Maximum number of replies, as a multiple of the option `messages`."""


def make_checker(options: LiveOptions) -> LiveChecker:
    """Return the checker for a run with these options."""
    return LiveChecker(
        spread=options.spread,
        allowance=options.allowance,
        clocks_bounded=not options.leaps and not options.mad,
        entries_max=None if options.entries_max == UNBOUNDED else options.entries_max,
        rule=options.rule,
    )


class LiveRun(Run[LiveOptions]):
    """The stations and the network of one seed."""

    EVENTS_MAX = 100_000

    def __init__(self, seed: int, options: LiveOptions) -> None:
        super().__init__(options)
        self.checker = make_checker(options)
        self._seed = seed
        self._net = stream(seed, "net")
        self._traffic = stream(seed, "traffic")
        self._replies = REPLIES_MAX * options.messages
        self._start = options.settings(1, options.delta).quiet + options.spread + 1
        """The time at which all stations have finished the pause after their start."""
        self.nodes: dict[int, LiveNode] = {}
        slots = range(1, options.stations + 1)
        for slot in slots:
            settings = options.settings(slot, options.delta)
            rng = stream(seed, f"station {slot}")
            node = LiveNode(self.world, self, slot, settings, options.late, rng)
            node.offset = rng.randint(0, options.spread)
            node.peers = tuple(other for other in slots if other != slot)
            self.nodes[slot] = node

    # ---- the stations' environment ----

    def transmit(self, message: LiveMessage) -> None:
        """Send a message to each destination, where it arrives never, once or twice, after a random delay."""
        options = self.options
        rng = self._net
        self.trace.note("send", *message.id, message.destinations, message.past.size)
        for slot in message.destinations or self.nodes[message.src].peers:
            if rng.random() < options.loss:
                continue
            for _ in range(1 + (rng.random() < options.repeat)):
                most = 2 * options.delta if rng.random() < options.tail else options.delay
                self.world.after(rng.randint(rng.choice((0, 1)), most), self._arrive, slot, message)

    def _arrive(self, slot: int, message: LiveMessage) -> None:
        self.trace.note("arrives", slot, *message.id)
        self.nodes[slot].receive(message)

    def deliver(self, node: LiveNode, message: LiveMessage) -> None:
        """Deliver a message to the application, which may send another in response."""
        self.trace.note("delivered", node.slot, *message.id)
        rng = self._traffic
        if self._replies and rng.random() < self.options.reply:
            self._replies -= 1
            self.world.after(rng.choice((0, 0, 1, self.options.delta // 4)), self._send_random, node)

    def _send_random(self, node: LiveNode) -> None:
        rng = self._traffic
        is_broadcast = rng.random() < self.options.broadcast
        node.send(None if is_broadcast else rng.sample(node.peers, rng.choice((1, 1, rng.randint(1, len(node.peers))))))

    # ---- faults ----

    def _plan(self) -> None:
        options = self.options
        rng = stream(self._seed, "accidents")
        world = self.world
        start = self._start
        end = self._start + options.duration
        slots = sorted(self.nodes)
        for _ in range(options.wander):
            world.at(rng.randint(start, end), self._set_clock, rng.choice(slots), rng.randint(0, options.spread))
        for _ in range(options.leaps):
            slot = rng.choice(slots)
            leap = rng.choice((-1, 1)) * rng.randint(1, 3 * options.delta)
            for time, offset in zip(sorted(rng.randint(start, end) for _ in range(2)), (leap, 0), strict=True):
                world.at(time, self._set_clock, slot, offset)
        if options.mad:
            slot = rng.choice(slots)
            for time, offset in zip(sorted(rng.randint(start, end) for _ in range(2)), (DAY, 0), strict=True):
                world.at(time, self._set_clock, slot, offset)
        for _ in range(options.restarts):
            world.at(rng.randint(start, end), self._restart, rng.choice(slots), rng.randint(0, options.spread))
        for _ in range(options.changes):
            time = rng.randint(start, end)
            delta = max(2, rng.choice((options.delta // 2, 2 * options.delta)))
            for slot in slots:
                at = time + rng.choice((0, rng.randint(0, 2 * options.delta)))
                world.at(at, self._change, slot, rng.choice((delta, delta, options.delta)))

    def _set_clock(self, slot: int, offset: int) -> None:
        self.trace.note("clock", slot, offset)
        self.nodes[slot].set_offset(offset)

    def _restart(self, slot: int, offset: int) -> None:
        self.trace.note("restart", slot)
        node = self.nodes[slot]
        node.offset = offset
        node.start()

    def _change(self, slot: int, delta: int) -> None:
        node = self.nodes[slot]
        if delta != node.settings.delta:
            self.trace.note("delta", slot, delta)
            node.configure(self.options.settings(slot, delta))

    # ---- the run ----

    def run(self) -> None:
        """Run until no event is left. Raises Violation."""
        for node in self.nodes.values():
            node.start()
        options = self.options
        rng = stream(self._seed, "occasions")
        slots = sorted(self.nodes)
        for _ in range(options.messages):
            time = self._start + rng.randint(0, options.duration)
            self.world.at(time, self._send_random, self.nodes[rng.choice(slots)])
        self._plan()
        self.advance_to(1 << 50)
        for slot, station in self.checker.stations.items():
            if station.waiting or self.nodes[slot].core.waiting:
                raise Violation(
                    "held past deadline", [f"station {slot} still holds {sorted(station.waiting)} at the end"]
                )

    def counts(self) -> dict[str, int]:
        """Return the activity counters."""
        checker = self.checker
        return {
            "messages": len(checker.messages),
            "deliveries": checker.deliveries,
            "prompt": checker.prompt,
            "waits": checker.waits,
            **{why: checker.drops.get(why, 0) for why in ("late", "duplicate", "quiet", "ahead", "delta")},
            "refused": sum(sum(node.refusals.values()) for node in self.nodes.values()),
            "restarts": sum(node.restarts for node in self.nodes.values()),
            "events": self.world.events_run,
        }


def run_live(seed: int, overrides: Mapping[str, Any] | None = None) -> Result:
    """Run and check one seed. Raises ValueError for an unknown option."""
    return play("live", seed, LiveRun(seed, draw_live(seed, overrides)))
