"""The arithmetic that turns samples and rounds into a benchmark's figures."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import median

from benchmarks.rig.child import Json

SHARES = {"p50": 0.5, "p99": 0.99}
PATHS = {"one": "1", "two": "2"}
"""The label of the receiving hosts, by the number of stations that a message from the first station passes."""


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


def percentiles_ms(latencies_us: list[float]) -> Json:
    """Return p50 and p99 in milliseconds."""
    return {name: percentile(latencies_us, share) / 1_000 for name, share in SHARES.items()}


def lowest_percentiles(rounds: Sequence[Json]) -> Json:
    """Return the lowest p50 and the lowest p99 of all rounds, for each of `PATHS` that the rounds have."""
    return {
        path: {name: min(each[path][name] for each in rounds) for name in SHARES} for path in PATHS if path in rounds[0]
    }


def by_figure(rounds: Sequence[Json]) -> dict[str, list[float]]:
    """Return each figure's values, in the order of the rounds."""
    return {name: [each[name] for each in rounds] for name in rounds[0]}


def medians(rounds: Sequence[Json]) -> Json:
    """Return each figure's median over the rounds."""
    return {name: median(values) for name, values in by_figure(rounds).items()}


def with_medians(figures: dict[str, list[float]]) -> Json:
    """Return each figure's values by round, with their median."""
    return {name: {"median": median(values), "rounds": values} for name, values in figures.items()}
