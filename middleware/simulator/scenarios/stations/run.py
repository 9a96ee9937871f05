"""One run of a full-system scenario.

1. Set-up: stations start and hosts are enrolled.
2. Fault phase: hosts send and roam while the adversary injects faults.
3. Outage phase, in some scenarios: one station is out, and the hosts with a token must get everything meanwhile.
   A dead link may follow, which must not affect presence.
4. Away phase: faults end and some hosts stay absent. All logs must drain nevertheless.
5. Return phase: hosts come back. All pending messages must arrive, and then the links must become idle.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from roamcast.middleware.model.delivery_log import DUPLICATE, PACKED, RESUMED
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.simulator.checkers.arrival import ArrivalChecker
from roamcast.middleware.simulator.checkers.delivery import DeliveryChecker
from roamcast.middleware.simulator.checkers.lifetimes import Lifetimes
from roamcast.middleware.simulator.checkers.live_order import LiveOrder
from roamcast.middleware.simulator.checkers.losses import Losses
from roamcast.middleware.simulator.checkers.quiescence import IdleMeter, undrained, unsettled, unstable
from roamcast.middleware.simulator.checkers.topic_convergence import (
    presence_differs,
    replicated_subscriptions,
    subscriptions_differ,
    values_differ,
)
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.result import Result, Violation
from roamcast.middleware.simulator.nodes.application import Behaviour
from roamcast.middleware.simulator.nodes.group import Group
from roamcast.middleware.simulator.nodes.mixed_live import LiveHost
from roamcast.middleware.simulator.scenarios.runner import Run, play
from roamcast.middleware.simulator.scenarios.stations.deployment import Deployment
from roamcast.middleware.simulator.scenarios.stations.faults import Adversary
from roamcast.middleware.simulator.scenarios.stations.new_devices import NewDevices
from roamcast.middleware.simulator.scenarios.stations.operators import Operators
from roamcast.middleware.simulator.scenarios.stations.options import Options, draw
from roamcast.middleware.simulator.scenarios.stations.outage import DeadLink, Outage

SETUP_MAX = 20 * SECOND
OUTAGE_MAX = 20 * SECOND
AWAY_MAX = 240 * SECOND
RETURN_MAX = 240 * SECOND
QUIET_TRIES = 5
"""Number of attempts to observe idle links. An undetected broken connection may still cause traffic in the first."""
STEP = 100 * MS
"""Base interval for polling whether a phase is complete."""
COUNTED_FRAMES = ("State", "SpoolPart", "Pull", "Body", "Keep")
"""Frames between stations that appear in the activity counters."""


class Simulation(Run[Options]):
    """The deployment, the checkers and the phases of one seed."""

    EVENTS_MAX = 1_500_000

    def __init__(self, seed: int, options: Options, disk_faults: frozenset[str] = frozenset()) -> None:
        super().__init__(options)
        self.group = Group()
        self.stations = self.group.stations
        self.hosts = self.group.hosts
        losses = Losses(self.group, options.copies) if options.lost_count else None
        self.checker = DeliveryChecker(gaps_allowed=bool(options.expiry or options.expiries_count), losses=losses)
        self.live = LiveOrder(options.live_skew)
        self.trace.listener = self.live.listener(self.checker.observe) if options.live else self.checker.observe
        self.arrival = ArrivalChecker(self.checker, self.trace.listener, self._is_ended)
        if options.confirm:
            self.trace.listener = self.arrival.observe
        self.deployment = Deployment(seed, options, self.world, self.trace, self.group, disk_faults)
        self.radio = self.deployment.radio
        self.wired = self.deployment.wired
        self.permissions = self.deployment.permissions
        self.checker.topics.permissions = self.permissions
        self.checker.resends = self.deployment.resends
        self.checker.lives = self._lives
        self.checker.topics.replicated = self._replicated
        if options.expiring:
            self.checker.lifetimes = Lifetimes(lambda: self.world.now, *options.lifetime_errors())
        self.operators = Operators(seed, self.deployment, losses)
        self._seed = seed
        self._outages = 0
        self._away_rng = stream(seed, "who is away")

    # ---- phases ----

    def run(self) -> None:
        """Run all phases. Raises Violation."""
        self._set_up()
        adversary = Adversary(self._seed, self.deployment, self.operators)
        options = self.options
        for station in self.stations.values():
            station.faults = self.deployment.station_faults()
        for host in self.hosts:
            host.behaviour.kill_per_effect = options.kill_per_effect
        adversary.begin()
        self.advance_by(options.duration)
        self._finish(adversary)

    def _finish(self, adversary: Adversary) -> None:
        """Run the phases that follow the fault phase."""
        self._heal()
        if self.options.outage:
            self._outage(adversary)
        self._away()
        self._return()

    def _set_up(self) -> None:
        options = self.options
        model = self.radio.model
        losses = (model.radio_loss, model.wired_loss)
        model.radio_loss = 0.0
        model.wired_loss = 0.0
        for station in self.stations.values():
            station.start()
        rng = stream(self._seed, "homes")
        for _ in range(options.hosts):
            self.deployment.enrol(rng.choice(self.group.slots), 0)
            self.advance_by(2 * MS)
        limit = self.world.now + SETUP_MAX
        while len(self.hosts) < options.hosts:
            self.advance_by(10 * MS)
            if self.world.now > limit:
                raise Violation("set-up", [f"only {len(self.hosts)} hosts are enrolled after {SETUP_MAX} us"])
        self.advance_by(rng.choice((0, 10 * MS, 300 * MS)))
        model.radio_loss, model.wired_loss = losses

    def _heal(self) -> None:
        """End the fault phase: repair the links, start all stations, and deliver the configuration."""
        self.deployment.healed = True
        model = self.radio.model
        model.radio_loss = 0.0
        model.wired_loss = 0.0
        model.wired_repeat = 0.0
        model.wired_slow = 0.0
        model.queue_max = 1_000
        self.wired.heal()
        for station in self.stations.values():
            station.faults = self.deployment.station_faults()
            station.crash_in = None
            station.set_can_store(True)
            if station.ended:
                continue
            if station.up:
                station.thaw()
            else:
                station.start()
        if self.options.release:
            self.operators.release()
        self.operators.remind()
        self.permissions.publish_immediately()
        self.trace.note("healed")

    def _outage(self, adversary: Adversary) -> None:
        """Take one station out under load. Unless the group cannot survive that, no host with a token may wait."""
        hosts = [host for host in self.hosts if not host.left]
        for host in hosts:
            host.behaviour.kill_per_effect = 0.0
            host.kill_in = None
            self._bring_back(host)
        outage = Outage(stream(self._seed, "outage"), self.deployment)
        self._wait("no tokens", AWAY_MAX, lambda: self.operators.unfinished() or outage.unprepared(hosts))
        if not outage.is_survivable():
            return
        devices = NewDevices(stream(self._seed, "new devices"), self.deployment)
        if self.options.new_devices:
            devices.enrol()
            self.advance_by(STEP)
            self._wait("no tokens", AWAY_MAX, lambda: outage.unprepared(hosts))
        self.advance_by(outage.choose_victim())
        duration = self.options.duration // 2
        adversary.begin_load(duration)
        outage.schedule(hosts)
        self.advance_by(duration)
        outage.wake_sleepers()
        devices.start(hosts)
        names = [host.name for host in hosts if self.deployment.gets_token(host)]
        self._wait("stalled by an outage", OUTAGE_MAX, lambda: devices.waiting() or self._missing(names))
        self.checker.reset_missing()
        self._wait("online at a silent station", OUTAGE_MAX, outage.left_online)
        outage.end()
        self._outages += 1
        if self.options.dead_link and len(self.group.slots) > 2:  # a pair has no witness of the other station
            self._wait("logs do not drain", AWAY_MAX, lambda: outage.unprepared(hosts))
            link = DeadLink(stream(self._seed, "dead link"), self.deployment)
            self.advance_by(link.duration)
            link.end()

    def _missing(self, names: list[str]) -> list[str]:
        found = self.checker.missing(names)
        return ["{} waits for {}".format(*found)] if found else []

    def _away(self) -> None:
        """Keep some hosts absent, and wait until every log has drained."""
        rng = self._away_rng
        options = self.options
        for host in self.hosts:
            host.behaviour = Behaviour()
            host.kill_in = None
            if rng.random() < options.away:
                if rng.random() < 0.3:
                    host.kill()
                host.set_radio(False)
            else:
                self._bring_back(host)
        vanishing = [rng.choice(self.hosts)] if options.vanish else []
        # A revoked agent never stops asking for a session, so the links would not become idle.
        for host in [*vanishing, *(host for host in self.hosts if host.is_revoked)]:
            host.kill()
            host.vanished = True
        self._wait(
            "logs do not drain",
            AWAY_MAX,
            lambda: self.operators.unfinished() or undrained(self.group) or self._presence(),
        )
        if options.restart_empty:
            station = self.stations[rng.choice(self.group.slots)]
            station.crash()
            station.start()
            self.advance_by(STEP)

    def _bring_back(self, host: LiveHost) -> None:
        host.set_radio(True)
        if not host.known_stations() & set(
            self.group.slots
        ):  # all stations that the host knew ended while it was absent
            host.provision(self.deployment.listed())
        if host.core is None:
            host.start()
        else:
            host.act(lambda core: core.resume())

    def _return(self) -> None:
        """Bring the hosts back, wait for all pending messages, and check that the links become idle."""
        living = [host for host in self.hosts if not host.vanished]
        for host in living:
            self._bring_back(host)
        living = [host for host in living if not host.left]
        names = [host.name for host in living]

        def waiting() -> list[str]:
            if left := self._missing(names):
                return left
            self.operators.release()
            unreported = self.checker.unreported(names)
            late = ([unreported] if unreported else []) + self._leftovers(living)
            late = late or (unstable(self.group) if self.options.clusters else [])
            late = late or self._presence() or self._topic_differences(names)
            late = late or self.arrival.unanswered(names, self.world.now)
            if not late:
                self.checker.reset_missing()
            return late or self._missing(names)

        try:
            self._wait("no quiescence", RETURN_MAX, waiting)
        except Violation as violation:
            if violation.rule == "no quiescence":
                self.checker.finish(names)  # its violation describes a missing message in more detail
            raise
        self.checker.finish(names)
        lives = [self._lives(host.name) for host in self.hosts]
        for _ in range(QUIET_TRIES):
            meter = IdleMeter(
                self.group,
                self.world,
                self.radio,
                self.wired,
                heartbeat=self.options.heartbeat,
                expiring=bool(self.options.expiry),
            )
            self.advance_by(3 * SECOND)
            noise = meter.noise()
            if not noise:
                break
        else:
            raise Violation("not quiet", noise[:5])
        if lives != [self._lives(host.name) for host in self.hosts]:  # an absent host has expired meanwhile
            self._wait("quiescence lost", RETURN_MAX, lambda: self._leftovers(living))
        elif left := self._leftovers(living):
            raise Violation("quiescence lost", left)

    # ---- conditions ----

    def _lives(self, name: str) -> list[int]:
        number = self.group.named[name].number
        lives = []
        for station in self.stations.values():
            disk = station.disk.state
            if number in disk.host_states:
                lives.append(disk.host_states[number].life)
            elif not station.ended and not (disk.view and disk.view.sponsor):
                lives.append(0)  # it has yet to deliver the enrolment, and then every expiry since
        return lives

    def _is_ended(self, name: str) -> bool:
        """Return whether the host has expired, left or been revoked at every station, or is unknown to all."""
        number = self.group.named[name].number if name in self.group.named else 0
        disks = [self.stations[slot].disk.state for slot in self.group.slots]
        has_left = all(number not in disk.hosts or disk.hosts[number].gone for disk in disks)
        return has_left or all(life % 2 for life in self._lives(name))

    def _replicated(self, name: str) -> list[set[str]]:
        return replicated_subscriptions(self.group, self.permissions.topics(), name)

    def _leftovers(self, living: list[LiveHost]) -> list[str]:
        return undrained(self.group) + self.operators.unfinished() + unsettled(self.group, living)

    def _presence(self) -> list[str]:
        return presence_differs(self.group) if self.options.presence else []

    def _topic_differences(self, names: list[str]) -> list[str]:
        different_values = values_differ(self.group, self.checker, names, self.permissions.numbers())
        return different_values or subscriptions_differ(self.group, self.checker, names)

    def _wait(self, rule: str, limit: int, what_is_left: Callable[[], list[str]]) -> None:
        """Advance until `what_is_left` returns nothing. Raise a violation of `rule` after `limit` microseconds."""
        end = self.world.now + limit
        step = STEP // 4
        while left := what_is_left():
            if self.world.now >= end:
                raise Violation(rule, [f"after {limit / SECOND:.0f} s without faults:", *left])
            self.advance_by(step)
            step = min(2 * step, SECOND)

    # ---- counters ----

    def counts(self) -> dict[str, int]:
        """Return the activity counters."""
        checker = self.checker
        return {
            "messages": len(checker.messages),
            "deliveries": checker.deliveries,
            "crashes": sum(station.crashes for station in self.stations.values()),
            "kills": sum(host.kills for host in self.hosts),
            "cuts": self.radio.cuts,
            "events": self.world.events_run,
            "values": checker.topics.values,
            **{name: self.wired.counts.get(name, 0) for name in COUNTED_FRAMES},
            **(self._cluster_counts() if self.options.clusters else {}),
            **({"live": self.live.sent, "live-given": self.live.delivered} if self.options.live else {}),
            **self._failover_counts(),
            **({f"outcome-{name}": n for name, n in self.arrival.outcomes.items()} if self.options.confirm else {}),
            "given-up": 0 if checker.losses is None else len(checker.losses.bodies),
        }

    def _failover_counts(self) -> dict[str, int]:
        events = [event for node in self.stations.values() for _, event in node.log]
        return {
            "outages": self._outages,
            "failovers": sum(event.event == RESUMED and event.values[3] for event in events),
            "one-copy": sum(event[1] == "notice" and event[4] == "one-copy" for event in self.trace.events),
            "duplicates": sum(event.event == DUPLICATE for event in events),
            "packs": len({event.values for event in events if event.event == PACKED}),
        }

    def _cluster_counts(self) -> dict[str, int]:
        stations = self.stations.values()
        counts = {name: sum(node.sends[name] for node in stations) for name in next(iter(stations)).sends}
        counts["parted"] = sum(event[1] == "notice" and event[4] == "clusters-parted" for event in self.trace.events)
        return counts


def run(
    scenario: str, seed: int, disk_faults: frozenset[str] = frozenset(), overrides: Mapping[str, Any] | None = None
) -> Result:
    """Run and check one seed. Raises ValueError for an unknown scenario or option.

    `disk_faults` are the names of injected disk faults; see `parse_disk_faults`.
    """
    return play(scenario, seed, Simulation(seed, draw(scenario, seed, overrides), disk_faults))
