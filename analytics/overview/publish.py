"""Publication of the files that describe all days: the index page, and the metrics for Prometheus."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from prometheus_client import CollectorRegistry, Gauge, generate_latest

from roamcast.analytics.model.days import span
from roamcast.analytics.model.tables import UNDECIDED, VIOLATION
from roamcast.analytics.model.verdict import EXIT_CODES
from roamcast.analytics.overview import page
from roamcast.analytics.overview.history import Day, History, group_of
from roamcast.analytics.storage.directory import DirectoryOutput
from roamcast.analytics.storage.interface import Output

INDEX = "index.html"

METRICS = "metrics.prom"
SECOND = 1_000_000


def publish_overview(output: Output, history: History, metrics_copy: Path | None = None) -> None:
    """Replace the metrics, their local copy if there is one, and the index page. Raises PublishError."""
    text = exposition(history.days)
    output.put(METRICS, text)
    output.put(INDEX, page.page(history.days).encode(errors="backslashreplace"))
    if metrics_copy is not None:
        DirectoryOutput(metrics_copy.parent).put(metrics_copy.name, text)


def exposition(days: Mapping[str, Day]) -> bytes:
    """Return the metrics of the published days, of which there is at least one. Most describe the latest."""
    latest = max(days)
    totals = days[latest].totals
    group = group_of(days)
    registry = CollectorRegistry()

    def gauge(name: str, about: str, value: float) -> None:
        Gauge(f"roamcast_audit_{name}", about, ["group"], registry=registry).labels(group).set(value)

    def gauges(name: str, about: str, label: str, values: Mapping[str, float]) -> None:
        metric = Gauge(f"roamcast_audit_{name}", about, ["group", label], registry=registry)
        for key, value in values.items():
            metric.labels(group, key).set(value)

    gauge("day_end_timestamp_seconds", "The end of the latest audited day.", span(latest)[1] // SECOND)
    last_run = max(day.audited for day in days.values())
    gauge("last_run_timestamp_seconds", "The time at which a report was last published.", last_run // SECOND)
    violated = max((day.audited for day in days.values() if day.totals.violations), default=0)
    about = "The time at which a report with a violation was last published, for any day; 0 for never."
    gauge("last_violation_timestamp_seconds", about, violated // SECOND)
    verdicts = {verdict: verdict == totals.verdict for verdict in EXIT_CODES}
    gauges("verdict", "1 for the verdict of the latest day.", "verdict", verdicts)
    findings = {VIOLATION: totals.violations, UNDECIDED: totals.undecided}
    gauges("findings", "The findings of the latest day.", "severity", findings)
    gauge("messages", "The new messages of the latest day.", totals.messages)
    gauge("deliveries", "The deliveries of the latest day.", totals.deliveries)
    gauge("pending_deliveries", "The deliveries that were outstanding at the end of the latest day.", totals.pending)
    if totals.discarded is not None:
        gauge("discarded_messages", "The waiting messages that were discarded on the latest day.", totals.discarded)

    def percentiles(name: str, about: str, p50_us: int | None, p99_us: int | None) -> None:
        seconds = {label: us / SECOND for label, us in (("50", p50_us), ("99", p99_us)) if us is not None}
        gauges(name, about, "percentile", seconds)

    about = "The latency of the latest day's deliveries"
    percentiles("latency_seconds", f"{about}.", totals.latency_p50_us, totals.latency_p99_us)
    about += ", without the time for which hosts were offline."
    percentiles("online_latency_seconds", about, totals.online_latency_p50_us, totals.online_latency_p99_us)
    return generate_latest(registry)
