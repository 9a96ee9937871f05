"""The credentials that a station issues to hosts: their content, and their files."""

from __future__ import annotations

import os
import secrets
import stat
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from datetime import datetime
from functools import lru_cache
from pathlib import Path

import tomli_w

from roamcast.mss_station.config import schema
from roamcast.mss_station.config.keys import read_host_keys
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.settings import read_relay_list
from roamcast.mss_station.config.stored import host_keys, read_part
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.system.files import StationInfo, dump_toml, read_station, write_new
from roamcast.transport.durable_files import sync_folder
from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity.credential import (
    StationAddress,
    read_keys,
    read_pass,
    read_relays,
    read_routes,
    read_stations,
)
from roamcast.transport.identity.curve import generate
from roamcast.transport.identity.toml_files import read_table
from roamcast.transport.limits import SLOT_MAX


@dataclass(frozen=True, slots=True)
class Issued:
    """The content of a credential file."""

    group: str
    name: str
    public: str
    secret: str | None = field(repr=False)
    """None if the host has generated its key itself."""
    last: int
    """Slot of the station that enrolled the host."""
    stations: tuple[StationAddress, ...]
    routes: tuple[tuple[str, str], ...] = ()
    """The routes that were added to an existing file."""
    relays: tuple[str, ...] = ()
    login: str = field(default="", repr=False)
    """The pass in hexadecimal; empty if the host's login does not expire."""

    def text(self) -> str:
        """Return the file's text."""
        secret = {} if self.secret is None else {"secret": self.secret}
        login = {"pass": self.login} if self.login else {}
        identity = dump_toml(
            {"group": self.group, "name": self.name, "public": self.public, **secret, "last": self.last, **login}
        )
        return with_routes(identity + relays_text(self.relays) + _stations_text(self.stations), dict(self.routes))

    def write(self, path: Path) -> None:
        """Atomically create the file, with mode 0600. Raises KeyFileError, also if it exists."""
        write_new(path, self.text(), 0o600)

    def rewrite(self, path: Path) -> None:
        """Atomically replace the file, following a symbolic link. It keeps its mode and owner. Raises KeyFileError."""
        target = path.resolve()
        temporary = target.with_name(f".{target.name}.{secrets.token_hex(4)}")
        try:
            self.write(temporary)
            old = target.stat()
            if old.st_uid != temporary.stat().st_uid:
                os.chown(temporary, old.st_uid, old.st_gid)
            temporary.chmod(stat.S_IMODE(old.st_mode))
            temporary.replace(target)
        except (KeyFileError, OSError) as error:
            temporary.unlink(missing_ok=True)
            raise KeyFileError(f"{path} is unchanged: {error}") from error
        sync_folder(target.parent)


@lru_cache(maxsize=1)
def _stations_text(stations: tuple[StationAddress, ...]) -> str:
    """Format stations as inline tables, so that a host can append the line `secret = "..."` to its credential.

    After a `[[stations]]` header, that line would belong to the last station.
    """
    tables = (", ".join(tomli_w.dumps(asdict(station)).splitlines()) for station in stations)
    return "stations = [\n" + "".join(f"    {{ {table} }},\n" for table in tables) + "]\n"


def relays_text(relays: Sequence[str]) -> str:
    """Return the part of a credential that lists the relays; nothing if there are none."""
    return tomli_w.dumps({"relays": list(relays)}) if relays else ""


def with_routes(credential: str, routes: Mapping[str, str]) -> str:
    """Return the text of a credential with a table of routes, unless there are none."""
    return f"{credential}\n{tomli_w.dumps({'routes': routes})}" if routes else credential


def read_valid_until(time: datetime | str | None) -> int | None:
    """Return a time in Unix seconds, rounded down; None stays None. Raises UsageError."""
    if time is None:
        return None
    if isinstance(time, str):
        with suppress(ValueError):
            time = datetime.fromisoformat(time.strip().upper())
    if not isinstance(time, datetime) or time.utcoffset() is None:
        raise UsageError("valid_until must be a time with its offset from UTC, such as 2030-05-01T17:00:00Z (RFC 3339)")
    return int(time.replace(microsecond=0).timestamp())


def read_issued(path: Path) -> Issued:
    """Read a credential with or without its secret key. Raises KeyFileError."""
    table = read_table(path, private=True)
    group, name, public = table.name("group"), table.name("name"), table.key("public")
    secret = read_keys(table).secret if "secret" in table.values else None
    last = table.integer("last", 0, SLOT_MAX)
    return Issued(
        group=group,
        name=name,
        public=public,
        secret=secret,
        last=last,
        stations=read_stations(table),
        routes=read_routes(table),
        relays=read_relays(table),
        login=read_pass(table).hex(),
    )


