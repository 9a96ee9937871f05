"""The limits that the figures of a run are judged by."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import takewhile

from benchmarks.deployment.mailboxes import run as mailboxes
from benchmarks.peers.targets import OFFERED_SHARE_MIN
from benchmarks.rig.child import Json
from benchmarks.rig.verdict import Verdict, summed

P99_LIMITS_MS = (100, 1_000)
DRAIN_S_MAX = 1.0
PAUSE_S_MAX = 3.0
"""The silence after which agents leave a station, and its peers count it as down."""


def is_sustained(step: Json, p99_ms: float = max(P99_LIMITS_MS)) -> bool:
    """Return whether the hosts reached a step's rate, the inbox kept up, and the p99 was below `p99_ms`."""
    has_kept_up = step["offered"] >= OFFERED_SHARE_MIN * step["rate"] and step.get("drain_s", 0) <= DRAIN_S_MAX
    return bool(has_kept_up and step["p99_ms"] < p99_ms)


def sustainable_rate(steps: Sequence[Json], p99_ms: float) -> int:
    """Return the highest rate up to which every step was sustained, or 0."""
    return max((int(step["rate"]) for step in takewhile(lambda step: is_sustained(step, p99_ms), steps)), default=0)


def phases(results: Json) -> list[Json]:
    """Return all phases of the stations."""
    return [*results["rates"], *results["operations"].values()]


def longest_pauses(results: Json) -> dict[str, float]:
    """Return each station's longest pause in seconds."""
    return dict(sorted(pause for phase in phases(results) for pause in phase["pause_s"].items()))


def judge(results: Json) -> Verdict:
    """Check the deliveries, and that no running station was or could have been taken for dead."""
    to_phones = mailboxes.judge(results["mailboxes"]).faults if "mailboxes" in results else {}
    pauses = longest_pauses(results)
    if join := results["operations"].get("join"):
        pauses["the joining station"] = join["results"]["pause_until_ready_s"]
    limits = [
        f"{station} paused for {seconds:.1f} s, which is not below {PAUSE_S_MAX:g}"
        for station, seconds in pauses.items()
        if seconds >= PAUSE_S_MAX
    ]
    if results["isolations"]:
        limits.append(f"a station found itself isolated ({results['isolations']} in all)")
    if abandoned := sum(phase["abandoned"] for phase in phases(results)):
        limits.append(f"a host lost its session at a running station ({abandoned:,} in all)")
    return Verdict(summed([results["faults"], to_phones]), limits)
