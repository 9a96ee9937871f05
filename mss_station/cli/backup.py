"""`mss-station backup`, `restore` and `recover`."""

from __future__ import annotations

import argparse
import json
import sys
from dataclasses import asdict
from pathlib import Path
from typing import Final

from roamcast.mss_station.cli.arguments import Commands, add_command, check_station_directory
from roamcast.mss_station.cli.changes import warn, warn_if_incomplete
from roamcast.mss_station.cli.overview import SUMMARIES
from roamcast.mss_station.errors import DirectoryInUse, UsageError
from roamcast.mss_station.setup.backup import write_backup
from roamcast.mss_station.setup.recovery import Recovery, recover
from roamcast.mss_station.setup.restore import unpack
from roamcast.mss_station.store import read_incomplete
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.markers import rollback_reason
from roamcast.transport.plain_text import printable
from roamcast.transport.wire.invitation import parse

NEW_STATION: Final = (
    "The result is a new station with the old addresses, the next id (s1.2 for s1) and a new slot, so that no message "
    "id is used twice. The hosts' credentials stay valid. In a group, a peer declares the old station lost, and the "
    "new one fetches the current state from it. A lone station continues from the old state, and every host gets a "
    "Discontinuity. This cannot be undone, and is not needed after a crash."
)
INCOMPLETE_COPY: Final = (
    "this copy was made while its station was catching up, so it may lack any number of hosts, permissions and "
    "revocations. If you have another backup, restore that instead, before you start the station"
)

NOT_MARKED: Final = """\
Nothing shows that {dir} is an old copy. After a crash or a power loss, `mss-station run` suffices.
Replace the station for good? [y/N]"""


def add_parsers(commands: Commands) -> None:
    """Add the commands `backup`, `restore` and `recover`."""
    parser = add_command(
        commands,
        "backup",
        backup,
        SUMMARIES["backup"],
        "The file contains the store, station.toml and the secret keys, but not the delivery log. Only its owner can "
        "read it. It replaces an earlier backup of the same name once it is complete.",
        example="/var/lib/s1 /var/backups/s1.backup",
    )
    parser.add_argument("file", type=Path, metavar="FILE", help="The backup file to write.")

    parser = add_command(
        commands,
        "restore",
        restore,
        SUMMARIES["restore"],
        NEW_STATION,
        example="/var/backups/s1.backup /var/lib/s1",
        directory=None,
    )
    parser.add_argument("file", type=Path, metavar="FILE", help="A file that `backup` wrote.")
    parser.add_argument(
        "dir",
        type=Path,
        metavar="DIR",
        help="A new directory, or that of the stopped station, whose files are then kept in a subdirectory.",
    )
    _add_choices(parser)

    parser = add_command(
        commands,
        "recover",
        recover_directory,
        SUMMARIES["recover"],
        NEW_STATION,
        example="/var/lib/s1",
        directory="Directory of the stopped station.",
    )
    _add_choices(parser)


def _add_choices(parser: argparse.ArgumentParser) -> None:
    way = parser.add_mutually_exclusive_group()
    way.add_argument(
        "--alone",
        action="store_true",
        help="Declare all other stations lost, and continue without them. None of them may ever run again.",
    )
    way.add_argument(
        "--token",
        help="An invitation from a running station, or - to read it from standard input. It is needed if the old "
        "station has been declared lost, or if keys have been rotated since.",
    )
    parser.add_argument("--id", help="Id of the new station.")
    parser.add_argument(
        "--slot",
        type=int,
        help="Slot of a station that continues alone. It must exceed every slot that the group has ever had. By "
        "default it follows the highest one in the backup and in DIR.",
    )


def backup(options: argparse.Namespace) -> str:
    """Write a backup file."""
    check_station_directory(options.dir)
    warn_if_incomplete(options.dir)
    info = write_backup(options.dir, options.file, Clock().wall())
    size = options.file.stat().st_size
    if options.json:
        return json.dumps({**asdict(info), "file": str(options.file), "bytes": size})
    return f"wrote a backup of {info.station} to {options.file} ({size:,} bytes); it contains secret keys and messages"


def restore(options: argparse.Namespace) -> str:
    """Unpack a backup, and make a new station of it."""
    choices = _choices(options)
    info = unpack(options.file, options.dir, Clock().wall())
    _progress(f"unpacked the backup of {info.station} from {info.time}")
    return _recover(options, choices)


def recover_directory(options: argparse.Namespace) -> str:
    """Make a new station of an old copy of a directory."""
    check_station_directory(options.dir)
    choices = _choices(options)
    is_interactive = sys.stdin.isatty() and sys.stderr.isatty() and not options.json
    if is_interactive and rollback_reason(options.dir) is None:
        print(printable(NOT_MARKED.format(dir=options.dir)), end=" ", file=sys.stderr, flush=True)
        if sys.stdin.readline().strip().lower() not in ("y", "yes"):
            raise UsageError(f"nothing was changed; to start the station, run: mss-station run {options.dir}")
    try:
        return _recover(options, choices)
    except DirectoryInUse as error:
        raise DirectoryInUse(f"{error}, but only if it runs on an old copy. Otherwise it needs no recovery") from error


def _choices(options: argparse.Namespace) -> Recovery:
    token = sys.stdin.read() if options.token == "-" else options.token
    if token is not None:
        parse(token)
    return Recovery(options.alone, token, options.id, options.slot)


def _recover(options: argparse.Namespace, choices: Recovery) -> str:
    result = recover(options.dir, choices, Clock().wall(), _progress)
    station = result.station
    if result.alone and read_incomplete(options.dir):
        warn([INCOMPLETE_COPY])
    if options.json:
        return json.dumps({"group": station.group, "station": station.id, "slot": station.slot, "alone": result.alone})
    if result.alone:
        source = (
            "It continues alone from the old state, and tells every host that it may have missed messages.\n"
            "Repeat the revocations and other changes made since, and take a new backup.\n"
            "Do not start it if stations have joined since and still run; repeat the command with --token instead.\n"
            f"If the group has had a station in slot {station.slot} before, repeat the command with a higher --slot."
        )
    else:
        source = "It fetches the current state from its peers."
    return (
        f"station {station.id} replaces the old one in group {station.group}, in slot {station.slot}\n{source}\n"
        f"Start it with: mss-station run {options.dir}"
    )


def _progress(text: str) -> None:
    print(printable(text), file=sys.stderr)
