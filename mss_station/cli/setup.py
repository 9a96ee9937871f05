"""`mss-station init`, `invite`, `join` and `keys rotate`: create stations and replace their keys."""

from __future__ import annotations

import argparse
import json
import os
import sys
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Final

from roamcast.middleware.errors import Error
from roamcast.mss_station.admin.client import once_started, session
from roamcast.mss_station.admin.invitation import issue_invitation
from roamcast.mss_station.cli.arguments import RUNNING_STATION, Commands, add_command, add_group
from roamcast.mss_station.cli.changes import reports_interrupt
from roamcast.mss_station.cli.overview import SUMMARIES
from roamcast.mss_station.config import keys as rotation
from roamcast.mss_station.config.agent_versions import LINK_VERSIONS, LOWEST_AGENT_VERSION, NEWEST
from roamcast.mss_station.config.own_record import wanted_record
from roamcast.mss_station.config.profiles import PROFILES, STANDARD
from roamcast.mss_station.config.stored import read_group
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.services.invitations import VALID
from roamcast.mss_station.setup.init import create_first_store, fill
from roamcast.mss_station.setup.join import NewStation, Rejoin, join
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.files import create_station, typed_endpoint
from roamcast.mss_station.system.launch import await_launch
from roamcast.mss_station.system.markers import quoted
from roamcast.transport.limits import SLOT_MAX
from roamcast.transport.text_files import TextError, decode_text
from roamcast.transport.values import DURATIONS, choice_argument, count_argument, format_number

NAME_RULE: Final = "up to 64 letters, digits, '.', '_' or '-'"


def add_parsers(commands: Commands) -> None:
    """Add the `init`, `invite`, `join` and `keys` commands."""
    parser = add_command(
        commands,
        "init",
        init,
        SUMMARIES["init"],
        "This writes the station's keys, station.toml and store. Add further stations with `invite` and `join`.",
        example="/var/lib/s1 --id s1 --group fleet --hosts 10.0.0.1:7001 --stations 10.0.0.1:7002",
        directory="Directory for the new station. It is created if necessary.",
        json=None,
    )
    parser.add_argument("--id", required=True, help=f"Id of the station: {NAME_RULE}.")
    parser.add_argument(
        "--slot",
        default=1,
        type=count_argument,
        help=f"Index of the station in vector timestamps, 1 to {SLOT_MAX} (default 1). A slot is never reused.",
    )
    parser.add_argument("--group", required=True, help=f"Name of the group: {NAME_RULE}.")
    parser.add_argument(
        "--failover",
        action="store_true",
        help="Has no effect, because failover is always on.",
    )
    add_profile(parser)
    add_lowest_agent_version(parser)
    add_addresses(parser, required=True)

    parser = add_command(
        commands,
        "invite",
        invite,
        SUMMARIES["invite"],
        "Anyone who has the token can use it, so treat it like a password.",
        example="/var/lib/s1 --valid 2h",
        directory=RUNNING_STATION,
    )
    parser.add_argument(
        "--valid",
        default=format_number(VALID, DURATIONS),
        metavar="TIME",
        help="Lifetime of the token, a duration from 1min to 7d (default %(default)s).",
    )

    parser = add_command(
        commands,
        "join",
        join_group,
        SUMMARIES["join"],
        "Every station of the group must confirm the join; the command reports which ones it is waiting for. If it is "
        "interrupted, or gives up after 10 minutes, run the same command again.\n\n"
        "At its first start, the station copies the message log from the station that issued the token, and the "
        "configuration from all stations. If it is stopped meanwhile, its next start continues the copy. Passing the "
        "token on standard input keeps it out of the process list.\n\n"
        "Exit codes: 0 joined; 2 usage error or malformed token; 3 not joined, with the reason on the last line.",
        example="/var/lib/s2 - --id s2 --hosts 10.0.0.2:7001 --stations 10.0.0.2:7002 < token",
        directory="Directory for the new station. It is created if necessary.",
        json=None,
    )
    parser.add_argument(
        "token", metavar="TOKEN", help="Token printed by `invite`, or - to read it from standard input."
    )
    parser.add_argument("--id", help=f"Id of the station: {NAME_RULE}. Required without --rejoin.")
    add_addresses(parser, required=False)
    parser.add_argument(
        "--rejoin",
        action="store_true",
        help="Reuse the directory and addresses of a station that was declared lost. The new station's id is --id or, "
        "by default, the next in sequence (s2.2 after s2).",
    )

    parser = add_command(
        add_group(commands, "keys", SUMMARIES["keys"]),
        "rotate",
        rotate,
        "Replace the station's link and signing keys without interrupting service.",
        "The new keys take effect once every station of the group accepts them. `status` lists the stations that have "
        "not yet done so.",
        example="/var/lib/s1",
    )
    parser.add_argument(
        "--hosts",
        action="store_true",
        help="Replace the key that the station presents to hosts instead, with immediate effect. A host that knows "
        "only this station then needs a new credential (`hosts refresh`).",
    )


def add_profile(parser: argparse.ArgumentParser) -> None:
    """Add the option --profile."""
    parser.add_argument(
        "--profile",
        type=choice_argument(tuple(PROFILES)),
        choices=tuple(PROFILES),
        help=" ".join(["Settings of a new group.", *(each.about for each in (STANDARD, *PROFILES.values()))]),
    )


