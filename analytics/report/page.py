"""Rendering of the summary as one self-contained, responsive HTML page without scripts.

All names are escaped. If the page would exceed `BYTES_MAX`, it shows fewer findings of each kind and fewer table rows.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from html import escape
from typing import Any

from roamcast.analytics.model.days import WHOLE
from roamcast.analytics.model.tables import INFO, UNDECIDED, VIOLATION
from roamcast.analytics.report import plots, retention
from roamcast.analytics.report.coverage import describe
from roamcast.analytics.report.kinds import CAUSES, kind_of
from roamcast.analytics.report.layout import NOTHING, banner, document, figure, key, table
from roamcast.analytics.report.names import Names
from roamcast.analytics.report.proof import Proofs, name, with_code
from roamcast.analytics.report.words import count, counted, duration, instant, share, short, shown

BYTES_MAX = 300_000
STEPS = ((20, 60), (8, 40), (3, 25), (1, 15), (0, 10))
"""The limits to try, as (findings per kind, rows per table). The first one at which the page fits is used."""

BARS = 12

WORDS = (
    ("Message 2:17", "The 17th message that the station with slot 2 brought into the group. That station is its "
     "origin. The table of stations has each slot before the name."),
    ("Delivery", "A message that a host has acknowledged. It counts in the hour of the acknowledgement."),
    ("Expired", "A message whose lifetime had ended, so that its host skipped it. It is no delivery and no fault."),
    ("Latency", "The time from a message's acceptance at its origin to its acknowledgement at the host's station, so "
     "it spans two clocks and includes the time for which the host was offline. "
     "p50 is the median and p99 the 99th percentile, both accurate to 4 %."),
    ("Past deadline", "The share of the live messages for a station's hosts that missed their deadline there."),
    ("Relay", "The time from a message's acceptance at its origin to its log entry at this station."),
    ("Handoff", "A host moves to another station. The gap runs from its last acknowledgement before the move to the "
     "first one after it, so it includes time in which nothing was sent."),
    ("Session 3, position 20", "The delivery, in a host's third session, of position 20 of its station's order. "
     "Negative positions are messages that were stored for the host before the session."),
    ("Segment, row", "The number of a file of a station's log, and the number of an event in that file, from 0."),
    ("Pending", "A message that its host had not acknowledged by the end of the day. This is not a fault."),
    ("Undecided", "Evidence is missing or cannot be trusted. An undecided case never counts as clean."),
    ("Provisional", "Logs were missing. The day is audited again when they arrive."),
)  # fmt: skip


def page(summary: Mapping[str, Any]) -> str:
    """Return the HTML page for a summary (see summary.py)."""
    made = ""
    charts = _day_in_plots(summary)
    for examples, rows in STEPS:
        made = _page(summary, charts, examples, rows)
        if len(made.encode()) < BYTES_MAX:
            break
    return made


def _page(summary: Mapping[str, Any], charts: str, examples: int, rows: int) -> str:
    day = _day(summary)
    return document(
        f"{day}: {summary['verdict']}",
        summary["run"]["group"],
        f"{day}, UTC",
        f"{_verdict(summary)}{_facts(summary)}{_findings(summary, examples)}{_unchecked(summary, rows)}{charts}"
        f"{_stations(summary, rows)}{_live(summary, rows)}{_hosts(summary, rows)}{_run(summary)}{_words()}",
    )


def _day(summary: Mapping[str, Any]) -> str:
    return "all days" if summary["day"] == WHOLE else escape(summary["day"])


# ---- verdict ----


def _verdict(summary: Mapping[str, Any]) -> str:
    verdict = summary["verdict"]
    notes = ""
    if remedy := summary["missing"]["remedy"]:
        notes += f'<p class="note"><b>What to do:</b> {with_code(remedy)}</p>'
    notes += f'<p class="note"><b>Coverage:</b> {escape(summary["coverage"]["sentence"])}</p>'
    notes += f'<p class="note"><b>Evidence:</b> {escape(summary["evidence"]["sentence"])}</p>'
    if summary["provisional"]:
        notes += '<p class="note">Provisional: the day is audited again when the missing logs arrive.</p>'
    for each in summary["reopened"]:
        new = f", with {counted(each['new_violations'], 'new violation')}" if each["new_violations"] else ""
        told = (
            f"{each['day']} was audited again with late logs: {each['verdict']}{new}. See `{each['day']}/report.html`."
        )
        notes += f'<p class="note">{with_code(told)}</p>'
    return f"{banner(verdict, escape(summary['sentence']))}{notes}\n"


def _facts(summary: Mapping[str, Any]) -> str:
    counts, latency = summary["counts"], summary["latency"]
    late = sum(each["new_violations"] for each in summary["reopened"])
    shown_facts = [
        ("violations", count(sum(counts["findings"][VIOLATION].values()) + late)),
        ("deliveries", count(counts["deliveries"])),
        *([("expired", count(counts["expired"]))] if counts["expired"] else []),
        ("new messages", count(sum(counts["messages"].values()))),
        ("hosts active", f"{count(counts['hosts_active'])} of {count(counts['hosts'])}"),
        ("stations", count(counts["stations"])),
        ("latency p50", duration(latency["p50_us"])),
        ("latency p99", duration(latency["p99_us"])),
        ("handoffs", count(counts["handoffs"])),
    ]
    return (
        '<dl class="facts">' + "".join(f"<div><dd>{dd}</dd><dt>{dt}</dt></div>" for dt, dd in shown_facts) + "</dl>\n"
    )


# ---- findings ----


def _findings(summary: Mapping[str, Any], examples: int) -> str:
    found = summary["findings"]
    stations = {row["station"]: row["id"] for row in summary["stations"]}
    proofs = Proofs(examples, summary["run"]["logs"], summary["day"], Names(stations))
    violations, notes = ([each for each in found if each["severity"] == severity] for severity in (VIOLATION, INFO))
    undecided = [each for each in found if each["severity"] == UNDECIDED]
    causes = sorted((each for each in undecided if each["kind"] in CAUSES), key=lambda each: CAUSES.index(each["kind"]))
    rest = [each for each in undecided if each["kind"] not in CAUSES]

    def section(title: str, note: str, groups: Sequence[Mapping[str, Any]]) -> str:
        return f"<h2>{title}</h2>" + (f'<p class="soft">{note}</p>' if note else "") + proofs(groups) if groups else ""

    if causes and rest:
        titles = escape("; ".join(f"{kind_of(each['kind']).title.lower()} ({each['count']:,})" for each in rest))
        open_cases = (
            f'<details class="consequences"><summary>Consequences of the missing evidence: {titles}</summary>'
            f"{proofs(rest)}</details>"
        )
    else:
        open_cases = section("What is undecided", "The logs lack the evidence to decide these cases.", rest)
    return (
        section("Violations", "", violations)
        + section("What is missing", "Missing evidence is not a violation, but it could hide one.", causes)
        + open_cases
        + section("Worth knowing", "No guarantee was broken.", notes)
    )


def _unchecked(summary: Mapping[str, Any], rows: int) -> str:
    coverage = summary["coverage"]
    cells = [[f"¶{escape(describe(doubt))}"] for doubt in coverage["doubts"][:rows]]
    if rest := coverage["doubt_count"] - len(cells):
        cells.append([f"and {rest:,} more"])
    return f"<h2>What was not checked</h2>{table(['missing evidence'], cells)}\n" if cells else ""


# ---- plots ----


def _day_in_plots(summary: Mapping[str, Any]) -> str:
    hours, latency, gaps = summary["hours"], summary["latency"], summary["gaps"]
    column = {what: [hour[what] for hour in hours] for what in hours[0]}
    p50, p99, longest = key("p50", "p50"), key("p99", "p99"), key("p99", "longest")
    busy, moved = latency["deliveries"] > 0, gaps["count"] > 0
    if not busy and not summary["counts"]["handoffs"]:
        return f'<h2>The day</h2>\n<div class="sheet"><p class="none">{NOTHING}</p></div>\n'
    negative = f"; {counted(latency['negative'], 'delivery', 'deliveries')} with negative latency not shown"
    figures = [
        figure("Deliveries", "per hour", plots.hourly(column["deliveries"], short, "deliveries") if busy else ""),
        figure("Latency over the day", f"{p50} &nbsp; {p99}", plots.lines(
            [("p50", "p50", column["p50_us"]), ("p99", "p99", column["p99_us"])], duration,
        ) if any(column["p50_us"]) else ""),
        figure("Latency of all deliveries", "count by latency" + (negative if latency["negative"] else ""),
                plots.histogram(latency["histogram"], short, "deliveries") if latency["histogram"] else ""),
        figure("Handoffs", "per hour", plots.hourly(column["handoffs"], short, "handoffs")
                if summary["counts"]["handoffs"] else "", "No host has changed its station."),
        figure("Gaps of handoffs over the day", f"{p50} &nbsp; {longest}", plots.lines(
            [("p50", "p50", column["gap_p50_us"]), ("longest", "p99", column["gap_max_us"])], duration,
        ) if moved else "", "No gap was measured."),
        figure("Gaps of all handoffs", "from the last acknowledgement before to the first one after",
                plots.histogram(gaps["histogram"], short, "handoffs") if moved else "", "No gap was measured."),
        figure("Deliveries by station", _first_of(len(_busy(summary)), "the busiest", "stations"),
                _station_bars(summary) if busy else ""),
        figure("Slowest hosts", "p99 latency per host; the dashed line is the median host",
                _host_bars(summary) if summary["hosts"]["slowest"] else ""),
    ]  # fmt: skip
    return f'<h2>The day</h2>\n<div class="plots">{"".join(figures)}</div>\n'


def _first_of(number: int, which: str, things: str) -> str:
    return f"{which} {BARS} of {number:,} {things}" if number > BARS else "and the p99 of their latency"


def _busy(summary: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    return sorted(summary["stations"], key=lambda row: (-row["deliveries"], row["station"]))


def _station_bars(summary: Mapping[str, Any]) -> str:
    return plots.named([
        (_station(row), row["deliveries"], f"{short(row['deliveries'])} · {duration(row['p99_us'])}")
        for row in _busy(summary)[:BARS]
    ])  # fmt: skip


def _host_bars(summary: Mapping[str, Any]) -> str:
    hosts = summary["hosts"]
    middle = hosts["p99_us"]["median"]
    rows = [(row["host"], row["p99_us"], duration(row["p99_us"])) for row in hosts["slowest"][:BARS]]
    return plots.named(rows, (middle, duration(middle)) if middle is not None else None)


# ---- tables ----


def _station(row: Mapping[str, Any]) -> str:
    return f"{row['station']} {row['id']}".strip()


def _live(summary: Mapping[str, Any], limit: int) -> str:
    """Return the section on live messages, or an empty string if there were none."""
    rows = summary["live"][:limit]
    if not rows:
        return ""
    head = ("station", "accepted", "delivered", "deliveries<br>to hosts", "past<br>deadline", "missed, by cause")
    cells = [
        (
            f"{row['station']} {name(row['id'])}", count(row["taken"]), count(row["handed"]),
            count(row["deliveries"]), share(row["over_share"]),
            ", ".join(f"{cause} {count(missed)}" for cause, missed in row["missed"].items()),
        )
        for row in rows
    ]  # fmt: skip
    return f"<h2>Live messages</h2>\n{table(head, cells)}\n"


def _stations(summary: Mapping[str, Any], limit: int) -> str:
    rows = summary["stations"]
    if not rows:
        return "<h2>Stations</h2>\n<p>No station is known.</p>\n"
    head = (
        "station", "deliveries", "latency<br>p50", "<br>p99", "relay<br>p50", "<br>p99", "handoffs<br>in", "<br>out",
        "longest<br>gap", "segments<br>closed", "<br>open", "<br>bad", "events",
    )  # fmt: skip
    bad = sorted(rows, key=lambda row: (-(row["segments_bad"] + row["segments_open"]), -row["deliveries"]))
    chosen = rows if len(rows) <= limit else bad[:limit]
    cells = [
        (
            f"{row['station']} {name(row['id'])}", count(row["deliveries"]), duration(row["p50_us"]),
            duration(row["p99_us"]), duration(row["relay_p50_us"]), duration(row["relay_p99_us"]),
            count(row["handoffs_in"]), count(row["handoffs_out"]), duration(row["gap_max_us"]),
            count(row["segments_closed"]), count(row["segments_open"]), count(row["segments_bad"]),
            count(row["events"]),
        )
        for row in chosen
    ]  # fmt: skip
    more = (
        f'<p class="soft">{len(rows) - len(chosen):,} others are in report.json.</p>' if len(chosen) < len(rows) else ""
    )
    return f"<h2>Stations</h2>\n{table(head, cells)}{more}\n"


def _hosts(summary: Mapping[str, Any], limit: int) -> str:
    hosts, total = summary["hosts"], summary["counts"]["hosts"]
    if not total:
        return "<h2>Hosts</h2>\n<p>No host is known.</p>\n"
    all_clean = hosts["clean"] == total
    head = ["host", "verdict", "violations", "undecided", "deliveries", "p50", "p99", "handoffs", "longest<br>gap",
            "pending", "¶why"]  # fmt: skip
    chosen = hosts["worst"][: min(limit, 10 if all_clean else 25)]
    cells: list[Sequence[str]] = [
        (
            name(row["host"]), f'<b class="{row["verdict"]}">{row["verdict"]}</b>', count(row["violations"]),
            count(row["undecided"]), count(row["deliveries"]), duration(row["p50_us"]), duration(row["p99_us"]),
            count(row["handoffs"]), duration(row["gap_max_us"]), count(row["pending"]),
            f"¶{escape(shown(row['why'], 200))}",
        )
        for row in chosen
    ]  # fmt: skip
    text = f"{count(hosts['clean'])} clean, {count(hosts['violated'])} violated, {count(hosts['undecided'])} undecided."
    if total > len(chosen):
        which = "slowest" if all_clean else "worst"
        text += f" The {which} {len(chosen)} are shown, all are in tables/hosts.parquet."
    if all_clean:
        head, cells = head[:-1], [row[:-1] for row in cells]
    return f"<h2>Hosts</h2>\n<p>{text}</p>{table(head, cells, 2)}\n"


def _run(summary: Mapping[str, Any]) -> str:
    run = summary["run"]
    took = duration(max(0, run["ended"] - run["begun"]))
    rows = [
        ("logs", run["logs"]), ("segments", count(summary["counts"]["segments"])), ("signatures", run["keys"]),
        ("engine", run["engine"]), ("software", run["software"]), ("run", run["run"]),
        ("begun, UTC", instant(run["begun"])), ("took", took),
    ]  # fmt: skip
    cells = "".join(f"<dt>{dt}</dt><dd>{escape(shown(dd))}</dd>" for dt, dd in rows)
    if settled := retention.sentence(summary):
        cells += f"<dt>retention</dt><dd>{with_code(settled)}</dd>"
    return f'<h2>How it was run</h2>\n<dl class="sheet run">{cells}</dl>\n'


def _words() -> str:
    cells = "".join(f"<dt>{escape(dt)}</dt><dd>{escape(dd)}</dd>" for dt, dd in WORDS)
    return f'<h2>Terms</h2>\n<dl class="sheet words">{cells}</dl>\n'
