"""The study `handoff`: the added delay, buffer size and handoff cost, whose simulation Ohori et al. leave open."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.studies.handoff_load import (
    RADIO_DELAY,
    STAY,
    WIRED_DELAY,
    HandoffRun,
    Load,
    Measured,
)
from roamcast.middleware.simulator.studies.reporting import Progress, StudyResult, seed_span
from roamcast.middleware.simulator.studies.svg import Points, line_chart, linear_ticks, stacked

BASE = Load(hosts=16, stations=4, rate=20)
FACTORS = (0.5, 1, 2, 4)
"""The multiples of the base load that each variable takes, while the other two stay unchanged."""
VARIABLES = ("hosts", "stations", "rate")
DURATION = 30 * SECOND

PANELS: dict[str, tuple[str, Callable[[Measured], float]]] = {
    "Delay added by causal ordering": ("mean wait at a station, ms", lambda measured: measured.held.mean / MS),
    "Delay added by a handoff": ("mean, ms", lambda measured: (measured.moving.mean - measured.steady.mean) / MS),
    "Buffer size": ("mean log entries per station", lambda measured: measured.buffer.mean),
    "Messages per handoff": ("frames between stations", lambda measured: measured.per_handoff(measured.wired)),
}
"""The charts by title: (label of the y axis, plotted value)."""


def study_handoff(seeds: range, progress: Progress) -> StudyResult:
    """Tabulate and chart each variable."""
    loads = dict.fromkeys(_scaled(variable, factor) for variable in VARIABLES for factor in FACTORS)
    progress.total = len(loads) * len(seeds)
    sums = {load: Measured() for load in sorted(loads, key=_order)}
    violations = []
    for load, measured in sums.items():
        activity = f"{load.hosts} hosts, {load.stations} stations, {load.rate}/s"
        for seed in progress.track(seeds, activity):
            try:
                measured.add(HandoffRun(load, seed).run(DURATION))
            except Violation as violation:
                violations.append(
                    f"VIOLATION {activity}, seed {seed}: {violation.rule}: {'; '.join(violation.witness)}"
                )
    span = seed_span(seeds)
    lines = [*_head(span), *(_line(load, measured) for load, measured in sums.items()), *violations]
    return StudyResult("\n".join(lines), stacked([_chart(title, sums, span) for title in PANELS]), bool(violations))


def _scaled(variable: str, factor: float) -> Load:
    return replace(BASE, **{variable: round(factor * getattr(BASE, variable))})


def _order(load: Load) -> list[bool]:
    """Return the sort key that puts the base load first, and then groups the others by their variable."""
    return [getattr(load, variable) != getattr(BASE, variable) for variable in reversed(VARIABLES)]


def _head(span: str) -> list[str]:
    radio, wired = (f"{low // MS} to {high // MS} ms" for low, high in (RADIO_DELAY, WIRED_DELAY))
    return [
        f"Broadcasts among moving hosts ({span}, {DURATION // SECOND} s each)",
        f"A host moves every {STAY // SECOND} s on average. Host links take {radio}, and station links {wired}.",
        "steady, moving: from send to delivery, without and with a handoff of either host; held: the wait for ordering",
        "at a station; handoff: from the move to WELCOME; buffer: log entries per station; wired, radio: frames",
        "                      |           mean delay, ms         |    buffer   |          per handoff",
        " hosts stations  rate | steady   held   moving   handoff |  mean   max | wired  radio  PROGRESS moves",
    ]


def _line(load: Load, measured: Measured) -> str:
    steady, held, moving, handoff = (
        series.mean / MS for series in (measured.steady, measured.held, measured.moving, measured.handoff)
    )
    wired, radio, entries = map(measured.per_handoff, (measured.wired, measured.radio, measured.progress))
    return (
        f"{load.hosts:6}{load.stations:9}{load.rate:6} |"
        f"{steady:7.1f}{held:7.2f}{moving:9.1f}{handoff:10.1f} |{measured.buffer.mean:6.0f}{measured.buffer.most:6} |"
        f"{wired:6.2f}{radio:7.2f}{entries:10.2f}{measured.handoff.count:6}"
    )


def _chart(title: str, sums: dict[Load, Measured], span: str) -> str:
    label, value = PANELS[title]
    curves: dict[str, Points] = {
        variable: [(factor, value(sums[_scaled(variable, factor)])) for factor in FACTORS] for variable in VARIABLES
    }
    return line_chart(
        f"{title} ({span})",
        f"multiple of {BASE.hosts} hosts, {BASE.stations} stations or {BASE.rate} broadcasts per second",
        label,
        ((0, *FACTORS), linear_ticks(max(y for points in curves.values() for _, y in points))),
        curves,
    )
