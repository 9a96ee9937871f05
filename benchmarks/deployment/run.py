"""The order of the phases of `--deployment`. Each phase prints its figures when it ends."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from benchmarks.deployment.jetstream import JetStream
from benchmarks.deployment.mailboxes import run as mailboxes
from benchmarks.deployment.mailboxes import workload as mailbox_workload
from benchmarks.deployment.operations import OPERATIONS
from benchmarks.deployment.prepare import provide
from benchmarks.deployment.site import Site
from benchmarks.deployment.tables import listed
from benchmarks.deployment.verdicts import is_sustained
from benchmarks.rig.child import Json
from benchmarks.rig.plan import Plan
from benchmarks.servers import nats_server


@dataclass(frozen=True, slots=True)
class Workload:
    """The size of a run."""

    enrolled: int
    attached: int
    rates: tuple[int, ...]
    """Ascending messages per second. The warm-up and the operations run at the first."""
    step_s: float
    follow_up_s: float
    """The time for which traffic continues after an operation, so that its late effects count."""
    to_phones: mailbox_workload.Workload | None
    """The size of the phases from the backend to phones, or None to leave them out."""
    has_operations: bool = True


FULL = Workload(
    100_000, 3_000, (100, 300, 600, 1_000, 1_500, 2_000, 3_000, 4_000, 6_000), 10.0, 3.0, mailbox_workload.FULL
)
QUICK = Workload(2_000, 60, (50, 200), 2.0, 0.5, mailbox_workload.QUICK)


def _followed_by(seconds: float, action: Callable[[Site], Json], site: Site) -> Json:
    results = action(site)
    time.sleep(seconds)
    return results


def _raise_rate(name: str, plan: Plan, workload: Workload, offer: Callable[[int], Json]) -> list[Json]:
    """Warm up, and then offer each rate until one is not sustained."""
    offer(workload.rates[0])
    steps = []
    for rate in workload.rates:
        steps.append(offer(rate))
        plan.progress(f"{name}: {listed(steps[-1])}")
        if not is_sustained(steps[-1]):
            break
    return steps


def _measure_stations(site: Site, plan: Plan, workload: Workload) -> Json:
    steady = partial(_followed_by, workload.step_s, lambda site: {})
    rates = _raise_rate("Roamcast", plan, workload, lambda rate: site.measure(rate, steady))
    operations = {}
    for name, operation in OPERATIONS.items() if workload.has_operations else ():
        operations[name] = site.measure(workload.rates[0], partial(_followed_by, workload.follow_up_s, operation))
        plan.progress(f"{name}: {listed(operations[name])}")
    checks = site.check()
    plan.progress(f"checks: {listed(checks)}")
    return {"rates": rates, "operations": operations, **checks}


def _measure_jetstream(workdir: Path, plan: Plan, workload: Workload, program: str | None) -> list[Json]:
    if program is None:
        return []
    with ExitStack() as stack:
        servers = JetStream(stack, workdir / "jetstream", workload.attached, program)
        return _raise_rate("JetStream", plan, workload, lambda rate: servers.offer(rate, workload.step_s))


def measure(
    workdir: Path, plan: Plan, workload: Workload, prepared: Path | None = None, program: str | None = None
) -> Json:
    """Run the benchmark on a copy of the stations in `prepared`, which is created if it does not exist.

    `program` is a nats-server that can sync. The default is the installed one, if it can.
    """
    program = program or nats_server.find_synced()
    for caveat in nats_server.caveats(program):
        plan.progress(caveat)
    prepared = (prepared or workdir / "prepared").absolute()
    if not prepared.exists():
        plan.progress(f"deployment: preparing {workload.enrolled:,} hosts in {prepared}")
    provide(prepared, workload.enrolled, workload.attached)
    plan.progress("deployment: starting the stations, the bridge and the hosts")
    with ExitStack() as stack:
        results = _measure_stations(Site(stack, workdir, prepared), plan, workload)
    results["jetstream"] = _measure_jetstream(workdir, plan, workload, program)
    if workload.to_phones is not None:
        results["mailboxes"] = mailboxes.measure(workdir, plan, workload.to_phones, prepared, program)
    return {"enrolled": workload.enrolled, "attached": workload.attached, **results}
