"""The command line of the benchmarks: `python3 dev.py bench`, or `python -m benchmarks`.

Each mode measures Roamcast and a baseline in alternating rounds and keeps the best round of each, or the median.
Other load on the machine distorts absolute figures much more than the ratios between them.
"""

from __future__ import annotations

import argparse
import json
import shutil
import signal
import sys
import tempfile
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.agent import startup
from benchmarks.clusters import load as cluster_load
from benchmarks.clusters import tables as cluster_tables
from benchmarks.deployment.prepare import FLEET_FILE
from benchmarks.failover import run as failover
from benchmarks.kotlin import run as kotlin
from benchmarks.kotlin import tables as kotlin_tables
from benchmarks.lan import run as lan
from benchmarks.lan import tables as lan_tables
from benchmarks.links import run as links
from benchmarks.links import tables as link_tables
from benchmarks.live import run as live
from benchmarks.live import tables as live_tables
from benchmarks.peers import options as peer_options
from benchmarks.peers import run as peer_run
from benchmarks.peers import tables as peer_tables
from benchmarks.peers.cases import CASES
from benchmarks.rig.child import ChildFailed, Json
from benchmarks.rig.machine import cpu_ticks, load_line, machine, steal_line, steal_share
from benchmarks.rig.plan import Plan, default_plan, quick_plan
from benchmarks.rig.verdict import NONE_LOST, UNFINISHED, Verdict
from benchmarks.servers import nats_server
from benchmarks.station import log_cost, restart, scrubbing, sleeping
from benchmarks.station import run as station
from benchmarks.station_link import causal_headers
from benchmarks.topics import costs as topic_costs
from benchmarks.topics import run as topics
from benchmarks.topics import tables as topic_tables
from benchmarks.web_relay import run as web_relay
from roamcast.mss_station.testing import GroupError

# These limits only end a run that hangs. A run that exceeds one loses its results, so they allow for slow cores.
LIMIT_S = 20 * 60
LONG_LIMIT_S = 60 * 60
DEPLOYMENT_LIMIT_S = 3 * 60 * 60
AUDIT_LIMIT_S = 4 * 60 * 60

CHECK_FAILURES = lan.NotConverged, log_cost.LogGrowsWithHosts, topic_costs.HeadersDiffer
"""Errors that mean a failed check (exit code 1), as opposed to a run that could not finish (exit code 3)."""

EPILOG = """\
The last line of a run says whether delivery was correct, and which limits it has missed.
It also names missed targets, which are goals for speed or memory that do not fail a run.

exit codes:
  0  success; --startup, --web, --erasure, --sleeping, --renewal and --clusters check no limit
  1  a check failed: a message was lost, duplicated, reordered or late; a header or the
     delivery log grew with the number of hosts or topics; causal headers exceeded
     8 + 2 x stations bytes; stations did not converge; the audit, the relay, the bridge, a
     wake-up or the hosts' return after a restart missed a limit; a live flood more than doubled
     the latency of durable messages; or a running station was taken for dead
  2  usage error
  3  the benchmark could not run
"""


@dataclass(frozen=True)
class Benchmark:
    """The functions that run a benchmark, format its results, and check them."""

    measure: Callable[[Path, Plan], Json]
    report: Callable[[Json], str]
    judge: Callable[[Json], Verdict] = lambda results: Verdict()


@dataclass(frozen=True)
class Mode:
    """A benchmark as the command line offers it."""

    help: str
    create: Callable[[argparse.Namespace], Benchmark]
    limit_s: int = LIMIT_S
    """The time after which the run ends with exit code 3."""
    argument: Mapping[str, Any] = field(default_factory=lambda: {"action": "store_true"})
    """The keywords of `add_argument` that describe the flag's values."""


def _peers(args: argparse.Namespace) -> Benchmark:
    measure = partial(peer_run.measure, options=peer_options.Options.of(args))
    return Benchmark(measure, peer_tables.report, peer_run.judge)


def _links(args: argparse.Namespace) -> Benchmark:
    measure = partial(links.measure, names=args.links or links.NAMES, quick=args.quick)
    return Benchmark(measure, link_tables.report, links.judge)


