"""`mss-station hosts`: enrol, list, rekey, expire, revoke and erase hosts, and refresh their credentials."""

from __future__ import annotations

import argparse
import json
import sys
import time
import tomllib
from contextlib import closing, suppress
from dataclasses import asdict
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import Final

from roamcast.middleware.errors import Error
from roamcast.mss_station.admin.api import Admin
from roamcast.mss_station.admin.batch import NewHost
from roamcast.mss_station.admin.host_list import read_host_list
from roamcast.mss_station.admin.hosts import Enrolment, Removal
from roamcast.mss_station.cli.arguments import KEY_OPTION, RUNNING_STATION, Commands, add_command, add_group
from roamcast.mss_station.cli.changes import admin_for_change, reports_interrupt, warn, warn_if_incomplete
from roamcast.mss_station.cli.output import ExitCode, format_table
from roamcast.mss_station.cli.overview import SUMMARIES
from roamcast.mss_station.config.profiles import TRUSTED
from roamcast.mss_station.config.stored import read_group, read_incomplete_warning
from roamcast.mss_station.config.topic_schema import some_names, split_names
from roamcast.mss_station.errors import InvalidHosts, UsageError
from roamcast.mss_station.system.launch import await_launch
from roamcast.transport.plain_text import printable
from roamcast.transport.plurals import counted
from roamcast.transport.values import read_count, read_duration

STANDARD_STREAM: Final = Path("-")
TERMINAL_PROGRESS_S: Final = 0.2
LOG_PROGRESS_S: Final = 2.0
IS_TRUSTED: Final = (
    f"it is in the host group {TRUSTED}, which has all rights and no quotas; for a user's device, enrol with --groups"
)


def add_parsers(commands: Commands) -> None:
    """Add the `hosts` commands."""
    group = add_group(commands, "hosts", SUMMARIES["hosts"])
    _add_enrolment_commands(group)

    parser = add_command(
        group,
        "rekey",
        rekey,
        "Give a host a new key and write its new credential file.",
        "Use this if a device is lost. Each station disconnects the old device when it receives the change, and "
        "refuses the old key under any name until the group forgets the host. The host keeps its name, host "
        "groups, permissions, subscriptions and waiting messages.\n\n"
        "If the command is interrupted, run it again with the same arguments. A host that has been revoked or has "
        "left cannot get a new key; enrol its device under a new name.",
        example="/var/lib/s1 ann --out ann-new.toml",
    )
    parser.add_argument("name", metavar="NAME", help="Name of the host.")
    _add_credential_arguments(parser)

    parser = add_command(
        group,
        "refresh",
        refresh,
        "Write the current stations into an existing credential file.",
        "Use this for a host that can reach none of the stations that it knows. The host keeps its name, key and "
        "messages, and the file keeps its mode and owner, but not its comments. The agent reads the file "
        "when it starts, and tries its stations after those that it remembers.",
        example="/var/lib/s2 ann.toml",
    )
    parser.add_argument("file", type=Path, metavar="FILE", help="Credential file, with or without its secret key.")

    add_command(
        group,
        "list",
        list_hosts,
        "List the hosts of the group, including revoked ones.",
        "The column `agent` has the last known version of each host's agent, as the highest "
        "value of settings/lowest-agent-version that admits it.",
        example="/var/lib/s1",
    )

    add_command(
        group,
        "waiting",
        list_waiting,
        "List the absent hosts of the group for which messages wait.",
        "A host that was last at this station is listed once it has been away for 2 seconds, and any other once a "
        "message has been unacknowledged for 15 seconds.",
        example="/var/lib/s1",
        directory=RUNNING_STATION,
    )

    parser = add_command(
        group,
        "expire",
        expire,
        "Discard the waiting messages of hosts, to free a queue.",
        "A station refuses new messages for a queue that is too large, and `status` names the hosts that hold it. "
        "This command does to them what settings/away-max would do later: it discards all their waiting messages, in "
        "every queue and at every station, and ends their subscriptions. The hosts stay enrolled. Each gets a "
        "Discontinuity when it next attaches, and direct messages to it are refused until then.",
        example="/var/lib/s1 ann",
        directory=RUNNING_STATION,
    )
    parser.add_argument("names", metavar="NAME", nargs="*", help="Names of the hosts.")
    parser.add_argument(
        "--topic", metavar="TOPIC", help="Expire the hosts that hold this topic's full queue at this station."
    )
    parser.add_argument("--broadcasts", action="store_true", help="Do the same for the full queue of the broadcasts.")
    parser.add_argument("--dry-run", action="store_true", help="Only list the hosts.")

    parser = add_command(
        group,
        "revoke",
        revoke,
        "Revoke a host permanently.",
        "Each station ends the host's session when it receives the revocation, and closes its connections 5 s "
        "later. The key is refused under any name, and the name cannot be enrolled again, until the host is "
        "forgotten (settings/forget-after). To keep the name for another device, use `hosts rekey`.",
        example="/var/lib/s1 ann",
    )
    _add_name_or_file(parser, "Revoke")

    parser = add_command(
        group,
        "erase",
        erase,
        "Revoke a host and delete its data.",
        "Each station deletes the host's memberships, presence, retained messages and waiting messages when it "
        "receives the erasure. The name stays taken until the host is forgotten (settings/forget-after). The "
        "command can be repeated, and accepts a revoked host.\n\n"
        "With --absent, the time counts from a host's last session, or from a later enrolment, rekey or expiry. "
        "For the hosts of a lost station, it counts from the loss. To guard against a wrong clock, a station "
        "erases no absent host for settings/clock-settle after its start or a jump of its clock.",
        example="/var/lib/s1 ann",
    )
    _add_name_or_file(parser, "Erase")
    parser.add_argument(
        "--absent",
        type=_absence,
        metavar="DURATION",
        help="Erase and list the hosts that were last at this station, and have been absent for this time, such as "
        "180d. Run the command at every station, while all are running.",
    )
    parser.add_argument("--dry-run", action="store_true", help="With --absent, only list the hosts.")


