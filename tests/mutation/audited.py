"""The audit as a judge of the station's mutants: ``python -m tests.mutation.audited [NAME...]``.

For each mutant, this searches for a simulator run in which an application receives something
wrong. The audit of that run must find a violation, or its verdict must state the evidence that it lacked.
"""

from __future__ import annotations

import argparse
import itertools
import re
import sys
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import pytest

from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.model.verdict import VIOLATED
from roamcast.analytics.report.summary import describe_evidence
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.engine.world import Event
from roamcast.middleware.simulator.scenarios.stations.options import SCENARIOS, Options, draw
from roamcast.middleware.simulator.scenarios.stations.run import Simulation
from tests.mutation.patches import MUTANTS
from tests.mutation.seeds import KILLS
from tests.unit.analytics import simulated
from tests.unit.analytics.auditing import audit
from tests.unit.analytics.simulated_journals import journaled, names

NOT_IN_A_STATION = ("mobile_host", "simulator")
WITHOUT_HOSTS = ("lan_update", "causal_unicast")
"""The packages whose mutants cannot change what a host receives."""
SEARCHED = ("topics", "failover", "group", "upgrade", "mixed-live", "mixed", "composite")

NEEDS: tuple[tuple[str, Callable[[Options], object]], ...] = (
    (r"\blive\b|delta_causal", lambda options: options.live),
    (r"presence|offline|online", lambda options: options.presence),
    (r"wildcard", lambda options: options.family),
    (r"retained", lambda options: options.topics and options.retain),
    (r"revo[kc]|permission", lambda options: options.rights_count),
    (r"subscri|topic|\bSUB\b", lambda options: options.topics),
    (r"expir", lambda options: options.expiry),
    (r"gateway|cluster", lambda options: options.clusters),
    (r"drain|successor", lambda options: options.retired_count),
    (r"lost station|lost with", lambda options: options.lost_count),
    (r"membership", lambda options: options.added_count),
    (r"\bbod(y|ies)\b", lambda options: options.header_bytes),
    (r"incarnation|join", lambda options: options.wipes_count),
    (r"", lambda options: options.hosts > 2 and options.stations > 1 and not options.clusters),
)
"""The options that a run needs to reach a mutant, by the first pattern that its path or description matches."""

EVENTS_MAX = 40_000
"""The length of a run that is cut off. Most mutants that reach it keep the stations busy forever."""

AFTERMATH = 3 * SECOND
"""The time for which a run continues after the faults, so that the hosts acknowledge what they have received."""

OF_DELIVERIES = ("order", "twice", "lost", "never sent", "wrong recipient", "not subscribed", "refused and delivered")
OF_LIVE_MESSAGES = ("live order", "live twice", "live late", "live wrong recipient")
OF_RETAINED_MESSAGES = ("retained twice", "not retained", "stale retained message")
OF_GAPS = ("gap without cause", "loss not reported", "state lost", "acknowledged and lost")
OF_NOTICES = ("refused wrongly", "refused twice", "refused to another", "false loss report", "ended without cause")
RULES = (*OF_DELIVERIES, *OF_LIVE_MESSAGES, *OF_RETAINED_MESSAGES, *OF_GAPS, *OF_NOTICES)
"""The simulator's rules about what an application receives."""

Run = tuple[str, int, Mapping[str, Any]]
"""(scenario, seed, options)"""


@dataclass(frozen=True)
class Harm:
    """A run in which an application has received something wrong, and its evidence."""

    rule: str
    witness: str
    is_retained: bool
    """Whether the witness names a message that its host received as a retained one."""
    logs: list[Segment]
    journals: list[Segment]


@dataclass(frozen=True)
class Judgement:
    """The audit's answer to a `Harm`."""

    outcome: str
    kinds: Sequence[str] = ()
    """The kinds of the violations."""


BY_LOGS, BY_JOURNALS, MISSED = "found in the logs", "found with journals", "MISSED"
STATED = "outside the evidence, as the verdict states"


def station_mutants() -> list[str]:
    """Return the mutants of the code with which a station serves hosts."""
    others = (*NOT_IN_A_STATION, *WITHOUT_HOSTS)
    return [name for name, each in MUTANTS.items() if all(e.path.split("/")[1] not in others for e in each.edits)]


