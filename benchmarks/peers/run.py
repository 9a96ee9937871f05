"""Run the cases. All entrants of a case stay up while their rounds take turns."""

from __future__ import annotations

import time
from collections.abc import Sequence
from contextlib import ExitStack
from importlib.metadata import version
from pathlib import Path

from benchmarks.peers import targets
from benchmarks.peers.bodies import total
from benchmarks.peers.cases import NATS, ROAMCAST, Case, Entrant
from benchmarks.peers.options import Options
from benchmarks.peers.series import CapacitySeries, Series
from benchmarks.peers.servers import deploy
from benchmarks.rig.child import Json
from benchmarks.rig.plan import Plan
from benchmarks.rig.verdict import Verdict
from benchmarks.servers import mosquitto, nats_server
from examples.support.debian_packages import nats_can_sync

IDLE_S = 5.0
"""The time over which idle servers are measured, which covers several heartbeats of the stations."""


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
            cases[name] = {"title": case.title, "entrants": measured}
    verdicts = targets.judge(cases)
    if options.plot:
        from benchmarks.peers import plot  # importing matplotlib takes a second

        plot.write(verdicts, options.plot)
    return {"versions": versions, "missing": missing, "cases": cases, "targets": verdicts}


def find_peers(options: Options) -> tuple[list[str], dict[str, str]]:
    """Return notes on the peers' versions, and the reason for each selected system that cannot run."""
    versions = []
    missing: dict[str, str] = {}
    if options.nats_program is None:
        missing |= dict.fromkeys(NATS, nats_server.MISSING)
    else:
        server = nats_server.version(options.nats_program)
        versions.append(f"{server} with nats-py {version('nats-py')}")
        versions += nats_server.caveats(options.nats_program)
        if not nats_can_sync(options.nats_program):
            missing["jetstream"] = (
                f"{server} cannot sync each write, so synced JetStream was not measured. "
                "Name version 2.10 or newer with --nats-server."
            )
    if mosquitto.find() is None:
        missing["mosquitto"] = mosquitto.MISSING
    else:
        versions.append(f"{mosquitto.version()} with paho-mqtt {version('paho-mqtt')}")
    return versions, {system: reason for system, reason in missing.items() if system in options.systems}


def _measure_case(workdir: Path, case: Case, entrants: Sequence[Entrant], nats_program: str | None) -> Json:
    series_class = CapacitySeries if case.rate_steps else Series
    with ExitStack() as stack:
        all_series = [
            series_class(case, deploy(stack, workdir / f"{index}-{entrant.system}", case, entrant, nats_program))
            for index, entrant in enumerate(entrants)
        ]
        if case.kind == "paced":
            _measure_idle(all_series)
        for series in all_series:
            series.warm_up()
        for turn in range(case.rounds):
            for series in all_series:
                series.prepare()
            time.sleep(case.away_s)
            for series in all_series[:: -1 if turn % 2 else 1]:
                series.measure()
        return {
            entrant.label: {"system": entrant.system, **series.finish()}
            for entrant, series in zip(entrants, all_series, strict=True)
        }


def _measure_idle(all_series: Sequence[Series]) -> None:
    before = [series.deployment.cpu_s()["server"] for series in all_series]
    time.sleep(IDLE_S)
    for series, cpu_s in zip(all_series, before, strict=True):
        series.record({"idle_ms_per_s": 1_000 * (series.deployment.cpu_s()["server"] - cpu_s) / IDLE_S})


def judge(results: Json) -> Verdict:
    """Check that Roamcast delivered correctly, and name the missed targets. The peers' faults do not count."""
    entrants = [entrant for case in results["cases"].values() for entrant in case["entrants"].values()]
    faults = total([entrant["faults"] for entrant in entrants if entrant["system"] in ROAMCAST])
    missed = [target["title"] for target in results["targets"] if target["verdict"] == targets.MISSED]
    return Verdict(faults, targets=missed)