def _absence(text: str) -> timedelta:
    if read_count(text) is None and (duration := read_duration(text)) is not None:
        with suppress(OverflowError):
            return timedelta(microseconds=duration)
    raise argparse.ArgumentTypeError(f"{text!r} is not a duration; give it in days, such as 180d")


def _add_name_or_file(parser: argparse.ArgumentParser, verb: str) -> None:
    parser.add_argument("name", metavar="NAME", nargs="?", help="Name of the host.")
    parser.add_argument(
        "--file", type=Path, metavar="FILE", help=f"{verb} all hosts in FILE, listed as for `hosts enrol-many`."
    )
    parser.add_argument(
        "--skip-unknown", action="store_true", help="Leave out names that the group does not have, instead of failing."
    )


def _add_enrolment_commands(group: Commands) -> None:
    parser = add_command(
        _WithAlias(group, "enroll"),
        "enrol",
        enrol,
        "Add a host to the group and write its credential file.",
        "A name starts with a letter or digit, and is case-sensitive. If the command is interrupted or gets no answer, "
        "run it again with the same arguments. A new name needs a majority of the stations to be running and linked, "
        "or half of them including the lowest slot.\n\n"
        f"Without --groups, the host joins the host group {TRUSTED}, which has all rights and no quotas. That needs "
        "settings/auto-trust, which is on in a new group unless it has the profile open-signup.",
        example="/var/lib/s1 ann --out ann.toml",
    )
    parser.add_argument("name", metavar="NAME", help="Name of the host: up to 64 letters, digits, '.', '_' or '-'.")
    _add_credential_arguments(parser)
    parser.add_argument(
        "--groups", metavar="LIST", help=f"Comma-separated host groups to add the host to, instead of {TRUSTED}."
    )

    parser = add_command(
        _WithAlias(group, "enroll-many"),
        "enrol-many",
        enrol_many,
        "Enrol all hosts in a file and write their credential files.",
        "All rows are checked before anything changes. A row is bad if its name or key is invalid or repeats "
        "another, if its name differs from another only in case, or if FOLDER has a different file of that name. "
        "No file is ever overwritten, and only their owner can read the folder and its files.\n\n"
        "If the command is interrupted, or you add rows, run it again with the same arguments: it continues, and "
        "keeps the credentials that it has written. It recognises the hosts of an earlier run by those files. Any "
        "other name that is already enrolled is an error, because it may belong to another device.\n\n"
        "The command does not change the host groups of enrolled hosts, so it never undoes a `host-groups drop`. "
        "It warns if such a host is missing from a host group that its row names. A host joins no other host group, "
        f"so it is not {TRUSTED} unless its row says so.",
        example="/var/lib/s1 fleet.csv --out credentials",
    )
    parser.add_argument(
        "file",
        type=Path,
        metavar="FILE",
        help="One name per line, or a CSV table with the column `name` and optionally `public_key` and `groups`; '-' "
        "for standard input.",
    )
    parser.add_argument(
        "--out",
        required=True,
        type=Path,
        metavar="FOLDER",
        help="Folder that receives NAME.toml for each host. It is created.",
    )
    parser.add_argument(
        "--skip-enrolled",
        action="store_true",
        help="Leave out hosts that are revoked, or enrolled with a key that is not in FOLDER, instead of failing.",
    )


