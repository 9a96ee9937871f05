"""CPU cost of a topic message at a station with 1,000 attached hosts.

The baselines are a broadcast by a station that has only as many hosts as the topic has subscribers, and a bare relay
with that many hosts. Rounds alternate, and the cheapest of each counts. One host publishes on all topics in turn.

The station's idle CPU use (the pings of 1,000 hosts) is measured first and subtracted, so that a message to ten
subscribers is not charged for the other hosts. Garbage collection is included.
"""

from __future__ import annotations

import random
import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from itertools import product
from pathlib import Path

from benchmarks.rig.child import Json
from benchmarks.rig.figures import difference
from benchmarks.rig.group import RelayGroup, StationGroup, place_hosts
from benchmarks.rig.plan import Plan
from benchmarks.rig.rounds import alternate
from benchmarks.station.fan_out import BODY_BYTES, IN_FLIGHT, PACED, PACED_DELIVERIES, SATURATED, Target

HOSTS = 1_000
SHARES = (0.01, 0.1, 1.0)
RATE = 40
"""Maximum messages per second in a paced round. With 1,000 hosts, a station ends a tick at most every 20 ms."""

IDLE_S = 2.0
TOPIC = "topic"
BROADCAST = "broadcast"
BARE = "bare"


@dataclass(frozen=True, slots=True)
class Case:
    """A subscription pattern."""

    topics: int
    share: float
    """Share of the hosts that subscribe to each topic."""
    same: bool = False
    """Whether all topics have the same subscribers. Otherwise each topic's subscribers are drawn at random."""

    def subscribed(self, hosts: Sequence[str]) -> dict[str, list[str]]:
        """Return the subscribers of each topic."""
        rng = random.Random(str(self))
        size = round(self.share * len(hosts))
        first = rng.sample(hosts, size)
        return {f"topic{i:04d}": first if self.same else rng.sample(hosts, size) for i in range(self.topics)}


def cases(plan: Plan) -> list[Case]:
    """Return the subscription patterns to measure."""
    drawn = [Case(topics, share) for topics in plan.topics for share in SHARES]
    same = [Case(topics, share, True) for topics in plan.topics for share in SHARES[1:-1] if topics > 1]
    return sorted(drawn + same, key=lambda case: (case.topics, case.share))


class IdleCorrectedTarget(Target):
    """A server with attached hosts, whose idle CPU use is subtracted from each round."""

    def __init__(self, stack: ExitStack, group: StationGroup | RelayGroup) -> None:
        super().__init__(stack, group)
        self._idle = 0.0
        self._idle = self._used({"seconds": IDLE_S}, "idle")["us"] / IDLE_S

    def run_round(self, seconds: float, rate: float, audiences: Sequence[tuple[str, int]] = ()) -> Json:
        """Run one round, saturated if `rate` is 0, and return the cost per message and per delivery."""
        asked = {"seconds": seconds, "body_bytes": BODY_BYTES, "rate": rate, "in_flight": IN_FLIGHT}
        result = self._used({**asked, "audiences": audiences}, "round")
        messages = result["messages"]
        deliveries = result["deliveries"]
        return {
            "us_per_message": result["us"] / messages,
            "us_per_delivery": result["us"] / deliveries,
            "messages": messages,
            "deliveries": deliveries,
            "messages_per_tick": messages / result["commits"] if result["commits"] else None,
            "messages_per_frame": deliveries / result["frames"],
            "header_bytes": result["header_bytes"] / deliveries,
        }

    def _used(self, asked: Json, command: str) -> Json:
        """Run a fleet command. Return its reply, the server's CPU microseconds above idle, and its commit count."""
        before = self.server.ask("usage")
        began = time.monotonic()
        result = self.fleet.ask(command, **asked)
        used = difference(self.server.ask("usage"), before)
        us = 1e6 * used["cpu_s"] - self._idle * (time.monotonic() - began)
        return {**result, "us": us, "commits": used.get("counters", {}).get("commits", 0)}


class References:
    """The broadcast baselines: a station and a bare relay for each audience size."""

    def __init__(self, stack: ExitStack, workdir: Path, sizes: Sequence[int], plan: Plan) -> None:
        self._sides: dict[tuple[str, int], IdleCorrectedTarget] = {}
        for size in sizes:
            plan.progress(f"topics: a station and a bare relay with {size} hosts")
            groups: dict[str, StationGroup | RelayGroup] = {
                BROADCAST: StationGroup(workdir / f"all-{size}", 1, place_hosts(size, 1)),
                BARE: RelayGroup(workdir / f"bare-{size}", 1, place_hosts(size, 1)),
            }
            for name, group in groups.items():
                self._sides[name, size] = IdleCorrectedTarget(stack, group)

    def of(self, size: int) -> dict[str, IdleCorrectedTarget]:
        """Return the baselines with `size` hosts."""
        return {name: self._sides[name, size] for name in (BROADCAST, BARE)}


def measure(workdir: Path, plan: Plan, hosts: int = HOSTS) -> list[Json]:
    """Measure all subscription patterns."""
    with ExitStack() as stack:
        every = cases(plan)
        references = References(stack, workdir, sorted({round(case.share * hosts) for case in every}), plan)
        return [_case(workdir, plan, case, hosts, references) for case in every]


def _case(workdir: Path, plan: Plan, case: Case, hosts: int, references: References) -> Json:
    """Run saturated and paced rounds of one pattern, alternating with its baselines."""
    size = round(case.share * hosts)
    plan.progress(
        f"topics: {case.topics} topics, {size} of {hosts} hosts subscribed to each{' (the same)' * case.same}"
    )
    everybody = place_hosts(hosts, 1)
    subscribed = case.subscribed([placement.name for placement in everybody])
    with ExitStack() as stack:
        where = workdir / f"topics-{case.topics}-{size}-{case.same}"
        target = IdleCorrectedTarget(stack, StationGroup(where, 1, everybody, subscribed=subscribed))
        audiences = [(topic, len(names)) for topic, names in subscribed.items()]
        random.Random(case.topics).shuffle(audiences)
        rates = {SATURATED: 0.0, PACED: min(RATE, PACED_DELIVERIES / size)}
        baselines = references.of(size)

        def run(kind: tuple[str, str]) -> Json:
            mode, name = kind
            if name == TOPIC:
                return target.run_round(plan.round_s, rates[mode], audiences)
            return baselines[name].run_round(plan.round_s, rates[mode])

        rounds = alternate(product(rates, (TOPIC, *baselines)), plan.repeats, run)
        return {
            "topics": case.topics,
            "subscribers": size,
            "same": case.same,
            "hosts": hosts,
            "per_host": sum(map(len, subscribed.values())) / hosts,
            "best": {
                f"{name} {mode}": min(result, key=lambda entry: entry["us_per_message"])
                for (mode, name), result in rounds.items()
            },
        }
