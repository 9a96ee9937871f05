"""Findings about what the previous night's state lacked (`missing_from_state` in derived/restatements.sql)."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

from roamcast.analytics.checks.report import Report
from roamcast.analytics.engines.interface import Row
from roamcast.analytics.engines.workspace import ref
from roamcast.analytics.model.days import day_of
from roamcast.analytics.model.ids import topic_text
from roamcast.analytics.model.tables import UNDECIDED
from roamcast.analytics.nightly.carried import Carried

Entry = tuple[int, int]
"""(slot, n)"""


def repaired(report: Report, state_before: Callable[[str], Carried]) -> Iterator[dict[str, Any]]:
    """Yield a finding for each host of which the night has recovered something, with the days to audit again."""
    if not report.workspace.any("missing_from_state"):
        return
    sql = f"SELECT host, topic, slot, n FROM {ref('missing_from_state')} ORDER BY host, topic"
    rows = report.workspace.rows(sql, "query repairs")
    day = day_of(report.options.since)
    first_days = _first_days({(row["slot"], row["n"]) for row in rows}, day, state_before)
    oldest: dict[int, Row] = {}
    for row in sorted(rows, key=lambda row: first_days[row["slot"], row["n"]]):
        oldest.setdefault(row["host"], row)
    clients = {host: client for client, (host, _) in enumerate(report.roster.clients)}
    for host in sorted(oldest.keys() & clients.keys()):
        row, name = oldest[host], report.roster.names[clients[host]]
        what = f"the subscription of host {name} to {topic_text(row['topic'])}" if row["topic"] else f"host {name}"
        yield {
            "kind": "state_repaired",
            "severity": UNDECIDED,
            "client": clients[host],
            "host": name,
            "slot": row["slot"],
            "n": row["n"],
            "wall": report.options.since,
            "witness": f"earlier nights have not checked {what}, which the stations restate; "
            f"audit these days again with --date {first_days[row['slot'], row['n']]}..{day}",
        }


def _first_days(subs: set[Entry], day: str, state_before: Callable[[str], Carried]) -> dict[Entry, str]:
    """Return the day whose night has settled each SUB. Failing that, it is the oldest day with a readable state."""
    days = dict.fromkeys(subs, day)
    with suppress(ValueError, OSError):
        while subs and (state := state_before(day)).day:
            day = state.day
            subs = {(slot, n) for slot, n in subs if n < state.floor.get(slot, 1)}
            days |= dict.fromkeys(subs, day)
    return days
