"""The list of stations in a host's credential, and its replacement by `mss-station hosts refresh`."""

from __future__ import annotations

import os
import secrets
import stat
from pathlib import Path

from roamcast.mss_station.config.keys import read_host_keys
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import ACTIVE
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.system.files import StationInfo, write_credential, write_credential_without_secret
from roamcast.transport.durable_files import sync_folder
from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity.credential import Credential, StationAddress, read_keys
from roamcast.transport.identity.toml_files import read_table
from roamcast.transport.limits import SLOT_MAX


def station_addresses(directory: Path, own: StationInfo, registry: ConfigRegistry) -> tuple[StationAddress, ...]:
    """Return the station in `directory` and its active peers, sorted by slot."""
    addresses = [StationAddress(own.id, own.slot, own.hosts, read_host_keys(directory).public)]
    addresses += [
        StationAddress(peer.id, peer.slot, peer.hosts, peer.key_for_hosts)
        for peer in registry.members()
        if peer.state == ACTIVE and peer.id != own.id
    ]
    return tuple(sorted(addresses, key=lambda address: address.slot))


def refresh_credential(directory: Path, path: Path) -> tuple[str, tuple[StationAddress, ...]]:
    """Atomically replace the stations in the credential `path` by those that the station in `directory` knows.

    The file keeps its mode and owner, and a symbolic link is followed. A credential that lacks its secret key keeps the
    form to which the host can append it.

    Returns:
        The host's name, and the stations.

    Raises:
        KeyFileError: The file cannot be read or written, or is not the credential of a current host of the group.
        UsageError: The station has left the group, or is leaving it.
    """
    config, _, registry = read_configuration(directory)
    own = config.info
    if (record := registry.own_record()) is not None and record.state != ACTIVE:
        raise UsageError(f"station {own.id} is {record.state}; use the directory of an active station")
    table = read_table(path, private=True)
    group, name, public = table.name("group"), table.name("name"), table.key("public")
    last = table.integer("last", 0, SLOT_MAX)
    keys = read_keys(table) if "secret" in table.values else None
    if (mismatch := _mismatch(own, registry, group, name, public)) is not None:
        raise KeyFileError(f"{path} is unchanged: {mismatch}")

    stations = station_addresses(directory, own, registry)
    target = path.resolve()
    temporary = target.with_name(f".{target.name}.{secrets.token_hex(4)}")
    try:
        if keys is None:
            write_credential_without_secret(temporary, group, name, public, last, stations)
        else:
            write_credential(temporary, Credential(group, name, keys, last, stations))
        old = target.stat()
        if old.st_uid != temporary.stat().st_uid:
            os.chown(temporary, old.st_uid, old.st_gid)
        temporary.chmod(stat.S_IMODE(old.st_mode))
        temporary.replace(target)
    except (KeyFileError, OSError) as error:
        temporary.unlink(missing_ok=True)
        raise KeyFileError(f"{path} is unchanged: {error}") from error
    sync_folder(target.parent)
    return name, stations


def _mismatch(own: StationInfo, registry: ConfigRegistry, group: str, name: str, public: str) -> str | None:
    """Return why the credential is not that of a current host of the station's group, or None if it is."""
    if group != own.group:
        return f"it belongs to group {group}, and station {own.id} to group {own.group}; use a station of group {group}"
    if registry.is_revoked(name):
        return f"host {name} was revoked; enrol the device under a new name"
    host = registry.named(name)
    if host is None or host.key != public:
        return (
            f"station {own.id} knows no host {name} with this key; the file belongs to another group named {group}, or "
            "the enrolment has not reached this station"
        )
    return None