def _headers(args: argparse.Namespace) -> Benchmark:
    return Benchmark(
        lambda workdir, plan: {"headers": causal_headers.measure(plan)},
        lambda results: causal_headers.report(results["headers"]),
        lambda results: causal_headers.judge(results["headers"]),
    )


def _failover(args: argparse.Namespace) -> Benchmark:
    program = args.nats_server or nats_server.find()
    return Benchmark(partial(failover.measure, program=program), failover.report, failover.judge)


def _restart(args: argparse.Namespace) -> Benchmark:
    hosts = restart.QUICK_HOSTS if args.quick else restart.HOSTS
    return Benchmark(lambda workdir, plan: restart.measure(workdir, hosts), restart.report, restart.judge)


def _sleeping(args: argparse.Namespace) -> Benchmark:
    hosts, rounds = (sleeping.QUICK_HOSTS, sleeping.QUICK_ROUNDS) if args.quick else (sleeping.HOSTS, sleeping.ROUNDS)
    return Benchmark(lambda workdir, plan: sleeping.measure(workdir, hosts, rounds), sleeping.report)


def _erasure(args: argparse.Namespace) -> Benchmark:
    seconds = scrubbing.QUICK_SECONDS if args.quick else scrubbing.SECONDS
    return Benchmark(lambda workdir, plan: scrubbing.measure(workdir, seconds), scrubbing.report)


def _relay(args: argparse.Namespace) -> Benchmark:
    hosts = web_relay.QUICK_HOSTS if args.quick else web_relay.HOSTS
    return Benchmark(lambda workdir, plan: web_relay.measure(workdir, hosts), web_relay.report, web_relay.judge)


def _kotlin(args: argparse.Namespace) -> Benchmark:
    measure = partial(kotlin.measure, workload=kotlin.QUICK if args.quick else kotlin.FULL)
    return Benchmark(measure, kotlin_tables.report, kotlin.judge)


# The following modes import their modules late, because they need extras that the others do without.


def _deployment(args: argparse.Namespace) -> Benchmark:
    from benchmarks.deployment import run, tables, verdicts

    workload = run.QUICK if args.quick else run.FULL
    if args.rates_only:
        workload = replace(workload, has_operations=False, to_phones=None)
    measure = partial(run.measure, workload=workload, prepared=args.prepared, program=args.nats_server)
    return Benchmark(measure, tables.report, verdicts.judge)


def _renewal(args: argparse.Namespace) -> Benchmark:
    from benchmarks.deployment import renewal, run

    size = run.QUICK if args.quick else run.FULL
    measure = partial(renewal.measure, enrolled=size.enrolled, awake=size.attached, prepared=args.prepared)
    return Benchmark(measure, renewal.report)


def _bridge(args: argparse.Namespace) -> Benchmark:
    from benchmarks.bridge import run

    messages, rows = (10_000, 100_000) if args.quick else (50_000, 1_000_000)
    return Benchmark(partial(run.measure, messages=messages, rows=rows), run.report, run.judge)


def _bridge_writers(args: argparse.Namespace) -> Benchmark:
    from benchmarks.bridge import writers

    return Benchmark(partial(writers.measure, seconds=2 if args.quick else 4), writers.report, writers.judge)


def _web(args: argparse.Namespace) -> Benchmark:
    from benchmarks.browser import run

    rounds = 1 if args.quick else run.ROUNDS
    return Benchmark(lambda workdir, plan: run.measure(workdir, run.LINES, rounds), run.report)


def _wake_up(args: argparse.Namespace) -> Benchmark:
    from benchmarks.wake_up import run

    return Benchmark(partial(run.measure, quick=args.quick), run.report, run.judge)


def _audit(args: argparse.Namespace) -> Benchmark:
    from benchmarks.audit import run, tables

    return Benchmark(partial(run.measure, order_events=args.audit), tables.report, tables.judge)


