"""Per-station counts of accepted, delivered and missed live messages."""

from __future__ import annotations

from collections import defaultdict
from typing import Any

from roamcast.analytics.checks.report import Report
from roamcast.middleware.model.delivery_log import CAUSES

OVER = ("late", "behind", "expired")
"""Causes by which a message has missed its deadline."""
NOT_COUNTED = ("unfounded", "refused", "duplicate")
"""Causes of what was never under way to the hosts of this station."""


def by_station(report: Report) -> list[dict[str, Any]]:
    """A row for each station whose log tells of live messages, by its number.

    `handed`: messages; `deliveries`: the same for each host. `over_share`: of all that were under way to hosts here,
    or came too late for that, those that missed their deadline. `untold`: live messages that the log does not name;
    they are among `taken` and `handed`.
    """
    names = report.station_names
    made: dict[int, dict[str, Any]] = defaultdict(_empty)
    for row in report.workspace.fetch("live_counts"):
        made[row.pop("station")].update(row)
    for row in report.workspace.fetch("missed_counts"):
        if row["cause"] < len(CAUSES):
            made[row["station"]]["missed"][CAUSES[row["cause"]]] = row["count"]
    return [
        {"station": station, "id": names.get(station, ""), **row, "over_share": _over(row)}
        for station, row in sorted(made.items())
    ]


def _empty() -> dict[str, Any]:
    return {"taken": 0, "handed": 0, "deliveries": 0, "untold": 0, "missed": {}}


def _over(row: dict[str, Any]) -> float | None:
    """The share, to six digits; None: there was nothing."""
    missed = {cause: count for cause, count in row["missed"].items() if cause not in NOT_COUNTED}
    total = row["handed"] + sum(missed.values())
    return round(sum(missed.get(cause, 0) for cause in OVER) / total, 6) if total else None