def _add_credential_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--out",
        required=True,
        type=Path,
        metavar="FILE",
        help="Credential file to write, or '-' for standard output. An existing file is never overwritten; it is "
        "reused if an earlier run of the same command wrote it.",
    )
    parser.add_argument(
        KEY_OPTION,
        metavar="KEY",
        help="Public key (40 characters of Z85) that `mh-agent keygen` printed on the device. The credential then has "
        "no secret key until the device runs `mh-agent add-key`.",
    )
    parser.add_argument(
        "--valid-until",
        metavar="TIME",
        help="End of the host's login, such as 2030-05-01T17:00:00Z, for a host outside settings/login-exempt. To "
        "renew the login in FILE, run `hosts enrol` with a later time.",
    )


class _WithAlias:
    """A list of subcommands that gives the next one a second name."""

    def __init__(self, commands: Commands, alias: str) -> None:
        self.add_parser = partial(commands.add_parser, aliases=[alias])


@reports_interrupt
def enrol(options: argparse.Namespace) -> str:
    """Enrol a host at this station."""
    enrolment = Admin(options.dir).hosts.enrol(
        options.name,
        out=_out(options),
        public_key=options.public_key,
        groups=split_names(options.groups or ""),
        auto_trust=options.groups is None,
        valid_until=options.valid_until,
    )
    return _report(options, enrolment, f"host {options.name} enrolled")


@reports_interrupt
def rekey(options: argparse.Namespace) -> str:
    """Replace the key of a host."""
    _await_first_start(options.dir)
    enrolment = Admin(options.dir).hosts.rekey(
        options.name, out=_out(options), public_key=options.public_key, valid_until=options.valid_until
    )
    return _report(options, enrolment, f"host {options.name} has a new key, and its old one is shut out")


def _await_first_start(path: Path) -> None:
    """Wait for a station that may just have been launched, if its store lacks the hosts, as it does after `join`."""
    with suppress(Error):  # the command reports a wrong directory
        if read_incomplete_warning(path) is not None:
            await_launch(path)


def _out(options: argparse.Namespace) -> Path | None:
    return None if options.out == STANDARD_STREAM else options.out


def _report(options: argparse.Namespace, enrolment: Enrolment, headline: str) -> str:
    warn(enrolment.warnings)
    if options.valid_until is not None:
        headline += f"; its login ends at {printable(options.valid_until)}"
    host, out = enrolment.host, _out(options)
    if options.json:
        record = {"name": host.name, "number": host.number, "key": host.public_key, "slot": host.slot}
        text = {"text": enrolment.credential} if out is None else {}
        trust = {"trusted": enrolment.trusted} if "groups" in options else {}
        return json.dumps(
            {"host": record, "credential": str(options.out), "single_copy": enrolment.single_copy, **trust, **text}
        )
    if out is None:
        if enrolment.trusted:
            print(f"{headline}; {IS_TRUSTED}", file=sys.stderr)
        return enrolment.credential.removesuffix("\n")
    report = f"{headline}; its credential is {out}"
    if enrolment.trusted:
        report += f"\n{IS_TRUSTED}"
    if "secret" not in tomllib.loads(enrolment.credential):
        report += f'\nthe host must add its secret key to {out}: secret = "..." (see `mh-agent add-key`)'
    return report


