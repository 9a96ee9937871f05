"""Latency and loss of live messages by offered load, compared with bare PUB/SUB relays.

Groups of 2, 4 and 8 station processes have a few hosts each, which take turns to broadcast. The benchmark first finds
the capacity of stations and relays: the highest rate at which under 1 % of the expected deliveries are missing. It then
offers both the same fractions of the stations' capacity in alternating rounds, and keeps the best round of each.
"""

from __future__ import annotations

import time
from contextlib import ExitStack
from itertools import product
from pathlib import Path

from benchmarks.rig.child import ChildFailed, Json
from benchmarks.rig.figures import difference, lowest_percentiles
from benchmarks.rig.group import RelayGroup, StationGroup, place_hosts
from benchmarks.rig.plan import Plan
from benchmarks.rig.rounds import alternate

HOSTS_EACH = 4
BODY_BYTES = 128
DEADLINE_US = 500_000
"""Equal to the group's delta."""

FACTORS = (0.1, 0.25, 0.5, 0.75, 1.0, 1.5, 2.0)
QUICK_FACTORS = (0.1, 0.5, 1.0, 2.0)
MISSING_MAX = 0.01
LEAST_RATE = 10.0
FIRST_RATE = 100.0
LAST_RATE = 40_000.0
HALVINGS = 3
PAUSE_S = 2.5
"""Startup time: a station relays no live messages for delta plus twice the clock skew."""

STATION = "station"
BARE = "bare"
SHED = "shed"
BETWEEN = "between"
OVER = "over"
UNREADY = "unready"
PER_MESSAGE = {
    SHED: ("live_shed", "live_over", "refused", "unfounded"),
    BETWEEN: ("live_shed_of_peers", "live_unsent", "live_without_link", "full"),
    OVER: ("expired", "late", "behind", "overtaken", "ahead", "quiet"),
}
"""The station counters that count dropped messages, by the cause in the tables."""
PER_HOST = {UNREADY: ("unready", "live_untaken")}
"""The station counters that count dropped deliveries to single hosts."""
CAUSES = (*PER_MESSAGE, *PER_HOST)


class Target:
    """Stations or relays, with their hosts attached."""

    def __init__(self, stack: ExitStack, group: StationGroup | RelayGroup) -> None:
        stack.callback(group.close)
        self.group = group
        if isinstance(group, StationGroup):
            group.wait_linked()
        self.fleet = group.fleet("live.fleet")
        stack.callback(self.fleet.close)
        self.hosts = self.fleet.ask("attach")["hosts"]
        time.sleep(PAUSE_S)

    def round(self, rate: float, seconds: float) -> Json:
        """Offer `rate` messages per second for `seconds`, and return latencies and losses."""
        before = live_counts(self.group)
        result = self.fleet.ask("live", seconds=seconds, rate=rate, body_bytes=BODY_BYTES, deadline_us=DEADLINE_US)
        counts = difference(live_counts(self.group), before)
        expected = result["sent"] * (self.hosts - 1)
        return {
            **result,
            "rate": result["sent"] / result["seconds"],
            "missing": 1 - result["given"] / expected,
            "older": result["older"] / expected,
            "untaken": result["untaken"] / result["sent"],
            "counts": counts,
            "causes": causes(counts, expected, self.hosts, len(self.group.stations), result["aged"]),
        }

    def capacity(self, plan: Plan) -> float:
        """Find the highest sustained rate by doubling and then bisecting. Each rate gets three attempts.

        Raises:
            ChildFailed: Not even the lowest rate is sustained.
        """
        sustained = FIRST_RATE
        while not self._sustains(sustained, plan):
            sustained /= 2
            if sustained < LEAST_RATE:
                raise ChildFailed(
                    f"cannot sustain {2 * sustained:.0f} live messages per second; use a less busy machine"
                )
        rate = 2 * sustained
        while rate <= LAST_RATE and self._sustains(rate, plan):
            sustained, rate = rate, 2 * rate
        for _ in range(HALVINGS):
            middle = (sustained * rate) ** 0.5
            sustained, rate = (middle, rate) if self._sustains(middle, plan) else (sustained, middle)
        return sustained

    def _sustains(self, rate: float, plan: Plan) -> bool:
        tries = (self.round(rate, plan.round_s / 2 if plan.repeats == 1 else plan.round_s) for _ in range(3))
        return any(entry["missing"] < MISSING_MAX and entry["rate"] > 0.95 * rate for entry in tries)


def live_counts(group: StationGroup | RelayGroup) -> Json:
    """Return the live-message counters, summed over all stations."""
    total: Json = {}
    for station in group.stations if isinstance(group, StationGroup) else ():
        for name, count in station.ask("live").items():
            total[name] = total.get(name, 0) + count
    return total


def causes(counts: Json, expected: int, hosts: int, stations: int, aged: int) -> dict[str, float]:
    """Return the share of the expected deliveries that is missing, by cause.

    A message dropped by the sender's station is missing at all other hosts; one dropped by another station is missing
    at that station's hosts. `aged` counts the messages that hosts dropped because they expired in transit.
    """
    missing = {SHED: hosts - 1.0, BETWEEN: hosts / stations, OVER: hosts / stations}
    results = {
        cause: missing[cause] * sum(counts.get(name, 0) for name in names) for cause, names in PER_MESSAGE.items()
    }
    results |= {cause: sum(counts.get(name, 0) for name in names) for cause, names in PER_HOST.items()}
    results[OVER] += aged
    return {cause: count / expected for cause, count in results.items()}


def measure(workdir: Path, stations: int, plan: Plan) -> Json:
    """Measure capacity and all load levels with `stations` stations."""
    with ExitStack() as stack:
        plan.progress(f"live: starting {stations} stations and {stations} bare relays")
        everybody = place_hosts(HOSTS_EACH * stations, stations)
        targets = {
            STATION: Target(stack, StationGroup(workdir / f"live-{stations}", stations, everybody)),
            BARE: Target(stack, RelayGroup(workdir / f"pub-{stations}", stations, everybody, module="live.bare")),
        }
        capacity = {}
        for name, target in targets.items():
            capacity[name] = target.capacity(plan)
            plan.progress(f"live: {stations} stations, capacity of {name}: {capacity[name]:.0f} messages per second")
        factors = QUICK_FACTORS if plan.repeats == 1 else FACTORS

        def run(case: tuple[float, str]) -> Json:
            factor, name = case
            return targets[name].round(factor * capacity[STATION], plan.round_s)

        rounds = alternate(
            product(factors, targets),
            plan.repeats,
            run,
            lambda which: plan.progress(f"live: {stations} stations at all loads, {which}"),
        )
        cells = [{"factor": factor, **{name: best(rounds[factor, name]) for name in targets}} for factor in factors]
        return {"stations": stations, "hosts": HOSTS_EACH * stations, "capacity": capacity, "cells": cells}


def best(rounds: list[Json]) -> Json:
    """Return the round with the lowest loss, with each percentile replaced by its minimum over all rounds."""
    chosen = min(rounds, key=lambda entry: entry["missing"])
    return {**chosen, **lowest_percentiles(rounds), "all_missing": [entry["missing"] for entry in rounds]}
