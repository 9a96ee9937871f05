"""Result tables and pass criterion of `--audit`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from benchmarks.audit.run import (
    BUSY_HOST,
    CHOSEN,
    ENGINES,
    FEW_HOSTS,
    LARGE_NIGHT,
    LOCAL,
    MANY_HOSTS,
    MANY_STATIONS,
    NIGHTS,
    SMALL_NIGHT,
    SPARK,
    WITH_ROWS,
)
from benchmarks.rig.child import Json
from benchmarks.rig.tables import table
from benchmarks.rig.verdict import Verdict


class Limit(NamedTuple):
    name: str
    value: float
    most: float


def limits(results: Json) -> Iterator[Limit]:
    """Yield the figures that must not be exceeded."""
    cases = results["audit"]
    if CHOSEN in cases:
        return
    large, with_rows = cases[LARGE_NIGHT][SPARK], cases[WITH_ROWS][SPARK]
    small = cases[SMALL_NIGHT][SPARK]
    yield Limit(f"{SMALL_NIGHT}: CPU against the bare job, ratio", small["cpu_s"] / results["bare_job"]["cpu_s"], 1.6)
    for process, most_mib in (("driver", 100), ("worker", 200)):
        added = with_rows[f"{process}_mib"] - large[f"{process}_mib"]
        yield Limit(f"{WITH_ROWS}: {process} above the large night, MiB", added, most_mib)
    for name in (LARGE_NIGHT, BUSY_HOST, MANY_STATIONS, WITH_ROWS, NIGHTS[30]):
        yield Limit(f"{name}: local engine, MiB", cases[name][LOCAL]["driver_mib"], 1024)
    for name, case, baseline, most in (
        ("30 times the hosts", MANY_HOSTS, FEW_HOSTS, 2),
        ("night 30 against night 2", NIGHTS[30], NIGHTS[2], 1.5),
    ):
        yield Limit(f"CPU for {name}, ratio", cases[case][LOCAL]["cpu_s"] / cases[baseline][LOCAL]["cpu_s"], most)


def rows_cpu_s(results: Json, engine: str) -> float:
    """Return the CPU time that a million rows of the table `deliveries` add to a night."""
    with_rows, without = (results["audit"][name][engine] for name in (WITH_ROWS, MANY_HOSTS))
    return float(1e6 * (with_rows["cpu_s"] - without["cpu_s"]) / with_rows["delivery_rows"])


def report(results: Json) -> str:
    """Format the results."""
    head = [
        "",
        "engine",
        "order events",
        "deliveries",
        "wall, s",
        "CPU, s",
        "of driver",
        "driver, MiB",
        "worker",
        "JVM",
        "bare jobs",
    ]
    rows = [
        [
            name,
            engine,
            f"{case['order_events']:,}",
            f"{case[engine]['deliveries']:,}",
            *(f"{case[engine][key]:.1f}" for key in ("wall_s", "cpu_s", "driver_cpu_s")),
            *(f"{case[engine][key]:,}" for key in ("driver_mib", "worker_mib", "jvm_mib")),
            f"{case[engine]['cpu_s'] / results['bare_job']['cpu_s']:.2f}",
        ]
        for name, case in results["audit"].items()
        for engine in ENGINES
        if engine in case
    ]
    notes = [
        "The whole command, on local[2] with a 1 GiB heap. CPU time is the sum of all processes.",
        "10 stations, 200 hosts and 99 % direct messages, unless named otherwise.",
        "Host cases, and nights 2 and 30 (3 stations, 1,000 hosts): 1 % broadcasts, and 1 % on a topic.",
        "Each run audits one day and writes the warehouse, without a row per delivery unless named.",
        "The night of 200 messages has 3 stations and 10 hosts, and writes a row per delivery.",
        f"The bare job (a default session, one mapInArrow, one shuffle) took {results['bare_job']['cpu_s']:.1f} s.",
    ]
    if chosen := results["audit"].get(CHOSEN):
        none, one, several = chosen[SPARK]["task_shares"]
        rate = chosen["order_events"] * 3_600 / chosen[SPARK]["cpu_s"]
        notes.append(f"Spark audited {rate:,.0f} order events per core-hour.")
        notes.append(f"No task ran for {none:.0%} of the time, one for {one:.0%}, and several for {several:.0%}.")
    else:
        notes.append(f"A million rows of deliveries add {rows_cpu_s(results, LOCAL):.1f} s on the local engine.")
    checked = [
        [limit.name, f"{limit.value:.2f}", f"{limit.most:g}", "" if limit.value <= limit.most else "EXCEEDED"]
        for limit in limits(results)
    ]
    text = table("Audit", head, rows, notes)
    return text + "\n" + table("Limits", ["", "measured", "at most", ""], checked) if checked else text


def judge(results: Json) -> Verdict:
    """Compare every figure with its limit. The logs are synthetic, so no message is delivered."""
    missed = (limit for limit in limits(results) if limit.value > limit.most)
    return Verdict(limits=[f"{limit.name} is {limit.value:.2f}, above {limit.most:g}" for limit in missed])
