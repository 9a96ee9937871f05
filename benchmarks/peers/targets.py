"""The performance targets, and their verdicts."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from benchmarks.peers.cases import CASES, Entrant
from benchmarks.rig.child import Json

MET = "met"
MISSED = "MISSED"
NO_VERDICT = "no verdict"
OFFERED_SHARE_MIN = 0.95
"""The share of a case's rate that its sender must achieve. A slower one would make delivery look better."""


@dataclass(frozen=True, slots=True)
class Target:
    """A bound on one figure of Roamcast, divided by that of a baseline if there is one."""

    title: str
    case: str
    figure: str
    subject: Entrant
    baseline: Entrant | None
    sense: Literal["at least", "at most"]
    bound: float


_BATCHED = Entrant("batched")
_PLAIN = Entrant("plain")
_SYNCED = Entrant("jetstream")

ALTERNATIVES = (Entrant("unsynced"), Entrant("jetstream", stream_per_pair=True))
"""Faster configurations of JetStream. Their ratios are reported beside the targets, without a verdict."""

TARGETS = (
    Target("Pipelined, batched: rate / JetStream", "pipelined", "rate", _BATCHED, _SYNCED, "at least", 3),
    Target("Pipelined, batched: server CPU / JetStream", "pipelined", "server_us", _BATCHED, _SYNCED, "at most", 0.6),
    Target("Pipelined, batched: client CPU / nats-py", "pipelined", "clients_us", _BATCHED, _SYNCED, "at most", 1),
    Target(
        "Three servers, batched: rate / JetStream",
        "replicated",
        "rate",
        Entrant("batched", 3),
        Entrant("jetstream", 3),
        "at least",
        2,
    ),
    Target("Ten pairs, one by one: rate / JetStream", "pairs", "rate", _PLAIN, _SYNCED, "at least", 1.2),
    Target("Topic, batched: rate / JetStream", "topic", "rate", _BATCHED, _SYNCED, "at least", 1.5),
    Target(
        "Topic, batched: server CPU / mosquitto", "topic", "server_us", _BATCHED, Entrant("mosquitto"), "at most", 0.15
    ),
    Target("Stored backlog, batched: rate / JetStream", "drain", "rate", _BATCHED, _SYNCED, "at least", 0.6),
    Target("1,000 hosts: confirmation p50 / JetStream", "fleet-1000", "p50_ms", _BATCHED, _SYNCED, "at most", 4),
    Target("2,000 hosts: confirmation p99 / JetStream", "fleet-2000", "p99_ms", _BATCHED, _SYNCED, "at most", 8),
    Target("2,000 hosts: highest rate / JetStream", "fleet-capacity", "rate", _BATCHED, _SYNCED, "at least", 1),
    Target("1,000 hosts: memory per host / JetStream", "fleet-1000", "host_kib", _BATCHED, _SYNCED, "at most", 0.66),
    Target("10,000 hosts: longest pause in ms", "fleet-10000", "pause_ms", _BATCHED, None, "at most", 50),
    Target("Round trip: p50 / JetStream", "round-trip", "p50_ms", _PLAIN, _SYNCED, "at most", 1.6),
    Target("Live at 1,000/s: share delivered", "live-1000", "delivered", _PLAIN, None, "at least", 0.99),
    Target("Live at 5,000/s: share delivered", "live-5000", "delivered", _PLAIN, None, "at least", 0.99),
    Target("Live burst of 500: share delivered", "burst-500", "delivered", _PLAIN, None, "at least", 1),
    Target(
        "Round trip: p50 with 1,000 idle hosts / none",
        "idle-hosts",
        "p50_ms",
        Entrant("plain", idle_hosts=1_000),
        _PLAIN,
        "at most",
        1.1,
    ),
    Target("Lone message: CPU of 8 stations / 1", "stations", "server_us", Entrant("plain", 8), _PLAIN, "at most", 10),
)


def judge(cases: Json) -> list[Json]:
    """Return the verdict on each target of the cases that ran."""
    return [_judge(target, cases[target.case]["entrants"]) for target in TARGETS if target.case in cases]


def _judge(target: Target, entrants: Json) -> Json:
    """Compare the ratio of the medians with the bound. The spread is that of the ratios within each round."""
    figures = {
        label: entrant["figures"][target.figure]
        for label, entrant in entrants.items()
        if not any(entrant["faults"].values())
    }
    result = {"title": target.title, "sense": target.sense, "bound": target.bound}
    result["alternatives"] = _alternatives(target, figures)
    for entrant in filter(None, (target.subject, target.baseline)):
        if entrant.label not in figures:
            reason = "delivered wrongly" if entrant.label in entrants else "was not measured"
            return {**result, "verdict": NO_VERDICT, "reason": f"{entrant.label} {reason}"}
    rate = CASES[target.case].rate
    if rate and entrants[target.subject.label]["figures"]["offered"]["median"] < OFFERED_SHARE_MIN * rate:
        return {**result, "verdict": NO_VERDICT, "reason": f"{target.subject.label} sent fewer than {rate:,.0f}/s"}
    value, rounds = figures[target.subject.label]["median"], figures[target.subject.label]["rounds"]
    if target.baseline is not None:
        baseline = figures[target.baseline.label]
        if not all(baseline["rounds"]):
            return {
                **result,
                "verdict": NO_VERDICT,
                "reason": f"{target.baseline.label} had a round with a result of 0",
            }
        value /= baseline["median"]
        rounds = [ours / theirs for ours, theirs in zip(rounds, baseline["rounds"], strict=True)]
    is_met = value >= target.bound if target.sense == "at least" else value <= target.bound
    return {**result, "verdict": MET if is_met else MISSED, "value": value, "low": min(rounds), "high": max(rounds)}


def _alternatives(target: Target, figures: Json) -> dict[str, float]:
    if target.baseline != _SYNCED or target.subject.label not in figures:
        return {}
    ours = figures[target.subject.label]["median"]
    return {each.label: ours / figures[each.label]["median"] for each in ALTERNATIVES if each.label in figures}
