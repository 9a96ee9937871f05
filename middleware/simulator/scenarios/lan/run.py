"""One run of the scenario `lan`: configuration replication among nodes that are rarely all up.

The run first follows an uptime schedule with updates and faults, and checks theorem 1 of Saitoh et al. for every
update. Then all nodes run without faults and with correct clocks. The stores must become equal, the LAN must become
silent, and, if purging is enabled, all tombstones must disappear.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Any

from roamcast.middleware.lan_update.node import LanNode
from roamcast.middleware.model.config_records import Entry, LanImage, LanPacket, LanWrite, Version
from roamcast.middleware.simulator.checkers.catch_up import CatchUpChecker
from roamcast.middleware.simulator.checkers.lan import LanChecker, line_of
from roamcast.middleware.simulator.engine.disk import Disk, parse_disk_faults
from roamcast.middleware.simulator.engine.lan_medium import Medium, MediumModel
from roamcast.middleware.simulator.engine.lan_schedule import Schedule, UptimeController, draw_schedule
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.result import Result, Violation
from roamcast.middleware.simulator.nodes.lan import (
    WALL,
    LanDriver,
    apply_writes,
    copy_image,
    membership,
    membership_key,
    sign_as,
)
from roamcast.middleware.simulator.scenarios.lan.faults import Adversary, with_night
from roamcast.middleware.simulator.scenarios.lan.options import LanOptions, draw_lan
from roamcast.middleware.simulator.scenarios.runner import Run, play

ROUNDS_MAX = 60
"""Number of exchange intervals within which all stores must become equal."""
QUIET_ROUNDS = 5


class LanRun(Run[LanOptions]):
    """The nodes and the LAN of one seed. A directed test may supply the `schedule`."""

    EVENTS_MAX = 300_000

    def __init__(
        self,
        seed: int,
        options: LanOptions,
        disk_faults: frozenset[str] = frozenset(),
        schedule: Schedule | None = None,
    ) -> None:
        super().__init__(options)
        self.checker = LanChecker()
        self.catch_up_checker = CatchUpChecker(self.checker)
        self.schedule = schedule or draw_schedule(
            options.kind,
            seed,
            nodes=options.population,
            window=options.window,
            timeout=options.timeout,
            days=options.days,
            crashes=options.crashes,
        )
        self.settings = options.settings(self.schedule.end // options.days)
        self.night_start = stream(seed, "evening").randint(options.timeout, self.schedule.end)
        if options.night:
            length = self.settings.stale_after + 2 * options.timeout
            self.schedule = with_night(self.schedule, self.night_start, length)
        self.uptime = UptimeController(
            self.world, stream(seed, "power"), self.schedule, options.timeout, self._start, self._stop
        )
        model = MediumModel(timeout=options.timeout, slow=options.slow, unsure=options.unsure)
        self.medium = Medium(self.world, stream(seed, "medium"), model, self.uptime, self._deliver)
        self.nodes = [self._make_node(seed, number, disk_faults) for number in range(options.population)]
        self.adversary = Adversary(self, seed)
        self.in_flight = [0] * options.population
        """By node: the number of unfinished sends of its current boot."""

    def _make_node(self, seed: int, number: int, disk_faults: frozenset[str]) -> LanDriver:
        faults = parse_disk_faults(sorted(disk_faults), "station")
        disk = Disk(LanImage(), apply_writes, copy_image, stream(seed, f"disk {number}"), faults)
        rng = stream(seed, f"node {number}")
        node = LanDriver(self.world, self, number, self.settings, disk, rng)
        node.crash_per_effect = self.options.crash_per_effect
        return node

    # ---- the nodes' environment ----

    def _start(self, number: int) -> None:
        self.trace.note("start", number)
        self.nodes[number].start()

    def _stop(self, number: int) -> None:
        self.trace.note("stop", number)
        self.nodes[number].stop()
        self.catch_up_checker.stopped(number)
        self.in_flight[number] = 0

    def crash(self, node: LanDriver) -> None:
        """Crash a node between two of its effects."""
        self.uptime.crash(node.number)

    def send(self, node: LanDriver, peer: str, packet: LanPacket) -> None:
        """Check a packet and pass it to the medium."""
        target = int(peer[1:])
        self.checker.sent(node, target, packet)
        self.catch_up_checker.sent(node, target, packet)
        parts = (len(packet.sums), len(packet.described), len(packet.want), len(packet.entries))
        self.trace.note("send", node.number, target, packet.number, packet.stale, *parts)
        self.in_flight[node.number] += 1
        self.medium.send(node.number, target, packet, partial(self._done, node, peer, packet.number))

    def _done(self, node: LanDriver, peer: str, number: int, arrived: bool) -> None:
        self.in_flight[node.number] -= 1
        node.act(LanNode.acked if arrived else LanNode.failed, peer, number)

    def _deliver(self, target: int, source: int, packet: LanPacket) -> bool:
        node = self.nodes[target]
        key = membership_key(f"n{source}")
        before = dict(self.checker.has(target))
        knew = key in before and not (before[key].value or b"").startswith(b"active")
        taken = node.take(f"n{source}", packet)
        self.checker.received(source, target, before, knew)
        return taken

    def committed(self, node: LanDriver, writes: tuple[LanWrite, ...]) -> None:
        """Check writes that have become durable."""
        self.trace.note("commit", node.number, *map(line_of, writes))
        self.checker.committed(self.world.now, node.number, node.name, writes)
        self.catch_up_checker.committed(node, writes)

    def ticked(self, node: LanDriver) -> None:
        """Check what the node now believes of itself and its peers."""
        self.catch_up_checker.check(node)

    # ---- phases ----

    def run(self) -> None:
        """Run all phases. Raises Violation."""
        options = self.options
        self.set_up()
        self.adversary.begin()
        self.advance_to(self.schedule.end)
        if options.is_theorem:
            self.checker.check_theorem_1(self.uptime.runs(), options.window, self.world.now)
        self.adversary.heal()
        self.uptime.all_on()
        self._await_quiescence()
        if options.purges:
            duration = self.settings.purge_after + 3 * self.settings.exchange_interval
            self.adversary.begin_late(duration)
            self.advance_by(2 * duration)
            self._await_quiescence()
            self.advance_by(duration)
            self._check_purged()

    def set_up(self) -> None:
        """Give each founding node the membership entries of all founders."""
        founders = self.nodes[: self.options.nodes]
        entries = {}
        for node in founders:
            entry = Entry(membership_key(node.name), Version(WALL, 0, node.name, 0), membership(node.name))
            signature = sign_as(node.name)(entry)
            entries[entry.key] = Entry(entry.key, entry.version, entry.value, signature=signature)
        for node in founders:
            node.disk.reset(LanImage(dict(entries), WALL))
            self.adversary.enter(node)

    def _await_quiescence(self) -> None:
        """Check that all stores soon become equal, with no node stale, and that nothing is sent after that."""
        interval = self.settings.exchange_interval
        for _ in range(ROUNDS_MAX):
            self.advance_by(interval)
            left = self._unsettled()
            if not left:
                break
        else:
            raise Violation("not converged", [f"after {ROUNDS_MAX} exchange intervals:", *left])
        self.checker.check_newest(self._may_be_lost())
        before = self.medium.sends
        self.advance_by(QUIET_ROUNDS * interval)
        if self.medium.sends != before:
            raise Violation("not converged", [f"{self.medium.sends - before} packets after convergence"])
        left = self._unsettled()
        if left:
            raise Violation("not converged", ["the stores diverged again:", *left])

    def _unsettled(self) -> list[str]:
        for number, name in self.checker.members.items():
            core = self.nodes[number].core
            if core is None:
                return [f"{name} is down"]
            status = core.status()
            if status["stale"] or status["former"] or status["removed"] or status["lapsed"]:
                return [f"{name}: {status}"]
            if (
                core.catch_up.behind()
                or core.catch_up.completeness.transfers
                or self.catch_up_checker.has_open_offer(number)
            ):
                return [f"{name} has not caught up, or has an unconfirmed offer: {core.catch_up.status()}"]
            if sorted(core.peers()) != sorted(other for other in self.checker.members.values() if other != name):
                return [f"the members that {name} knows: {core.peers()}"]
        if any(self.in_flight):
            return [f"packets are in flight: {self.in_flight}"]
        return self.checker.unequal()

    def _check_purged(self) -> None:
        left = self.checker.tombstones()
        if left or self._unsettled():
            raise Violation("not converged", ["tombstones are left", *left, *self._unsettled()])

    def _may_be_lost(self) -> list[tuple[str, Version]]:
        """Return the updates of restored or removed nodes, which may never have reached another node."""
        authors = {*self.adversary.restored, self.adversary.removed}
        return [name for name, update in self.checker.updates.items() if update.node in authors]

    def counts(self) -> dict[str, int]:
        """Return the activity counters."""
        notices = [event for node in self.nodes for event in node.notices]
        return {
            "updates": len(self.checker.updates),
            "checks": self.checker.checks,
            "claims": self.catch_up_checker.checks,
            "packets": self.medium.sends,
            "commits": self.checker.commits,
            "purged": sum(self.checker.purged.values()),
            "refused": self.adversary.refused,
            "restored": len(self.adversary.restored),
            "stale": notices.count("lan-stale"),
            "set_aside": notices.count("lan-set-aside"),
            "removed": notices.count("lan-removed"),
            "clock_off": notices.count("lan-clock-off"),
            "lives": sum(self.uptime.boots),
            "events": self.world.events_run,
        }


def run_lan(seed: int, disk_faults: frozenset[str] = frozenset(), overrides: Mapping[str, Any] | None = None) -> Result:
    """Run and check one seed. Raises ValueError for an unknown option.

    `disk_faults` are the names of injected disk faults; see `parse_disk_faults`.
    """
    return play("lan", seed, LanRun(seed, draw_lan(seed, overrides), disk_faults))
