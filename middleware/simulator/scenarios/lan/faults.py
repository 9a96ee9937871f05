"""Load and faults of the scenario `lan`: updates, clock errors, partitions, restored backups and member changes."""

from __future__ import annotations

from random import Random
from typing import Protocol

from roamcast.middleware.lan_update.errors import LanRefused
from roamcast.middleware.lan_update.node import LanNode
from roamcast.middleware.model.config_records import LanImage
from roamcast.middleware.simulator.checkers.catch_up import CatchUpChecker
from roamcast.middleware.simulator.checkers.lan import LanChecker
from roamcast.middleware.simulator.engine.lan_medium import Medium
from roamcast.middleware.simulator.engine.lan_schedule import Run, Schedule, UptimeController
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.world import Trace, World
from roamcast.middleware.simulator.nodes.lan import REMOVED, LanDriver, membership, membership_key
from roamcast.middleware.simulator.scenarios.lan.options import LanOptions

BURST_MAX = 15


class RunParts(Protocol):
    """The parts of a run that the adversary uses."""

    options: LanOptions
    world: World
    trace: Trace
    checker: LanChecker
    catch_up_checker: CatchUpChecker
    uptime: UptimeController
    medium: Medium
    schedule: Schedule
    night_start: int
    """The start of the night, the period in which all nodes are off."""
    nodes: list[LanDriver]


