"""One run of all checks: first of the evidence, then of the guarantees."""

from __future__ import annotations

import secrets
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from roamcast.analytics.checks import completeness, live_order
from roamcast.analytics.checks.findings import FINGERPRINT, Finding, run_checks
from roamcast.analytics.checks.log_gaps import find_gaps, with_extents
from roamcast.analytics.checks.report import Report, sorted_findings
from roamcast.analytics.checks.unchecked import downgraded, unchecked_hosts, with_host_doubts
from roamcast.analytics.derived.counting import begin_counting
from roamcast.analytics.derived.phases import Evidence, Period
from roamcast.analytics.derived.restatements import Restatements, adopt
from roamcast.analytics.derived.roster import Roster, build_roster, recall_forgotten
from roamcast.analytics.engines.steps import all_steps
from roamcast.analytics.engines.workspace import Workspace
from roamcast.analytics.ingest.loading import LoadedFiles
from roamcast.analytics.model import tables
from roamcast.analytics.model.doubts import EARLIER, LOG_LOST, Doubt
from roamcast.analytics.model.evidence import FORGED
from roamcast.analytics.model.ids import NEVER
from roamcast.analytics.model.options import Options

EVIDENCE_FILE = "evidence"
"""The SQL file whose checks decide which logs are incomplete. They run before all others."""


def run_all_checks(
    workspace: Workspace, loaded: LoadedFiles, options: Options, key_findings: Sequence[Mapping[str, Any]] = ()
) -> Report:
    """Run all checks on the loaded segments. `key_findings` are the findings about the keys.

    Raises:
        EngineError: The engine failed.
    """
    workspace.group_tasks["live_inversions"] = (live_order.inversions, live_order.SCHEMA)
    workspace.enter(_period(workspace, options))
    begin_counting(workspace, options)
    roster = _repaired(workspace, loaded, build_roster(workspace, loaded, options), options)
    recall_forgotten(workspace, roster, options)
    checks = [step for step in all_steps() if step.kind == "check"]

    about_logs, gaps = _check_logs(workspace, loaded, roster, options)
    doubts, of_hosts = with_host_doubts(
        workspace, _within_verdict(gaps, about_logs, options), loaded.segments, roster, options
    )

    guarantees = (step for step in checks if step.file != EVIDENCE_FILE)
    found = run_checks(workspace, guarantees, roster.names, options.since)
    found = [*downgraded(workspace, found, of_hosts, options), *unchecked_hosts(of_hosts, roster)]
    journals = completeness.journals(loaded.table(), roster.broken_journals, roster.names)
    findings = tables.findings([*key_findings, *loaded.findings, *about_logs, *journals, *found])
    folded = [finding for finding in found if FINGERPRINT in finding]
    return Report(sorted_findings(findings), workspace, loaded, roster, options, doubts, folded)


def _period(workspace: Workspace, options: Options) -> Period:
    return Period(
        sizes=options.sizes,
        bucket_count=(workspace.count("order_events") >> options.sizes.bucket_bits) + 2,
        hash_function=workspace.engine.hash_function,
        salt=secrets.randbits(62),
        since=options.since,
        unaudited_from=options.unaudited_from,
        settled_until=options.settled_until,
        until=options.until,
        margin_start=options.until - options.margin if options.until else NEVER,
        margin=options.margin,
        grace=options.grace,
        floor=options.floor,
        has_subscriptions=options.has_subscriptions,
        ignored_later_subs=options.ignored_later_subs,
    )