DEFAULT_MODE = Mode(
    "Measure a station's CPU, latency, handoff time, memory and header sizes against a bare\npyzmq relay",
    lambda args: Benchmark(station.measure, station.report, station.judge),
)
MODES = {
    "--peers": Mode(
        "rate, CPU, round trip and live delivery with real agents, against NATS JetStream and mosquitto "
        f"(default: all of {', '.join(CASES)})",
        _peers,
        LONG_LIMIT_S,
        {"nargs": "*", "choices": list(CASES), "metavar": "CASE"},
    ),
    "--links": Mode(
        "attach time, goodput and reconnects on shaped links, against paho-mqtt with mosquitto; "
        f"`{links.LONE}` is the cost of one message (default: all of {', '.join(links.NAMES)})",
        _links,
        argument={"nargs": "*", "choices": links.NAMES, "metavar": "PROFILE"},
    ),
    "--wake-up": Mode("round trips of each agent's drain, and the stations' CPU time for one", _wake_up),
    "--lan": Mode(
        "configuration replication: recovery and propagation; latency cost of the setting `copies`",
        lambda args: Benchmark(lan.measure, lan_tables.report),
    ),
    "--log": Mode("CPU and bytes per delivery log event", lambda args: Benchmark(log_cost.measure, log_cost.report)),
    "--headers": Mode("causal header size by station count and traffic pattern", _headers, LONG_LIMIT_S),
    "--topics": Mode(
        "topics, subscriptions, permissions, presence and direct messages",
        lambda args: Benchmark(topics.measure, topic_tables.report),
        LONG_LIMIT_S,
    ),
    "--live": Mode(
        "latency and loss of live messages by offered load, and under floods",
        lambda args: Benchmark(live.measure, live_tables.report, live.judge),
        LONG_LIMIT_S,
    ),
    "--clusters": Mode(
        "load per station in a flat group and in composite clusters",
        lambda args: Benchmark(cluster_load.measure, cluster_tables.report, lambda results: NONE_LOST),
        LONG_LIMIT_S,
    ),
    "--failover": Mode(
        "pauses while a station is out, against NATS JetStream; memory and time for a large backlog",
        _failover,
        LONG_LIMIT_S,
    ),
    "--restart": Mode(
        "the return of 3,000 hosts to a restarted station that gets little CPU time", _restart, LONG_LIMIT_S
    ),
    "--sleeping": Mode(
        "memory and start-up CPU of a station with 20,000 absent, revoked or erased hosts", _sleeping, LONG_LIMIT_S
    ),
    "--erasure": Mode(
        "bytes written, stalls and remaining fragments of a store's secure deletion after an erasure", _erasure
    ),
    "--relay": Mode("memory and CPU of `mss-station relay` with 5,000 attached hosts", _relay),
    "--deployment": Mode(
        "three stations with 100,000 hosts and the bridge: rates, failover, backup, join, retirement; "
        "messages from the backend to phones, against JetStream's consumers",
        _deployment,
        DEPLOYMENT_LIMIT_S,
    ),
    "--renewal": Mode("the time in which the HTTP API renews a login, with 100 and 100,000 hosts", _renewal),
    "--bridge": Mode(
        "rates, latency and takeover of the PostgreSQL bridge, against a plain agent; the cost of `claim`", _bridge
    ),
    "--bridge-writers": Mode(
        "slow commits of 16 writers into the bridge's outbox, against a plain table", _bridge_writers
    ),
    "--web": Mode("the time in which a chat in Chromium shows 1,000 waiting lines, with and without batches", _web),
    "--kotlin": Mode(
        "CPU per message and shrunk size of the Kotlin agent, against Paho's Java client", _kotlin, LONG_LIMIT_S
    ),
    "--startup": Mode(
        "CPU time of importing the agent and creating the first one, against paho-mqtt",
        lambda args: Benchmark(lambda workdir, plan: startup.measure(workdir), startup.report),
    ),
    "--audit": Mode(
        "CPU and memory of the audit against a bare Spark job, and as hosts and stations grow; "
        "or one audit of so many order events",
        _audit,
        AUDIT_LIMIT_S,
        {"nargs": "?", "type": int, "const": 0, "metavar": "EVENTS"},
    ),
}
"""The other benchmarks, by flag. If a command line has several of these flags, the first in this table counts."""


class TimeLimitExceeded(Exception):
    """The run exceeded its time limit."""


