"""One endurance run: set up the fleet, measure a baseline, inject faults, and judge the result."""

from __future__ import annotations

import random
import time
from collections import Counter
from contextlib import ExitStack
from dataclasses import astuple
from pathlib import Path

from tabulate import tabulate

from examples.demo.auditing import audit, upload
from examples.demo.checker import check
from examples.demo.history import load
from examples.support.cluster import Cluster
from examples.support.commands import CommandFailed, launch_script
from roamcast.mss_station.testing.fault_proxy import FaultInjector
from roamcast.transport.sockets.file_limit import raise_file_limit
from tests.soak.real.faults import Faults
from tests.soak.real.fleet import Fleet
from tests.soak.real.footprint import Footprint, measure
from tests.soak.real.plan import Plan
from tests.soak.real.small_disk import SmallDisk

STATIONS = 3


class Endurance:
    """A run whose files go into the empty directory `home`.

    Args:
        may_mount: Whether the process may mount the volume for the full disk.
    """

    def __init__(self, home: Path, plan: Plan, *, may_mount: bool) -> None:
        self._home = home
        self._plan = plan
        self._may_mount = may_mount
        self._rng = random.Random(plan.seed)
        self._began = time.monotonic()
        self.injected: Counter[str] = Counter()
        self.delivery_failures: list[str] = []
        """The violations that the application logs or the audit show."""
        self.growth: list[str] = []
        """The figures that have not returned to their baseline."""

    def run(self) -> None:
        """Run to the end. Raises GroupError or WorkerFailed if a process fails or the fleet does not catch up."""
        raise_file_limit()
        with ExitStack() as stack:
            cluster = Cluster(self._home, STATIONS, launch=launch_script)
            disk = SmallDisk(self._home / "volume", cluster.stations[-1].directory) if self._may_mount else None
            if disk is not None:
                stack.callback(disk.close)
            stack.callback(cluster.close)
            fleet = Fleet(cluster, stack.enter_context(FaultInjector()), self._plan)
            for worker in fleet.workers:
                stack.callback(worker.kill)

            self._set_up(cluster, fleet)
            fleet.load(fleet.hosts)
            time.sleep(self._plan.warm_up_s)
            baseline = self._measure_at_rest(cluster, fleet)
            fleet.load(fleet.hosts)
            self._inject(Faults(cluster, fleet, disk, self._rng), cluster, fleet)
            self._compare(baseline, self._measure_at_rest(cluster, fleet))
            for worker in fleet.workers:
                worker.close()
            self._show(upload(cluster.stations, self._home / "journals", self._home / "uploaded"))
        self._check_deliveries(fleet)
        self._audit()

    def _set_up(self, cluster: Cluster, fleet: Fleet) -> None:
        cluster.start()
        self._show(f"{STATIONS} stations run in {self._home}")
        fleet.enrol()
        self._show(f"all stations know {self._plan.enrolled:,} hosts")
        fleet.attach()
        self._show(f"{self._plan.attached:,} hosts are attached")

    def _inject(self, faults: Faults, cluster: Cluster, fleet: Fleet) -> None:
        end = time.monotonic() + self._plan.faults_s
        for kind in faults.schedule():
            if time.monotonic() >= end and len(self.injected) == len(faults.kinds):
                break
            duration, pause = (self._rng.uniform(*self._plan.fault_s) for _ in range(2))
            with faults.kinds[kind]() as target:
                fleet.progress.read()
                totals = f"{fleet.progress.sent:,} sent, {fleet.progress.missing():,} deliveries pending"
                self._show(f"{kind}: {target}, {duration:.0f} s ({totals})")
                time.sleep(duration)
            self.injected[kind] += 1
            time.sleep(pause)
            _check_running(cluster)
        self._show("faults: " + ", ".join(f"{kind} {count}" for kind, count in sorted(self.injected.items())))

    def _measure_at_rest(self, cluster: Cluster, fleet: Fleet) -> dict[str, Footprint]:
        fleet.settle()
        self._show("all messages are delivered")
        fleet.spread()
        time.sleep(self._plan.rest_s)
        _check_running(cluster)
        return {station.id: measure(station) for station in cluster.stations}

    def _compare(self, before: dict[str, Footprint], after: dict[str, Footprint]) -> None:
        rows = []
        for station, footprint in after.items():
            pairs = zip(astuple(before[station]), astuple(footprint), strict=True)
            rows.append([station, *(f"{first:.1f} -> {last:.1f}" for first, last in pairs)])
            self.growth += [f"the {name} of {station} has grown" for name in footprint.growth(before[station])]
        print(tabulate(rows, ["MiB", "memory", "store", "write-ahead log", "delivery log"]), flush=True)

    def _check_deliveries(self, fleet: Fleet) -> None:
        """Check the application logs. No fault of this run excuses a gap or a repetition."""
        verdict = check(load((self._home / "logs").glob("*.jsonl")), fleet.hosts)
        self._show(f"{verdict.messages:,} messages, {verdict.deliveries:,} deliveries: {verdict.line()}")
        if not verdict.good or verdict.gaps + verdict.missed + verdict.repeated + verdict.gone:
            self.delivery_failures += [f"{verdict.line()}, gaps {verdict.gaps}", *verdict.witnesses]
        if not verdict.deliveries:
            self.delivery_failures.append("no message was delivered")

    def _audit(self) -> None:
        verdict, report = audit(self._home / "uploaded", self._home / "audit", "local", self._show)
        if verdict != "clean":
            self.delivery_failures.append(f"the audit is {verdict}: {report}")

    def _show(self, text: str) -> None:
        minutes, seconds = divmod(round(time.monotonic() - self._began), 60)
        print(f"{minutes:3}:{seconds:02} {text}", flush=True)


def _check_running(cluster: Cluster) -> None:
    for station in cluster.stations:
        if not station.running:
            raise CommandFailed(f"{station.id} has exited:\n{station.output()[-4000:]}")
