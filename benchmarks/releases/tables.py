"""The result table of `--releases`."""

from __future__ import annotations

from statistics import quantiles

from benchmarks.peers import tables as peer_tables
from benchmarks.releases.versions import CURRENT
from benchmarks.rig.child import Json
from benchmarks.rig.tables import table

FIGURES = {
    **{
        name: peer_tables.COLUMNS[name]
        for name in ("rate", "p50_ms", "p99_ms", "server_us", "sender_us", "receiver_us")
    },
    "start_s": ("seconds", ".2f"),
    "cpu_s": ("CPU seconds", ".2f"),
    "mib": ("MiB", ".0f"),
}
NOTE = "A ratio is the median over the rounds, with its quartiles. If those enclose 1, the difference is noise."


def report(results: Json) -> str:
    """Format one table per workload."""
    return "\n".join([*map(_case_table, results["cases"].values()), NOTE])


def _case_table(case: Json) -> str:
    versions = case["versions"]
    faults = [f"FAULTS: {name}: {each['faults']}" for name, each in versions.items() if any(each["faults"].values())]
    others, rows = [name for name in versions if name != CURRENT], []
    for name, (heading, style) in FIGURES.items():
        if not faults and name in versions[CURRENT]["figures"]:
            figures = {version: each["figures"][name] for version, each in versions.items()}
            ratios = [_ratio(figures[CURRENT], figures[other]) for other in others]
            rows.append([heading, *(format(each["median"], style) for each in figures.values()), *ratios])
    return table(case["title"], ["", *versions, *(f"{CURRENT} / {other}" for other in others)], rows, faults)


def _ratio(ours: Json, theirs: Json) -> str:
    low, middle, high = quantiles(new / old for new, old in zip(ours["rounds"], theirs["rounds"], strict=True))
    return f"{middle:.2f} ({low:.2f} to {high:.2f})"
