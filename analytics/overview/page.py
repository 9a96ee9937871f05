"""The index page: the verdict, volume and latency of each day."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from datetime import date
from itertools import pairwise

from roamcast.analytics.model.days import days_from
from roamcast.analytics.model.tables import UNDECIDED
from roamcast.analytics.model.verdict import CLEAN, EXIT_CODES, VIOLATED
from roamcast.analytics.overview.history import Day, group_of
from roamcast.analytics.report import plots
from roamcast.analytics.report.layout import banner, document, figure, key, table
from roamcast.analytics.report.publish import HTML
from roamcast.analytics.report.words import count, counted, duration, instant, listed, short

PLOTTED_DAYS = 60
LINKS_MAX = 5
"""The number of violated days to which the top of the page links."""

HEAD = ("day", "verdict", "deliveries", "new<br>messages", "latency<br>p50", "<br>p99", "hosts<br>active", "pending",
        "¶remarks")  # fmt: skip


def page(days: Mapping[str, Day]) -> str:
    """Return the HTML page for the published days, of which there is at least one."""
    first, last = min(days), max(days)
    body = f"{_verdict(days)}\n{_charts(days)}<h2>Days</h2>\n{table(HEAD, list(_rows(days))[::-1], 2)}\n"
    updated = instant(max(day.audited for day in days.values()))[:16]
    period = last if first == last else f"{first} to {last}"
    return document("All days", group_of(days), period, f'{body}<p class="soft">Updated {updated} UTC.</p>')


def _link(day: str) -> str:
    return f'<a href="{day}/{HTML}">{day}</a>'


def _verdict(days: Mapping[str, Day]) -> str:
    """Return the verdict of the latest report, and the tally of all days."""
    last = max(days)
    latest = days[last]
    by_verdict = {
        verdict: [day for day in sorted(days) if days[day].totals.verdict == verdict] for verdict in EXIT_CODES
    }
    sentence = f"The latest audited day, {_link(last)}, is {latest.totals.verdict}."
    late = [_link(each.day) for each in latest.reopened if each.new_violations]
    if late:
        sentence = f"Late logs show violations on {listed(late)}. {sentence}"
    if len(days) > 1:
        tally = listed([f"{len(found):,} {verdict}" for verdict, found in by_verdict.items() if found])
        sentence += f" {counted(len(days), 'day')} were audited: {tally}."
    note = ""
    if violated := by_verdict[VIOLATED][::-1]:
        more = [f"{len(violated) - LINKS_MAX:,} earlier"] if len(violated) > LINKS_MAX else []
        links = listed([*map(_link, violated[:LINKS_MAX]), *more])
        note = f'<p class="note"><b>Days with violations:</b> {links}</p>'
    return banner(VIOLATED if late else latest.totals.verdict, sentence) + note


def _charts(days: Mapping[str, Day]) -> str:
    begin = max(1, date.fromisoformat(max(days)).toordinal() - PLOTTED_DAYS + 1)
    calendar = days_from(max(min(days), date.fromordinal(begin).isoformat()), max(days))
    totals = [days[day].totals if day in days else None for day in calendar]
    bars = [
        (each.deliveries, each.verdict, f"{counted(each.deliveries, 'delivery', 'deliveries')}, {each.verdict}")
        if each
        else None
        for each in totals
    ]
    p50 = [each.latency_p50_us if each else None for each in totals]
    p99 = [each.latency_p99_us if each else None for each in totals]
    is_timed = any(value is not None for value in p50)
    latencies = plots.lines([("p50", "p50", p50), ("p99", "p99", p99)], duration, calendar) if is_timed else ""
    legend = " &nbsp; ".join((key("", CLEAN), key(UNDECIDED, UNDECIDED), key(VIOLATED, VIOLATED)))
    figures = (
        figure("Deliveries per day", legend, plots.daily(calendar, bars, short)),
        figure("Latency per day", f"{key('p50', 'p50')} &nbsp; {key('p99', 'p99')}", latencies),
    )
    title = f"The last {len(calendar)} days" if len(calendar) > 1 else "The last day"
    return f'<h2>{title}</h2>\n<div class="plots">{"".join(figures)}</div>\n'


def _rows(days: Mapping[str, Day]) -> Iterator[Sequence[str]]:
    """Yield a row for each day and for each gap between days, oldest first."""
    reopened = {each.day: night for night in sorted(days) for each in days[night].reopened}
    settled = max((day for day in days if not days[day].totals.provisional), default="")
    for previous, day in pairwise([min(days), *sorted(days)]):
        if skipped := days_from(previous, day)[1:-1]:
            dates = skipped[0] if len(skipped) == 1 else f"{skipped[0]}..{skipped[-1]}"
            remark = f"¶Add {counted(len(skipped), 'day')} with <code>--date {dates}</code>"
            yield (dates.replace("..", " to<br>"), '<span class="soft">not audited</span>', *["–"] * 6, remark)
        totals = days[day].totals
        remarks = [counted(totals.violations, "violation")] if totals.violations else []
        remarks += ["waits for logs" if day > settled else "lacks logs"] if totals.provisional else []
        remarks += [f"audited again with late logs by the run for {reopened[day]}"] if day in reopened else []
        yield (
            _link(day), f'<b class="{totals.verdict}">{totals.verdict}</b>', count(totals.deliveries),
            count(totals.messages), duration(totals.latency_p50_us), duration(totals.latency_p99_us),
            count(totals.hosts_active), count(totals.pending), "¶" + "; ".join(remarks),
        )  # fmt: skip
