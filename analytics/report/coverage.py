"""The statement of what a night has checked, and of what it could not check and why."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from humanize import natural_list

from roamcast.analytics.checks.report import Report
from roamcast.analytics.model.doubts import Doubt
from roamcast.analytics.model.tables import VIOLATION
from roamcast.analytics.report.formatting import count, shown
from roamcast.analytics.report.names import Names
from roamcast.transport.plurals import counted

LISTED_MAX = 100

INFERRED = {
    "older_station": "from a station before version 0.6.0",
    "no_count": "without a logged count (as after a crash or failover)",
    "subscription_ended": "acknowledged around the end of a subscription",
    "subscription_contested": "acknowledged during a contested subscription",
    "mismatch": "in a stretch whose count or hash differs",
}
"""The reasons for which no station's count confirms a delivery, with their words."""

OPTIONAL = {
    "subscription_ended": "in flight when a subscription ended",
    "subscription_contested": "on a subscription that one station accepted and another refused",
}
"""The reasons for which a host may or may not have received a topic message, with their words."""


def coverage(report: Report, names: Names, deliveries: int, *, is_waiting: bool) -> dict[str, Any]:
    """Return the entry `coverage` of report.json. A night that `is_waiting` has not given up on missing logs."""
    doubts = [
        doubt
        for doubt in report.doubts
        if not doubt.host or doubt.affects_day or doubt.deliveries or doubt.until >= report.options.since
    ]
    doubts.sort(key=lambda doubt: doubt.since, reverse=True)
    doubts.sort(key=lambda doubt: (bool(doubt.host), not doubt.affects_day))
    unchecked = [row["host"] for row in report.hosts.select(["host", "undecided"]).to_pylist() if row["undecided"]]
    # Several gaps may leave the same message in doubt, but only one of them counts it.
    unchecked_deliveries = sum(doubt.deliveries for doubt in doubts if doubt.affects_day)
    inferred = _by_reason(report, "inferred_counts", INFERRED)
    content = {
        "hosts": {"checked": report.hosts.num_rows - len(unchecked), "unchecked": len(unchecked)},
        "deliveries": {"checked": deliveries, "unchecked": unchecked_deliveries},
        "counted": deliveries - sum(inferred.values()),
        "inferred": inferred,
        "optional": _by_reason(report, "optional_counts", OPTIONAL),
        "unchecked_hosts": [shown(name) for name in unchecked[:LISTED_MAX]],
        "doubt_count": len(doubts),
        "doubts": [_entry(doubt, names, is_waiting) for doubt in doubts[:LISTED_MAX]],
    }
    findings = report.findings.select(["kind", "severity", "count"]).to_pylist()
    unsent = sum(row["count"] for row in findings if (row["kind"], row["severity"]) == ("not_sent", VIOLATION))
    return content | {"sentence": _sentence(content, unsent, [doubt for doubt in doubts if not doubt.host])}


def describe(entry: Mapping[str, Any]) -> str:
    """Return an entry of `doubts` in words."""
    notes = [f"since {entry['since']}"] if entry["since"] else []
    if entry["deliveries"]:
        notes.append(f"{counted(entry['deliveries'], 'delivery', 'deliveries')} in doubt")
    if not entry["affects_day"]:
        notes.append("outside this verdict")
    return f"{entry['witness']} ({'; '.join(notes)})" if notes else str(entry["witness"])


def _by_reason(report: Report, query: str, reasons: Mapping[str, str]) -> dict[str, int]:
    return dict.fromkeys(reasons, 0) | {row["reason"]: row["count"] for row in report.workspace.fetch(query)}


def _entry(doubt: Doubt, names: Names, is_waiting: bool) -> dict[str, Any]:
    host = shown(names.hosts.get(doubt.host, f"#{doubt.host}")) if doubt.host else ""
    return {
        "station": doubt.station,
        "host": host,
        "cause": doubt.cause,
        "segments": [doubt.first_segment, doubt.last_segment or None] if doubt.first_segment else None,
        "since": doubt.since or None,
        "affects_day": doubt.affects_day,
        "awaited": doubt.is_awaited and is_waiting,
        "deliveries": doubt.deliveries,
        "witness": (f"host {host}: " if host else "") + shown(names.in_text(doubt.witness)),
    }


def _reasons(numbers: Mapping[str, int], words: Mapping[str, str]) -> str:
    return natural_list([f"{count(number)} {words[reason]}" for reason, number in numbers.items() if number])


def _about_deliveries(content: Mapping[str, Any]) -> str:
    text = "The logs show no deliveries."
    if total := content["deliveries"]["checked"]:
        deliveries = counted(total, "delivery", "deliveries")
        text = f"The logs show {deliveries}, and the stations counted {count(content['counted'])} of them as sent."
    if inferred := _reasons(content["inferred"], INFERRED):
        text += f" The rest are only inferred from acknowledgements: {inferred}."
    if optional := _reasons(content["optional"], OPTIONAL):
        text += f" Optional deliveries may or may not have happened: {optional}."
    return text


def _sentence(content: Mapping[str, Any], unsent: int, gaps: list[Doubt]) -> str:
    hosts, deliveries = content["hosts"], content["deliveries"]
    text = f"{counted(unsent, 'message was', 'messages were')} owed and never sent. " if unsent else ""
    text += _about_deliveries(content)
    if hosts["unchecked"]:
        text += f" {count(hosts['unchecked'])} of {counted(sum(hosts.values()), 'host')} could not be checked in full"
        more = counted(deliveries["unchecked"], "further delivery", "further deliveries")
        text += f", which leaves {more} in doubt." if deliveries["unchecked"] else "."
    elif hosts["checked"]:
        text += f" {counted(hosts['checked'], 'host was', 'hosts were')} checked."
    if any(gap.affects_day for gap in gaps):
        text += " The missing logs may hold other hosts and deliveries."
    if earlier := sum(not gap.affects_day for gap in gaps):
        text += f" The verdict does not cover what happened in {counted(earlier, 'earlier gap')} in the logs."
    return text
