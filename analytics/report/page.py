"""The values for page.html, which shows the summary as one self-contained, responsive page without scripts.

If the page would exceed `BYTES_MAX`, it shows fewer findings of each kind and fewer table rows.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from roamcast.analytics.model.days import WHOLE
from roamcast.analytics.model.tables import INFO, UNDECIDED, VIOLATION
from roamcast.analytics.report import plots, retention
from roamcast.analytics.report.formatting import duration, short
from roamcast.analytics.report.kinds import CAUSES, Kind, heading_count, kind_of
from roamcast.analytics.report.layout import LATENCY_KEYS, Figure, render
from roamcast.analytics.report.names import Names
from roamcast.analytics.report.plain import unchecked
from roamcast.analytics.report.remedies import timeline_commands
from roamcast.transport.plurals import counted

Json = Mapping[str, Any]

BYTES_MAX = 300_000
STEPS = ((20, 60), (8, 40), (3, 25), (1, 15), (0, 10))
"""The limits to try, as (findings per kind, rows per table). The first one at which the page fits is used."""

BARS = 12
FILE_MAX = 90
"""The number of characters that are shown of a file's path."""


@dataclass(frozen=True, slots=True)
class Box:
    """The findings of one kind and severity."""

    group: Json
    """An entry of the summary's `findings`."""
    kind: Kind
    cases: Sequence[Sequence[Json]]
    """The examples that are shown. Those about the same two messages are one case."""
    omitted: int

    @property
    def total(self) -> int:
        """The number in its heading."""
        return heading_count(self.group)

    @classmethod
    def of(cls, group: Json, limit: int) -> Box:
        """Return the box with up to `limit` cases."""
        by_pair: dict[object, list[Json]] = {}
        for index, each in enumerate(group["examples"]):
            by_pair.setdefault((each["message"], each["other"]) if each["other"] else index, []).append(each)
        cases = list(by_pair.values())[:limit]
        return cls(group, kind_of(group["kind"]), cases, group["rows"] - sum(map(len, cases)))


def page(summary: Json) -> str:
    """Return the HTML page for a summary (see summary.py)."""
    html = ""
    figures = _day_in_plots(summary)
    for examples, rows in STEPS:
        html = _page(summary, figures, examples, rows)
        if len(html.encode()) < BYTES_MAX:
            break
    return html


def _page(summary: Json, figures: Sequence[Figure], examples: int, rows: int) -> str:
    violations, undecided, notes = (
        [Box.of(group, examples) for group in summary["findings"] if group["severity"] == severity]
        for severity in (VIOLATION, UNDECIDED, INFO)
    )
    return render(
        "page.html",
        report=summary,
        group=summary["run"]["group"],
        period="all days" if summary["day"] == WHOLE else summary["day"],
        names=Names({row["station"]: row["id"] for row in summary["stations"]}),
        short_path=partial(_short_path, summary["run"]["logs"]),
        violations=violations,
        causes=[box for kind in CAUSES for box in undecided if box.group["kind"] == kind],
        open_cases=[box for box in undecided if box.group["kind"] not in CAUSES],
        notes=notes,
        doubts=unchecked(summary["coverage"], rows),
        timeline_commands=partial(timeline_commands, summary),
        figures=figures,
        stations=_stations(summary["stations"], rows),
        live=summary["live"][:rows],
        rows=rows,
        retention=retention.sentence(summary),
    )


def _short_path(logs: str, path: str) -> str:
    path = path.removeprefix(logs.rstrip("/") + "/")
    return path if len(path) <= FILE_MAX else "…" + path[1 - FILE_MAX :]


def _stations(rows: Sequence[Json], limit: int) -> Sequence[Json]:
    """Return all stations, or else those with the most bad segments and the most deliveries."""
    if len(rows) <= limit:
        return rows
    return sorted(rows, key=lambda row: (-(row["segments_bad"] + row["segments_open"]), -row["deliveries"]))[:limit]


# ---- plots ----


def _day_in_plots(summary: Json) -> list[Figure]:
    hours, latency, gaps = summary["hours"], summary["latency"], summary["gaps"]
    column = {what: [hour[what] for hour in hours] for what in hours[0]}
    busy, moved = latency["deliveries"] > 0, gaps["count"] > 0
    if not busy and not summary["counts"]["handoffs"]:
        return []

    def histogram(bars: Sequence[Sequence[int]], unit: str) -> str:
        return plots.histogram(bars, short, unit) if bars else ""

    by_latency = "count by latency"
    if latency["negative"]:
        by_latency += f"; {counted(latency['negative'], 'delivery', 'deliveries')} with negative latency not shown"
    handoffs = plots.hourly(column["handoffs"], short, "handoffs") if summary["counts"]["handoffs"] else ""
    gap_series = [("p50", "p50", column["gap_p50_us"]), ("longest", "p99", column["gap_max_us"])]
    no_gap = "No gap was measured."
    lines = {"p99_us": "offline", "online_p50_us": "p50", "online_p99_us": "p99"}
    series = [(LATENCY_KEYS[style], style, column[name]) for name, style in lines.items()]
    latencies = plots.lines(series, duration) if any(column["p99_us"]) else ""
    return [
        Figure("Deliveries", "per hour", plots.hourly(column["deliveries"], short, "deliveries") if busy else ""),
        _station_bars(summary["stations"] if busy else []),
        Figure("Latency over the day", "", latencies, tuple(LATENCY_KEYS.items())),
        Figure("Latency online of all deliveries", by_latency, histogram(latency["online_histogram"], "deliveries")),
        _host_bars(summary["hosts"]),
        Figure("Handoffs", "per hour", handoffs, nothing="No host has changed its station."),
        Figure(
            "Gaps of handoffs over the day",
            "",
            plots.lines(gap_series, duration) if moved else "",
            (("p50", "p50"), ("p99", "longest")),
            no_gap,
        ),
        Figure(
            "Gaps of all handoffs",
            "from the last acknowledgement before to the first one after",
            histogram(gaps["histogram"], "handoffs"),
            nothing=no_gap,
        ),
    ]


def _station_bars(stations: Sequence[Json]) -> Figure:
    bars = [
        (
            f"{row['station']} {row['id']}".strip(),
            row["deliveries"],
            f"{short(row['deliveries'])} · {duration(row['online_p99_us'])}",
        )
        for row in sorted(stations, key=lambda row: (-row["deliveries"], row["station"]))[:BARS]
    ]
    which = f"the busiest {BARS} of {len(stations):,} stations, " if len(stations) > BARS else ""
    return Figure(
        "Deliveries by station", f"{which}with the p99 of the latency online", plots.named(bars) if bars else ""
    )


def _host_bars(hosts: Json) -> Figure:
    middle = hosts["online_p99_us"]["median"]
    bars = [
        (row["host"], row["online_p99_us"], duration(row["online_p99_us"])) for row in hosts["slowest_online"][:BARS]
    ]
    svg = plots.named(bars, (middle, duration(middle))) if bars else ""
    return Figure("Slowest hosts", "p99 of the latency online; the dashed line is the median host", svg)
