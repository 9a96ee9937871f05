"""The `mss-station` command. This module imports without the `station` extra, so that it can name what is missing."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from typing import Final

from roamcast.mss_station.cli.overview import top_parser
from roamcast.mss_station.system.supported import POSIX_NEEDED, is_posix
from roamcast.transport.signal_handlers import restoring_handlers

COULD_NOT_RUN: Final = 3
REPEATABLE_COMMANDS: Final = frozenset({"backup", "recover", "restore"})
BACKEND_COMMANDS: Final = frozenset({"api", "bridge"})
BACKEND_MODULES: Final = ("fastapi", "psycopg", "pydantic", "starlette", "uvicorn")


def main(arguments: Sequence[str] | None = None) -> int:
    """Run one command and return its exit code.

    Args:
        arguments: The command line without the program name; by default `sys.argv[1:]`.
    """
    arguments = sys.argv[1:] if arguments is None else arguments
    if not is_posix():
        print(f"mss-station: {POSIX_NEEDED}", file=sys.stderr)
        return COULD_NOT_RUN
    try:
        from roamcast.mss_station.cli.commands import execute

        with restoring_handlers():
            return execute(arguments)
    except KeyboardInterrupt:
        if REPEATABLE_COMMANDS.isdisjoint(arguments[:1]):
            raise
        print("mss-station: interrupted; run the same command again", file=sys.stderr)
        return COULD_NOT_RUN
    except ModuleNotFoundError as error:
        from roamcast.transport.extras import how_to_install  # not at the top, so that short commands start quickly

        needs_backend = BACKEND_COMMANDS.intersection(arguments[:1]) or (error.name or "").startswith(BACKEND_MODULES)
        extra = "backend" if needs_backend else "station"
        print(f"mss-station: a dependency is missing ({error}); {how_to_install(extra)}", file=sys.stderr)
        if arguments and arguments[0] in ("-h", "--help", "--version"):
            top_parser().parse_args(arguments[:1])  # prints the answer, and exits
        return COULD_NOT_RUN
