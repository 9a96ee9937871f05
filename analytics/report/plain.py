"""Rendering of the summary as plain text: verdict, violations, missing evidence, stations and worst hosts."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from tabulate import tabulate

from roamcast.analytics.model.tables import INFO, VIOLATION
from roamcast.analytics.report import retention
from roamcast.analytics.report.coverage import describe, unchecked_lines
from roamcast.analytics.report.formatting import duration, sentence, share, shown
from roamcast.analytics.report.kinds import heading_count, kind_of
from roamcast.analytics.report.remedies import timeline_commands
from roamcast.transport.plurals import counted

HOSTS, EXAMPLES = 10, 3
"""The number of hosts that are shown, and of findings of each kind."""

NAME_MAX = 24
"""The number of characters that a table shows of a name."""

LINES = 20
"""The number of rows that each list of missing evidence and each table of stations shows."""

UNPUBLISHED = "Nothing was written, because the day precedes all logs and all audited days. Check --date."


def text(summary: Mapping[str, Any], written: Sequence[str] = ()) -> str:
    """Return the summary as text that ends with a newline. `written` has the paths of the published pages."""
    parts = [headline(summary)]
    if remedy := summary["missing"]["remedy"]:
        parts.append(f"What to do: {remedy}")
    parts.append(f"Coverage: {summary['coverage']['sentence']}")
    parts.append(f"What the logs cannot show: {summary['evidence']['sentence']}")
    if summary["provisional"]:
        parts.append("Provisional: the day will be audited again when the missing logs have come.")
    if not summary["published"]:
        parts.append(UNPUBLISHED)
    parts += [line for group in summary["findings"] for line in _findings(summary, group)]
    missing = [each["witness"] for each in summary["missing"]["list"]]
    parts += _section("missing", _first(missing, LINES, summary["missing"]["count"]))
    parts += _section("not checked", unchecked(summary["coverage"], LINES))
    parts += _stations(summary["stations"])
    parts += _live(summary["live"])
    parts += _hosts(summary["hosts"]["worst"])
    if settled := retention.sentence(summary):
        parts += ["", settled]
    parts += _section("written", written)
    return "\n".join(parts) + "\n"


def headline(summary: Mapping[str, Any]) -> str:
    """Return the verdict and its sentence."""
    return f"{summary['verdict'].upper()}: {summary['sentence']}"


def unchecked(coverage: Mapping[str, Any], limit: int) -> list[str]:
    """Return up to `limit` doubts, and as many hosts with unchecked deliveries. Devices can have equal doubts."""
    lines = list(dict.fromkeys(map(describe, coverage["doubts"])))
    total = len(lines) + coverage["doubt_count"] - len(coverage["doubts"])
    return _first(lines, limit, total) + unchecked_lines(coverage, limit)


def _first(lines: Sequence[str], limit: int, total: int) -> list[str]:
    rest = total - len(lines[:limit])
    return [*lines[:limit], *([f"and {rest:,} more"] if rest else [])]


def _section(title: str, lines: Sequence[str]) -> list[str]:
    return ["", f"{title}:", *(f"  {line}" for line in lines)] if lines else []


def _findings(summary: Mapping[str, Any], group: Mapping[str, Any]) -> list[str]:
    """Return the lines of a group of findings. Missing evidence has a list of its own, and stands for the undecided."""
    if listed := {"file_ignored": ("ignored", EXAMPLES), "unknown_skipped": ("skipped", LINES)}.get(group["kind"]):
        return _section(listed[0], _first([each["witness"] for each in group["examples"]], listed[1], group["rows"]))
    needs_action = group["severity"] == VIOLATION or (group["severity"] != INFO and not summary["missing"]["count"])
    if not needs_action and group["kind"] not in ("discarded", "discontinuity"):
        return []
    cases = []
    for each in group["examples"][:EXAMPLES]:
        commands = [f"Timeline: {command}" for command in timeline_commands(summary, each)]
        cases.append("\n    ".join([*([sentence(each["lead"])] if each["lead"] else []), each["witness"], *commands]))
    lines = _first(cases, EXAMPLES, group["rows"]) + [f"What to do: {group['remedy']}"] * needs_action
    return _section(f"{kind_of(group['kind']).title} ({group['kind']}, {heading_count(group):,})", lines)


def _stations(rows: Sequence[Mapping[str, Any]]) -> list[str]:
    if not rows:
        return []
    head = (
        "\nstation",
        "\ndeliveries",
        "online\np50",
        "online\np99",
        "with offline\np99",
        "handoffs\nin",
        "handoffs\nout",
        "longest\nhandoff gap",
        "segments\nclosed",
        "segments\nopen",
        "segments\nbad",
    )
    cells = [
        (
            f"{row['station']} {shown(row['id'], NAME_MAX)}".strip(),
            f"{row['deliveries']:,}",
            duration(row["online_p50_us"]),
            duration(row["online_p99_us"]),
            duration(row["p99_us"]),
            f"{row['handoffs_in']:,}",
            f"{row['handoffs_out']:,}",
            duration(row["gap_max_us"]),
            f"{row['segments_closed']:,}",
            f"{row['segments_open']:,}",
            f"{row['segments_bad']:,}",
        )
        for row in rows[:LINES]
    ]
    more = [f"and {counted(len(rows) - LINES, 'other')}"] if len(rows) > LINES else []
    return ["", *_columns([head, *cells]), *more]


def _live(rows: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return the statistics of live messages, if there were any."""
    if not rows:
        return []
    head = ("live at station", "accepted", "delivered", "deliveries", "over", "missed, by cause")
    cells = [
        (
            f"{row['station']} {shown(row['id'], NAME_MAX)}".strip(),
            f"{row['taken']:,}",
            f"{row['handed']:,}",
            f"{row['deliveries']:,}",
            share(row["over_share"]),
            ", ".join(f"{cause} {count:,}" for cause, count in row["missed"].items()),
        )
        for row in rows[:LINES]
    ]
    more = [f"and {counted(len(rows) - LINES, 'other')}"] if len(rows) > LINES else []
    return ["", *_columns([head, *cells]), *more]


def _hosts(rows: Sequence[Mapping[str, Any]]) -> list[str]:
    if not rows:
        return []
    head = (
        "worst hosts",
        "verdict",
        "violations",
        "undecided",
        "deliveries",
        "online p99",
        "with offline",
        "longest gap",
    )
    cells = [
        (
            shown(row["host"], NAME_MAX),
            row["verdict"],
            f"{row['violations']:,}",
            f"{row['undecided']:,}",
            f"{row['deliveries']:,}",
            duration(row["online_p99_us"]),
            duration(row["p99_us"]),
            duration(row["gap_max_us"]),
        )
        for row in rows[:HOSTS]
    ]
    return ["", *_columns([head, *cells], 2)]


def _columns(rows: Sequence[Sequence[str]], left: int = 1) -> list[str]:
    """Return a table whose first row is the header. The first `left` columns are left-aligned."""
    header, *body = rows
    alignment = ["left"] * left + ["right"] * (len(header) - left)
    return tabulate(body, header, tablefmt="plain", colalign=alignment, disable_numparse=True).split("\n")
