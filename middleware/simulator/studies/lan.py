"""The studies `lan` and `lan-theorems`: whether the bounds of Saitoh et al. hold, and how tight they are."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial

from roamcast.middleware.simulator.scenarios.lan.run import run_lan
from roamcast.middleware.simulator.scenarios.lan.single_item_options import SingleItemOptions
from roamcast.middleware.simulator.scenarios.lan.single_item_run import run_single_item
from roamcast.middleware.simulator.studies.reporting import Progress, StudyResult, seed_span
from roamcast.middleware.simulator.studies.svg import line_chart

SHARES = (1.0, 0.7, 0.5, 0.4, 0.34, 0.3, 0.2, 0.1)
"""The tested windows, as fractions of the bound of theorem 1."""
NODES = range(2, 8)


@dataclass(frozen=True, slots=True)
class Curve:
    """One protocol with one kind of latency."""

    name: str
    is_late: Callable[[int, float], bool]
    """Function of a seed and a window fraction that returns whether an update arrives late."""


def _single_item(slow: bool, seed: int, share: float) -> bool:
    """Run a chain without crashes, in which all nodes start with different items and one update is made."""
    overrides = {
        "kind": "chain",
        "share": share,
        "slow": slow,
        "updates": 1,
        "old": True,
        "crashes": 0,
        "crash_per_step": 0.0,
    }
    return run_single_item(seed, overrides).rule == "late"


def _many_keys(slow: bool, seed: int, share: float) -> bool:
    """Run a chain without crashes, with a few updates of keys that all fit into one packet."""
    overrides = {
        "story": "plain",
        "kind": "chain",
        "share": share,
        "slow": slow,
        "days": 3,
        "updates": 4,
        "entries_max": 100,
        "kept_max": 10_000,
        "versions_max": 1_000,
        "purges": False,
        "crashes": 0,
        "crash_per_effect": 0.0,
    }
    return run_lan(seed, overrides=overrides).rule == "update late"


CURVES = (
    Curve("single item, mixed latencies", partial(_single_item, False)),
    Curve("single item, every send takes Tw", partial(_single_item, True)),
    Curve("many keys, mixed latencies", partial(_many_keys, False)),
    Curve("many keys, every send takes Tw", partial(_many_keys, True)),
)
"""Each curve is relative to its own bound. Only the single-item bound grows with the number of nodes."""


def study_windows(seeds: range, progress: Progress) -> StudyResult:
    """Measure how far the overlap of neighbours may fall below the bound of theorem 1 before updates are late."""
    progress.total = len(CURVES) * len(SHARES) * len(seeds)
    late: dict[str, list[int]] = {}
    for curve in CURVES:
        late[curve.name] = []
        for share in SHARES:
            tracked = progress.track(seeds, f"{curve.name}, window {share:g} x bound")
            late[curve.name].append(sum(curve.is_late(seed, share) for seed in tracked))
    span = seed_span(seeds)
    width = max(map(len, late))
    table = [
        f"Runs with a late update, of {len(seeds)} ({span}); chain of {NODES[0]} to {NODES[-1]} nodes",
        f"{'windows / bound of theorem 1':{width}}" + "".join(f"{share:6g}" for share in SHARES),
        *(f"{name:{width}}" + "".join(f"{count:6}" for count in counts) for name, counts in late.items()),
    ]
    chart = line_chart(
        f"Late updates when uptimes overlap too briefly ({span})",
        "window, as a fraction of the bound of theorem 1",
        "runs with a late update, %",
        ([tenth / 10 for tenth in range(11)], range(0, 101, 20)),
        {
            name: [(share, 100 * count / len(seeds)) for share, count in zip(SHARES, counts, strict=True)]
            for name, counts in late.items()
        },
    )
    return StudyResult("\n".join(table), chart, any(counts[0] for counts in late.values()))


@dataclass(slots=True)
class _Totals:
    """Totals over all runs with the same number of nodes."""

    runs: int = 0
    checks: int = 0
    longest: int = 0
    settled: float = 0.0
    """The longest time until quiescence, in units of Tw."""
    broken: list[str] = field(default_factory=list)


def study_theorems(seeds: range, progress: Progress) -> StudyResult:
    """Check the corrected theorems under all kinds of schedule, and measure how close the runs come to the bounds."""
    progress.total = len(seeds)
    sums = {nodes: _Totals() for nodes in NODES}
    for seed in progress.track(seeds, "single item"):
        result = run_single_item(seed)
        total = sums[result.options.nodes]
        total.runs += 1
        total.checks += result.checks
        total.longest = max(total.longest, result.longest)
        total.settled = max(total.settled, result.settled / result.options.timeout)
        if result.rule:
            total.broken.append(f"seed {seed}: {result.rule}: {' '.join(result.witness)}")
    span = seed_span(seeds)
    table = [
        f"Single item ({span}): checks of theorem 1; longest queue; time to quiescence in Tw, with bounds for Tc = 0",
        "nodes  runs    checks  failed  queue  bound    time    paper corrected",
    ]
    for nodes, total in sums.items():
        queue = SingleItemOptions.queue_bound(nodes)
        table.append(
            f"{nodes:5}{total.runs:6}{total.checks:10}{len(total.broken):8}{total.longest:7}{queue:7}"
            f"{total.settled:8.2f}{nodes - 1:9}{2 * (nodes - 1):10}"
        )
    broken = [line for total in sums.values() for line in total.broken]
    chart = line_chart(
        f"Time from equal stores to quiescence ({span})",
        "nodes",
        "Tw",
        (NODES, range(0, 15, 2)),
        {
            "longest seen": [(nodes, total.settled) for nodes, total in sums.items()],
            "theorem 2 as published, Tc = 0": [(nodes, nodes - 1) for nodes in NODES],
            "theorem 2 corrected, Tc = 0": [(nodes, 2 * (nodes - 1)) for nodes in NODES],
        },
    )
    return StudyResult("\n".join([*table, *broken]), chart, bool(broken))
