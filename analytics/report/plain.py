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
    parts += _table([_station(row) for row in summary["stations"]])
    parts += _table([_live(row) for row in summary["live"]])
    parts += _table([_host(row) for row in summary["hosts"]["worst"][:HOSTS]], left=2)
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


def _station(row: Mapping[str, Any]) -> dict[str, str]:
    return {
        "\nstation": f"{row['station']} {shown(row['id'], NAME_MAX)}".strip(),
        "\ndeliveries": f"{row['deliveries']:,}",
        "online\np50": duration(row["online_p50_us"]),
        "online\np99": duration(row["online_p99_us"]),
        "with offline\np99": duration(row["p99_us"]),
        **{f"handoffs\n{way}": f"{row[f'handoffs_{way}']:,}" for way in ("in", "out")},
        "longest\nhandoff gap": duration(row["gap_max_us"]),
        **{f"segments\n{state}": f"{row[f'segments_{state}']:,}" for state in ("closed", "open", "bad")},
    }


def _live(row: Mapping[str, Any]) -> dict[str, str]:
    return {
        "live at station": f"{row['station']} {shown(row['id'], NAME_MAX)}".strip(),
        "accepted": f"{row['taken']:,}",
        "delivered": f"{row['handed']:,}",
        "deliveries": f"{row['deliveries']:,}",
        "over": share(row["over_share"]),
        "missed, by cause": ", ".join(f"{cause} {count:,}" for cause, count in row["missed"].items()),
    }


def _host(row: Mapping[str, Any]) -> dict[str, str]:
    return {
        "worst hosts": shown(row["host"], NAME_MAX),
        "verdict": row["verdict"],
        **{name: f"{row[name]:,}" for name in ("violations", "undecided", "deliveries")},
        "online p99": duration(row["online_p99_us"]),
        "with offline": duration(row["p99_us"]),
        "longest gap": duration(row["gap_max_us"]),
    }


def _table(rows: Sequence[Mapping[str, str]], left: int = 1) -> list[str]:
    """Return a table of cells by heading, if it has rows. The first `left` columns are left-aligned."""
    if not rows:
        return []
    alignment = ["left"] * left + ["right"] * (len(rows[0]) - left)
    table = tabulate(rows[:LINES], "keys", tablefmt="plain", colalign=alignment, disable_numparse=True)
    return ["", *table.split("\n"), *([f"and {counted(len(rows) - LINES, 'other')}"] if len(rows) > LINES else [])]
