"""The statement of what a night has checked, and of what it could not check and why."""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterator, Mapping
from dataclasses import replace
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
    "no_count": "without a logged count (as after a crash)",
    "subscription_ended": "acknowledged around the end of a subscription",
    "subscription_contested": "acknowledged during a contested subscription",
    "mismatch": "in a stretch whose count or hash differs",
}
"""The reasons for which no station's count confirms a delivery, with their words."""

UNCHECKED = INFERRED | {"gap": "that a gap in the logs overlaps"}
"""The reasons for which neither a count nor a journal confirms a delivery, with their words."""

OPTIONAL = {
    "subscription_ended": "in flight when a subscription ended",
    "subscription_contested": "on a subscription that one station accepted and another refused",
}
"""The reasons for which a host may or may not have received a topic message, with their words."""


def coverage(report: Report, names: Names, deliveries: int, *, is_waiting: bool) -> dict[str, Any]:
    """Return the entry `coverage` of report.json. A night that `is_waiting` has not given up on missing logs."""
    unchecked = [row["host"] for row in report.hosts.select(["host", "undecided"]).to_pylist() if row["undecided"]]
    doubts = list(_relevant(report, names, set(unchecked)))
    doubts.sort(key=lambda doubt: doubt.since, reverse=True)
    doubts.sort(key=lambda doubt: (bool(doubt.host), not doubt.affects_day))
    by_host = Counter[tuple[int, str]]()
    for row in report.workspace.fetch("unchecked_counts"):
        by_host[report.roster.clients[row["client"]][0], row["reason"]] += row["unchecked"]
    checked = deliveries - by_host.total()
    unconfirmed = sum(number for (_, reason), number in by_host.items() if reason in INFERRED)
    findings = report.findings.select(["kind", "severity", "count", "client"]).to_pylist()
    unseen, unverified = Counter[tuple[int, str]](), Counter[tuple[int, str]]()
    for doubt in doubts:  # several gaps may leave the same message in doubt, but only one of them counts it
        unseen[doubt.host, "gap"] += doubt.deliveries if doubt.affects_day else 0
    for row in findings:
        if row["kind"] == "unverified":
            unverified[report.roster.clients[row["client"]][0], "gap"] += row["count"] or 1
    by_host += unseen | unverified
    inferred = _by_reason(report, "inferred_counts", INFERRED)
    content = {
        "hosts": {"checked": report.hosts.num_rows - len(unchecked), "unchecked": len(unchecked)},
        "deliveries": {"checked": checked, "unchecked": by_host.total()},
        "counted": deliveries - sum(inferred.values()),
        "inferred": inferred,
        "optional": _by_reason(report, "optional_counts", OPTIONAL),
        "unchecked_hosts": [shown(name) for name in unchecked[:LISTED_MAX]],
        "unchecked_delivery_hosts": len({host for host, _ in by_host}),
        "unchecked_deliveries": [
            {"host": _name(host, names), "deliveries": number, "reason": reason}
            for (host, reason), number in sorted(by_host.items(), key=lambda each: (-each[1], each[0]))[:LISTED_MAX]
        ],
        "doubt_count": len(doubts),
        "doubts": [_entry(doubt, names, is_waiting) for doubt in doubts[:LISTED_MAX]],
    }
    unsent = sum(row["count"] for row in findings if (row["kind"], row["severity"]) == ("not_sent", VIOLATION))
    text = f"{counted(unsent, 'message was', 'messages were')} owed and never sent. " if unsent else ""
    text += _about_deliveries(content, journaled=sum(inferred.values()) - unconfirmed)
    gaps = [doubt for doubt in doubts if not doubt.host]
    return content | {"sentence": text + _about_the_rest(content, gaps, by_host.total() - unconfirmed)}


def _relevant(report: Report, names: Names, undecided: Container[str]) -> Iterator[Doubt]:
    """Yield the doubts to list. A log that may end early matters only to the hosts that it leaves undecided."""
    for doubt in report.doubts:
        if doubt.cause == "origin_log_missing" and doubt.host:
            if names.hosts.get(doubt.host) in undecided:
                yield replace(doubt, affects_day=True)
        elif not doubt.host or doubt.affects_day or doubt.deliveries or doubt.until >= report.options.since:
            yield doubt


def unchecked_lines(content: Mapping[str, Any], limit: int) -> list[str]:
    """Return the first `limit` entries of `unchecked_deliveries` in words, and how many deliveries they leave out."""
    listed = content["unchecked_deliveries"][:limit]
    lines = [f"host {each['host']}: {_deliveries(each['deliveries'])} {UNCHECKED[each['reason']]}" for each in listed]
    if rest := content["deliveries"]["unchecked"] - sum(each["deliveries"] for each in listed):
        lines.append(f"and {count(rest)} more, to {counted(content['unchecked_delivery_hosts'], 'host')} in all")
    return lines


def _deliveries(number: int) -> str:
    return counted(number, "delivery", "deliveries")


def _name(host: int, names: Names) -> str:
    return shown(names.hosts.get(host, f"#{host}")) if host else ""


def describe(entry: Mapping[str, Any]) -> str:
    """Return an entry of `doubts` in words."""
    notes = [f"since {entry['since']}"] if entry["since"] else []
    if entry["deliveries"]:
        notes.append(f"{_deliveries(entry['deliveries'])} in doubt")
    if not entry["affects_day"]:
        notes.append("outside this verdict")
    return f"{entry['witness']} ({'; '.join(notes)})" if notes else str(entry["witness"])


def _by_reason(report: Report, query: str, reasons: Mapping[str, str]) -> dict[str, int]:
    return dict.fromkeys(reasons, 0) | {row["reason"]: row["count"] for row in report.workspace.fetch(query)}


def _entry(doubt: Doubt, names: Names, is_waiting: bool) -> dict[str, Any]:
    host = _name(doubt.host, names)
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


def _about_deliveries(content: Mapping[str, Any], journaled: int) -> str:
    text = "The logs show no deliveries."
    if total := content["counted"] + sum(content["inferred"].values()):
        text = (
            f"The logs show {_deliveries(total)}, and the stations counted {count(content['counted'])} of them as sent."
        )
    if inferred := _reasons(content["inferred"], INFERRED):
        text += f" The rest are only inferred from acknowledgements: {inferred}."
        if journaled:
            text += f" Journals confirm {count(journaled)} of those."
    if optional := _reasons(content["optional"], OPTIONAL):
        text += f" Optional deliveries may or may not have happened: {optional}."
    return text


def _about_the_rest(content: Mapping[str, Any], gaps: list[Doubt], overlapping: int) -> str:
    hosts, unchecked = content["hosts"], content["deliveries"]["unchecked"]
    text = f" {counted(unchecked, 'delivery is', 'deliveries are')} unchecked." if unchecked else ""
    if overlapping:
        text += f" A gap overlaps {count(overlapping)} of them, which the logs may or may not show."
    if hosts["unchecked"]:
        text += f" {count(hosts['unchecked'])} of {counted(sum(hosts.values()), 'host')} could not be checked in full."
    elif hosts["checked"] and not unchecked:
        text += f" {counted(hosts['checked'], 'host was', 'hosts were')} checked."
    if any(gap.affects_day for gap in gaps):
        text += " The missing logs may hold other hosts and deliveries."
    if earlier := sum(not gap.affects_day for gap in gaps):
        text += f" The verdict does not cover what happened in {counted(earlier, 'earlier gap')} in the logs."
    return text
