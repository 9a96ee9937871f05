"""The figures of a report by which days are compared."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass
from typing import Any

from roamcast.analytics.model.tables import UNDECIDED, VIOLATION
from roamcast.analytics.model.verdict import EXIT_CODES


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
    """The reports of releases up to 0.4.0 lack the last three."""

    def __post_init__(self) -> None:
        """Raise ValueError or TypeError for the values of a damaged file."""
        numbers = {name: value for name, value in asdict(self).items() if name != "verdict"}
        unknown = {name for name in numbers if numbers[name] is None and (name.endswith("_us") or name == "discarded")}
        if self.verdict not in EXIT_CODES or not all(
            isinstance(numbers[name], int) for name in numbers.keys() - unknown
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
        )
