"""The study `max-cb`: waiting times and tag sizes by MAX_CB, under the rule of Yoshimoto et al. and with a horizon."""

from __future__ import annotations

from collections.abc import Iterable

from roamcast.middleware.delta_causal.settings import LiveSettings, Rule
from roamcast.middleware.model.settings import MS
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.studies.max_cb_load import DELTA, Load, LoadModel, Measured
from roamcast.middleware.simulator.studies.reporting import Progress, StudyResult, seed_span
from roamcast.middleware.simulator.studies.svg import Points, line_chart

NUMBERS = (8, 16)
"""The tested numbers of stations."""
GAPS = (1, 5, 20)
"""The tested rates, in messages per station and delta."""
BOUNDS = (1, 2, 4, 8, 16)
"""The tested values of MAX_CB."""
MESSAGES = 4_000
"""Number of measured messages per run; a tenth of this for broadcasts."""

Column = tuple[Rule, int | None]
UNBOUNDED: Column = (Rule.HORIZON, None)
COLUMNS: tuple[Column, ...] = (UNBOUNDED, *((rule, bound) for bound in BOUNDS for rule in (Rule.PAPER, Rule.HORIZON)))


def study_max_cb(seeds: range, progress: Progress) -> StudyResult:
    """Tabulate all loads, and chart the waiting times for the largest number of stations."""
    progress.total = 2 * len(NUMBERS) * len(GAPS) * len(COLUMNS) * len(seeds)
    sums: dict[tuple[Load, Column], Measured] = {}
    for is_broadcast in (False, True):
        for number in NUMBERS:
            for gap in GAPS:
                load = Load(number, DELTA // gap, is_broadcast)
                activity = f"{number} stations, {'broadcast' if is_broadcast else 'unicast'}, gap delta/{gap}"
                for column in COLUMNS:
                    sums[load, column] = _measured(load, column, progress.track(seeds, activity))
    span = seed_span(seeds)
    lines = [*_head(span), *(_line(load, bound, sums) for load in _loads(sums) for bound in BOUNDS)]
    broken = any(_is_broken(load, column, measured) for (load, column), measured in sums.items())
    return StudyResult("\n".join(lines), _chart(sums, span), broken)


def _measured(load: Load, column: Column, seeds: Iterable[int]) -> Measured:
    rule, bound = column
    total = Measured()
    for seed in seeds:
        rng = stream(seed, f"load {load.stations} {load.gap} {load.is_broadcast}")
        model = LoadModel(load, LiveSettings(rule=rule, entries_max=bound), rng)
        total.add(model.run(MESSAGES // 10 if load.is_broadcast else MESSAGES))
    return total


def _loads(sums: dict[tuple[Load, Column], Measured]) -> list[Load]:
    return list(dict.fromkeys(load for load, _ in sums))


def _is_broken(load: Load, column: Column, measured: Measured) -> bool:
    """Return whether a list has more than MAX_CB entries, or messages wait beyond their deadlines."""
    bound = column[1]
    lists = 1 if load.is_broadcast else load.stations - 1
    is_long = bound is not None and measured.entries > bound * lists * measured.messages
    return is_long or measured.waited > measured.until_deadline


def _head(span: str) -> list[str]:
    return [
        f"Mean wait in ms / mean tag entries ({span}, {MESSAGES} messages or {MESSAGES // 10} broadcasts)",
        "O(1): always wait for the deadline; paper: Yoshimoto et al.; horizon: one entry per sender and a horizon",
        " N  to      gap        |   O(1)    unbounded     | MAX_CB        paper         horizon",
    ]


def _line(load: Load, bound: int, sums: dict[tuple[Load, Column], Measured]) -> str:
    cells = [
        f"{measured.wait_ms:5.1f} / {measured.mean_entries:5.1f}"
        for column in (UNBOUNDED, (Rule.PAPER, bound), (Rule.HORIZON, bound))
        for measured in [sums[load, column]]
    ]
    to = "all" if load.is_broadcast else "one"
    gap = "delta" if load.gap == DELTA else f"delta/{DELTA // load.gap}"
    return (
        f"{load.stations:2}  {to:6}  {gap:9}  |{sums[load, UNBOUNDED].deadline_ms:7.1f}{cells[0]:>17}    |"
        f"{bound:6}{cells[1]:>17}{cells[2]:>16}"
    )


def _chart(sums: dict[tuple[Load, Column], Measured], span: str) -> str:
    curves: dict[str, Points] = {}
    for gap in GAPS[1:]:
        load = Load(NUMBERS[-1], DELTA // gap)
        for name, rule in (("paper", Rule.PAPER), ("horizon", Rule.HORIZON)):
            curves[f"{name}, delta/{gap}"] = [(bound, sums[load, (rule, bound)].wait_ms) for bound in BOUNDS]
        least = sums[load, UNBOUNDED].wait_ms
        curves[f"unbounded, delta/{gap}"] = [(BOUNDS[0], least), (BOUNDS[-1], least)]
    return line_chart(
        f"Wait after arrival, {NUMBERS[-1]} stations, delta {DELTA // MS} ms ({span})",
        "MAX_CB",
        "mean wait, ms",
        (BOUNDS, (1, 2, 5, 10, 20, 50, 100)),
        curves,
        is_logarithmic=True,
    )
