"""Run cases of `--peers`, and restarts, with all versions in turn. JetStream takes part in those with three servers."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

from benchmarks.peers.bodies import total
from benchmarks.peers.cases import CASES, SYSTEMS, Case
from benchmarks.peers.series import Series
from benchmarks.releases.versions import CURRENT, RELEASES, Contestant, JetStream, Version
from benchmarks.rig.child import Json, ask_all
from benchmarks.rig.figures import by_figure, with_medians
from benchmarks.rig.plan import Plan
from benchmarks.rig.verdict import Verdict, summed
from benchmarks.servers import nats_server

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
        contestants = _contestants(case, versions)
        with ExitStack() as stack:
            all_series = {
                each.name: Series(case, each.deploy(stack, workdir / each.name, case, self.system))
                for each in contestants
            }
            for series in all_series.values():
                series.warm_up()
            for names in _turns(contestants, rounds):
                for name in names:
                    all_series[name].prepare()
                time.sleep(case.away_s)
                for name in names:
                    all_series[name].measure()
            return {name: series.finish() for name, series in all_series.items()}


@dataclass(frozen=True, slots=True)
class Fleet:
    """Hosts that send in turn.

    A pause in the traffic would change how often the agents ping. So the contestants do not wait for each other, and
    each round starts its own servers.
    """

    case: Case
    settle_s: float = 50
    """The warm-up, in which the agents end their frequent pings after attaching and notice that they only send."""

    @property
    def title(self) -> str:
        """The name in tables."""
        return self.case.title

    def measure(self, workdir: Path, versions: Sequence[Version], rounds: int) -> Json:
        """Return the faults and figures of each version."""
        contestants = {each.name: each for each in _contestants(self.case, versions)}
        results: dict[str, list[Json]] = {name: [] for name in contestants}
        for turn, names in enumerate(_turns(list(contestants.values()), min(rounds, self.case.rounds))):
            for name in names:
                results[name].append(self._round(workdir / f"{name}-{turn}", contestants[name]))
        return {
            name: {
                "faults": total([result["faults"] for result in each]),
                "figures": _figures([result["figures"] for result in each]),
            }
            for name, each in results.items()
        }

    def _round(self, workdir: Path, contestant: Contestant) -> Json:
        """Return the faults, and the figures after the agents' pings have settled."""
        with ExitStack() as stack:
            series = Series(self.case, contestant.deploy(stack, workdir, self.case, "batched"))
            if isinstance(contestant, Version):
                series.warm_up(round(self.settle_s * self.case.rate))
            else:
                series.warm_up()
            series.measure()
            result = series.finish()
        return {**result, "figures": {name: each["median"] for name, each in result["figures"].items()}}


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
            groups = {each.name: each.start_group(stack, workdir / each.name, 1) for each in versions}
            if self.hosts:
                ask_all(list(groups.values()), "enrol", count=self.hosts)
            starts: dict[str, list[Json]] = {name: [] for name in groups}
            for names in _turns(versions, rounds):
                for name in names:
                    starts[name].append(groups[name].ask("restart"))
        return {name: {"faults": {}, "figures": _figures(each)} for name, each in starts.items()}


WORKLOADS: dict[str, Traffic | Fleet | Restart] = {
    "batches": Traffic(CASES["pipelined"], "batched"),
    "single-calls": Traffic(replace(CASES["pipelined"], messages=1_000), "plain"),
    "topic": Traffic(CASES["topic"], "batched"),
    "topic-single-calls": Traffic(replace(CASES["topic"], messages=200), "plain"),
    "drain-memory": Traffic(CASES["drain-memory"], "batched"),
    "drain": Traffic(CASES["drain"], "batched"),
    "round-trip": Traffic(replace(CASES["round-trip"], messages=200), "plain"),
    "group-batches": Traffic(CASES["replicated"], "batched"),
    "group-single-calls": Traffic(replace(CASES["replicated"], messages=1_000), "plain"),
    "group-round-trip": Traffic(replace(CASES["replicated-round-trip"], messages=200), "plain"),
    "group-fleet": Fleet(
        Case(
            "Three servers, 1,000 hosts that send every 10 s",
            "fleet",
            (),
            3_000,
            rounds=3,
            rate=100,
            replicated=True,
            hosts=1_000,
        )
    ),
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


def judge(results: Json) -> Verdict:
    """Check that the current code delivered correctly."""
    return Verdict(summed(case["versions"][CURRENT]["faults"] for case in results["cases"].values()))


def _contestants(case: Case, versions: Sequence[Version]) -> Sequence[Contestant]:
    """Return all versions, or for a replicated case the last release, the current code and, if possible, JetStream."""
    if not case.replicated:
        return versions
    program = nats_server.find_synced()
    return [*versions[-2:], *([JetStream(program)] if program else [])]


def _turns(versions: Sequence[Contestant], rounds: int) -> Iterator[list[str]]:
    """Yield the names of the versions for each round, so that each takes every place in turn."""
    names = [version.name for version in versions]
    for _ in range(rounds):
        yield names
        names = [*names[1:], names[0]]


def _figures(rounds: Sequence[Json]) -> Json:
    return with_medians(by_figure(rounds))
