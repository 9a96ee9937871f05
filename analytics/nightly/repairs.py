"""Findings about what the previous night's state lacked (`missing_from_state` in derived/restatements.sql)."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

from roamcast.analytics.checks.report import Report
from roamcast.analytics.engines.workspace import ref
from roamcast.analytics.model.days import day_of
from roamcast.analytics.model.ids import topic_text
from roamcast.analytics.model.tables import UNDECIDED
from roamcast.analytics.nightly.carried import Carried


def repaired(report: Report, state_before: Callable[[str], Carried]) -> Iterator[dict[str, Any]]:
    """Yield a finding for each host and subscription that the night has recovered, with the days to audit again."""
    if not report.workspace.any("missing_from_state"):
        return
    rows = report.workspace.rows(f"SELECT host, topic, slot, n FROM {ref('missing_from_state')}", "query repairs")
    day = day_of(report.options.since)
    floors = list(_earlier_floors(day, state_before))
    clients = {host: client for client, (host, _) in enumerate(report.roster.clients)}
    for row in (row for row in rows if row["host"] in clients):
        client = clients[row["host"]]
        name = report.roster.names[client]
        first = min((earlier for earlier, floor in floors if floor.get(row["slot"], 1) > row["n"]), default=day)
        what = f"the subscription of host {name} to {topic_text(row['topic'])}" if row["topic"] else f"host {name}"
        yield {
            "kind": "state_repaired",
            "severity": UNDECIDED,
            "client": client,
            "host": name,
            "slot": row["slot"],
            "n": row["n"],
            "wall": report.options.since,
            "witness": f"earlier nights have not checked {what}, which the stations restate; "
            f"audit these days again with --date {first}..{day}",
        }


def _earlier_floors(day: str, state_before: Callable[[str], Carried]) -> Iterator[tuple[str, dict[int, int]]]:
    """Yield each earlier day with its first unsettled entries, as far back as the states can be read."""
    with suppress(ValueError):
        while (state := state_before(day)).day:
            day = state.day
            yield day, state.floor