@reports_interrupt
def enrol_many(options: argparse.Namespace) -> str:
    """Enrol the hosts in a file."""
    if options.out == STANDARD_STREAM:
        raise UsageError("--out must be a folder, because each host gets a file of its own")
    hosts = Admin(options.dir).hosts
    if read_group(options.dir)[1].stations():  # a station with peers enrols only while it runs
        await_launch(options.dir)
    with closing(_Progress()) as progress:
        rows = _read_list(options.file)
        result = hosts.enrol_many(rows, options.out, skip_enrolled=options.skip_enrolled, progress=progress.show)
    warn(result.warnings)
    if options.json:
        return json.dumps({**asdict(result), "credentials": str(options.out)})
    before = f", {len(result.already_enrolled)} already enrolled" if result.already_enrolled else ""
    lines = [f"{counted(len(result.enrolled), 'host')} enrolled{before}; the credentials are in {options.out}"]
    if result.skipped:
        lines.append(f"skipped {counted(len(result.skipped), 'host')}: {some_names(result.skipped)}")
    return "\n".join(lines)


class _Progress:
    """A count on standard error: one changing line on a terminal, and otherwise a line every few seconds."""

    def __init__(self) -> None:
        self._is_terminal = sys.stderr.isatty()
        self._due = 0.0

    def show(self, done: int, total: int) -> None:
        now = time.monotonic()
        if now >= self._due or done == total:
            self._due = now + (TERMINAL_PROGRESS_S if self._is_terminal else LOG_PROGRESS_S)
            text = f"enrolling: {done} of {total}"
            print(f"\r{text}" if self._is_terminal else f"{text}\n", end="", file=sys.stderr, flush=True)

    def close(self) -> None:
        if self._is_terminal and self._due:
            print(file=sys.stderr)


def _read_list(path: Path) -> list[NewHost]:
    return read_host_list(sys.stdin.buffer.read() if path == STANDARD_STREAM else path)


def names_in_file(path: Path) -> list[str]:
    """Return the names in a list of hosts. The path '-' is standard input."""
    return [host.name for host in _existing_hosts(path)]


def _existing_hosts(path: Path) -> list[NewHost]:
    """Read a list for a command that enrols nobody."""
    try:
        return _read_list(path)
    except InvalidHosts as error:
        raise InvalidHosts(error.problems, "nothing has changed") from None


def refresh(options: argparse.Namespace) -> str:
    """Replace the stations in a credential."""
    done = Admin(options.dir).hosts.refresh(options.file)
    if options.json:
        return json.dumps({"name": done.name, "credential": str(options.file), "stations": done.stations})
    stations = ", ".join(done.stations)
    return f"{options.file} lists the stations {stations}; restart the agent of host {done.name} with this file"


def list_hosts(options: argparse.Namespace) -> str:
    """Return a list of all hosts, ordered by host number."""
    admin = Admin(options.dir)
    warn_if_incomplete(options.dir)
    hosts = admin.hosts.list()
    versions = {each.name: each.version for each in admin.hosts.agent_versions()}
    if options.json:
        listed = [
            {"name": h.name, "number": h.number, "slot": h.slot, "revoked": h.revoked, "erased": h.erased}
            | {"agent_version": versions.get(h.name)}
            for h in hosts
        ]
        return json.dumps(listed, indent=1)
    states = dict.fromkeys(admin.hosts.expired(), "expired")
    states |= {host.name: "erased" if host.erased else "revoked" for host in hosts if host.revoked}
    agents = {name: version or "unknown" for name, version in versions.items()}
    rows = [[host.name, host.number, states.get(host.name, "enrolled"), agents.get(host.name, "")] for host in hosts]
    return format_table(["host", "number", "state", "agent"], rows) or "no hosts"


def list_waiting(options: argparse.Namespace) -> str:
    """Return a list of the absent hosts for which messages wait."""
    await_launch(options.dir)
    hosts = Admin(options.dir).hosts.waiting()
    if options.json:
        return json.dumps([asdict(host) for host in hosts], indent=1)
    rows = [[host.name, "yes" if host.direct else "no"] for host in hosts]
    return format_table(["host", "direct messages"], rows) or "no messages wait for an absent host"


