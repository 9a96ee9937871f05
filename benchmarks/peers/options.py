"""The command-line options of `--peers`."""

from __future__ import annotations

import argparse
from dataclasses import dataclass, replace
from pathlib import Path

from benchmarks.peers.cases import CASES, ROAMCAST, SYSTEMS, Case, Entrant
from benchmarks.peers.targets import TARGETS
from benchmarks.servers import nats_server
from examples.support.commands import CommandFailed
from examples.support.debian_packages import nats_can_sync


@dataclass(frozen=True, slots=True)
class Options:
    """The selected cases and systems."""

    cases: dict[str, Case]
    systems: frozenset[str]
    nats_program: str | None = None
    plot: Path | None = None

    @classmethod
    def of(cls, args: argparse.Namespace) -> Options:
        """Convert the parsed command line."""
        cases = {name: CASES[name] for name in args.peers or CASES}
        if args.quick:
            cases = {name: _shortened(name, all_entrants=bool(args.systems)) for name in cases}
        names = args.systems or SYSTEMS
        systems = frozenset(each for name in names for each in (ROAMCAST if name == "roamcast" else [name]))
        return cls(cases, systems, args.nats_server or nats_server.find(), args.plot)


def _shortened(name: str, all_entrants: bool) -> Case:
    """Return a case for `--quick`: one round of half the messages, unless it is a burst or a fleet.

    Starting processes takes most of such a run, so a case with many keeps only the peers that it is judged against.
    """
    case = CASES[name]
    entrants = case.entrants
    if not all_entrants and (case.pairs > 1 or case.subscribers or case.replicated or case.hosts):
        needed = {
            Entrant("jetstream"),
            Entrant("jetstream", 3),
            *(target.baseline for target in TARGETS if target.case == name),
        }
        entrants = tuple(each for each in entrants if each.system in ROAMCAST or each in needed)
    is_whole = case.kind == "fleet" or (case.kind == "live" and not case.rate)
    return replace(case, entrants=entrants, rounds=1, messages=case.messages if is_whole else case.messages // 2)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the options of `--peers`."""
    group = parser.add_argument_group("options of --peers")
    group.add_argument(
        "--systems",
        nargs="+",
        choices=["roamcast", *SYSTEMS],
        metavar="SYSTEM",
        help=f"measure only these of {', '.join(SYSTEMS)}; roamcast stands for the first {len(ROAMCAST)} "
        "(default: all; with --quick, cases with many processes leave out some peers)",
    )
    group.add_argument(
        "--nats-server",
        type=nats_server.named,
        metavar="PATH",
        help="the program to use, also with --failover and --deployment; synced JetStream needs 2.10 or newer",
    )
    group.add_argument("--plot", type=Path, metavar="FILE", help="draw the results against their targets, as SVG")


def check_arguments(parser: argparse.ArgumentParser, args: argparse.Namespace) -> None:
    """Exit with code 2 if the options cannot work, so that no run is wasted."""
    if args.peers is None:
        if args.systems or args.plot:
            parser.error("--systems and --plot need --peers")
        if args.nats_server and not (args.failover or args.deployment):
            parser.error("--nats-server needs --peers, --failover or --deployment")
        if args.nats_server and not nats_can_sync(args.nats_server):
            parser.error(f"--nats-server: {args.nats_server} is not nats-server 2.10 or newer")
        return
    if args.plot and (args.plot.suffix != ".svg" or args.plot.is_dir() or not args.plot.parent.is_dir()):
        parser.error(f"--plot: {args.plot} must be a file name that ends in .svg, in an existing directory")
    options = Options.of(args)
    if not any(entrant.system in options.systems for case in options.cases.values() for entrant in case.entrants):
        parser.error("--systems: none of these systems takes part in the selected cases; name others")
    if args.nats_server:
        try:
            nats_server.version(options.nats_program)
        except CommandFailed as error:
            parser.error(f"--nats-server: {error}")
