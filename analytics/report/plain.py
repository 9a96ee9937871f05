"""Rendering of the summary as plain text: verdict, violations, missing evidence, stations and worst hosts."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from tabulate import tabulate

from roamcast.analytics.model.tables import VIOLATION
from roamcast.analytics.report import retention
from roamcast.analytics.report.coverage import describe
from roamcast.analytics.report.formatting import duration, sentence, share, shown
from roamcast.analytics.report.kinds import heading_count, kind_of
from roamcast.transport.plurals import counted

HOSTS = 10
"""The number of hosts that are shown."""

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
    parts.append(f"Evidence: {summary['evidence']['sentence']}")
    if summary["provisional"]:
        parts.append("Provisional: the day will be audited again when the missing logs have come.")
    if not summary["published"]:
        parts.append(UNPUBLISHED)
    parts += _findings(summary)
    parts += _missing(summary)
    parts += _unchecked(summary["coverage"])
    parts += _ignored(summary)
    parts += _stations(summary["stations"])
    parts += _live(summary["live"])
    parts += _hosts(summary["hosts"]["worst"])
    if settled := retention.sentence(summary):
        parts += ["", settled]
    if written:
        parts += ["", "written:", *(f"  {path}" for path in written)]
    return "\n".join(parts) + "\n"


def headline(summary: Mapping[str, Any]) -> str:
    """Return the verdict and its sentence."""
    return f"{summary['verdict'].upper()}: {summary['sentence']}"


def missing(summary: Mapping[str, Any]) -> list[str]:
    """Return one line for each piece of missing evidence."""
    return [each["witness"] for each in summary["missing"]["list"]]


def _findings(summary: Mapping[str, Any]) -> list[str]:
    lines = []
    for group in summary["findings"]:
        if group["severity"] == VIOLATION or group["kind"] in ("discarded", "discontinuity"):
            lines += ["", f"{kind_of(group['kind']).title} ({group['kind']}, {heading_count(group):,}):"]
            for each in group["examples"][:3]:
                lines += (
                    [f"  {sentence(each['lead'])}", f"    {each['witness']}"]
                    if each["lead"]
                    else [f"  {each['witness']}"]
                )
            lines += [f"  and {group['rows'] - 3:,} more"] if group["rows"] > 3 else []
            lines += [f"  What to do: {group['remedy']}"] if group["severity"] == VIOLATION else []
    return lines


def _missing(summary: Mapping[str, Any]) -> list[str]:
    lines = missing(summary)
    if not lines:
        return []
    rest = summary["missing"]["count"] - min(len(lines), LINES)
    return ["", "missing:", *(f"  {each}" for each in lines[:LINES]), *([f"  and {rest:,} more"] if rest else [])]


def _unchecked(coverage: Mapping[str, Any]) -> list[str]:
    lines = [f"  {describe(doubt)}" for doubt in coverage["doubts"][:LINES]]
    rest = coverage["doubt_count"] - len(lines)
    return ["", "not checked:", *lines, *([f"  and {rest:,} more"] if rest else [])] if lines else []


def _ignored(summary: Mapping[str, Any]) -> list[str]:
    lines = []
    for group in summary["findings"]:
        if group["kind"] == "file_ignored":
            lines += ["", "ignored:", *(f"  {each['witness']}" for each in group["examples"][:3])]
            lines += [f"  and {group['rows'] - 3:,} more"] if group["rows"] > 3 else []
    return lines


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
