"""The work from a backend to phones, without the other phases of `--deployment`. The results are Markdown tables.

Exit codes: 0 on success, 1 if a message was lost, doubled, reordered or not confirmed, 2 after a usage error, and 3 if
the benchmark could not run.
"""

from __future__ import annotations

import argparse
import json
import shutil
import signal
import sys
import tempfile
from dataclasses import replace
from pathlib import Path

from benchmarks.deployment.mailboxes import run, tables
from benchmarks.deployment.mailboxes.workload import FULL, QUICK
from benchmarks.deployment.prepare import FLEET_FILE, provide
from benchmarks.rig.child import ChildFailed
from benchmarks.rig.machine import cpu_ticks, load_line, machine, steal_line, steal_share
from benchmarks.rig.plan import default_plan
from benchmarks.rig.verdict import UNFINISHED
from benchmarks.servers import nats_server
from examples.support.commands import CommandFailed
from examples.support.debian_packages import nats_can_sync
from roamcast.mss_station.testing import GroupError

MAILBOXES, QUICK_MAILBOXES = 30_000, 60
PREPARED = f"take the enrolled hosts from this directory; a new one gets {MAILBOXES:,}"


def parse_arguments(arguments: list[str]) -> argparse.Namespace:
    """Parse the command line, or exit with code 2."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.deployment.mailboxes", description=__doc__)
    parser.add_argument("--prepared", type=Path, metavar="DIR", help=PREPARED)
    parser.add_argument("--repeats", type=int, default=3, help="rounds, whose median is shown (default: %(default)s)")
    parser.add_argument("--quick", action="store_true", help="a tiny run, whose figures mean nothing")
    parser.add_argument(
        "--nats-server", type=nats_server.named, metavar="PATH", help="the program to use, 2.10 or newer"
    )
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write the figures of every round")
    args = parser.parse_args(arguments)
    if args.repeats < 1:
        parser.error("--repeats must be at least 1")
    if args.prepared and args.prepared.exists() and not (args.prepared / FLEET_FILE).is_file():
        parser.error(f"--prepared: {args.prepared} exists, but no run has prepared it; name a new directory")
    if args.nats_server and not nats_can_sync(args.nats_server):
        parser.error(f"--nats-server: {args.nats_server} is not nats-server 2.10 or newer")
    if args.json and (args.json.is_dir() or not args.json.parent.is_dir()):
        parser.error(f"--json: {args.json} must be a file name in an existing directory")
    return args


def main(arguments: list[str]) -> int:
    """Run the benchmark, print its tables, and return the exit code."""
    args = parse_arguments(arguments)
    workload, mailboxes = (QUICK, QUICK_MAILBOXES) if args.quick else (FULL, MAILBOXES)
    plan = replace(default_plan(()), repeats=args.repeats)
    program = args.nats_server or nats_server.find_synced()
    plan.progress(load_line("before") + ("" if program else f"\n{nats_server.MISSING}"))
    for caveat in nats_server.caveats(program):
        plan.progress(caveat)
    ticks, workdir = cpu_ticks(), Path(tempfile.mkdtemp(prefix="roamcast-bench-"))
    prepared = (args.prepared or workdir / "prepared").absolute()
    try:
        if not prepared.exists():
            plan.progress(f"mailboxes: preparing {mailboxes:,} hosts in {prepared}")
            provide(prepared, mailboxes, workload.attached + workload.visitors)
        results = {"machine": machine(), **run.measure(workdir, plan, workload, prepared, program)}
    except (ChildFailed, CommandFailed, GroupError) as error:
        print(f"bench: {error}\nbench: the process logs are in {workdir}", file=sys.stderr)
        print(UNFINISHED)
        return 3
    except BaseException:  # interrupted
        shutil.rmtree(workdir)
        raise
    shutil.rmtree(workdir)
    plan.progress(steal_line(steal_share(ticks, cpu_ticks())))
    if args.json:
        args.json.write_text(json.dumps(results, indent=1) + "\n")
    print(tables.report(results), end="")
    verdict = run.judge(results)
    print(f"\n{verdict}")
    return 0 if verdict.passed else 1


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    sys.exit(main(sys.argv[1:]))
