"""The benchmark `--failover`: outages beside JetStream, and the cost of a backlog. Includes its tables and checks."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import median

from benchmarks.failover import backlog, outage_jetstream, outage_load, outage_roamcast
from benchmarks.rig.child import Json
from benchmarks.rig.plan import Plan
from benchmarks.rig.tables import table
from benchmarks.rig.verdict import Verdict
from benchmarks.servers import nats_server

ROAMCAST, JETSTREAM = "Roamcast", "JetStream"
WRONG = ("lost", "doubled", "disordered")


def measure(workdir: Path, plan: Plan, program: str | None) -> Json:
    """Run all measurements. `program` is the path of nats-server; without one, JetStream is left out."""
    baseline = nats_server.version(program) if program else None
    if baseline is None:
        plan.progress(nats_server.MISSING)
    outages = []
    for fault in outage_roamcast.FAULTS:
        systems: dict[str, Callable[[Path, str], Json]] = {ROAMCAST: outage_roamcast.measure}
        if program and fault in outage_jetstream.FAULTS:
            systems[JETSTREAM] = partial(outage_jetstream.measure, program=program)
        rounds: dict[str, list[Json]] = {system: [] for system in systems}
        for i in range(plan.repeats):
            for system, run in systems.items():
                plan.progress(f"outage: {fault}, {system}, round {i + 1} of {plan.repeats}")
                rounds[system].append(run(workdir / f"{system}-{fault.split()[0]}-{i}", fault))
        outages += [{"fault": fault, "system": system, "rounds": results} for system, results in rounds.items()]
    return {
        "baseline": baseline,
        "outages": outages,
        "absent": backlog.absent_fleet(workdir, plan),
        "first_message": [backlog.first_message(workdir, plan, count) for count in plan.backlogs],
    }


def judge(results: Json) -> Verdict:
    """Check that Roamcast delivered every message exactly once and in its sender's order."""
    ours = [result for outage in results["outages"] if outage["system"] == ROAMCAST for result in outage["rounds"]]
    return Verdict({kind: sum(result[kind] for result in ours) for kind in WRONG})


def report(results: Json) -> str:
    """Format the results."""
    return "\n".join([_outages(results), _backlog(results["absent"], results["first_message"])])


def _outages(results: Json) -> str:
    rows = []
    for outage in results["outages"]:
        rounds = outage["rounds"]
        pauses = [[result[key] for result in rounds] for key in ("send_s", "receive_s")]
        rows.append(
            [
                f"{outage['fault']}, {outage['system']}",
                *(f"{median(seconds):.2f} / {max(seconds):.2f}" for seconds in pauses),
                *(f"{sum(result[key] for result in rounds):,}" for key in ("messages", *WRONG)),
            ]
        )
    notes = [
        f"Three servers, each with one client that broadcasts up to {outage_load.RATE} messages per second. The pauses "
        "are the longest at any client, from the fault until after the repair: median / maximum of the rounds.",
        "sending: from handing over a message to its confirmation. receiving: between two deliveries.",
        "cut-off: the station's links to its peers carry nothing, while its host still reaches it.",
        f"JetStream: {results['baseline']}; the fault hits the stream's leader. Its consumers deliver at least once."
        if results["baseline"]
        else nats_server.MISSING,
        "Roamcast delivered every message once and in order."
        if judge(results).passed
        else "FAILED: Roamcast lost, duplicated or reordered a message.",
    ]
    head = ["", "sending, s", "receiving, s", "messages", "lost", "duplicated", "reordered"]
    return table("Longest pause during an outage", head, rows, notes)


def _backlog(absent: Json, first: list[Json]) -> str:
    rows = [
        ["peak memory, MiB", f"{absent['peak_mib']}"],
        ["longest tick, CPU ms", f"{absent['longest_tick_ms']:.1f}"],
        ["restart without backlog, s", f"{absent['restart_empty_s']:.2f}"],
        ["restart with backlog, s", f"{absent['restart_full_s']:.2f}"],
        *([f"first of {entry['messages']:,} messages, ms", f"{entry['first_ms']:.1f}"] for entry in first),
    ]
    notes = [
        f"Memory, ticks and restarts: {absent['broadcasts']:,} broadcasts of {backlog.BODY_BYTES} bytes for "
        f"{absent['hosts']:,} absent hosts. Memory and ticks are the maximum of three stations; "
        f"{absent['ticks']:,} ticks were timed, from the first broadcast until all were on disk.",
        "restart: from starting the process to the end of its first tick. first: from Agent.resume to the first "
        "message, with the backlog on disk. Medians of the rounds.",
    ]
    return table("Cost of a backlog", ["", ROAMCAST], rows, notes)
