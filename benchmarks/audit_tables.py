"""Result tables and pass criterion of `--audit`."""

from __future__ import annotations

from benchmarks.audit import CPU_LIMITS, FLOOR, TARGETS
from benchmarks.child import Json
from benchmarks.tables import table


def report(results: Json) -> str:
    """Format the results."""
    return "\n".join([*(size(entry) for entry in results["audit"]), hard(results["hard"])])


def size(results: Json) -> str:
    """Format the results for one input size."""
    methods = results["ways"]
    floor = methods[FLOOR]
    rows = []
    for name, entry in methods.items():
        ratio = entry["cpu_s"] / floor["cpu_s"]
        goal = TARGETS.get(name)
        cells = [
            f"{entry['wall_s']:.2f}",
            f"{entry['cpu_s']:.2f}",
            f"{1e6 * entry['cpu_s'] / results['deliveries']:.2f}",
        ]
        rows.append([name, *cells, f"{ratio:.2f} x", "" if goal is None else f"{goal:g} x"])
    head = ["", "wall, s", "CPU, s", "us/delivery", "CPU / floor", "target"]
    notes = [
        f"50 stations, 200 hosts, {results['events']:,} events in files; local[2], 1 GiB heap. CPU time is the sum of "
        "driver, JVM and workers.",
        "checks: from tables to verdict, by buckets of hosts. Logs hold deliveries as ranges, so nothing is shuffled.",
        "from files: decoding, hash chains, ingest and checks. The SQL query checks less than the audit.",
        f"Peak memory, MiB: {memory(results['peak_mib'])}",
    ]
    return table(f"Audit of {results['deliveries']:,} deliveries", head, rows, notes)


def hard(results: list[Json]) -> str:
    """Format the results of the stress cases."""
    rows = [
        [
            entry["name"],
            f"{entry['deliveries']:,}",
            f"{entry['files']:,}",
            f"{entry['wall_s']:.1f}",
            f"{entry['cpu_s']:.1f}",
            memory(entry["peak_mib"]),
        ]
        for entry in results
    ]
    head = ["", "deliveries", "files", "wall, s", "CPU, s", "peak memory, MiB"]
    return table("Stress cases, from files, on Spark with a 1 GiB heap", head, rows)


def memory(peaks: Json) -> str:
    """Format the peak memory of each process, largest first."""
    return ", ".join(f"{name.split()[0]} {mib:,}" for name, mib in sorted(peaks.items(), key=lambda entry: -entry[1]))


LIMITED_FROM = 2_000_000
"""Deliveries below which fixed costs dominate, so the CPU limits do not apply."""


def passed(results: Json) -> bool:
    """Return whether the Spark engine is within its CPU limits at every size to which they apply."""
    return not any(over(entry) for entry in results["audit"] if entry["deliveries"] >= LIMITED_FROM)


def over(results: Json) -> list[str]:
    """Return the methods that exceeded their CPU limit."""
    methods = results["ways"]
    return [name for name, gate in CPU_LIMITS.items() if methods[name]["cpu_s"] > gate * methods[FLOOR]["cpu_s"]]
