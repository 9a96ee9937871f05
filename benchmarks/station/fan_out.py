"""A station's CPU time per delivery and memory per host, compared with a bare relay."""

from __future__ import annotations

from contextlib import ExitStack
from functools import partial
from pathlib import Path

from benchmarks.rig.child import Child, Json
from benchmarks.rig.figures import difference
from benchmarks.rig.group import RelayGroup, StationGroup, place_hosts
from benchmarks.rig.plan import Plan
from benchmarks.rig.rounds import alternate

BODY_BYTES = 128
IN_FLIGHT = 320
"""Messages in flight in a saturated round. With the unacknowledged ones this stays below a host's window of 512."""

PACED_RATE = 100
PACED_DELIVERIES = 20_000
"""Limit on deliveries per second in a paced round, so that each message gets a tick of its own."""

UNBATCHED_MAX = 1.2
"""Messages per tick up to which a paced round counts as unbatched."""

SATURATED = "saturated"
PACED = "paced"
FLOOR = "floor"
FLOOR_PLAIN = "floor, no CURVE"
FLOOR_IN_FLIGHT = 2


class Target:
    """A station or a relay with its hosts attached."""

    def __init__(self, stack: ExitStack, group: StationGroup | RelayGroup) -> None:
        stack.callback(group.close)
        self.server: Child = group.stations[0]
        self.idle_kib = self.server.resident_kib()
        before = self.server.ask("usage")
        self.fleet = group.fleet()
        stack.callback(self.fleet.close)
        hosts = self.fleet.ask("attach")["hosts"]
        self.attach_cpu_us = 1e6 * difference(self.server.ask("usage"), before)["cpu_s"] / hosts
        self.attached_kib = self.server.resident_kib()

    def round(self, seconds: float, rate: float, in_flight: float, body_bytes: int = BODY_BYTES) -> Json:
        """Run one round of load, and return the delivery counts and the server's resource usage."""
        before = self.server.ask("usage")
        result = self.fleet.ask("round", seconds=seconds, body_bytes=body_bytes, rate=rate, in_flight=in_flight)
        used = difference(self.server.ask("usage"), before)
        del result["latencies_us"]
        ticks = used.get("counters", {}).get("commits", 0)
        return {
            **result,
            "used": used,
            "us_per_delivery": 1e6 * used["cpu_s"] / result["deliveries"],
            "messages_per_tick": result["messages"] / ticks if ticks else None,
            "deliveries_per_second": result["deliveries"] / result["seconds"],
        }


def measure(workdir: Path, hosts: int, plan: Plan) -> Json:
    """Measure with `hosts` hosts: CPU per delivery, memory, CPU by component, and bare frames of equal size."""
    with ExitStack() as stack:
        plan.progress(f"{hosts} hosts: starting a station and two bare relays, attaching the hosts of each")
        station = Target(stack, StationGroup(workdir / f"station-{hosts}", 1, place_hosts(hosts, 1)))
        bare = Target(stack, RelayGroup(workdir / f"bare-{hosts}", 1, place_hosts(hosts, 1)))
        plain = Target(stack, RelayGroup(workdir / f"plain-{hosts}", 1, place_hosts(hosts, 1), plain=True))
        rates = {SATURATED: 0.0, PACED: min(PACED_RATE, PACED_DELIVERIES / hosts)}
        targets = {"station": station, "bare": bare}
        cases = {
            f"{name} {mode}": partial(target.round, plan.round_s, rate, IN_FLIGHT)
            for mode, rate in rates.items()
            for name, target in targets.items()
        }
        rounds = alternate(
            cases,
            plan.repeats,
            lambda name: cases[name](),
            lambda which: plan.progress(f"{hosts} hosts: saturated and paced, {which}"),
        )
        memory = {name: _memory(target, hosts) for name, target in targets.items()}
        plan.progress(f"{hosts} hosts: where the CPU goes")
        split = {mode: _split(station, plan, rate) for mode, rate in rates.items()}
        best = {name: _best(result, PACED in name) for name, result in rounds.items()}
        frame = round(best[f"station {SATURATED}"]["bytes"] / best[f"station {SATURATED}"]["frames"])
        for name, target in ((FLOOR, bare), (FLOOR_PLAIN, plain)):
            result = [target.round(plan.round_s / 2, 0.0, FLOOR_IN_FLIGHT, frame) for _ in range(2)]
            best[name] = min(result, key=lambda entry: entry["us_per_delivery"])
            best[name]["frame_bytes"] = frame
        return {
            "hosts": hosts,
            "best": best,
            "all_us_per_delivery": {
                name: [entry["us_per_delivery"] for entry in result] for name, result in rounds.items()
            },
            "memory_kib_per_host": memory,
            "split": split,
            "messages": sum(
                entry["messages"] for name, result in rounds.items() if "station" in name for entry in result
            ),
            "attach_cpu_us": {"station": station.attach_cpu_us, "bare": bare.attach_cpu_us},
        }


def _best(rounds: list[Json], paced: bool) -> Json:
    """Return the cheapest round. Among paced rounds, consider only the unbatched or the least batched."""
    batch_sizes = [entry["messages_per_tick"] or 1.0 for entry in rounds]
    bound = max(UNBATCHED_MAX, min(batch_sizes)) if paced else max(batch_sizes)
    eligible = [entry for entry, messages in zip(rounds, batch_sizes, strict=True) if messages <= bound]
    return min(eligible, key=lambda entry: entry["us_per_delivery"])


def _memory(target: Target, hosts: int) -> Json:
    attached = (target.attached_kib - target.idle_kib) / hosts
    return {"attached": attached, "after_rounds": (target.server.resident_kib() - target.idle_kib) / hosts}


def _split(target: Target, plan: Plan, rate: float) -> Json:
    """Run a round with component timers, and return the microseconds per delivery by component and thread."""
    target.server.ask("split", on=True)
    result = target.round(plan.round_s, rate, IN_FLIGHT)
    parts = target.server.ask("split", on=False)["parts"]
    used = result["used"]
    per = 1e6 / result["deliveries"]
    return {
        "us_per_delivery": result["us_per_delivery"],
        "messages": result["messages"],
        "ticks": used["counters"]["commits"],
        "acks": result["acks"],
        "main": {part: seconds * per for part, (seconds, _) in parts.items()},
        "other user": used["other_user_s"] * per,
        "other system": used["other_system_s"] * per,
    }
