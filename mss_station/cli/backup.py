"""`mss-station backup`, `restore` and `recover`."""

from __future__ import annotations

import argparse
import json
import sys
from dataclasses import asdict, replace
from pathlib import Path
from typing import Final

from roamcast.mss_station.cli.arguments import Commands, add_command, check_station_directory
from roamcast.mss_station.cli.changes import warn, warn_if_incomplete
from roamcast.mss_station.cli.overview import SUMMARIES
from roamcast.mss_station.errors import DirectoryInUse, UsageError
from roamcast.mss_station.setup.backup import write_backup
from roamcast.mss_station.setup.damage import is_marked
from roamcast.mss_station.setup.join import JoinError, JoinInterrupted, NotAdmitted
from roamcast.mss_station.setup.recovery import Recovery, recover
from roamcast.mss_station.setup.restore import unpack
from roamcast.mss_station.setup.salvage import LostMail
from roamcast.mss_station.store import read_incomplete
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.markers import command_for, quoted
from roamcast.transport.plain_text import printable
from roamcast.transport.plurals import counted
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
Nothing shows that {dir} is damaged or an old copy. After a crash or a power loss, `mss-station run` suffices.
Replace the station for good? [y/N]"""
ONLY_MARKED: Final = """\
The station in {dir} has stopped as damaged or failed a check, but no damage is found now. If you have put its intact
store back, `mss-station run` suffices. Otherwise it needs this repair.
Replace the station for good? [y/N]"""


def add_parsers(commands: Commands) -> None:
    """Add the commands `backup`, `restore` and `recover`."""
    parser = add_command(
        commands,
        "backup",
        backup,
        SUMMARIES["backup"],
        "The file is a ZIP archive of the store, station.toml and the secret keys, but not of the delivery log. "
        "Only its owner can read it. It replaces an earlier backup of the same station once it is complete. The "
        "command needs room for an uncompressed copy of the store next to the file.\n\n"
        "The command checks the whole store. If that is damaged, it exits with code 3, keeps the earlier backup, "
        "and marks the directory, so that the next start checks the whole store too. It does not stop a running "
        "station.",
        example="/var/lib/s1 /var/backups/s1.backup",
    )
    parser.add_argument("file", type=Path, metavar="FILE", help="The backup file to write.")

    parser = add_command(
        commands,
        "restore",
        restore,
        SUMMARIES["restore"],
        f"{NEW_STATION}\n\n"
        "Before the command moves anything, it verifies the backup's store, or only its configuration if peers "
        "will supply the rest. If it is interrupted or refused after it has unpacked the backup, finish it with "
        "`recover DIR`, which takes the same options.\n\n"
        "A peer refuses the restore while the old station is still connected to it. So that a stolen old backup "
        "gives no access, it also refuses if the station's key has been rotated since, or if the station has been "
        "declared lost. In those two cases, make sure that it is declared lost, and pass --token.",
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
        f"{NEW_STATION}\n\n"
        "A damaged or missing store is rebuilt from the peers, all of which must answer first. The old store is "
        "kept. Its delivery log is completed as far as the store is readable, signed, and included in uploads "
        "until it is older than settings/logs-keep. The log of a rolled-back directory is not uploaded. A lone "
        "station needs `restore` instead.\n\n"
        "A store that may be intact does not count as damaged. The command refuses one that it has no permission "
        "to read and, without --token, one of a newer release or another program. At a terminal, it asks before "
        "it sets aside the store of another station.",
        example="/var/lib/s1",
        directory="Directory of the stopped station.",
    )
    _add_choices(parser)
    parser.add_argument(
        "--force",
        action="store_true",
        help="Replace a damaged store although some peers do not answer or are still being rebuilt. Messages that "
        "only this station and those peers hold can be lost. The repair still finishes only once each missing peer "
        "has returned, been repaired or been declared lost.",
    )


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
    info, former = unpack(options.file, options.dir, choices, Clock().wall())
    _progress(f"unpacked the backup of {info.station} from {info.time}")
    if former is not None:
        _progress(f"the station's former files are in {former}; keep them until its delivery log has been uploaded")
    return _recover(options, choices)


def recover_directory(options: argparse.Namespace) -> str:
    """Make a new station of a damaged directory, or of an old copy of one."""
    check_station_directory(options.dir)
    try:
        return _recover(options, replace(_choices(options), force=options.force))
    except DirectoryInUse as error:
        raise DirectoryInUse(
            f"{error}, but only if it runs on an old copy or a damaged store. Otherwise it needs no recovery"
        ) from error


def _confirm(options: argparse.Namespace) -> None:
    """Ask an operator at a terminal whether to replace a station that seems healthy. Raises UsageError if not."""
    if sys.stdin.isatty() and sys.stderr.isatty() and not options.json:
        question = ONLY_MARKED if is_marked(options.dir) else NOT_MARKED
        print(printable(question.format(dir=options.dir)), end=" ", file=sys.stderr, flush=True)
        if sys.stdin.readline().strip().lower() not in ("y", "yes"):
            raise UsageError(f"nothing was changed; to start the station, run: mss-station run {quoted(options.dir)}")


def _choices(options: argparse.Namespace) -> Recovery:
    token = sys.stdin.read() if options.token == "-" else options.token
    if token is not None:
        parse(token)
    return Recovery(options.alone, token, options.id, options.slot)


def _recover(options: argparse.Namespace, choices: Recovery) -> str:
    resume = f"to continue, run this with the same options: {command_for('recover', options.dir)}"
    try:
        result = recover(options.dir, choices, Clock().wall(), _progress, lambda: _confirm(options))
    except KeyboardInterrupt, JoinInterrupted:
        raise JoinError(f"interrupted; {resume}") from None
    except NotAdmitted as error:
        raise JoinError(f"not admitted in time: {error.state}; {resume}") from error
    station, remains = result.station, result.remains
    if result.alone and read_incomplete(options.dir):
        warn([INCOMPLETE_COPY])
    if options.json:
        report = {"group": station.group, "station": station.id, "slot": station.slot, "alone": result.alone}
        if remains is not None:
            report |= {"old_store": str(remains.folder), "lost_mail": remains.mail and asdict(remains.mail)}
        return json.dumps(report)
    if result.alone:
        source = (
            "It continues alone from the old state, and tells every host that it may have missed messages.\n"
            "Repeat the changes made since, and take a new backup. Revocations, rekeys and erasures of hosts "
            "need repeating only if this directory had no record of them; check `mss-station hosts list`.\n"
            "Do not start it if stations have joined since and still run; repeat the command with --token instead.\n"
            f"If the group has had a station in slot {station.slot} before, repeat the command with a higher --slot."
        )
    else:
        source = "It fetches the current state from its peers."
    if remains is not None:
        source += (
            f"\nThe old station's files are in {remains.folder}. Keep them until its delivery log has been uploaded.\n"
            f"{_describe_mail(remains.mail)}"
        )
    return (
        f"station {station.id} replaces the old one in group {station.group}, in slot {station.slot}\n{source}\n"
        f"Start it with: mss-station run {quoted(options.dir)}"
    )


def _describe_mail(mail: LostMail | None) -> str:
    if mail is None:
        return "Any station mail that was unread or not yet sent is lost; it cannot be listed from the old store."
    kinds = (("Unread station mail from {} is lost", mail.unread), ("Station mail to {} may be lost", mail.unconfirmed))
    lines = [
        f"{text.format(id)}: {counted(len(numbers), 'message')}, {_describe_numbers(numbers)}."
        for text, by_station in kinds
        for id, numbers in by_station.items()
    ]
    return "\n".join(lines) or "The old store held no station mail."


def _describe_numbers(numbers: list[int]) -> str:
    return f"number {numbers[0]}" if len(numbers) == 1 else f"numbered from {numbers[0]} to {numbers[-1]}"


def _progress(text: str) -> None:
    print(printable(text), file=sys.stderr)
