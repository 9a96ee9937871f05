"""``dev.py bench --wake-up``: see benchmarks/README.md."""

from __future__ import annotations

import statistics
from pathlib import Path

from benchmarks.rig.child import Json
from benchmarks.rig.plan import Plan
from benchmarks.rig.tables import table
from benchmarks.rig.verdict import Verdict
from benchmarks.wake_up import cpu, round_trips

ROUNDS = 3


def measure(workdir: Path, plan: Plan, quick: bool) -> Json:
    """Count the round trips of each agent, and measure the stations' CPU time."""
    counts = {}
    for case, target in round_trips.TARGETS.items():
        plan.progress(str(case))
        counts[str(case)] = {"target": target, "ways": round_trips.count(workdir, case)}
    plan.progress("the stations' CPU time")
    rounds = [cpu.milliseconds(workdir / f"cpu{number}") for number in range(1 if quick else ROUNDS)]
    return {"round_trips": counts, "cpu_ms": rounds}


def report(results: Json) -> str:
    rows = [
        [f"{case}, {way}", *map(str, count)]
        for case, found in results["round_trips"].items()
        for way, count in found["ways"].items()
    ]
    notes = ["The counts include TCP's handshake, and the closing of a WebSocket if the drain suspends the agent."]
    counts = table("Round trips of a wake-up", ["agent", "first message", "end of the drain"], rows, notes)
    return f"{counts}\nCPU time of three stations per wake-up: {statistics.median(results['cpu_ms']):.1f} ms\n"


def judge(results: Json) -> Verdict:
    """Check the round trips. A drain that misses a message has already ended the run."""
    limits = [
        f"{case}, {way}: {count.first_message} and {count.drain} round trips"
        for case, found in results["round_trips"].items()
        for way, count in found["ways"].items()
        if not count.is_within(found["target"])
    ]
    return Verdict({"lost": 0}, limits)