def add_lowest_agent_version(parser: argparse.ArgumentParser) -> None:
    """Add the option --lowest-agent-version."""
    parser.add_argument(
        f"--{LOWEST_AGENT_VERSION}",
        type=choice_argument(tuple(LINK_VERSIONS)),
        choices=tuple(LINK_VERSIONS),
        help=f"Oldest release whose agents a new group admits (default {NEWEST}). It can be raised later, but never "
        f"lowered. Below {NEWEST}, batches are slower.",
    )


def add_addresses(parser: argparse.ArgumentParser, *, required: bool) -> None:
    """Add the options for a station's addresses."""
    group = parser.add_argument_group("addresses", "ENDPOINT is HOST:PORT or [IPV6]:PORT, with or without tcp://.")
    group.add_argument("--hosts", required=required, metavar="ENDPOINT", help="Address that hosts connect to.")
    group.add_argument(
        "--stations", required=required, metavar="ENDPOINT", help="Address that other stations connect to."
    )
    for role in ("hosts", "stations"):
        group.add_argument(
            f"--bind-{role}",
            metavar="ENDPOINT",
            help=f"Address to listen on for {role}, if it differs from --{role} (NAT, container). '*:PORT' means all "
            "local addresses.",
        )


def addresses(options: argparse.Namespace) -> tuple[str, str, dict[str, str]]:
    """Return --hosts, --stations and the bind addresses by their keys in station.toml, all in normal form."""
    hosts = typed_endpoint("hosts", options.hosts)
    stations = typed_endpoint("stations", options.stations)
    typed = {"bind-hosts": options.bind_hosts, "bind-stations": options.bind_stations}
    binds = {key: typed_endpoint(key, value, bind=True) for key, value in typed.items() if value is not None}
    listens_at = binds.get("bind-hosts", hosts)
    if binds and listens_at == binds.get("bind-stations", stations):
        raise UsageError(
            f"the station would listen for hosts and stations at {listens_at}: each needs a port of its own"
        )
    return hosts, stations, binds


def init(options: argparse.Namespace) -> str:
    """Create the directory of a group's first station."""
    directory: Path = options.dir
    hosts, stations, binds = addresses(options)
    config = create_station(
        directory,
        id=options.id,
        slot=options.slot,
        group=options.group,
        hosts=hosts,
        stations=stations,
        binds=binds,
    )
    create_first_store(
        directory,
        Clock().wall(),
        profile=PROFILES.get(options.profile),
        lowest_agent_version=options.lowest_agent_version,
    )
    return f"created station {config.info.id} in {directory}, the first station of group {config.info.group}"


def invite(options: argparse.Namespace) -> str:
    """Return a new invitation token and nothing else, so that the output can be piped to `join`."""
    await_launch(options.dir)
    invitation = once_started(options.dir, lambda: issue_invitation(options.dir, options.valid, "--valid"))
    return json.dumps(asdict(invitation)) if options.json else invitation.token


def join_group(options: argparse.Namespace) -> str:
    """Join the group of an invitation token, reporting progress on standard error."""
    directory: Path = options.dir
    if options.rejoin and (options.hosts or options.stations or options.bind_hosts or options.bind_stations):
        raise UsageError("--rejoin keeps the endpoints; change them in station.toml")
    if not options.rejoin and not (options.id and options.hosts and options.stations):
        raise UsageError("--id, --hosts and --stations are needed, or --rejoin")
    station = Rejoin(options.id) if options.rejoin else NewStation(options.id, *addresses(options))
    if options.token != "-" and os.path.isfile(options.token):
        raise UsageError(
            "not an invitation token, but the name of a file; to read the token from it: mss-station join DIR - < FILE"
        )
    try:
        token = decode_text(sys.stdin.buffer.read()) if options.token == "-" else options.token
    except TextError as error:
        raise Error(f"not an invitation token: standard input {error}") from None
    wall = Clock().wall()
    info = join(
        directory,
        token,
        station,
        fill=partial(fill, directory, wall=wall),
        wall=wall,
        progress=lambda text: sys.stderr.write(f"{text}\n"),
    ).info
    return (
        f"station {info.id} joined group {info.group} in slot {info.slot}; "
        f"start it with: mss-station run {quoted(directory)}"
    )


@reports_interrupt
def rotate(options: argparse.Namespace) -> str:
    """Begin a rotation of the link and signing keys, or replace the key for hosts."""
    path: Path = options.dir

    def rotate_offline() -> Json:
        if options.hosts:
            rotation.rotate_hosts(path)
        else:
            config, registry = read_group(path)
            rotation.begin(path, wanted_record(path, config.info, registry.own_record()))
        return {"waits_for": []}

    if_unanswered = (
        f"the keys may or may not have changed; check with mss-station config history {quoted(path)} stations/ID"
    )
    request = {"command": "keys rotate", "hosts": options.hosts}
    with session(path, if_unanswered) as station:
        waits_for = station.request(request, rotate_offline)["waits_for"]
    if options.json:
        return json.dumps({"waits_for": waits_for})
    if options.hosts:
        return (
            "replaced the key for hosts; a host that knows only the old key needs a new credential to attach here: "
            f"mss-station hosts refresh {quoted(path)} FILE"
        )
    waiting = f"; waiting for {', '.join(waits_for)}" if waits_for else ""
    return f"created new keys; they take effect when every station accepts them{waiting}"
