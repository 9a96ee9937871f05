"""Findings about the order in which hosts received their backlog.

The backlog has vector timestamps, which can only raise a suspicion (see overtaking.sql). The causal chains that decide
it are in settled segments, so a night with a suspect reads those again.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import closing
from datetime import UTC, datetime
from typing import Any

from roamcast.analytics.checks.report import Report
from roamcast.analytics.model.tables import UNDECIDED, VIOLATION

ORDER_KINDS = ("fifo_origin", "fifo_sender", "causal", "causal_stamp")


def backlog_order_findings(report: Report, check_from: Callable[[str], Report]) -> list[dict[str, Any]]:
    """Return the findings. `check_from` checks the same night again, with nothing settled from a given day on."""
    suspects = report.workspace.fetch("overtaken")
    if not suspects:
        return []
    first_day = datetime.fromtimestamp(suspects[0]["hlc"] // 1_000_000, UTC).date().isoformat()
    report.workspace.progress(f"reading the logs again from {first_day}, to check the order of a backlog")
    wider = check_from(first_day)
    with closing(wider.workspace):
        rows = wider.findings.to_pylist()

    names = report.roster.names
    clients = {(names[row["client"]], row["slot"], row["n"]): row["client"] for row in suspects}
    found = [
        row | {"client": clients[key]}
        for row in rows
        if row["kind"] in ORDER_KINDS and (key := (row["host"], row["slot"], row["n"])) in clients
    ]
    unverified = {row["host"] for row in rows if row["kind"] == "order_unverified"}
    is_incomplete = any(not gap.host and (gap.affects_day or gap.until >= suspects[0]["hlc"]) for gap in wider.doubts)
    undecided: dict[int, dict[str, Any]] = {}
    for row in suspects:
        name = names[row["client"]]
        if is_incomplete or name in unverified or row["n"] < wider.options.floor.get(row["slot"], 0):
            undecided.setdefault(row["client"], _undecided(row, name, first_day, report.options.since))
    return [*found, *undecided.values()]


def without_decided(findings: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the findings, except the doubts about a message of which a violation proves that a host got it late."""
    proved = (row for row in findings if row["kind"] in ORDER_KINDS and row["severity"] == VIOLATION and row["host"])
    late = {(row["host"], row["slot"], row["n"]) for row in proved}

    def is_decided(row: dict[str, Any]) -> bool:
        is_doubt = row["severity"] == UNDECIDED and row["kind"] in (*ORDER_KINDS, "below_window")
        return is_doubt and (row["host"], row["slot"], row["n"]) in late

    return [row for row in findings if not is_decided(row)]


def _undecided(suspect: dict[str, Any], name: str, first_day: str, wall: int) -> dict[str, Any]:
    return {
        "kind": "below_window",
        "severity": UNDECIDED,
        "host": name,
        "wall": wall,
        "witness": f"host {name} received messages that may follow {suspect['slot']}:{suspect['n']} before that one; "
        f"the logs from {first_day} on do not suffice to decide it",
        **{column: suspect[column] for column in ("client", "slot", "n")},
    }
