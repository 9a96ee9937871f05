"""Run cases of `--peers`, and restarts, with all versions in turn."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

from benchmarks.peers.cases import CASES, SYSTEMS, Case
from benchmarks.peers.series import Series, with_medians
from benchmarks.releases.versions import CURRENT, RELEASES, Version
from benchmarks.rig.child import Json, ask_all
from benchmarks.rig.plan import Plan

ROUNDS = 9
QUICK_ROUNDS = 3


@dataclass(frozen=True, slots=True)
class Traffic:
    """A case of `--peers` with one of Roamcast's systems."""

    case: Case
    system: str

    @property
    def title(self) -> str:
        """The name in tables."""
        return self.case.title + SYSTEMS[self.system].removeprefix("Roamcast")

    def measure(self, workdir: Path, versions: Sequence[Version], rounds: int) -> Json:
        """Return the faults and figures of each version."""
        case = self.case
        with ExitStack() as stack:
            all_series = {
                each.name: Series(case, each.deploy(stack, workdir / each.name, case, self.system)) for each in versions
            }
            for series in all_series.values():
                series.warm_up()
            for names in _turns(versions, min(rounds, case.rounds) if case.away_s else rounds):
                for name in names:
                    all_series[name].prepare()
                time.sleep(case.away_s)
                for name in names:
                    all_series[name].measure()
            return {name: series.finish() for name, series in all_series.items()}


@dataclass(frozen=True, slots=True)
class Restart:
    """The start of a station with enrolled hosts, until it answers `status`."""

    hosts: int

    @property
    def title(self) -> str:
        """The name in tables."""
        return f"Restart with {self.hosts:,} hosts"

    def measure(self, workdir: Path, versions: Sequence[Version], rounds: int) -> Json:
        """Return the figures of each version."""
        with ExitStack() as stack:
            groups = {each.name: each.start_station(stack, workdir / each.name) for each in versions}
            if self.hosts:
                ask_all(list(groups.values()), "enrol", count=self.hosts)
            starts: dict[str, list[Json]] = {name: [] for name in groups}
            for names in _turns(versions, rounds):
                for name in names:
                    starts[name].append(groups[name].ask("restart"))
        return {name: {"faults": {}, "figures": _figures(each)} for name, each in starts.items()}


WORKLOADS: dict[str, Traffic | Restart] = {
    "batches": Traffic(CASES["pipelined"], "batched"),
    "single-calls": Traffic(replace(CASES["pipelined"], messages=1_000), "plain"),
    "topic": Traffic(CASES["topic"], "batched"),
    "topic-single-calls": Traffic(replace(CASES["topic"], messages=200), "plain"),
    "drain-memory": Traffic(CASES["drain-memory"], "batched"),
    "drain": Traffic(CASES["drain"], "batched"),
    "round-trip": Traffic(replace(CASES["round-trip"], messages=200), "plain"),
    "restart-empty": Restart(0),
    "restart": Restart(10_000),
}


def measure(workdir: Path, plan: Plan, names: Sequence[str], rounds: int) -> Json:
    """Run the named workloads, or all."""
    versions = [*(Version.of_release(name, workdir) for name in RELEASES), Version(CURRENT)]
    cases = {}
    for name in dict.fromkeys(names or WORKLOADS):
        workload = WORKLOADS[name]
        plan.progress(workload.title)
        cases[name] = {"title": workload.title, "versions": workload.measure(workdir / name, versions, rounds)}
    return {"cases": cases}


def passed(results: Json) -> bool:
    """Return whether the current code delivered correctly."""
    return not any(any(case["versions"][CURRENT]["faults"].values()) for case in results["cases"].values())


def _turns(versions: Sequence[Version], rounds: int) -> Iterator[list[str]]:
    """Yield the names of the versions for each round, so that each takes every place in turn."""
    names = [version.name for version in versions]
    for _ in range(rounds):
        yield names
        names = [*names[1:], names[0]]


def _figures(rounds: Sequence[Json]) -> Json:
    columns = {name: [each[name] for each in rounds] for name in rounds[0]}
    return with_medians(columns)
