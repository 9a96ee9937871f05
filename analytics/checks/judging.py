"""One run of all checks: first of the evidence, then of the guarantees."""

from __future__ import annotations

import secrets
from collections.abc import Container, Iterable, Mapping, Sequence
from typing import Any

from roamcast.analytics.checks import completeness, live_order
from roamcast.analytics.checks.findings import FINGERPRINT, Finding, run_checks
from roamcast.analytics.checks.report import Report, sorted_findings
from roamcast.analytics.derived.counting import begin_counting
from roamcast.analytics.derived.phases import Evidence, Period
from roamcast.analytics.derived.roster import Roster, enlist
from roamcast.analytics.derived.vocabulary import CONSTANTS
from roamcast.analytics.engines.steps import all_steps
from roamcast.analytics.engines.workspace import Workspace
from roamcast.analytics.ingest.loading import Loaded
from roamcast.analytics.model import tables
from roamcast.analytics.model.evidence import FORGED
from roamcast.analytics.model.options import Options
from roamcast.analytics.model.tables import INFO, UNDECIDED, VIOLATION

EVIDENCE_FILE = "evidence"
"""The SQL file whose checks decide which logs are incomplete. They run before all others."""

RESTS_ON_ABSENCE = frozenset(
    {"missing", "base_unearned", "gap_unexplained", "causal", "claim_not_given", "invented", "not_subscribed"}
)
"""The findings that rest on an absence from a log. They are undecided for a host with incomplete evidence."""


def judge(workspace: Workspace, loaded: Loaded, options: Options, doubts: Sequence[Mapping[str, Any]] = ()) -> Report:
    """Run all checks on the loaded segments. `doubts` are the findings about the keys.

    Raises:
        EngineError: The engine failed.
    """
    workspace.group_tasks["live_inversions"] = (live_order.inversions, live_order.SCHEMA)
    workspace.enter(_period(workspace, options))
    begin_counting(workspace, options)
    roster = enlist(workspace, loaded, options)
    checks = [step for step in all_steps() if step.kind == "check"]

    gaps = _check_files(workspace, loaded, roster, options)
    gaps += run_checks(workspace, (step for step in checks if step.file == EVIDENCE_FILE), roster.names)
    incomplete = frozenset(finding["station"] for finding in gaps)
    workspace.enter(_evidence(loaded, roster, options, incomplete))

    guarantees = (step for step in checks if step.file != EVIDENCE_FILE)
    found = run_checks(workspace, guarantees, roster.names, options.since)
    found = list(_weighed(found, {row["client"] for row in workspace.fetch("unsure_hosts")}))
    journals = completeness.journals(loaded.table(), roster.broken_journals, roster.names)
    findings = tables.violations([*doubts, *loaded.findings, *gaps, *journals, *found])
    folded = [finding for finding in found if FINGERPRINT in finding]
    return Report(sorted_findings(findings), workspace, loaded, roster, options, incomplete, folded)


def _period(workspace: Workspace, options: Options) -> Period:
    return Period(
        sizes=options.sizes,
        bucket_count=(workspace.count("order_events") >> options.sizes.bucket_bits) + 2,
        hash_function=workspace.engine.hash_function,
        salt=secrets.randbits(62),
        since=options.since,
        until=options.until,
        edge=options.until - options.margin if options.until else CONSTANTS["NEVER"],
        margin=options.margin,
        grace=options.grace,
        floor=options.floor,
        has_subscriptions=options.has_subscriptions,
    )


def _check_files(workspace: Workspace, loaded: Loaded, roster: Roster, options: Options) -> list[Finding]:
    before = completeness.with_ends(options.before, roster.closures, options.since)
    mentioned = {row["slot"] for row in workspace.fetch("mentioned_stations")}
    mentioned |= {row[column] for row in roster.closures for column in ("slot", "heir")}
    files = loaded.table()
    gaps = completeness.segments(files, before, options.until)
    return gaps + completeness.stations(files, mentioned, before, loaded.first_later_day)


def _evidence(loaded: Loaded, roster: Roster, options: Options, incomplete: frozenset[int]) -> Evidence:
    reach: dict[int, int] = {}
    for file in loaded.segments:
        if file.station and file.status != FORGED:
            end = max(file.closed, file.wall_last)
            reach[file.station] = max(reach.get(file.station, 0), min(end, options.until or end))
    # A lost station takes its last entries with it.
    lost_send_severity = UNDECIDED if incomplete else INFO if roster.lost else VIOLATION
    return Evidence(
        incomplete=incomplete,
        lost_send_severity=f"'{lost_send_severity}'",
        mail_unsure=incomplete | options.mail_unsure,
        ended=options.before.ended | set(roster.cuts),
        reach=reach,
    )


def _weighed(findings: Sequence[Finding], unsure: Container[int]) -> Iterable[Finding]:
    for finding in findings:
        is_uncertain = finding["kind"] in RESTS_ON_ABSENCE and finding.get("client") in unsure
        yield finding | {"severity": UNDECIDED} if is_uncertain else finding
