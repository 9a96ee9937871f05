"""`mss-station hosts`: enrol, list and revoke hosts, and refresh their credentials."""

from __future__ import annotations

import argparse
import json
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Final

from roamcast.middleware.errors import Error
from roamcast.mss_station.admin.client import OutcomeUnknown, apply_change
from roamcast.mss_station.admin.credentials import refresh_credential, station_addresses
from roamcast.mss_station.admin.offline import StoppedStation
from roamcast.mss_station.cli.arguments import Commands, add_command, add_group
from roamcast.mss_station.cli.output import format_table
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import HostRecord
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.config.updates import check_host
from roamcast.mss_station.errors import SchemaError
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.files import StationInfo, write_credential, write_credential_without_secret
from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity.credential import Credential, read_keys
from roamcast.transport.identity.curve import generate
from roamcast.transport.identity.toml_files import read_table
from roamcast.transport.limits import SLOT_MAX

KEY_OPTION: Final = "--public-key"


def add_parsers(commands: Commands) -> None:
    """Add the `hosts` commands."""
    group = add_group(commands, "hosts", "Enrol, list and revoke hosts, and refresh their credentials.")

    parser = add_command(
        group,
        "enrol",
        enrol,
        "Add a host to the group and write its credential file.",
        "If the command is interrupted or gets no answer, run it again with the same arguments.",
        example="/var/lib/s1 ann --out ann.toml",
    )
    parser.add_argument("name", metavar="NAME", help="Name of the host: up to 64 letters, digits, '.', '_' or '-'.")
    parser.add_argument(
        "--out",
        required=True,
        type=Path,
        metavar="FILE",
        help="Credential file to write. An existing file is never overwritten; it is reused if an earlier run of the "
        "same command wrote it.",
    )
    parser.add_argument(
        KEY_OPTION,
        metavar="KEY",
        help="CURVE public key (40 Z85 characters) of a key pair that the host generated itself. The host then appends "
        "its secret key to the credential.",
    )

    parser = add_command(
        group,
        "refresh",
        refresh,
        "Write the current stations into an existing credential file.",
        "Use this for a host that can reach none of the stations that it knows. The host keeps its name, key and "
        "messages, and the file keeps its mode and owner, but not its comments. The agent reads the file "
        "when it starts.",
        example="/var/lib/s2 ann.toml",
    )
    parser.add_argument("file", type=Path, metavar="FILE", help="Credential file, with or without its secret key.")

    add_command(
        group, "list", list_hosts, "List the hosts of the group, including revoked ones.", example="/var/lib/s1"
    )

    parser = add_command(
        group,
        "revoke",
        revoke,
        "Revoke a host permanently.",
        "Each station ends the host's session when it receives the revocation. The name cannot be enrolled again.",
        example="/var/lib/s1 ann",
    )
    parser.add_argument("name", metavar="NAME", help="Name of the host.")


def join_key_option(arguments: Sequence[str]) -> list[str]:
    """Rewrite `--public-key KEY` as `--public-key=KEY`.

    One Z85 key in 85 starts with "-", and argparse would mistake it for an option.
    """
    words = list(arguments)
    while KEY_OPTION in words[:-1]:
        index = words.index(KEY_OPTION)
        words[index : index + 2] = [f"{KEY_OPTION}={words[index + 1]}"]
    return words


def enrol(options: argparse.Namespace) -> str:
    """Enrol a host at this station.

    The credential is written first, so that a crash cannot lose the key, and is removed if the station refuses. If the
    station does not answer, the file stays and a repeated command reuses its key.
    """
    name = options.name
    out = options.out
    config, _, registry = read_configuration(options.dir)
    repeated = out.exists()
    record = registry.named(name)
    key = _key_of_earlier_run(options, config.info) if repeated else _create_credential(options, config.info, registry)
    if repeated and record is not None and record.key != key:
        raise SchemaError(f"host {name!r} is already enrolled with a different key than the one in {out}")
    if not repeated or record is None:
        record = _request_enrolment(options, key, repeated)
    if options.json:
        return json.dumps({"host": asdict(record), "credential": str(out)})
    report = f"host {name} enrolled; its credential is {out}"
    if options.public_key is not None and not repeated:
        report += f'\nthe host must add its secret key to {out}: secret = "..."'
    return report


