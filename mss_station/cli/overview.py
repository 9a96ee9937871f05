"""The text of `mss-station --help`. This module imports without the `station` extra."""

from __future__ import annotations

import argparse
import textwrap
from typing import Final

from roamcast.transport.command_errors import RedactingParser
from roamcast.transport.version import package_version

HELP_WIDTH: Final = 78
HEADINGS: Final = {
    "develop": {
        "dev": "Run a station for development on this machine, and write credentials for its hosts.",
    },
    "set up": {
        "init": "Create the first station of a new group.",
        "invite": "Print a token that lets one station join the group.",
        "join": "Create a station that joins an existing group.",
        "plan": "Recommend a cluster layout for a number of stations.",
    },
    "run": {
        "run": "Run a station in the foreground.",
        "up": "Create a group, join it or resume, and then run the station.",
        "relay": "Forward WebSockets to the stations, for hosts behind HTTP proxies or limited to port 443.",
        "api": "Serve the administration of hosts, host groups, topics and settings over HTTP.",
        "bridge": "Keep a host's state, inbox and outbox in PostgreSQL, for a backend in any language.",
    },
    "inspect": {
        "status": "Show the state of a running station.",
        "health": "Check whether a station accepts messages.",
        "doctor": "Say what stands between a group and production.",
        "logs": "Verify, upload and show the delivery log of a station.",
    },
    "administer": {
        "hosts": "Enrol, list, rekey, revoke and erase hosts, and refresh their credentials.",
        "host-groups": "Manage host groups for permission lists.",
        "topics": "Manage topics and their permissions.",
        "config": "Read and change the configuration of the group.",
        "stations": "List and retire the stations of the group.",
        "keys": "Manage the keys of a station.",
        "mail": "Send and read mail between stations.",
    },
    "repair": {
        "backup": "Write a backup of a station to one file.",
        "restore": "Replace a lost or damaged station from a file that `backup` wrote.",
        "recover": "Replace a station whose store is damaged, missing, rolled back or partly restored.",
        "compact": "Rebuild a stopped station's store without any trace of deleted data.",
    },
}
"""The commands that `--help` lists."""
SUMMARIES: Final = {name: summary for commands in HEADINGS.values() for name, summary in commands.items()}
EXIT_CODES: Final = (
    "Exit codes: 0 success; 1 `logs verify`, `health` or `doctor` found a problem; 2 usage error; 3 the command "
    "failed, or `status` or `health` found the station stopped; 4 the outcome of `mail send` is unknown."
)


def top_parser() -> argparse.ArgumentParser:
    """Return the parser of `--help` and `--version`, without subcommands."""
    top = RedactingParser(
        prog="mss-station",
        description="Create, run and administer a Roamcast station.",
        usage="%(prog)s [-h] [--version] COMMAND ...",
        epilog=textwrap.fill(EXIT_CODES, HELP_WIDTH),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    version = f"mss-station {package_version()}"
    top.add_argument("--version", action="version", version=version, help="Print the version.")
    for heading, commands in HEADINGS.items():
        top.add_argument_group(heading, "\n".join(map(_entry, commands)))
    return top


def _entry(name: str) -> str:
    label = f"{name:<12} "
    return textwrap.fill(SUMMARIES[name], HELP_WIDTH - 2, initial_indent=label, subsequent_indent=" " * len(label))
