"""The evidence on which a verdict rests, and the faults that this evidence cannot show."""

from __future__ import annotations

from typing import Any

from roamcast.analytics.checks.report import Report
from roamcast.analytics.report.words import NAME_MAX, counted, listed, shown

NAMES_MAX = 100


def basis(report: Report) -> dict[str, Any]:
    """Return the entry `evidence` of report.json."""
    hosts = report.hosts.num_rows
    journals = len({report.roster.names[row["client"]] for row in report.workspace.fetch("journaled_clients")})
    unverified = sum(row["count"] for row in report.workspace.fetch("unlogged_tokens"))
    text = (
        f"The stations' logs; {journals:,} of {counted(hosts, 'host')} {'has' if journals == 1 else 'have'} a journal."
    )
    if journals < hosts:
        text += " Only a journal shows a message that is lost, doubled or swapped between a station and an application."
        if report.workspace.any("deadlines"):
            text += " Without one, a message counts as expired if it was acknowledged after its lifetime."
    text += " No log shows whether a station took a sender's ttl correctly."
    if report.workspace.any("changes"):
        text += " The retained messages that come with a subscription are in no log or journal."
    if unverified:
        text += (
            f" For {counted(unverified, 'session')} without a journal, a station before version 0.3.0 has not logged "
            "the host's resume token, so messages that it skipped at the start would count as delivered."
        )
    restarted = sorted({report.roster.names[row["client"]] for row in report.workspace.fetch("restarted_clients")})
    if restarted:
        who = listed([shown(name, NAME_MAX) for name in restarted]) if len(restarted) <= 3 else "see report.json"
        text += (
            f" {counted(len(restarted), 'host')} began anew with StateLost ({who}); no log shows whether the device "
            "had lost its state or a station reset it wrongly."
        )
    since = report.options.since
    lost = {row["slot"] for row in report.roster.closures if not row["heir"] and row["wall"] >= since}
    gaps = sum(row["count"] for row in report.workspace.fetch("gaps_after_loss"))
    if lost:
        text += (
            f" {counted(len(lost), 'station')} {'was' if len(lost) == 1 else 'were'} lost; no log shows whether "
            "messages that were lost too had been acknowledged with two copies in force."
        )
    if gaps:
        text += f" The loss of a station is taken as the cause of {counted(gaps, 'gap')}, which no log confirms."
    return {
        "hosts": hosts,
        "journals": journals,
        "sessions_unverified": unverified,
        "state_lost": [shown(name) for name in restarted[:NAMES_MAX]],
        "stations_lost": sorted(lost),
        "gaps_after_loss": gaps,
        "sentence": text,
    }
