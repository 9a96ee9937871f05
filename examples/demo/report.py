"""The table of figures at the end of a run."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from examples.demo.history import History
from examples.demo.verdict import Verdict


def percentile(values: Sequence[float], share: float) -> float:
    """Return the nearest-rank quantile `share` (0 to 1) of `values`, or 0 if there are none."""
    ordered = sorted(values)
    return ordered[min(len(ordered) - 1, int(share * len(ordered)))] if ordered else 0.0


def handoffs_us(history: History, asleep: frozenset[str] = frozenset()) -> list[int]:
    """Return the microseconds from each call of move() to the session at that station.

    Moves that were superseded by another one, and those of the hosts `asleep`, are left out.
    """
    times = []
    asked: dict[str, tuple[object, int]] = {}
    moving = ("move", "attached")
    entries = [entry for entry in history.others if entry["event"] in moving and entry["host"] not in asleep]
    for entry in sorted(entries, key=lambda entry: int(str(entry["t"]))):
        host, t = str(entry["host"]), int(str(entry["t"]))
        if entry["event"] == "move":
            asked[host] = (entry["station"], t)
        elif host in asked:
            station, since = asked.pop(host)
            if station == entry["station"]:
                times.append(t - since)
    return times


def milliseconds(values_us: Sequence[float], share: float) -> str:
    """Format the quantile `share` of `values_us` in milliseconds."""
    return f"{percentile(values_us, share) / 1000:,.1f} ms"


def count(history: History, kind: str, state: str = "") -> int:
    """Count the events of this kind and state in all application logs."""
    return sum(event.kind == kind and event.state == state for events in history.events.values() for event in events)


def table(verdict: Verdict, history: History, faults: dict[str, int], asleep: Iterable[str]) -> str:
    """Format the figures of a run, one per line. The suspended hosts `asleep` are left out of the latencies."""
    skip = frozenset(asleep)
    latencies = [value for host, values in verdict.latencies_us.items() if host not in skip for value in values]
    moves = handoffs_us(history, skip)
    rows = {
        "messages": f"{verdict.messages:,}",
        "deliveries": f"{verdict.deliveries:,}",
        "on topics": f"{verdict.on_topics:,}",
        "retained": f"{count(history, 'retained'):,}",
        "subscriptions": f"{count(history, 'change', 'subscribed'):,}",
        "handoffs": f"{len(moves):,}",
        **{name: f"{count:,}" for name, count in faults.items()},
        "latency p50": milliseconds(latencies, 0.50),
        "latency p99": milliseconds(latencies, 0.99),
        "handoff p50": milliseconds(moves, 0.50),
        "handoff p99": milliseconds(moves, 0.99),
    }
    if verdict.gaps:
        rows["discontinuities"] = f"{verdict.gaps:,}"
    width = max(map(len, rows))
    return "\n".join(f"  {name:<{width}}  {value:>12}" for name, value in rows.items())
