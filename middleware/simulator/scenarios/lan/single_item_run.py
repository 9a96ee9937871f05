"""One run of the single-item algorithm of Saitoh et al., among nodes that stop, recover and crash.

The run follows an uptime schedule with updates, then lets all nodes run until quiescence. It checks that no store
regresses, theorem 1 for every update and node, corollary 4 (queue lengths), that all stores end up equal, and the
corrected theorem 2. It is used by the studies `lan` and `lan-theorems`, and is not a scenario of the command.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from roamcast.middleware.simulator.engine.lan_medium import Medium, MediumModel
from roamcast.middleware.simulator.engine.lan_schedule import Schedule, UptimeController, draw_schedule, earliest_paths
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.reference.single_item import (
    INITIAL,
    Dequeued,
    Message,
    Send,
    SingleItemNode,
    Step,
    Store,
)
from roamcast.middleware.simulator.scenarios.lan.single_item_options import SingleItemOptions, draw_single_item
from roamcast.middleware.simulator.scenarios.runner import Run


@dataclass(slots=True)
class SingleItemResult:
    """The outcome of one seed."""

    seed: int
    options: SingleItemOptions
    checks: int
    """Number of times that theorem 1 required a node to have an update."""
    settled: int
    """Microseconds from the moment at which theorem 2 applies until quiescence."""
    longest: int
    """Length of the longest queue."""
    rule: str = ""
    """The violated rule; empty if the run passed."""
    witness: tuple[str, ...] = ()


@dataclass(slots=True)
class _Node:
    """One node across restarts."""

    number: int
    net: list[int]
    """All nodes, in the order in which this node first sends to them."""
    skew: int
    stored: list[tuple[int, Message]]
    """The history of the durable item: (time of the write, item)."""
    core: SingleItemNode | None = None

    def had(self, time: int) -> Message:
        """Return the item that was durable at `time`."""
        return next(mes for since, mes in reversed(self.stored) if since <= time)


def _age(mes: Message) -> tuple[int, int]:
    return (mes.stamp, mes.src_node)


class SingleItemRun(Run[SingleItemOptions]):
    """The nodes and the LAN of one seed. A directed test supplies the `schedule` and edits `nodes` before `run`."""

    EVENTS_MAX = 500_000

    def __init__(
        self,
        seed: int,
        options: SingleItemOptions,
        schedule: Schedule | None = None,
    ) -> None:
        super().__init__(options)
        self.checks = 0
        self.settled = 0
        self.longest = 0
        self.commits: dict[Message, int] = {}
        """The time at which each update first became durable; 0 for the initial items."""
        self._made = 0
        """The time of the last update request."""
        self._rng = stream(seed, "crashes of nodes")
        self._crash_per_step = options.crash_per_step
        self._idle_since = 0
        rng = stream(seed, "habits of nodes")
        numbers = range(options.nodes)
        ages = rng.sample(numbers, options.nodes)
        self.nodes = [
            _Node(
                number,
                rng.sample(numbers, options.nodes),
                rng.randint(-options.skew, options.skew),
                [(0, Message(ages[number], number, "old") if options.old else INITIAL)],
            )
            for number in numbers
        ]
        self.schedule = schedule or draw_schedule(
            options.kind,
            seed,
            nodes=options.nodes,
            window=options.window,
            timeout=options.timeout,
            days=options.days,
            crashes=options.crashes,
        )
        self.uptime = UptimeController(
            self.world, stream(seed, "power"), self.schedule, options.timeout, self._start, self._stop
        )
        model = MediumModel(timeout=options.timeout, slow=options.slow, unsure=options.unsure)
        self.medium = Medium(self.world, stream(seed, "medium"), model, self.uptime, self._deliver)
        rng = stream(seed, "updates")
        for count in range(options.updates):
            time = rng.randint(0, self.schedule.end * 2 // 3)
            awake = [number for number in numbers if self.schedule.is_planned(number, time)]
            if awake:
                self.world.at(time, self.request, rng.choice(awake), f"update {count}")

    # ---- nodes ----

    def _start(self, number: int) -> None:
        node = self.nodes[number]
        node.core = SingleItemNode(number, node.net, node.stored[-1][1])
        self._resume(node, node.core)

    def _stop(self, number: int) -> None:
        self.nodes[number].core = None
        self._idle_since = self.world.now

    def request(self, number: int, data: str) -> None:
        """Request an update at the node `number`, if it is running."""
        node = self.nodes[number]
        if node.core is not None:
            self._made = self.world.now
            self._perform(node, node.core.request(data, self.world.now + node.skew))

    def _deliver(self, number: int, sender: int, mes: Message) -> bool:
        node = self.nodes[number]
        if node.core is not None:
            step = node.core.receive(sender, mes)
            self._check_queue(node, len(node.core.queue))
            self._perform(node, step)
        return True

    def _resume(self, node: _Node, core: SingleItemNode) -> None:
        if node.core is core:
            step = core.resume()
            self._perform(node, step)
            if not core.busy:
                self._idle_since = self.world.now

    def _perform(self, node: _Node, step: Step | None) -> None:
        """Perform the node's next step, if any, and resume the node when the step is complete."""
        core = node.core
        if step is None or core is None:
            return
        if self._rng.random() < self._crash_per_step:
            self.uptime.crash(node.number)
            return
        match step:
            case Dequeued():
                self.world.after(self.options.computing, self._resume, node, core)
            case Store(mes):
                self.world.after(self.options.storing, self._stored, node, core, mes)
            case Send(mes, dst):
                self.medium.send(node.number, dst, mes, lambda arrived: self._resume(node, core))

    def _stored(self, node: _Node, core: SingleItemNode, mes: Message) -> None:
        if node.core is not core:
            return
        before = node.stored[-1][1]
        if _age(mes) <= _age(before):
            raise Violation(
                "store regressed", [f"node {node.number} stored {mes} over {before} at {self.world.now} us"]
            )
        node.stored.append((self.world.now, mes))
        self.commits.setdefault(mes, self.world.now)
        self._resume(node, core)

    def _check_queue(self, node: _Node, length: int) -> None:
        """Check corollary 4, unless the pass that follows the last update may still be in progress."""
        self.longest = max(self.longest, length)
        limit = self.options.queue_bound(self.options.nodes)
        if self.world.now > self._made + (self.options.pass_time + 1) * self.options.timeout and length > limit:
            raise Violation("queue", [f"node {node.number} has {length} entries at {self.world.now} us, over {limit}"])

    # ---- phases and checks ----

    def run(self) -> None:
        """Run the schedule, then wait for quiescence. Raises Violation."""
        self.commits = {node.stored[0][1]: 0 for node in self.nodes}
        self.advance_to(self.schedule.end)
        self._crash_per_step = 0.0
        self.uptime.all_on()
        options = self.options
        self.advance_to(self.world.now + options.timeout + options.bound + options.quiescence_bound)
        self._check_theorem_1()
        self._check_quiescence()

    def counts(self) -> dict[str, int]:
        """Return the activity counters."""
        return {"checks": self.checks, "events": self.world.events_run}

    def _check_theorem_1(self) -> None:
        """Check theorem 1 for paths from each update's origin, then from every node that actually had the update."""
        made = sorted(set(self.commits.values()))
        runs = self.uptime.runs()
        for time, following in zip(made, [*made[1:], self.world.now], strict=True):
            newest = max((mes for mes, since in self.commits.items() if since <= time), key=_age)
            had = {
                node.number: since
                for node in self.nodes
                for since, mes in node.stored
                if mes == newest and since < following
            }
            sources = {number: time for number, since in had.items() if since <= time}
            ends = earliest_paths(runs, sources, self.options.window)
            self._require("late", newest, following, dict(enumerate(ends)))
            for number in range(len(self.nodes)):
                others = {other: max(since, time) for other, since in had.items() if other != number}
                end = earliest_paths(runs, others, self.options.window)[number]
                self._require("not passed on", newest, following, {number: end})

    def _require(self, rule: str, newest: Message, following: int, ends: Mapping[int, int | None]) -> None:
        """Check that each node has `newest` or a newer item by its time in `ends`, if that is before `following`."""
        for number, by in ends.items():
            if by is None or by >= following:
                continue
            self.checks += rule == "late"
            if _age(self.nodes[number].had(by)) < _age(newest):
                words = f"{newest} was first stored at {self.commits[newest]} us"
                raise Violation(rule, [words, f"node {number} has {self.nodes[number].had(by)} at {by} us"])

    def _check_quiescence(self) -> None:
        """Check that all stores are equal, that all nodes are idle, and theorem 2."""
        stored = [node.stored[-1] for node in self.nodes]
        if len({mes for _, mes in stored}) > 1:
            raise Violation("unequal", [f"node {node.number} has {node.stored[-1][1]}" for node in self.nodes])
        if any(node.core is None or node.core.busy for node in self.nodes):
            raise Violation("no quiescence", [f"a node is down or busy at {self.world.now} us"])
        begin = max(self.uptime.last_start, *(since for since, _ in stored))
        self.settled = max(0, self._idle_since - begin)
        if self.settled > self.options.quiescence_bound:
            raise Violation(
                "no quiescence", [f"{self.settled} us after all were equal, over {self.options.quiescence_bound}"]
            )


def run_single_item(seed: int, overrides: Mapping[str, Any] | None = None) -> SingleItemResult:
    """Run and check one seed. Raises ValueError for an unknown option."""
    options = draw_single_item(seed, overrides)
    run = SingleItemRun(seed, options)
    rule = ""
    witness = []
    try:
        run.run()
    except Violation as violation:
        rule = violation.rule
        witness = violation.witness
    return SingleItemResult(seed, options, run.checks, run.settled, run.longest, rule, tuple(witness))
