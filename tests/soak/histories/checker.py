"""Audit a seed's histories, and apply all rules to the results."""

from __future__ import annotations

import traceback
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from pathlib import Path

from roamcast.analytics.engines.interface import Engine
from roamcast.analytics.ingest import keys
from roamcast.analytics.ingest.folders import LogFolder
from roamcast.analytics.model.options import Sizes
from tests.soak.histories import deliveries, undecided, violations
from tests.soak.histories.audits import Audits
from tests.soak.histories.history import generate, with_fault
from tests.soak.histories.truth import Truth
from tests.soak.histories.uploads import upload
from tests.unit.analytics.auditing import source

COMPLETE, WITH_GAPS = "with complete logs", "with gaps"

RULES = (
    violations.wrong_verdicts,
    violations.false_alarms,
    violations.missed_fault,
    violations.differing_violations,
    undecided.undecided_findings,
    deliveries.differing_rows,
    deliveries.invented_rows,
    deliveries.lacking_rows,
)


@dataclass
class Outcome:
    """The result of checking one seed."""

    summaries: list[str] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)
    tally: Counter[str] = field(default_factory=Counter)
    """The numbers of faults, nights and deliveries, and of the exceptions, which count once per host and night."""
    failed: Truth | None = None
    """The first history that breaks a rule."""

    def judge(self, audits: Audits) -> Outcome:
        """Add the objections to the audits of one history."""
        self.summaries.append(audits.summary())
        witnesses = defaultdict(list)
        for each in (objection for rule in RULES for objection in rule(audits)):
            witnesses[each.kind, each.day, each.host, each.excuse].append(each.witness)
        for (kind, day, _, excuse), found in witnesses.items():
            if excuse:
                self.tally[f"excused: {kind}, {excuse}"] += 1
            else:
                fault = ", with the fault" if audits.truth.harm else ""
                self.failures.append(f"{kind} ({day}{fault}): {len(found)}, such as {found[0]}")
                self.failed = self.failed or audits.truth
        return self

    def count(self, audits: Audits) -> None:
        """Add the nights and the deliveries of one history. A delivery without a row counts as unchecked."""
        logs = WITH_GAPS if audits.truth.gaps else COMPLETE
        self.tally[f"deliveries {logs}"] += len({each.witness for each in deliveries.lacking_rows(audits)})
        for night in audits.nights:
            delivered = sum(not row.is_expired for row in night.rows)
            self.tally.update({f"nights {logs}: {night.verdict}": 1, f"deliveries {logs}": delivered})
            self.tally[f"deliveries {logs}: checked"] += delivered - night.unchecked
            self.tally.update({f"deliveries inferred: {reason}": count for reason, count in night.inferred.items()})


def check_locally(seed: int) -> Outcome:
    """Audit a seed's history without a fault and with one."""
    history = generate(seed)
    correct = Audits.of(history.truth)
    outcome = Outcome().judge(correct)
    outcome.count(correct)
    if faulty := with_fault(history, outcome.tally):
        outcome.judge(Audits.of(faulty, correct=correct))
    return outcome


def check_or_report(seed: int) -> Outcome:
    """Let the search go on after a seed in which a core or the audit has raised an error."""
    try:
        return check_locally(seed)
    except Exception:
        return Outcome([f"seed {seed}"], [traceback.format_exc(limit=-3)])


def check_on(engine: Engine, seed: int, logs: Path) -> Outcome:
    """Audit the signed files of a seed's history with a fault, and also compare the results with the local engine's."""
    outcome, history = Outcome(), generate(seed)
    truth = with_fault(history, outcome.tally) or history.truth
    upload(truth, logs)
    trusted, key_findings = keys.load(LogFolder(engine, str(logs)), None)
    audits = Audits.of(
        truth,
        lambda _, **more: source(logs, engine=engine, keys=trusted, key_findings=key_findings, sizes=Sizes(), **more),
    )
    pairs = zip(audits.results, Audits.of(truth).results, strict=True)
    outcome.failures += [f"the engines differ on {one.day}" for one, other in pairs if one.essence() != other.essence()]
    outcome.count(audits)
    return outcome.judge(audits)
