"""The index page: the verdict, volume and latency of each day. Its template is report/index.html.

A violation that was reported for one of the last 7 days heads the page. The charts cover the last 60 days.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import date
from itertools import pairwise

from roamcast.analytics.model.days import day_of, days_from
from roamcast.analytics.model.tables import UNDECIDED
from roamcast.analytics.model.verdict import CLEAN, EXIT_CODES, VIOLATED
from roamcast.analytics.overview.history import Day, group_of
from roamcast.analytics.report import plots
from roamcast.analytics.report.formatting import duration, short
from roamcast.analytics.report.layout import LATENCY_KEYS, Figure, render
from roamcast.analytics.report.totals import Totals
from roamcast.transport.plurals import counted

PLOTTED_DAYS = 60

RECENT_DAYS = 7
"""The number of days, up to the latest, in which a violation heads the page."""


@dataclass(frozen=True, slots=True)
class Row:
    """One audited day in the table."""

    day: str
    totals: Totals
    remarks: Sequence[str]
    skipped_before: Sequence[str]
    """The days between this one and the audited day before it."""


def page(days: Mapping[str, Day]) -> str:
    """Return the HTML page for the published days, of which there is at least one."""
    last = max(days)
    verdicts = Counter(day.totals.verdict for day in days.values())
    violated = [day for day in sorted(days, reverse=True) if days[day].totals.verdict == VIOLATED]
    late = sorted((each.day for each in days[last].reopened if each.new_violations), reverse=True)
    # A violation that late logs have shown is recent from the night that reported it.
    week = [day for day in _last_days(days, RECENT_DAYS) if day in days]
    reported = {*week, *(each.day for night in week for each in days[night].reopened if each.new_violations)}
    updated = max(day.audited for day in days.values())
    return render(
        "index.html",
        group=group_of(days),
        first=min(days),
        last=last,
        verdict=days[last].totals.verdict,
        verdict_counts={verdict: verdicts[verdict] for verdict in EXIT_CODES if verdicts[verdict]},
        violated=violated,
        late=late,
        recent=sorted({*late, *reported.intersection(violated)}, reverse=True),
        plotted=len(_last_days(days, PLOTTED_DAYS)),
        figures=_charts(days),
        rows=list(_rows(days)),
        updated=updated,
        overdue=days_from(last, day_of(updated) or last)[1:-1],
    )


def _last_days(days: Mapping[str, Day], number: int) -> list[str]:
    """Return up to `number` consecutive days that end with the latest, and begin no earlier than the first."""
    begin = max(1, date.fromisoformat(max(days)).toordinal() - number + 1)
    return days_from(max(min(days), date.fromordinal(begin).isoformat()), max(days))


def _charts(days: Mapping[str, Day]) -> list[Figure]:
    calendar = _last_days(days, PLOTTED_DAYS)
    totals = [days[day].totals if day in days else None for day in calendar]
    bars = [
        (each.deliveries, each.verdict, f"{counted(each.deliveries, 'delivery', 'deliveries')}, {each.verdict}")
        if each
        else None
        for each in totals
    ]
    lines = {"latency_p99_us": "offline", "online_latency_p50_us": "p50", "online_latency_p99_us": "p99"}
    series = [
        (LATENCY_KEYS[style], style, [getattr(each, name) if each else None for each in totals])
        for name, style in lines.items()
    ]
    is_timed = any(value is not None for _, _, values in series for value in values)
    latencies = plots.lines(series, duration, calendar) if is_timed else ""
    legend = (("", CLEAN), (UNDECIDED, UNDECIDED), (VIOLATED, VIOLATED))
    return [
        Figure("Deliveries per day", "", plots.daily(calendar, bars, short), legend),
        Figure("Latency per day", "", latencies, tuple(LATENCY_KEYS.items())),
    ]


def _rows(days: Mapping[str, Day]) -> Iterator[Row]:
    """Yield a row for each day, oldest first."""
    reopened = {each.day: night for night in sorted(days) for each in days[night].reopened}
    settled = max((day for day in days if not days[day].totals.provisional), default="")
    for previous, day in pairwise([min(days), *sorted(days)]):
        totals = days[day].totals
        remarks = [counted(totals.violations, "violation")] if totals.violations else []
        remarks += ["waits for logs" if day > settled else "lacks logs"] if totals.provisional else []
        remarks += [f"audited again with late logs by the run for {reopened[day]}"] if day in reopened else []
        yield Row(day, totals, remarks, days_from(previous, day)[1:-1])
