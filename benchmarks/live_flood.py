"""Interference between live and durable messages at two stations.

The flood rounds measure the latency of durable messages as latency.py does: without load, during a flood of live
broadcasts at ten times the capacity, and during the same flood at two other stations on this machine. The last shows
how much of the slowdown is due to shared CPU and disk. Further rounds send both kinds on one connection. No durable
message may be lost.

The reverse rounds send live messages at a moderate rate during saturating broadcasts. No live message may be delivered
after its deadline. Like an agent, a host drops messages that expired in transit (`LiveAge`). Lateness is measured on
this machine's clock, from the station's acceptance time in LIVE_MSG until the host reads the frame. Two allowances are
subtracted: the minimum transit time so far, which a host cannot know, and the time that the measuring process was busy
since it last waited. Any remaining lateness is certain. The age since the send call is also reported, because a message
does not age on its way to the station (docs/internals/delta-causal.md).
"""

from __future__ import annotations

import time
from contextlib import ExitStack
from pathlib import Path

from benchmarks.child import Child, Json, difference, percentile
from benchmarks.fan_out import IN_FLIGHT
from benchmarks.group import StationGroup, place_hosts
from benchmarks.latency import BODY_BYTES, RATE
from benchmarks.live_load import PAUSE_S, causes, live_counts
from benchmarks.plan import Plan

HOSTS = 4
FLOODERS = 4
FLOOD_FACTOR = 10
"""Flood rate as a multiple of the measured capacity."""

LEAD_S = 0.5
UNLOADED = "unloaded"
ELSEWHERE = "flood elsewhere"
FLOODED = "flooded"
OWN_UNLOADED = "own connection, unloaded"
OWN_FLOODED = "own connection, flooded"
LIVE_RATE = 100.0
DEADLINES_US = (500_000, 50_000)


class Setup:
    """Two stations with measuring and flooding hosts, and a second pair of stations for the control flood."""

    def __init__(self, stack: ExitStack, workdir: Path, rate: float) -> None:
        self.rate = rate
        everybody = [*place_hosts(FLOODERS, 2, "f"), *place_hosts(HOSTS, 2)]
        self.group, other = (StationGroup(workdir / name, 2, everybody) for name in ("flood", "elsewhere"))
        for group in (self.group, other):
            stack.callback(group.close)
            group.wait_linked()
        self.measuring = self.group.fleet("live_fleet", "h")
        self.flooding = self.group.fleet("live_fleet", "f")
        self.elsewhere = other.fleet("live_fleet")
        for fleet in (self.measuring, self.flooding, self.elsewhere):
            stack.callback(fleet.close)
            fleet.ask("attach")
        for fleet in (self.flooding, self.elsewhere):
            fleet.ask("yield")
        time.sleep(PAUSE_S)

    def beside(self, fleet: Child | None, seconds: float) -> Json:
        """Measure durable messages at a moderate rate while `fleet`, if any, floods."""
        before = live_counts(self.group)
        if fleet is not None:
            load = {"rate": self.rate, "notes": False, "publishers": list(range(FLOODERS))}
            fleet.send("live", seconds=seconds + 2 * LEAD_S, **load, **_message())
            time.sleep(LEAD_S)
        durable: Json = {"body_bytes": BODY_BYTES, "rate": RATE, "in_flight": 50, "sample": 1}
        result = self.measuring.ask("beside", seconds=seconds, **durable)
        flood = {} if fleet is None else fleet.answer()
        return {
            **_both(result["latencies_us"]),
            "messages": result["messages"],
            "lost": result["missing"] + result["frames_lost"],
            "live_given": result["live_given"],
            "flood": flood,
            "counts": difference(live_counts(self.group), before),
        }

    def on_one_connection(self, rate: float, seconds: float) -> Json:
        """Measure durable messages from a host that also sends `rate` live messages per second."""
        before = live_counts(self.group)
        self.measuring.send("listen", seconds=seconds, body_bytes=BODY_BYTES)
        load = {"publishers": [0], "durable_rate": RATE, "notes": False, "rate": rate, "seconds": seconds}
        flood = self.flooding.ask("live", **load, **_message())
        result = self.measuring.answer()
        return {
            **_both(result["latencies_us"]),
            "messages": flood["durable"],
            "lost": flood["durable"] * HOSTS - result["deliveries"] + result["frames_lost"],
            "live_given": 0,
            "flood": flood if rate else {},
            "counts": difference(live_counts(self.group), before),
        }

    def reverse(self, deadline_us: int, broadcasts: bool, seconds: float) -> Json:
        """Measure live messages at a moderate rate, with or without saturating broadcasts."""
        before = live_counts(self.group)
        if broadcasts:
            load: Json = {"body_bytes": BODY_BYTES, "rate": 0.0, "in_flight": IN_FLIGHT}
            self.measuring.send("beside", seconds=seconds + 2 * LEAD_S, **load)
            time.sleep(LEAD_S)
        result = self.flooding.ask("live", rate=LIVE_RATE, seconds=seconds, **_message(deadline_us))
        durable = (
            self.measuring.answer() if broadcasts else {"messages": 0, "seconds": 1, "missing": 0, "frames_lost": 0}
        )
        counts = difference(live_counts(self.group), before)
        expected = result["sent"] * (FLOODERS - 1)
        return {
            **result,
            "expected": expected,
            "missing": 1 - result["given"] / expected,
            "durable_rate": durable["messages"] / durable["seconds"],
            "lost": durable["missing"] + durable["frames_lost"],
            "counts": counts,
            "causes": causes(counts, result["sent"] * (HOSTS + FLOODERS - 1), HOSTS + FLOODERS, 2, 2 * result["aged"]),
        }


