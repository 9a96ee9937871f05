"""The `mss-station` command: its argument parser, and the dispatch to a subcommand.

Each group of subcommands has a module here with an `add_parsers` function. A subcommand's action takes the parsed
arguments and returns text to print, an exit code, or both as a `Result`. `execute` turns errors into exit codes.

Imports take most of a short command's time, so `execute` imports only the module of the command that it runs.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterable, Sequence
from importlib import import_module
from typing import Final

from roamcast.middleware.errors import Error
from roamcast.mss_station.cli import output
from roamcast.mss_station.cli.arguments import join_key_option
from roamcast.mss_station.cli.output import ExitCode, Result
from roamcast.mss_station.cli.overview import top_parser
from roamcast.mss_station.errors import UsageError
from roamcast.transport.command_errors import redact
from roamcast.transport.errors import KeyFileError

MODULES: Final = {
    "dev": ("dev",),
    "setup": ("init", "invite", "join", "keys"),
    "run": ("run",),
    "up": ("up",),
    "relay": ("relay",),
    "api": ("api",),
    "bridge": ("bridge",),
    "status": ("status", "health"),
    "doctor": ("doctor",),
    "hosts": ("hosts",),
    "stations": ("stations",),
    "mail": ("mail",),
    "topics": ("topics", "host-groups"),
    "config": ("config",),
    "backup": ("backup", "restore", "recover"),
    "compact": ("compact",),
    "logs": ("logs",),
    "plan": ("plan",),
}
"""The commands that each module of this package adds."""
DIRECTORY_MAY_BE_MISSING: Final = ("init", "join", "api", "up", "dev", "restore")


def execute(arguments: Sequence[str]) -> int:
    """Run the command line `arguments`, which lacks the program name, and return its exit code."""
    command = next((word for word in arguments if word != "--"), "")
    options = parser(_modules_for(command)).parse_args(join_key_option(arguments))
    try:
        _check_utf8(options)
        outcome: str | int | Result = options.action(options)
        if isinstance(outcome, int):
            return int(outcome)
        text, code = outcome if isinstance(outcome, Result) else (outcome, ExitCode.OK)
        output.write(text)
        output.flush()
        return int(code)
    except BrokenPipeError:  # the reader of standard output has exited
        return int(ExitCode.FAILED)
    except (KeyFileError, UsageError) as error:
        return _fail(_explain(command, options, str(error)), ExitCode.FAILED if command == "run" else ExitCode.USAGE)
    except Error as error:
        return _fail(_explain(command, options, str(error)), ExitCode.FAILED)
    except OSError as error:
        prefix = f"{error.filename}: " if error.filename else ""
        return _fail(_explain(command, options, f"{prefix}{error.strerror or error}"), ExitCode.FAILED)


def parser(modules: Iterable[str] = MODULES) -> argparse.ArgumentParser:
    """Import `modules`, and return the parser of their subcommands."""
    top = top_parser()
    commands = top.add_subparsers(prog=top.prog, metavar="COMMAND", required=True, help=argparse.SUPPRESS)
    for module in modules:
        import_module(f"{__package__}.{module}").add_parsers(commands)
    return top


def _modules_for(command: str) -> Iterable[str]:
    """Return the modules that a command line with this first word needs. A usage error lists all commands."""
    if command == "--version":
        return ()
    return [module for module, names in MODULES.items() if command in names] or MODULES


def _explain(command: str, options: argparse.Namespace, message: str) -> str:
    """Return the message for a failed command. If DIR does not exist, name that instead of its consequence."""
    directory = getattr(options, "dir", None)
    if directory is None or command in DIRECTORY_MAY_BE_MISSING:
        return message
    try:
        directory.stat()
    except FileNotFoundError:
        return f"{directory} is not a station directory: it does not exist"
    except OSError:
        pass
    return message


def _fail(message: str, code: ExitCode) -> int:
    print(redact(f"mss-station: {message}"), file=sys.stderr)
    return int(code)


def _check_utf8(options: argparse.Namespace) -> None:
    """Raise UsageError for a text argument that is not valid UTF-8. Paths may contain any bytes."""
    for value in vars(options).values():
        for text in value if isinstance(value, list) else [value]:
            try:
                if isinstance(text, str):
                    text.encode()
            except UnicodeEncodeError:
                raise UsageError(f"{text!r} is not valid UTF-8") from None
