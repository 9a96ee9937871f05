"""The command line of the benchmarks: `python3 dev.py bench`, or `python -m benchmarks`.

Each mode measures Roamcast and a baseline in alternating rounds and keeps the best round of each, or the median.
Other load on the machine distorts absolute figures much more than the ratios between them.
"""

from __future__ import annotations

import argparse
import json
import os
import platform
import shutil
import signal
import sys
import tempfile
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

import zmq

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
from benchmarks.live import flood as live_flood
from benchmarks.live import load as live_load
from benchmarks.live import tables as live_tables
from benchmarks.peers import options as peer_options
from benchmarks.peers import run as peer_run
from benchmarks.peers import tables as peer_tables
from benchmarks.releases import run as releases
from benchmarks.releases import tables as release_tables
from benchmarks.rig.child import ChildFailed, Json
from benchmarks.rig.plan import Plan, default_plan, quick_plan
from benchmarks.station import fan_out, headers, latency, log_cost, restart, scrubbing, sleeping, tables
from benchmarks.station_link import causal_headers, publish
from benchmarks.topics import costs as topic_costs
from benchmarks.topics import fan as topic_fan
from benchmarks.topics import mail_rate
from benchmarks.topics import tables as topic_tables
from benchmarks.web_relay import run as web_relay
from roamcast.mss_station.testing import GroupError

LIMIT_S = 540
LONG_LIMIT_S = 1_800
AUDIT_LIMIT_S = 4 * 60 * 60
CHECK_FAILURES = lan.NotConverged, log_cost.LogGrowsWithHosts, topic_costs.HeadersDiffer
"""Errors that mean a failed check (exit code 1), as opposed to a run that could not finish (exit code 3)."""

BUSY = 0.7
"""Load average per core above which the output warns of noisy figures."""

EPILOG = """\
exit codes:
  0  success
  1  a check failed: a message was lost, duplicated, reordered or late; a header or the
     delivery log grew with the number of hosts or topics; causal headers exceeded
     8 + 2 x stations bytes; stations did not converge; the audit, the relay or the bridge
     missed a limit; the agent's import cost more than paho's; a live flood more than doubled
     the latency of durable messages; or a running station was taken for dead
  2  usage error
  3  the benchmark could not run
"""

Measure = Callable[[Path, Plan], Json]


class TimeLimitExceeded(Exception):
    """The run exceeded its time limit."""


