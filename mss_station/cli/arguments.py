"""Building blocks that give all subcommands the same arguments and help layout."""

from __future__ import annotations

import argparse
import textwrap
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final

from roamcast.mss_station.cli.output import Result
from roamcast.mss_station.cli.overview import HELP_WIDTH
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.system.markers import STATION_FILE

Commands = Any
"""The result of `add_subparsers`, for which argparse has no public type."""

Action = Callable[[argparse.Namespace], str | int | Result]

ANY_STATION: Final = "Directory of the station, which may be running or stopped."
RUNNING_STATION: Final = "Directory of a running station."
KEY_OPTION: Final = "--public-key"
JSON_HELP: Final = "Print the result as JSON."


def add_group(commands: Commands, name: str, summary: str, **options: Any) -> Commands:
    """Add a command that only groups subcommands, and return the object to add them to."""
    group = commands.add_parser(name, help=summary, description=summary)
    return group.add_subparsers(title="commands", metavar="COMMAND", required=True, **options)


def add_command(
    commands: Commands,
    name: str,
    action: Action,
    summary: str,
    details: str = "",
    *,
    example: str,
    directory: str | None = ANY_STATION,
    json: str | None = JSON_HELP,
) -> argparse.ArgumentParser:
    """Add a subcommand and return its parser.

    Args:
        commands: The list of subcommands to extend.
        name: The subcommand's name.
        action: The function that `main` calls with the parsed arguments.
        summary: One sentence for the list of commands.
        details: Further paragraphs for the subcommand's own help, separated by empty lines.
        example: The arguments of an example call.
        directory: Help of the first argument, DIR, or None for a command without it.
        json: Help of `--json`, or None for a command without it.
    """
    paragraphs = f"{summary}\n\n{details}".strip().split("\n\n")
    parser: argparse.ArgumentParser = commands.add_parser(
        name,
        help=summary,
        description="\n\n".join(textwrap.fill(text, HELP_WIDTH, break_on_hyphens=False) for text in paragraphs),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.epilog = f"example: {parser.prog} {example}"
    if directory is not None:
        parser.add_argument("dir", type=Path, metavar="DIR", help=directory)
    if json is not None:
        parser.add_argument("--json", action="store_true", help=json)
    parser.set_defaults(action=action)
    return parser


def check_station_directory(path: Path) -> None:
    """Raise UsageError unless `path` contains a station.toml."""
    if not (path / STATION_FILE).exists():
        raise UsageError(f"{path} is not a station directory: it has no {STATION_FILE}")


def join_key_option(arguments: Sequence[str]) -> list[str]:
    """Rewrite `--public-key KEY` as `--public-key=KEY`.

    One Z85 key in 85 starts with "-", and argparse would mistake it for an option.
    """
    words = list(arguments)
    while KEY_OPTION in words[:-1]:
        index = words.index(KEY_OPTION)
        words[index : index + 2] = [f"{KEY_OPTION}={words[index + 1]}"]
    return words