@reports_interrupt
def expire(options: argparse.Namespace) -> str:
    """Expire the named hosts, or those that hold a full queue."""
    if bool(options.names) + (options.topic is not None) + options.broadcasts != 1:
        raise UsageError("give either the names of hosts, or --topic, or --broadcasts; nothing was discarded")
    await_launch(options.dir)
    hosts = Admin(options.dir).hosts
    names = list(dict.fromkeys(options.names or hosts.holders(options.topic)))
    if not options.dry_run:
        hosts.expire(names)
    if options.json:
        return json.dumps({"expired": names, "dry_run": options.dry_run})
    if options.dry_run:
        return "\n".join(map(printable, names))
    return f"expired {counted(len(names), 'host')}: {some_names(names)}; the stations discard the waiting messages"


@reports_interrupt
def revoke(options: argparse.Namespace) -> str:
    """Revoke a host, or those in a file."""
    wanted = _name_or_list(options)
    _await_first_start(options.dir)
    removal = admin_for_change(options.dir).hosts.revoke(wanted, skip_unknown=options.skip_unknown)
    names = _removed(wanted, removal)
    if options.json:
        return _removal_json("revoked", names, removal, options)
    if isinstance(names, str):
        return f"host {names} is revoked; each station ends its session when it receives the revocation"
    done = f"revoked {counted(len(names), 'host')}; each station ends the sessions when it receives the revocations"
    return done + _skipped(removal)


@reports_interrupt
def erase(options: argparse.Namespace) -> str | int:
    """Erase a host, those in a file, or those that are absent."""
    if options.absent is not None:
        return _erase_absent(options)
    if options.dry_run:
        raise UsageError("--dry-run needs --absent; nothing was erased")
    wanted = _name_or_list(options)
    _await_first_start(options.dir)
    removal = admin_for_change(options.dir).hosts.erase(wanted, skip_unknown=options.skip_unknown)
    names = _removed(wanted, removal)
    if options.json:
        return _removal_json("erased", names, removal, options)
    subject = f"host {names}" if isinstance(names, str) else counted(len(names), "host")
    return f"erased {subject}; each station deletes the data when it receives the erasure{_skipped(removal)}"


def _removed(wanted: str | list[NewHost], removal: Removal) -> str | list[str]:
    """Print the warnings of a revocation or erasure, and return the name or names that it has covered."""
    warn(removal.warnings)
    if isinstance(wanted, str):
        return [] if removal.skipped else wanted
    skipped = set(removal.skipped)
    return [host.name for host in wanted if host.name not in skipped]


def _removal_json(outcome: str, names: str | list[str], removal: Removal, options: argparse.Namespace) -> str:
    skipped = {"skipped": removal.skipped} if options.skip_unknown else {}
    return json.dumps({outcome: names, "single_copy": removal.single_copy, **skipped})


def _skipped(removal: Removal) -> str:
    names = [printable(name) for name in removal.skipped]
    return f"\nskipped {counted(len(names), 'unknown name')}: {some_names(names)}" if names else ""


def _erase_absent(options: argparse.Namespace) -> str | int:
    """Print each name at once, so that an interruption loses none. The summary goes to standard error."""
    if options.name is not None or options.file is not None:
        raise UsageError("--absent selects the hosts itself, so give neither a name nor --file")
    if options.skip_unknown:
        raise UsageError("--skip-unknown needs a name or --file; nothing was erased")
    show = partial(print, file=sys.stderr if options.json else sys.stdout, flush=True)
    result = admin_for_change(options.dir).hosts.erase_absent(options.absent, dry_run=options.dry_run, on_erased=show)
    warn(result.warnings)
    if options.json:
        report = {"erased": result.names, "dry_run": options.dry_run, "elsewhere": result.elsewhere}
        return json.dumps(report | {"single_copy": result.single_copy})
    others = f"; for the hosts of {', '.join(result.elsewhere)}, run the command there" if result.elsewhere else ""
    verb = "would erase" if options.dry_run else "erased"
    print(f"{verb} {counted(len(result.names), 'host')} of this station{others}", file=sys.stderr)
    return "\n".join(result.names) if options.dry_run and result.names else ExitCode.OK


def _name_or_list(options: argparse.Namespace) -> str | list[NewHost]:
    if (options.name is None) == (options.file is None):
        raise UsageError("give either the name of a host or --file")
    return str(options.name) if options.file is None else _existing_hosts(options.file)