def parse_arguments(arguments: list[str]) -> argparse.Namespace:
    """Parse the command line, or exit with code 2."""
    parser = argparse.ArgumentParser(
        prog="dev.py bench",
        description="Measure a station's CPU, latency, handoff time, memory and header sizes against a bare\n"
        "pyzmq relay, or run one of the other benchmarks below.",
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
    for flag, description in {
        "--lan": "configuration replication: recovery and propagation; latency cost of the setting `copies`",
        "--log": "CPU and bytes per delivery log event",
        "--topics": "topics, subscriptions, permissions, presence and direct messages",
        "--headers": "causal header size by station count and traffic pattern",
        "--live": "latency and loss of live messages by offered load, and under floods",
        "--publish": "broadcasts between stations over DEALER sockets and over PUB/SUB",
        "--clusters": "load per station in a flat group and in composite clusters",
        "--startup": "CPU time of importing the agent and creating the first one, against paho-mqtt",
        "--kotlin": "CPU per message and shrunk size of the Kotlin agent, against Paho's Java client",
        "--web": "the time in which a chat in Chromium shows 1,000 waiting lines, with and without batches",
        "--restart": "the return of 3,000 hosts to a restarted station that gets little CPU time",
        "--sleeping": "memory and start-up CPU of a station with 20,000 absent, revoked or erased hosts",
        "--erasure": "bytes written, stalls and remaining fragments when a store is scrubbed after an erasure",
        "--relay": "memory and CPU of `mss-station relay` with 5,000 attached hosts",
        "--bridge": "rates, latency and takeover of the PostgreSQL bridge, against a plain agent; the cost of `claim`",
        "--bridge-writers": "slow commits of 16 writers into the bridge's outbox, against a plain table",
        "--deployment": "three stations with 100,000 hosts and the bridge: rates, failover, backup, join, retirement",
        "--failover": "pauses while a station is out, against NATS JetStream; memory and time for a large backlog",
    }.items():
        modes.add_argument(flag, action="store_true", help=description)
    modes.add_argument(
        "--audit",
        nargs="?",
        type=int,
        const=0,
        metavar="EVENTS",
        help="CPU and memory of the audit against a bare Spark job, and as hosts and stations grow; "
        "or one audit of so many order events",
    )
    modes.add_argument(
        "--links",
        nargs="*",
        choices=links.NAMES,
        metavar="PROFILE",
        help="attach time, goodput and reconnects on shaped links, against paho-mqtt with mosquitto; "
        f"`{links.LONE}` is the cost of one message (default: all of {', '.join(links.NAMES)})",
    )
    modes.add_argument(
        "--releases",
        nargs="*",
        choices=list(releases.WORKLOADS),
        metavar="WORKLOAD",
        help=f"the current code against earlier releases (default: all of {', '.join(releases.WORKLOADS)})",
    )
    parser.add_argument(
        "--prepared", type=Path, metavar="DIR", help="with --deployment: keep the enrolled hosts here for later runs"
    )
    parser.add_argument("--rates-only", action="store_true", help="with --deployment: leave out the operations")
    peer_options.add_arguments(parser, modes)
    args = parser.parse_args(arguments)
    if (args.prepared or args.rates_only) and not args.deployment:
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
    return args


def machine() -> Json:
    """Describe the machine and the library versions."""
    return {
        "python": platform.python_version(),
        "system": platform.platform(),
        "cores": os.cpu_count(),
        "pyzmq": zmq.pyzmq_version(),
        "libzmq": zmq.zmq_version(),
        "load": os.getloadavg(),
    }


def load_line(when: str) -> str:
    """Format the load average, with a warning if the machine is busy."""
    load = os.getloadavg()[0]
    cores = os.cpu_count() or 1
    line = f"load average {when}: {load:.2f} on {cores} cores"
    if load > BUSY * cores:
        line += ". WARNING: the machine is busy; figures are noisy, compare ratios only"
    return line


def measure(workdir: Path, plan: Plan) -> Json:
    """Run the default benchmark."""
    return {
        "fan_out": [fan_out.measure(workdir, hosts, plan) for hosts in plan.hosts],
        "latency": latency.paths(workdir, plan),
        "agents": latency.agents(workdir, plan),
        "headers": [headers.measure(workdir, hosts, plan) for hosts in plan.headers_at],
    }


def select_benchmark(args: argparse.Namespace) -> tuple[Measure, Callable[[Json], str], Callable[[Json], bool]]:
    """Return the selected benchmark's functions: (measure, format the results, check the results)."""
    if args.peers is not None:
        options = peer_options.Options.of(args)
        return lambda workdir, plan: peer_run.measure(workdir, plan, options), peer_tables.report, peer_run.passed
    if args.releases is not None:
        rounds = releases.QUICK_ROUNDS if args.quick else releases.ROUNDS
        return partial(releases.measure, names=args.releases, rounds=rounds), release_tables.report, releases.passed
    if args.links is not None:
        names = args.links or links.NAMES
        return lambda workdir, plan: links.measure(workdir, plan, names, args.quick), link_tables.report, links.passed
    if args.lan:
        return measure_lan, lan_tables.report, lambda results: True
    if args.log:
        return lambda workdir, plan: {"log": log_cost.measure(workdir, plan)}, log_cost.report, lambda results: True
    if args.headers:
        return measure_headers, lambda results: causal_headers.report(results["headers"]), are_within_bound
    if args.topics:
        return measure_topics, topic_tables.report, lambda results: True
    if args.live:
        return measure_live, live_tables.report, lambda results: live_flood.passed(results["flood"])
    if args.publish:
        return publish.measure, publish.report, lambda results: True
    if args.clusters:
        return cluster_load.measure, cluster_tables.report, lambda results: True
    if args.failover:
        return failover.measure, failover.report, failover.passed
    if args.restart:
        hosts = restart.QUICK_HOSTS if args.quick else restart.HOSTS
        return lambda workdir, plan: restart.measure(workdir, hosts), restart.report, restart.passed
    if args.sleeping:
        extent = (sleeping.QUICK_HOSTS, sleeping.QUICK_ROUNDS) if args.quick else (sleeping.HOSTS, sleeping.ROUNDS)
        return lambda workdir, plan: sleeping.measure(workdir, *extent), sleeping.report, lambda results: True
    if args.erasure:
        seconds = scrubbing.QUICK_SECONDS if args.quick else scrubbing.SECONDS
        return lambda workdir, plan: scrubbing.measure(workdir, seconds), scrubbing.report, lambda results: True
    if args.relay:
        connections = web_relay.QUICK_HOSTS if args.quick else web_relay.HOSTS
        return lambda workdir, plan: web_relay.measure(workdir, connections), web_relay.report, web_relay.passed
    if args.deployment:
        from benchmarks.deployment import run as deployment
        from benchmarks.deployment import tables as deployment_tables
        from benchmarks.deployment import verdicts

        size = replace(deployment.QUICK if args.quick else deployment.FULL, has_operations=not args.rates_only)
        return (
            lambda workdir, plan: deployment.measure(workdir, plan, size, args.prepared),
            deployment_tables.report,
            verdicts.passed,
        )
    if args.bridge:
        from benchmarks.bridge import run as bridge

        messages, rows = (10_000, 100_000) if args.quick else (50_000, 1_000_000)
        return lambda workdir, plan: bridge.measure(workdir, plan, messages, rows), bridge.report, bridge.passed
    if args.bridge_writers:
        from benchmarks.bridge import writers

        return (
            lambda workdir, plan: writers.measure(workdir, plan, 2 if args.quick else 4),
            writers.report,
            writers.passed,
        )
    if args.web:
        from benchmarks.browser import run as browser

        rounds = 1 if args.quick else browser.ROUNDS
        return lambda workdir, plan: browser.measure(workdir, browser.LINES, rounds), browser.report, lambda _: True
    if args.kotlin:
        workload = kotlin.QUICK if args.quick else kotlin.FULL
        return lambda workdir, plan: kotlin.measure(workdir, plan, workload), kotlin_tables.report, kotlin.passed
    if args.startup:
        return lambda workdir, plan: startup.measure(workdir), startup.report, lambda results: True
    if args.audit is not None:
        from benchmarks.audit import run as audit
        from benchmarks.audit import tables as audit_tables

        return lambda workdir, plan: audit.measure(workdir, plan, args.audit), audit_tables.report, audit_tables.passed
    return measure, report, passed


def measure_headers(workdir: Path, plan: Plan) -> Json:
    """Run the benchmark of `--headers`."""
    return {"headers": causal_headers.measure(plan)}


def are_within_bound(results: Json) -> bool:
    """Return whether the results of `--headers` pass."""
    return causal_headers.passed(results["headers"])


def measure_lan(workdir: Path, plan: Plan) -> Json:
    """Run the benchmarks of `--lan`."""
    return {"lan": lan.measure(workdir, plan), "copies": latency.copies(workdir, plan)}


def measure_topics(workdir: Path, plan: Plan) -> Json:
    """Run the benchmarks of `--topics`."""
    return {
        "headers": topic_costs.headers(workdir, plan),
        "subscribing": topic_costs.subscribing(workdir, plan),
        "attaching": topic_costs.attaching(workdir, plan),
        "revoking": topic_costs.revoking(workdir, plan),
        "presence": topic_costs.presence(workdir, plan),
        "mail": mail_rate.measure(workdir, plan),
        "fan": topic_fan.measure(workdir, plan),
    }


def measure_live(workdir: Path, plan: Plan) -> Json:
    """Run the benchmarks of `--live`."""
    load = [live_load.measure(workdir, stations, plan) for stations in plan.live_stations]
    return {"load": load, "flood": live_flood.measure(workdir, plan)}


def report(results: Json) -> str:
    """Format the results of the default benchmark."""
    agents = results["agents"]
    return "\n".join(
        [
            tables.fan_out(results["fan_out"]),
            tables.split(results["fan_out"]),
            tables.latency(results["latency"], agents),
            tables.handoff(agents["handoff"]),
            tables.memory(results["fan_out"]),
            tables.headers(results["headers"], results["fan_out"]),
        ]
    )


def on_alarm(*_: object) -> None:
    """Handle SIGALRM, which marks the end of the time limit."""
    raise TimeLimitExceeded("the run exceeded its time limit; try --quick or a less busy machine")


def main(arguments: list[str]) -> int:
    """Run the selected benchmark, print its tables, write the JSON file and return the exit code."""
    args = parse_arguments(arguments)
    plan = (quick_plan if args.quick else default_plan)(args.hosts)
    signal.signal(signal.SIGALRM, on_alarm)
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    long = args.topics or args.live or args.headers or args.clusters or args.failover or args.peers is not None
    long = long or args.sleeping or args.restart or args.kotlin or args.deployment or args.releases is not None
    signal.alarm(AUDIT_LIMIT_S if args.audit is not None else LONG_LIMIT_S if long else LIMIT_S)
    plan.progress(load_line("before"))
    workdir = Path(tempfile.mkdtemp(prefix="roamcast-bench-"))
    try:
        work, format_results, check = select_benchmark(args)
        results = {"machine": machine(), **work(workdir, plan)}
    except (ChildFailed, GroupError, TimeLimitExceeded, *CHECK_FAILURES) as error:
        print(f"bench: {error}\nbench: the process logs are in {workdir}", file=sys.stderr)
        return 1 if isinstance(error, CHECK_FAILURES) else 3
    except BaseException:  # interrupted
        shutil.rmtree(workdir)
        raise
    signal.alarm(0)
    shutil.rmtree(workdir)
    args.json.write_text(json.dumps(results, indent=1) + "\n")
    info = results["machine"]
    print(
        f"Python {info['python']}, pyzmq {info['pyzmq']}, libzmq {info['libzmq']}, {info['system']}\n"
        f"{load_line('after')}\n\n{format_results(results)}\nall figures: {args.json}"
    )
    return 0 if check(results) else 1


def passed(results: Json) -> bool:
    """Return whether delivery was correct during handoffs and header sizes are independent of the host count."""
    moved = results["agents"]["handoff"]
    return tables.headers_are_equal(results["headers"]) and not any(
        moved[fault] for fault in ("lost", "doubled", "disordered")
    )


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
