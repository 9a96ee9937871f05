"""The command `roamcast-simulate`.

It runs seeds of a scenario and prints their options and trace digests. For a failure it also prints the evidence and
the command that reproduces it. `roamcast-simulate study NAME` runs a measurement, prints a table and writes a chart.
"""

from __future__ import annotations

import argparse
import signal
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from types import FrameType
from typing import Any

from roamcast.middleware.simulator.campaign import SCENARIOS, TABLE, campaign, draw
from roamcast.middleware.simulator.engine.result import Result
from roamcast.middleware.simulator.studies.clusters import study_clusters
from roamcast.middleware.simulator.studies.handoff import study_handoff
from roamcast.middleware.simulator.studies.lan import study_theorems, study_windows
from roamcast.middleware.simulator.studies.max_cb import study_max_cb
from roamcast.middleware.simulator.studies.reporting import Progress, StudyResult, show_progress
from roamcast.middleware.simulator.studies.s_records import study_records

EXIT_CODES = "Exit codes: 0 no violation, 1 violation found, 2 usage error, 3 interrupted or I/O error."
ALIASES = {"mail": "cmd"}


@dataclass(frozen=True, slots=True)
class Study:
    """One name for `roamcast-simulate study`."""

    run: Callable[[range, Progress], StudyResult]
    summary: str
    default_seeds: int


STUDIES = {
    "lan": Study(study_windows, "late configuration updates as uptimes overlap less (Saitoh et al.)", 300),
    "lan-theorems": Study(study_theorems, "measured queues and times against the bounds of Saitoh et al.", 300),
    "s-records": Study(study_records, "header sizes of station mail (Manabe et al.) and of other protocols", 3),
    "max-cb": Study(study_max_cb, "waiting time and tag size of live messages by MAX_CB (Yoshimoto et al.)", 3),
    "clusters": Study(study_clusters, "load and latency with clusters and gateways (Takamura et al.)", 3),
    "handoff": Study(study_handoff, "added delay, buffer size and messages per handoff (Ohori et al.)", 1),
}