def parse_arguments(arguments: list[str]) -> argparse.Namespace:
    """Parse the command line, or exit with code 2."""
    parser = argparse.ArgumentParser(
        prog="dev.py bench",
        description=f"{DEFAULT_MODE.help}, or run one of the other benchmarks below.",
        epilog=EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--quick", action="store_true", help="run fewer and shorter rounds")
    parser.add_argument(
        "--hosts", default="100,1000", help="comma-separated host counts for the fan-out rounds (default: %(default)s)"
    )
    parser.add_argument(
        "--json",
        type=Path,
        default=Path("bench.json"),
        metavar="FILE",
        help="file for all results (default: %(default)s)",
    )
    modes = parser.add_argument_group("other benchmarks (choose one)")
    for flag, mode in MODES.items():
        modes.add_argument(flag, default=None, help=mode.help, **mode.argument)
    parser.add_argument(
        "--prepared",
        type=Path,
        metavar="DIR",
        help="with --deployment or --renewal: keep the enrolled hosts here for later runs",
    )
    parser.add_argument(
        "--rates-only",
        action="store_true",
        help="with --deployment: leave out the operations and the messages to phones",
    )
    peer_options.add_arguments(parser)
    args = parser.parse_args(arguments)
    if ((args.prepared and not args.renewal) or args.rates_only) and not args.deployment:
        parser.error(f"{'--prepared' if args.prepared else '--rates-only'} needs --deployment")
    if args.prepared and args.prepared.exists() and not (args.prepared / FLEET_FILE).is_file():
        parser.error(f"--prepared: {args.prepared} exists, but no run has prepared it; name a new directory")
    peer_options.check_arguments(parser, args)
    try:
        args.hosts = tuple(int(number) for number in args.hosts.split(","))
    except ValueError:
        parser.error("--hosts takes comma-separated integers, such as 100,1000")
    if not all(2 <= number <= 5_000 for number in args.hosts):
        parser.error("--hosts: each count must be between 2 and 5000")
    if args.audit and args.audit < 1_000:
        parser.error("--audit: EVENTS must be at least 1000")
    if args.json.is_dir() or not args.json.parent.is_dir():
        parser.error(f"--json: {args.json} must be a file name in an existing directory")
    return args


def selected_mode(args: argparse.Namespace) -> Mode:
    """Return the mode that the command line asks for, and warn if it asks for several."""
    # A flag without values is True, an empty list or 0.
    given = [flag for flag in MODES if getattr(args, flag[2:].replace("-", "_")) is not None]
    if len(given) > 1:
        print(f"bench: only {given[0]} is run; start another run for {' and '.join(given[1:])}", file=sys.stderr)
    return MODES[given[0]] if given else DEFAULT_MODE


def on_alarm(*_: object) -> None:
    """Handle SIGALRM, which marks the end of the time limit."""
    raise TimeLimitExceeded("the run exceeded its time limit; try --quick or a less busy machine")


def main(arguments: list[str]) -> int:
    """Run the selected benchmark, print its tables, write the JSON file and return the exit code."""
    args = parse_arguments(arguments)
    mode = selected_mode(args)
    plan = (quick_plan if args.quick else default_plan)(args.hosts)
    signal.signal(signal.SIGALRM, on_alarm)
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    signal.alarm(mode.limit_s)
    plan.progress(load_line("before"))
    ticks_before = cpu_ticks()
    workdir = Path(tempfile.mkdtemp(prefix="roamcast-bench-"))
    try:
        benchmark = mode.create(args)
        results = {"machine": machine(), **benchmark.measure(workdir, plan)}
    except (ChildFailed, GroupError, TimeLimitExceeded, *CHECK_FAILURES) as error:
        print(f"bench: {error}\nbench: the process logs are in {workdir}", file=sys.stderr)
        has_failed_check = isinstance(error, CHECK_FAILURES)
        print(Verdict(limits=[str(error)]) if has_failed_check else UNFINISHED)
        return 1 if has_failed_check else 3
    except BaseException:  # interrupted
        shutil.rmtree(workdir)
        raise
    signal.alarm(0)
    shutil.rmtree(workdir)
    info = results["machine"]
    info["steal"] = steal_share(ticks_before, cpu_ticks())
    args.json.write_text(json.dumps(results, indent=1) + "\n")
    print(
        f"Python {info['python']}, pyzmq {info['pyzmq']}, libzmq {info['libzmq']}, {info['system']}\n"
        f"{load_line('after')}\n{steal_line(info['steal'])}\n\n{benchmark.report(results)}\nall figures: {args.json}"
    )
    verdict = benchmark.judge(results)
    print(verdict)
    return 0 if verdict.passed else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
