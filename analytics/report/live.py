"""Per-station counts of accepted, delivered and missed live messages."""

from __future__ import annotations

from collections import defaultdict
from typing import Any

from roamcast.analytics.checks.report import Report
from roamcast.middleware.model.delivery_log import CAUSES

OVER = ("late", "behind", "expired")
"""The causes that mean that a message missed its deadline."""
NOT_COUNTED = ("unfounded", "refused", "duplicate")
"""The causes that mean that a message was never on its way to the station's hosts."""


def by_station(report: Report) -> list[dict[str, Any]]:
    """Return one row for each station that logged live messages, sorted by slot.

    `taken` and `handed` count accepted and delivered messages, and `deliveries` counts the latter once per host.
    `over_share` is the share of the messages for the station's hosts that missed their deadline. `untold` is the part
    of `taken` and `handed` that the log only counts.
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
    """Return the share of messages that missed their deadline, or None if there were no messages."""
    missed = {cause: count for cause, count in row["missed"].items() if cause not in NOT_COUNTED}
    total = row["handed"] + sum(missed.values())
    return round(sum(missed.get(cause, 0) for cause in OVER) / total, 6) if total else None