def _repaired(workspace: Workspace, loaded: LoadedFiles, roster: Roster, options: Options) -> Roster:
    """Adopt from the restatements what the logs or the carried state lack, and return the new roster."""
    before = completeness.with_ends(options.before, roster, options.since)
    gaps = find_gaps(completeness.segments(loaded.table(), before, options.until), loaded, roster, options)
    repairs = gaps.repairs
    workspace.enter(Restatements(roster.restatements, repairs))
    if workspace.any("missing_from_state") and not repairs:
        of_day = (each for each in reversed(roster.restatements) if each.wall >= options.since)
        repairs = list({each.station: each for each in of_day}.values())
    if not repairs:
        return roster
    unrepaired = [gap for gap in gaps.rows if not (gap.is_final and gap.restated_at and gap in options.doubts)]
    intact = {each.station for each in roster.restatements} - {gap.station for gap in unrepaired}
    if any(gap.is_final for gap in unrepaired):  # the sessions of that time are no longer known
        intact = set()
    adopt(workspace, Restatements(roster.restatements, repairs, intact, repairs_only_state=not gaps.repairs))
    return build_roster(workspace, loaded, options, repairs)


def _check_logs(
    workspace: Workspace, loaded: LoadedFiles, roster: Roster, options: Options
) -> tuple[list[Finding], list[Doubt]]:
    """Return the day's findings about the stations' logs and all their gaps, and enter the phase `Evidence`."""
    about_files = _check_files(workspace, loaded, roster, options)
    gaps = find_gaps(about_files, loaded, roster, options)
    workspace.enter(evidence := _evidence(loaded, roster, options, gaps.rows))

    checks = (step for step in all_steps() if step.kind == "check" and step.file == EVIDENCE_FILE)
    found = [row for row in run_checks(workspace, checks, roster.names) if row["severity"] != EARLIER]
    consequences = [row for row in found if row["station"] in evidence.gaps_of_day]
    if causes := [row for row in found if row["station"] not in evidence.gaps_of_day]:
        gaps = find_gaps(about_files + causes, loaded, roster, options)
    rows = with_extents(workspace, gaps.rows, options)
    workspace.enter(_evidence(loaded, roster, options, rows))
    return gaps.findings + consequences, rows


def _check_files(workspace: Workspace, loaded: LoadedFiles, roster: Roster, options: Options) -> list[Finding]:
    before = completeness.with_ends(options.before, roster, options.since)
    mentioned = {row["slot"] for row in workspace.fetch("mentioned_stations")}
    mentioned |= {row[column] for row in roster.station_ends for column in ("slot", "heir")}
    files = loaded.table()
    gaps = completeness.segments(files, before, options.until)
    return gaps + completeness.stations(files, mentioned, before, loaded.first_later_day)


def _within_verdict(doubts: list[Doubt], about_logs: Sequence[Finding], options: Options) -> list[Doubt]:
    """Return the gaps as the report lists them.

    In a run over all logs, the checks take the end of a lost station's log for an earlier gap, so that it excuses
    nothing later. Such a run has no earlier days, so that gap and its hosts still belong to the verdict.
    """
    lost = {row["station"] for row in about_logs if row["kind"] == LOG_LOST and not options.until}
    return [
        replace(each, affects_day=True) if each.cause == LOG_LOST and each.station in lost else each for each in doubts
    ]


def _reach(loaded: LoadedFiles, options: Options) -> dict[int, int]:
    reach: dict[int, int] = {}
    for file in loaded.segments:
        if file.station and file.status != FORGED:
            end = max(file.closed, file.wall_last)
            reach[file.station] = max(reach.get(file.station, 0), min(end, options.until or end))
    return reach


def _evidence(loaded: LoadedFiles, roster: Roster, options: Options, gaps: Sequence[Doubt]) -> Evidence:
    gaps = sorted(gaps, key=lambda gap: gap.until)
    of_day = {gap.station: NEVER for gap in gaps if gap.affects_day}
    ended = (gap for gap in gaps if gap.until <= options.since or (gap.cause == LOG_LOST and not options.until))
    return Evidence(
        gaps_of_day=set(of_day),
        gap_ends={gap.station: gap.until + options.margin for gap in ended} | of_day,
        last_unknown={gap.station: gap.last_unknown for gap in gaps if gap.last_unknown},
        ended=options.before.ended | set(roster.cuts),
        retired=roster.retired,
        reach=_reach(loaded, options),
    )