def _request_enrolment(options: argparse.Namespace, key: str, repeated: bool) -> HostRecord:
    """Ask the station to enrol the host. If it refuses, remove the credential unless an earlier run wrote it."""
    name = options.name
    out = options.out
    request = {"command": "hosts enrol", "name": name, "key": key}
    if_unanswered = f"host {name} may or may not be enrolled; its key is in {out}: run the same command again"
    try:
        answer = apply_change(
            options.dir, request, lambda station: {"host": asdict(station.enrol(name, key))}, if_unanswered
        )
    except OutcomeUnknown:
        raise
    except Error:
        if not repeated:
            out.unlink(missing_ok=True)
            raise
        _, _, registry = read_configuration(options.dir)
        record = registry.named(name)
        if record is None or record.key != key:
            raise
        return record  # the station has just carried out the earlier, unanswered request
    return HostRecord(**answer["host"])


def _create_credential(options: argparse.Namespace, own: StationInfo, registry: ConfigRegistry) -> str:
    """Write the credential and return the host's public key."""
    check_host(options.name, options.public_key)
    stations = station_addresses(options.dir, own, registry)
    if options.public_key is None:
        keys = generate()
        write_credential(options.out, Credential(own.group, options.name, keys, own.slot, stations))
        return keys.public
    key = str(options.public_key)
    write_credential_without_secret(options.out, own.group, options.name, key, own.slot, stations)
    return key


def _key_of_earlier_run(options: argparse.Namespace, own: StationInfo) -> str:
    """Return the public key in the existing credential. Raises KeyFileError unless the same command wrote the file."""
    out = options.out
    try:
        table = read_table(out, private=True)
        key = read_keys(table).public if options.public_key is None else table.key("public")
        group = table.name("group")
        name = table.name("name")
        slot = table.integer("last", 0, SLOT_MAX)
    except KeyFileError as error:
        raise KeyFileError(f"{out} already exists and is not overwritten ({error})") from None
    if (group, name, slot) != (own.group, options.name, own.slot) or options.public_key not in (None, key):
        raise KeyFileError(
            f"{out} already exists and is not overwritten: its host, station or key differs from this command's (it "
            f"belongs to host {name} of group {group}, enrolled at slot {slot}); choose another file"
        )
    return key


def refresh(options: argparse.Namespace) -> str:
    """Replace the stations in a credential."""
    name, stations = refresh_credential(options.dir, options.file)
    ids = [station.id for station in stations]
    if options.json:
        return json.dumps({"name": name, "credential": str(options.file), "stations": ids})
    return f"{options.file} lists the stations {', '.join(ids)}; restart the agent of host {name} with this file"


def list_hosts(options: argparse.Namespace) -> str:
    """Return a list of all hosts, ordered by host number."""
    _, _, registry = read_configuration(options.dir)
    records = [(record, False) for record in registry.hosts()] + [(record, True) for record in registry.revoked()]
    records.sort(key=lambda pair: pair[0].number)
    if options.json:
        hosts = [
            {"name": record.name, "number": record.number, "slot": record.slot, "revoked": revoked}
            for record, revoked in records
        ]
        return json.dumps(hosts, indent=1)
    rows = [[record.name, record.number, "revoked" if revoked else "enrolled"] for record, revoked in records]
    return format_table(["host", "number", "state"], rows) or "no hosts"


def revoke(options: argparse.Namespace) -> str:
    """Revoke a host."""
    name = options.name

    def revoke_offline(station: StoppedStation) -> Json:
        station.updates.revoke(name)
        return {}

    if_unanswered = f"host {name} may or may not be revoked; run the same command again"
    apply_change(options.dir, {"command": "hosts revoke", "name": name}, revoke_offline, if_unanswered)
    if options.json:
        return json.dumps({"revoked": name})
    return f"host {name} is revoked; each station ends its session when it receives the revocation"