class _Stopped(BaseException):
    """SIGTERM or SIGINT. It is not an `Exception`, so that a run does not report it as a violation."""


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command and return its exit code."""
    try:
        options = parser().parse_args(arguments)
        overrides = dict(_override(text) for text in options.set)
        draw(options.scenario, options.seed, overrides)
        if options.count < 1 or options.jobs < 1:
            raise ValueError("--count and --jobs must be at least 1")
        if options.command == "study" and options.seeds is not None and options.seeds < 1:
            raise ValueError("--seeds must be at least 1")
    except SystemExit as stop:
        return 0 if stop.code == 0 else 2
    except ValueError as error:
        print(f"roamcast-simulate: {error}", file=sys.stderr)
        return 2
    before = {number: signal.signal(number, _stop) for number in (signal.SIGTERM, signal.SIGINT)}
    try:
        return _study(options) if options.command == "study" else _run(options, overrides)
    except _Stopped:
        print("roamcast-simulate: stopped", file=sys.stderr)
        return 3
    except OSError as error:
        print(f"roamcast-simulate: {error}", file=sys.stderr)
        return 3
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def parser() -> argparse.ArgumentParser:
    """Return the parser of the command line. The manual's command reference is generated from it."""
    top = argparse.ArgumentParser(
        "roamcast-simulate",
        description="Run the protocol cores under simulated faults and check their guarantees.",
        epilog=_listing("scenarios", {name: scenario.summary for name, scenario in TABLE.items()}),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    top.add_argument("--version", action="version", version=f"roamcast-simulate {_version()}", help="print the version")
    top.add_argument(
        "--scenario",
        type=lambda name: ALIASES.get(name, name),
        choices=SCENARIOS,
        default="mixed",
        metavar="NAME",
        help="scenario to run (default: mixed); mail is another name for cmd",
    )
    top.add_argument("--seed", type=int, default=1, help="first seed (default: 1)")
    top.add_argument("--count", type=int, default=1, help="number of consecutive seeds (default: 1)")
    top.add_argument("--jobs", type=int, default=1, help="number of processes (default: 1)")
    top.add_argument(
        "--set",
        action="append",
        default=[],
        metavar="OPTION=VALUE",
        help="override an option of the scenario with a number, True or False; may be repeated",
    )
    top.add_argument("--quiet", action="store_true", help="print only failures and the summary")
    commands = top.add_subparsers(dest="command", metavar="study NAME")
    study = commands.add_parser(
        "study",
        help=f"run a measurement: {', '.join(STUDIES)}",
        description="Run a measurement over many seeds, print a table, and write a chart. Progress goes to stderr.",
        epilog=_listing("studies", {name: study.summary for name, study in STUDIES.items()}),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    study.add_argument("name", choices=STUDIES, metavar="NAME", help="study to run")
    study.add_argument("--out", type=Path, default=Path(), metavar="DIR", help="directory for NAME.svg (default: .)")
    defaults = ", ".join(f"{study.default_seeds} for {name}" for name, study in STUDIES.items())
    study.add_argument("--seeds", type=int, metavar="N", help=f"use seeds 1 to N (default: {defaults})")
    return top


def _version() -> str:
    try:
        return metadata.version("roamcast")
    except metadata.PackageNotFoundError:
        return "unknown"


def _listing(title: str, summaries: dict[str, str]) -> str:
    """Return the end of a help text: a list of names with summaries, and the exit codes."""
    lines = [f"  {name + ':':14}{summary}" for name, summary in summaries.items()]
    return "\n".join([f"{title}:", *lines, "", EXIT_CODES])


def _override(text: str) -> tuple[str, Any]:
    """Parse an argument of `--set`, such as "hosts=3". Raises ValueError."""
    name, separator, value = text.partition("=")
    if not separator:
        raise ValueError(f"--set {text!r}: expected OPTION=VALUE")
    if value in ("True", "False"):
        return name, value == "True"
    try:
        number = float(value) if "." in value else int(value)
    except ValueError:
        raise ValueError(f"--set {text!r}: the value must be a number, True or False") from None
    if number < 0:
        raise ValueError(f"--set {text!r}: the value must not be negative")
    return name, number


def _run(options: argparse.Namespace, overrides: dict[str, Any]) -> int:
    failures = 0
    totals: dict[str, int] = {}
    seeds = range(options.seed, options.seed + options.count)
    for done, result in enumerate(campaign(options.scenario, seeds, options.jobs, overrides=overrides), start=1):
        for name, count in result.counts.items():
            totals[name] = totals.get(name, 0) + count
        if result.rule:
            failures += 1
            _explain(result, options.set)
        elif not options.quiet:
            print(f"{result.scenario} seed {result.seed}: {result.options.banner()}")
        if result.rule or not options.quiet:
            print(f"trace sha256 {result.sha256}", flush=True)
        if options.count > 1 and (done % 100 == 0 or done == options.count):
            print(f"[{done}/{options.count}] {failures} failed", file=sys.stderr, flush=True)
    words = " ".join(f"{name}={count}" for name, count in totals.items())
    print(f"{options.scenario}: {options.count} seeds from {options.seed}, {failures} failed; {words}", flush=True)
    return 1 if failures else 0


def _study(options: argparse.Namespace) -> int:
    """Run a study: print its table, write its chart, and show progress on stderr."""
    study = STUDIES[options.name]
    options.out.mkdir(parents=True, exist_ok=True)
    with show_progress(options.name, sys.stderr) as progress:
        result = study.run(range(1, (options.seeds or study.default_seeds) + 1), progress)
    path = options.out / f"{options.name}.svg"
    path.write_text(result.chart, encoding="utf-8")
    print(f"{result.table}\nchart: {path}", flush=True)
    return 1 if result.broken else 0


def _explain(result: Result, overrides: Sequence[str]) -> None:
    """Print a failed run: its options, the evidence, the end of the trace, and the command that reproduces it."""
    print(f"FAILED {result.scenario} seed {result.seed}: {result.options.banner()}")
    print(f"violation: {result.rule}")
    for sentence in result.witness:
        print(f"  {sentence}")
    print("last events:")
    for line in result.tail:
        print(f"  {line}")
    sets = "".join(f" --set {text}" for text in overrides)
    print(f"reproduce: roamcast-simulate --scenario {result.scenario} --seed {result.seed}{sets}")


def _stop(number: int, frame: FrameType | None) -> None:
    raise _Stopped


if __name__ == "__main__":
    sys.exit(main())