class Issuer:
    """The source of credentials for the group of the station in `directory`."""

    def __init__(self, directory: Path) -> None:
        self.own = own = read_station(directory).info
        registry = read_part(directory, [schema.STATIONS, schema.setting_key("relays")])
        relays = registry.value("relays")
        self.relays = None if relays is None else read_relay_list(str(relays))
        """The group's relays, or None if that setting is not set."""
        peers = [peer for peer in registry.members() if peer.id != own.id]
        addresses = [StationAddress(own.id, own.slot, own.hosts, read_host_keys(directory).public)]
        addresses += [
            StationAddress(peer.id, peer.slot, peer.hosts, peer.key_for_hosts)
            for peer in peers
            if peer.state == schema.ACTIVE
        ]
        self.stations = tuple(sorted(addresses, key=lambda address: address.slot))
        """This station and its active peers."""

    def issue(self, name: str, public_key: str | None, slot: int) -> Issued:
        """Return a credential for a host that is enrolled at `slot`, with a new key pair unless it has its own."""
        secret = None
        if public_key is None:
            keys = generate()
            public_key, secret = keys.public, keys.secret
        return Issued(
            group=self.own.group,
            name=name,
            public=public_key,
            secret=secret,
            last=slot,
            stations=self.stations,
            relays=self.relays or (),
        )

    def reuse(self, path: Path, name: str, public_key: str | None, slot: int, current: str | None = None) -> Issued:
        """Return the credential in the existing file `path`. Raises KeyFileError unless `issue` could have made it.

        A file with the host's `current` key may name any slot, because two stations can have enrolled that key.
        """
        kept = f"{path} already exists and is not overwritten"
        try:
            found = read_issued(path)
        except KeyFileError as error:
            raise KeyFileError(f"{kept} ({error})") from None
        has_key = found.secret is not None if public_key is None else found.public == public_key
        has_slot = found.last == slot or found.public == current
        if (found.group, found.name) != (self.own.group, name) or not has_slot or not has_key:
            raise KeyFileError(
                f"{kept}: its host, station or key differs from this command's (it belongs to host {found.name} of "
                f"group {found.group}, enrolled at slot {found.last}); choose another file"
            )
        return found

    def check_reachable(self, path: Path, found: Issued) -> None:
        """Raise KeyFileError if a reused credential has none of the group's current station keys."""
        if {station.key for station in found.stations}.isdisjoint(station.key for station in self.stations):
            raise KeyFileError(
                f"{path} already exists and is not overwritten: it has the keys of other stations, perhaps of an "
                f"earlier group named {found.group}; move it away"
            )


def refresh_credential(directory: Path, path: Path) -> Issued:
    """Atomically replace the stations in the credential `path` by those that the station in `directory` knows.

    Its relays are replaced too, if the group has that setting.

    Raises:
        KeyFileError: The file cannot be read or written, or is not the credential of a current host of the group.
        UsageError: The station has left the group, or is leaving it.
    """
    issuer = Issuer(directory)
    own = issuer.own
    record = read_part(directory, [schema.station_key(own.id)]).own_record()
    if record is not None and record.state != schema.ACTIVE:
        raise UsageError(f"station {own.id} is {record.state}; use the directory of an active station")
    issued = replace(read_issued(path), stations=issuer.stations)
    if issuer.relays is not None:
        issued = replace(issued, relays=issuer.relays)
    if (mismatch := _mismatch(own, read_part(directory, host_keys([issued.name])), issued)) is not None:
        raise KeyFileError(f"{path} is unchanged: {mismatch}")
    issued.rewrite(path)
    return issued


def _mismatch(own: StationInfo, registry: ConfigRegistry, issued: Issued) -> str | None:
    """Return why the credential is not that of a current host of the station's group, or None if it is."""
    group, name = issued.group, issued.name
    if group != own.group:
        return f"it belongs to group {group}, and station {own.id} to group {own.group}; use a station of group {group}"
    if registry.is_revoked(name):
        return f"host {name} was revoked; enrol the device under a new name"
    if registry.is_withdrawn(issued.public):
        return f"its key was replaced by `mss-station hosts rekey`; use the new credential of host {name}"
    host = registry.named(name)
    if host is None or host.key != issued.public:
        return (
            f"station {own.id} knows no host {name} with this key; the file belongs to another group named {group}, or "
            "the enrolment has not reached this station"
        )
    return None
