"""The command-line options of `--peers`."""

from __future__ import annotations

import argparse
from dataclasses import dataclass
from pathlib import Path

from benchmarks import nats_server
from benchmarks.peers.cases import CASES, ROAMCAST, SYSTEMS, Case
from examples.support.cluster import CommandFailed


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
        cases = {name: CASES[name].shortened() if args.quick else CASES[name] for name in args.peers or CASES}
        names = args.systems or SYSTEMS
        systems = frozenset(each for name in names for each in (ROAMCAST if name == "roamcast" else [name]))
        program = str(args.nats_server.absolute()) if args.nats_server else nats_server.find()
        return cls(cases, systems, program, args.plot)


def add_arguments(parser: argparse.ArgumentParser, modes: argparse._ArgumentGroup) -> None:
    """Add `--peers` to `modes`, and its own options to `parser`."""
    modes.add_argument(
        "--peers",
        nargs="*",
        choices=list(CASES),
        metavar="CASE",
        help="rate, CPU, round trip and live delivery with real agents, against NATS JetStream and mosquitto "
        f"(default: all of {', '.join(CASES)})",
    )
    group = parser.add_argument_group("options of --peers")
    group.add_argument(
        "--systems",
        nargs="+",
        choices=["roamcast", *SYSTEMS],
        metavar="SYSTEM",
        help=f"measure only these of {', '.join(SYSTEMS)}; roamcast stands for the first {len(ROAMCAST)}",
    )
    group.add_argument(
        "--nats-server", type=Path, metavar="PATH", help="the program to use; synced JetStream needs 2.10 or newer"
    )
    group.add_argument("--plot", type=Path, metavar="FILE", help="draw the results against their targets, as SVG")


def check_arguments(parser: argparse.ArgumentParser, args: argparse.Namespace) -> None:
    """Exit with code 2 if the options cannot work, so that no run is wasted."""
    if args.peers is None:
        if args.systems or args.nats_server or args.plot:
            parser.error("--systems, --nats-server and --plot need --peers")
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
