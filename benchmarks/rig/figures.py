"""The arithmetic that turns samples and rounds into a benchmark's figures."""

from __future__ import annotations

from benchmarks.rig.child import Json


def difference(after: Json, before: Json) -> Json:
    """Subtract two nested dictionaries of counters, such as two results of `usage`."""
    return {
        key: difference(value, before.get(key, {})) if isinstance(value, dict) else value - before.get(key, 0)
        for key, value in after.items()
    }


def percentile(values: list[float], share: float) -> float:
    """Return the quantile `share` (0 to 1) of `values`, or 0.0 if there are none."""
    if not values:
        return 0.0
    ordered = sorted(values)
    return ordered[min(len(ordered) - 1, int(share * len(ordered)))]


def latency_figures(times_ms: list[float]) -> Json:
    """Return the median, the 99th percentile and the maximum."""
    return {name: percentile(times_ms, share) for name, share in (("p50_ms", 0.5), ("p99_ms", 0.99), ("max_ms", 1.0))}