class Adversary:
    """Draws the updates and faults of a run from its seed and schedules them."""

    def __init__(self, parts: RunParts, seed: int) -> None:
        self.parts = parts
        self.refused = 0
        """Number of local updates that a node refused."""
        self.restored: dict[int, int] = {}
        """Restored node -> time at which its backup was made."""
        self.removed: int | None = None
        self._seed = seed
        self._healed = False
        self._labels = 0
        self._backups: dict[int, tuple[int, LanImage]] = {}

    def begin(self) -> None:
        """Schedule the updates and faults of the first phase, which lasts until the end of the uptime schedule."""
        parts = self.parts
        options = self.parts.options
        world = parts.world
        end = parts.schedule.end
        rng = self._rng("updates")
        for _ in range(options.updates):
            world.at(rng.randint(0, end), self._update, rng)
        for node in parts.nodes if options.night else ():
            world.at(parts.night_start - rng.randint(1, options.timeout), self._put_something, node, rng)
        rng = self._rng("bursts")
        for _ in range(options.bursts):
            world.at(rng.randint(0, end), self._burst, rng)
        rng = self._rng("marks")
        for _ in range(options.updates // 4):
            world.at(rng.randint(0, end), self._ask_for_marks, rng)
        rng = self._rng("clocks")
        for node in parts.nodes:
            node.skew = rng.choice((-1, 0, 1)) * rng.randint(0, options.skew)
        for _ in range(options.steps):
            world.at(rng.randint(0, end), self._step, rng)
        rng = self._rng("partitions")
        for _ in range(options.partitions):
            world.at(rng.randint(0, end), self._partition, rng)
        rng = self._rng("joins")
        for number in range(options.nodes, options.population):
            world.at(rng.randint(0, end // 2), self._join, number, rng)
        rng = self._rng("removals")
        for _ in range(options.removals):
            world.at(rng.randint(0, end), self._remove, rng)
        rng = self._rng("backups")
        for _ in range(options.young_backups + options.old_backups):
            made = rng.randint(0, end)
            world.at(made, self._back_up, rng.randrange(options.nodes))
            if options.young_backups:
                world.at(rng.randint(made, end), self._restore_young)

    def begin_late(self, duration: int) -> None:
        """Schedule the phase in which tombstones age for `duration`: more updates, and restores of old backups."""
        parts = self.parts
        rng = self._rng("late")
        for _ in range(rng.randint(0, 4)):
            parts.world.after(rng.randint(0, duration), self._update, rng)
        for _ in range(parts.options.old_backups):
            soon = duration - rng.randint(0, duration // 10)
            parts.world.after(rng.choice((soon, rng.randint(duration, 2 * duration))), self._restore_old)

    def heal(self) -> None:
        """End all faults and correct the clocks."""
        self._healed = True
        self.parts.medium.split(frozenset())
        for node in self.parts.nodes:
            node.skew = 0
            node.crash_per_effect = 0.0

    def _rng(self, name: str) -> Random:
        return stream(self._seed, name)

    # ---- updates ----

    def _update(self, rng: Random) -> None:
        """Make an update at a running node, and sometimes a concurrent one at the same or another node."""
        awake = [node for node in self.parts.nodes if node.core is not None]
        if not awake:
            return
        node = rng.choice(awake)
        key = self._key(rng)
        self.put(node, key, self._value(rng))
        if rng.random() < self.parts.options.doubles:
            self.put(rng.choice((node, rng.choice(awake))), key, self._value(rng))

    def _burst(self, rng: Random) -> None:
        """Make many updates in one tick of a running node, and another update while they are being sent."""
        options = self.parts.options
        updates = {self._key(rng): self._value(rng) for _ in range(min(options.keys, BURST_MAX))}
        if awake := [node for node in self.parts.nodes if node.core is not None]:
            node = rng.choice(awake)
            try:
                node.act(lambda core: [core.put(key, value) for key, value in updates.items()])
            except LanRefused:
                self.refused += 1
            if (later := self.parts.world.now + rng.randint(1, options.timeout)) <= self.parts.schedule.end:
                self.parts.world.at(later, self._put_something, node, rng)

    def _ask_for_marks(self, rng: Random) -> None:
        """Let a node confirm its configuration, as before it ends a subscription, or offer it, as before it retires."""
        node = rng.choice(self.parts.nodes)
        if rng.random() < 0.5:
            node.act(lambda core: core.catch_up.fetch())
        else:
            node.act(lambda core: self.parts.catch_up_checker.offered(node, core.catch_up.offer()))

    def _put_something(self, node: LanDriver, rng: Random) -> None:
        self.put(node, self._key(rng), self._value(rng))

    def _key(self, rng: Random) -> str:
        return f"k{rng.randrange(self.parts.options.keys)}"

    def _value(self, rng: Random) -> bytes | None:
        if rng.random() < self.parts.options.deletes:
            return None
        self._labels += 1
        return b"value %d" % self._labels

    def put(self, node: LanDriver, key: str, value: bytes | None) -> bool:
        """Make a local update. Return whether it is durable."""
        try:
            version = node.act(LanNode.put, key, value)
        except LanRefused:
            self.refused += 1
            return False
        if version is not None:
            self.parts.trace.note("put", node.number, key, str(value))
        return (key, version) in self.parts.checker.updates

    # ---- faults ----

    def _step(self, rng: Random) -> None:
        skew = self.parts.options.skew
        rng.choice(self.parts.nodes).skew = rng.randint(-skew, skew)

    def _partition(self, rng: Random) -> None:
        """Partition the nodes into two sets for a while."""
        parts = self.parts
        population = parts.options.population
        side = frozenset(rng.sample(range(population), rng.randint(1, population - 1)))
        parts.medium.split(side)
        parts.trace.note("cut", *sorted(side))
        parts.world.after(rng.randint(parts.options.timeout, 5 * parts.options.window), self._end_partition)

    def _end_partition(self) -> None:
        self.parts.medium.split(frozenset())

    def _back_up(self, number: int) -> None:
        self._backups.setdefault(number, (self.parts.world.now, self.parts.nodes[number].disk.load()))

    def _restore_young(self) -> None:
        """Restore a backup younger than `stale_after`. With `clock_back`, also restore its clock and repeat updates."""
        parts = self.parts
        for number, (time, image) in sorted(self._backups.items()):
            age = parts.world.now - time
            if number not in self.restored and age > 0:
                self._restore(number, time, image)
                if parts.options.clock_back:
                    parts.nodes[number].skew -= age
                    self._repeat_updates(number, time, age)
                return

    def _repeat_updates(self, number: int, since: int, age: int) -> None:
        """Repeat each update since the backup at the same reading of the node's clock, with a different value."""
        for update in list(self.parts.checker.updates.values()):
            if update.node == number and update.time >= since and update.entry.key.startswith("k"):
                self.parts.world.at(update.time + age, self._repeat_update, number, update.entry.key)

    def _repeat_update(self, number: int, key: str) -> None:
        if not self._healed:
            self._labels += 1
            self.put(self.parts.nodes[number], key, b"value %d" % self._labels)

    def _restore_old(self) -> None:
        """Restore a backup of any age."""
        for number, (time, image) in sorted(self._backups.items()):
            if number not in self.restored:
                self._restore(number, time, image)
                return

    def _restore(self, number: int, time: int, image: LanImage) -> None:
        parts = self.parts
        parts.trace.note("restored", number, time)
        if parts.uptime.is_on(number):
            parts.uptime.crash(number)
        parts.nodes[number].disk.reset(image)
        parts.checker.replaced(parts.world.now, number, image)
        parts.checker.rolled_back[number] = None
        self.restored[number] = time

    # ---- members ----

    def _join(self, number: int, rng: Random) -> None:
        """Start a joining node with the membership entry of its sponsor, node 0, which may be down."""
        parts = self.parts
        sponsor = parts.nodes[0]
        joiner = parts.nodes[number]
        key = membership_key(sponsor.name)
        joiner.disk.reset(LanImage({key: sponsor.disk.load().entries[key]}, incomplete=frozenset({joiner.name})))
        parts.trace.note("join", number)
        self.enter(joiner)
        if parts.options.sponsor_writes:
            self._write_membership(sponsor, joiner)
        if parts.uptime.is_on(number):
            joiner.start()
        if not parts.options.sponsor_writes:
            self._write_membership(joiner, joiner)

    def enter(self, node: LanDriver) -> None:
        """Count the node as a member, and allow it to start."""
        node.is_initialised = True
        self.parts.checker.members[node.number] = node.name
        self.parts.checker.replaced(self.parts.world.now, node.number, node.disk.load())

    def _write_membership(self, author: LanDriver, joiner: LanDriver) -> None:
        """Let `author` write the membership entry of the joining node, retrying until it is durable."""
        key = membership_key(joiner.name)
        if key not in self.parts.checker.has(author.number) and not self.put(author, key, membership(joiner.name)):
            self.parts.world.after(self.parts.options.timeout, self._write_membership, author, joiner)

    def _remove(self, rng: Random) -> None:
        """Let a node remove another member, which may be down or be the only holder of an update."""
        parts = self.parts
        if parts.options.nodes < 3 or self.removed is not None:
            return
        number = rng.randrange(1, parts.options.nodes)
        name = parts.nodes[number].name
        others = [node for node in parts.nodes[: parts.options.nodes] if node.number != number]
        if self.put(rng.choice(others), membership_key(name), membership(name, REMOVED)):
            self.removed = number
            parts.checker.removed(parts.world.now, number)


def with_night(schedule: Schedule, at: int, length: int) -> Schedule:
    """Return the schedule with a period of `length` inserted at the time `at`, in which all nodes are off."""
    nights = []
    for runs in schedule.runs:
        parts: list[Run] = []
        for start, stop in runs:
            if stop <= at:
                parts.append((start, stop))
            elif start >= at:
                parts.append((start + length, stop + length))
            else:
                parts += [(start, at), (at + length, stop + length)]
        nights.append(tuple(parts))
    return Schedule(schedule.kind, tuple(nights), schedule.end + length)