def _message(deadline_us: int = DEADLINES_US[0]) -> Json:
    return {"body_bytes": BODY_BYTES, "deadline_us": deadline_us}


def _both(latencies_us: dict[str, list[float]]) -> Json:
    return {
        path: {name: percentile(latencies_us[label], share) / 1_000 for name, share in (("p50", 0.5), ("p99", 0.99))}
        for path, label in (("one", "1"), ("two", "2"))
    }


def measure(workdir: Path, capacity: float, plan: Plan) -> Json:
    """Run all flood and reverse rounds alternately, and summarise each kind."""
    with ExitStack() as stack:
        plan.progress(
            f"flood: starting two pairs of stations; {FLOOD_FACTOR} x {capacity:.0f} live messages per second"
        )
        setup = Setup(stack, workdir, FLOOD_FACTOR * capacity)
        setup.beside(None, 0.5)
        result: dict[str, list[Json]] = {}
        back: dict[tuple[int, bool], list[Json]] = {}
        for i in range(plan.repeats):
            plan.progress(f"flood: rounds, {i + 1} of {plan.repeats}")
            for name, fleet in ((UNLOADED, None), (ELSEWHERE, setup.elsewhere), (FLOODED, setup.flooding)):
                result.setdefault(name, []).append(setup.beside(fleet, plan.latency_s))
            for name, rate in ((OWN_UNLOADED, 0.0), (OWN_FLOODED, setup.rate)):
                result.setdefault(name, []).append(setup.on_one_connection(rate, plan.latency_s))
            for deadline_us in DEADLINES_US:
                for broadcasts in (False, True):
                    results = setup.reverse(deadline_us, broadcasts, plan.latency_s)
                    back.setdefault((deadline_us, broadcasts), []).append(results)
        return {
            "capacity": capacity,
            "asked": setup.rate,
            "flood": {name: best(rounds) for name, rounds in result.items()},
            "reverse": [
                {"deadline_us": deadline_us, "broadcasts": broadcasts, **worst(rounds)}
                for (deadline_us, broadcasts), rounds in back.items()
            ],
        }


def best(rounds: list[Json]) -> Json:
    """Return the minimum of each percentile, and the losses of all rounds together."""
    least = {
        path: {share: min(entry[path][share] for entry in rounds) for share in ("p50", "p99")}
        for path in ("one", "two")
    }
    chosen = min(rounds, key=lambda entry: entry["two"]["p50"])
    return {**chosen, **least, "lost": sum(entry["lost"] for entry in rounds), "rounds": rounds}


def worst(rounds: list[Json]) -> Json:
    """Return the round with the latest delivery, and the losses and late deliveries of all rounds together."""
    chosen = max(rounds, key=lambda entry: (entry["late"]["most_ms"], entry["past"]["most_ms"]))
    late = sum(entry["late"]["count"] for entry in rounds)
    return {**chosen, "late_in_all": late, "lost": sum(entry["lost"] for entry in rounds), "rounds": rounds}


def passed(results: Json) -> bool:
    """Return whether no durable message was lost and no live message was late."""
    lost = sum(entry["lost"] for entry in [*results["flood"].values(), *results["reverse"]])
    return not lost and not any(entry["late_in_all"] for entry in results["reverse"])
