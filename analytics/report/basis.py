"""The evidence on which a verdict rests, and the faults that this evidence cannot show."""

from __future__ import annotations

from typing import Any

from roamcast.analytics.checks.report import Report
from roamcast.analytics.report.words import counted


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
    if report.workspace.any("changes"):
        text += " The retained messages that come with a subscription are in no log or journal."
    if unverified:
        text += (
            f" For {counted(unverified, 'session')} without a journal, a station before version 0.3.0 has not logged "
            "the host's resume token, so messages that it skipped at the start would count as delivered."
        )
    return {"hosts": hosts, "journals": journals, "sessions_unverified": unverified, "sentence": text}
