"""Run the cases. All entrants of a case stay up while their rounds take turns."""

from __future__ import annotations

import time
from collections.abc import Sequence
from contextlib import ExitStack
from importlib.metadata import version
from pathlib import Path
from statistics import median

from benchmarks import mosquitto, nats_server
from benchmarks.child import Json
from benchmarks.debian_packages import nats_can_sync
from benchmarks.peers import rounds, targets
from benchmarks.peers.bodies import total
from benchmarks.peers.cases import NATS, ROAMCAST, Case, Entrant
from benchmarks.peers.options import Options
from benchmarks.peers.servers import Deployment, deploy
from benchmarks.plan import Plan

WARM_UP_SHARE = 10
"""The warm-up sends this fraction of a round's messages."""
IDLE_S = 5.0
"""The time over which idle servers are measured: one heartbeat interval of the stations."""


def measure(workdir: Path, plan: Plan, options: Options) -> Json:
    """Run the selected cases with the systems that are available."""
    versions, missing = find_peers(options)
    for reason in dict.fromkeys(missing.values()):
        plan.progress(reason)
    cases = {}
    for name, case in options.cases.items():
        entrants = [each for each in case.entrants if each.system in options.systems and each.system not in missing]
        if entrants:
            plan.progress(case.title)
            (workdir / name).mkdir()
            measured = _measure_case(workdir / name, case, entrants, options.nats_program)
            cases[name] = {"title": case.title, "messages": case.messages, "entrants": measured}
    verdicts = targets.judge(cases)
    if options.plot:
        from benchmarks.peers import plot  # importing matplotlib takes a second

        plot.write(verdicts, options.plot)
    return {"versions": versions, "missing": missing, "cases": cases, "targets": verdicts}


def find_peers(options: Options) -> tuple[list[str], dict[str, str]]:
    """Return the versions of the peers, and the reason for each selected system that cannot run."""
    versions = []
    missing: dict[str, str] = {}
    if options.nats_program is None:
        missing |= dict.fromkeys(NATS, nats_server.MISSING)
    else:
        server = nats_server.version(options.nats_program)
        versions.append(f"{server} with nats-py {version('nats-py')}")
        if not nats_can_sync(options.nats_program):
            missing["jetstream"] = (
                f"{server} cannot sync each write, so only unsynced JetStream was measured. "
                "Name version 2.10 or newer with --nats-server."
            )
    if mosquitto.find() is None:
        missing["mosquitto"] = mosquitto.MISSING
    else:
        versions.append(f"{mosquitto.version()} with paho-mqtt {version('paho-mqtt')}")
    return versions, {system: reason for system, reason in missing.items() if system in options.systems}


def _measure_case(workdir: Path, case: Case, entrants: Sequence[Entrant], nats_program: str | None) -> Json:
    """Run a warm-up, the timed rounds, and one more message, which reveals a late duplicate of the last round."""
    with ExitStack() as stack:
        deployments = {
            entrant: deploy(stack, workdir / f"{index}-{entrant.system}", case, entrant, nats_program)
            for index, entrant in enumerate(entrants)
        }
        idle = _idle_ms_per_s(deployments) if case.kind == "paced" else {}
        done: dict[Entrant, list[Json]] = {entrant: [] for entrant in entrants}
        first = 0
        for turn, count in enumerate([max(1, case.messages // WARM_UP_SHARE), *[case.messages] * case.rounds, 1]):
            for entrant in entrants[:: -1 if turn % 2 else 1]:
                if not any(each["faults"]["lost"] for each in done[entrant]):  # each loss costs a long wait
                    done[entrant].append(rounds.run(deployments[entrant], case, first, count))
            first += count
    return {
        entrant.label: {
            "system": entrant.system,
            "faults": total([each["faults"] for each in done[entrant]]),
            "figures": summarise(
                [each["figures"] | idle.get(entrant, {}) for each in done[entrant][1 : case.rounds + 1]]
            ),
        }
        for entrant in entrants
    }


def _idle_ms_per_s(deployments: dict[Entrant, Deployment]) -> dict[Entrant, Json]:
    before = {entrant: deployment.server_cpu_s() for entrant, deployment in deployments.items()}
    time.sleep(IDLE_S)
    return {
        entrant: {"idle_ms_per_s": 1_000 * (deployment.server_cpu_s() - before[entrant]) / IDLE_S}
        for entrant, deployment in deployments.items()
    }


def summarise(measured: Sequence[Json]) -> Json:
    """Return each figure's median, and its values in the order of the rounds."""
    values = {name: [each[name] for each in measured] for name in (measured[0] if measured else ())}
    return {name: {"median": median(each), "rounds": each} for name, each in values.items()}


def passed(results: Json) -> bool:
    """Return whether Roamcast delivered correctly. Missed targets and the peers' faults do not count."""
    entrants = [entrant for case in results["cases"].values() for entrant in case["entrants"].values()]
    return not any(any(entrant["faults"].values()) for entrant in entrants if entrant["system"] in ROAMCAST)
