"""The figures of a report by which days are compared."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import Any

from roamcast.analytics.model.tables import UNDECIDED, VIOLATION
from roamcast.analytics.model.verdict import EXIT_CODES
from roamcast.analytics.report.coverage import INFERRED, OPTIONAL


@dataclass(frozen=True, slots=True, kw_only=True)
class Totals:
    """One day by itself, without the earlier days that its run has reopened."""

    verdict: str
    provisional: bool
    violations: int
    undecided: int
    messages: int
    deliveries: int
    expired: int = 0
    pending: int
    hosts_active: int
    stations: int
    handoffs: int
    latency_p50_us: int | None
    latency_p99_us: int | None
    discarded: int | None = None
    online_latency_p50_us: int | None = None
    online_latency_p99_us: int | None = None
    """The reports of releases up to 0.4.0 lack the last three, and those up to 0.5.0 the following ones."""
    counted: int | None = None
    inferred: int | None = None
    inferred_older_station: int | None = None
    inferred_no_count: int | None = None
    inferred_subscription_ended: int | None = None
    inferred_subscription_contested: int | None = None
    inferred_mismatch: int | None = None
    optional_subscription_ended: int | None = None
    optional_subscription_contested: int | None = None

    def __post_init__(self) -> None:
        """Raise ValueError or TypeError for the values of a damaged file."""
        if self.verdict not in EXIT_CODES or not all(
            isinstance(
                getattr(self, each.name), int | None if each.default is None or each.name.endswith("_us") else int
            )
            for each in fields(self)
            if each.name != "verdict"
        ):
            raise ValueError("these are not the totals of a report")

    @classmethod
    def of(cls, report: Mapping[str, Any]) -> Totals:
        """Return the totals of a report.json of any version."""
        counts = report["counts"]
        return cls(
            verdict=report.get("day_verdict", report["verdict"]),
            provisional=report["provisional"],
            violations=sum(counts["findings"][VIOLATION].values()),
            undecided=sum(counts["findings"][UNDECIDED].values()),
            messages=sum(counts["messages"].values()),
            **{name: counts[name] for name in ("deliveries", "pending", "hosts_active", "stations", "handoffs")},
            expired=counts.get("expired", 0),
            latency_p50_us=report["latency"]["p50_us"],
            latency_p99_us=report["latency"]["p99_us"],
            discarded=counts.get("discarded"),
            online_latency_p50_us=report["latency"].get("online_p50_us"),
            online_latency_p99_us=report["latency"].get("online_p99_us"),
            **_coverage_columns(report.get("coverage", {})),
        )


def _coverage_columns(coverage: Mapping[str, Any]) -> dict[str, int]:
    if "counted" not in coverage:
        return {}
    return {
        "counted": coverage["counted"],
        "inferred": sum(coverage["inferred"].values()),
        **{f"inferred_{reason}": coverage["inferred"][reason] for reason in INFERRED},
        **{f"optional_{reason}": coverage["optional"][reason] for reason in OPTIONAL},
    }