def runs(mutant: str, count: int) -> Iterator[Run]:
    """Yield the mutant's pinned runs, and then `count` others with the same options that have what it `NEEDS`."""
    kills = [kill for kill in KILLS if kill.fault == mutant and kill.scenario in SCENARIOS]
    yield from ((k.scenario, k.seed, k.options) for k in kills)
    scenarios = itertools.cycle([kill.scenario for kill in kills] or SEARCHED)
    subject = f"{MUTANTS[mutant].edits[0].path} {MUTANTS[mutant].description}"
    suits = next(suits for pattern, suits in NEEDS if re.search(pattern, subject))
    others = ((next(scenarios), seed, kills[0].options if kills else {}) for seed in range(1, 1_000))
    yield from itertools.islice((run for run in others if suits(options := draw(*run)) and _is_small(options)), count)


def _is_small(options: Options) -> bool:
    return options.stations <= (5 if options.clusters else 3) and options.heartbeat >= 250 * MS


def harm(mutant: str, run: Run) -> Harm | None:
    """Play a run with a journal at every host. Return None unless it breaks one of the `RULES`."""
    scenario, seed, options = run
    broken: list[Violation] = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Simulation, "EVENTS_MAX", EVENTS_MAX)
        patch.setattr(Simulation, "run", _continuing(Simulation.run, broken))
        simulation, folders, _ = journaled(scenario, seed, patch, frozenset({mutant}), **options)
    if not broken or broken[0].rule not in RULES:
        return None
    logs = simulated.logs(simulation, first=names(simulation))
    rule, witness = broken[0].rule, "; ".join(broken[0].witness)
    retained = (f"{event[2]} received {event[3]} " for event in simulation.trace.events if event[1] == "value")
    is_retained = rule in OF_RETAINED_MESSAGES or any(text in witness for text in retained)
    return Harm(rule, witness, is_retained, logs, folders.segments())


def _continuing(run: Any, broken: list[Violation]) -> Any:
    """Return a `Simulation.run` that notes the applications' first violation in `broken`, and ends a while later."""

    def continuing(simulation: Simulation) -> None:
        check = simulation.trace.listener

        def end() -> None:
            raise broken[0]

        def listen(event: Event) -> None:
            try:
                if not broken:
                    check(event)
            except Violation as violation:
                broken.append(violation)
                simulation.world.after(simulation.options.duration + AFTERMATH, end)

        simulation.trace.listener = listen
        try:
            run(simulation)
        except Violation as violation:
            broken.append(violation)
            raise

    return continuing


def judge(found: Harm) -> Judgement:
    """Audit the stations' logs, and then also the journals."""
    for outcome, segments in ((BY_LOGS, found.logs), (BY_JOURNALS, found.logs + found.journals)):
        report = audit(segments)
        if report.verdict == VIOLATED:
            rows = report.findings.to_pylist()
            return Judgement(outcome, sorted({row["kind"] for row in rows if row["severity"] == "violation"}))
        if outcome == BY_LOGS and "Only a journal shows" not in describe_evidence(report)["sentence"]:
            break
    return Judgement(STATED if _is_stated(found, describe_evidence(report)) else MISSED, [report.verdict])


def _is_stated(found: Harm, evidence: Mapping[str, Any]) -> bool:
    """Return whether the verdict names the very kind of event that has harmed the application as not judged."""
    if found.rule == "state lost":
        return found.witness.split()[0] in evidence["state_lost"]
    if found.rule == "acknowledged and lost":
        return bool(evidence["stations_lost"])
    return found.is_retained and "retained messages" in evidence["sentence"]


def main(argv: Sequence[str]) -> int:
    """Judge the mutants. Return 1 if the audit has missed one, and 0 otherwise."""
    parser = argparse.ArgumentParser(prog="python -m tests.mutation.audited", description="Audit mutants' logs.")
    parser.add_argument("mutants", metavar="NAME", nargs="*", help="default: all mutants of the station")
    parser.add_argument("--count", type=int, default=16, help="seeds to try per mutant (default: 16)")
    arguments = parser.parse_args(argv)
    if unknown := sorted(set(arguments.mutants) - MUTANTS.keys()):
        parser.error(f"no such mutant in tests/mutation/patches: {', '.join(unknown)}")
    totals: Counter[str] = Counter()
    for mutant in arguments.mutants or station_mutants():
        for run in runs(mutant, arguments.count):
            if found := harm(mutant, run):
                judgement = judge(found)
                totals[judgement.outcome] += 1
                print(f"{mutant}: {run[0]} {run[1]} breaks {found.rule!r}; {judgement.outcome}", *judgement.kinds)
                print(f"  {found.witness}\n" * (judgement.outcome == MISSED), end="", flush=True)
                break
        else:
            totals["without harm to an application"] += 1
    print(", ".join(f"{count} {outcome}" for outcome, count in sorted(totals.items())))
    return int(MISSED in totals)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
