"""The identity files of a station, and the credentials that it writes for hosts.

station.toml     id, slot, group, generation and addresses; edited by the operator; contains no secret
curve.key        CURVE key pair for the links (mode 0600)
signing.key      Ed25519 key pair that signs log segments and configuration entries (mode 0600)

The other stations and the group's settings are in the store (see `mss_station/config/schema.py`).

Files are written atomically: to a temporary file first, which is then linked or renamed into place.
"""

from __future__ import annotations

import os
import re
import secrets
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import tomli_w
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from roamcast.middleware.model.settings import DAY, SECOND
from roamcast.mss_station.system.markers import STATION_FILE as STATION_FILE
from roamcast.transport.durable_files import sync_file, sync_folder
from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity.credential import read_keys
from roamcast.transport.identity.curve import CurveKeys, generate
from roamcast.transport.identity.endpoints import REACHED_WANTED, BadEndpoint, is_wildcard, normalise
from roamcast.transport.identity.toml_files import (
    ENDPOINT,
    ENDPOINT_WANTED,
    FORMAT,
    NAME,
    NAME_WANTED,
    Table,
    read_table,
)
from roamcast.transport.limits import INT64_MAX, PORT_MAX, SLOT_MAX
from roamcast.transport.values import DURATIONS, format_number, read_choice, read_count, read_duration, read_switch

CURVE_FILE: Final = "curve.key"
SIGNING_FILE: Final = "signing.key"
HEX32: Final = re.compile(r"[0-9a-f]{64}")
DURABILITY: Final = re.compile(r"power|process")
DESTINATION: Final = re.compile(r"/.{0,1023}|[a-z][a-z0-9+.-]{1,31}://.{1,1000}")
UPLOAD_EVERY: Final = 900 * SECOND
UPLOAD_EVERY_MIN: Final = 10 * SECOND
WAKEUP_INTERVAL: Final = 300 * SECOND
WAKEUP_URL_WANTED: Final = (
    "an http or https URL in ASCII and without a user name, such as https://backend.example.com/wakeup"
)
LOG_FORMATS: Final = ("text", "json")
HTTP_WANTED: Final = (
    f"ADDRESS:PORT with a port from 1 to {PORT_MAX}, such as 127.0.0.1:9464, [::1]:9464, or *:9464 for all addresses"
)


@dataclass(frozen=True, slots=True)
class TomlKey:
    """One key of station.toml. The parser accepts exactly these keys, and the manual is generated from them."""

    name: str
    """A key inside a table is written `table.key`."""
    type: str
    default: str
    description: str


STATION_TOML_KEYS: Final = (
    TomlKey("format", "integer", "required", "Version of the file format; always 1."),
    TomlKey("id", "name", "required", "Id of the station. Written by `init` or `join`; do not edit."),
    TomlKey("slot", "integer", "required", "Index of the station in vector timestamps. Do not edit."),
    TomlKey("group", "name", "required", "Name of the group. Do not edit."),
    TomlKey("generation", "integer", "required", "Random number that ties this file to its store. Do not edit."),
    TomlKey("hosts", "address", "required", "Address advertised to hosts."),
    TomlKey("stations", "address", "required", "Address advertised to other stations and in invitations."),
    TomlKey("bind-hosts", "address", "the value of `hosts`", "Address to listen on for hosts."),
    TomlKey("bind-stations", "address", "the value of `stations`", "Address to listen on for other stations."),
    TomlKey("publish-port", "integer", "none", "Has no effect. A station opens only its two ports and `http`."),
    TomlKey(
        "durability",
        "string",
        "the group's setting",
        'With "power", commits survive a power loss; with "process", only a crash of the process.',
    ),
    TomlKey(
        "spacing-us",
        "integer",
        "the group's setting",
        "Microseconds between busy ticks per receiving host, 0 to 1,000,000. 0 gives the lowest latency.",
    ),
    TomlKey(
        "http",
        "address",
        "off",
        "Address of the HTTP port for metrics, health checks and the live page, such as `127.0.0.1:9464`. A port alone "
        "means 127.0.0.1.",
    ),
    TomlKey("log-format", "string", '"text"', 'Format of the process log of `mss-station run`: "text" or "json".'),
    TomlKey(
        "routes",
        "table",
        "empty",
        'Lines of the form `ID = "ADDRESS"`: the address at which this station reaches that peer, instead of the '
        "advertised one. An id also stands for its replacements. Quote an id that contains a dot.",
    ),
    TomlKey(
        "log.upload",
        "string",
        "no upload",
        "Absolute path of a directory, or an fsspec URL, to which the running station uploads its delivery log.",
    ),
    TomlKey(
        "log.upload-every",
        "duration",
        '"15min"',
        'Interval between uploads, from "10s" to "1d". An upload also follows soon after a segment is closed.',
    ),
    TomlKey(
        "wakeup.url",
        "string",
        "no webhook",
        "The http or https URL to which the station reports absent hosts with waiting messages.",
    ),
    TomlKey(
        "wakeup.interval",
        "duration",
        '"5min"',
        'The time between two reports about a host that stays absent, from "1s" to "1d".',
    ),
)
STATION_KEYS: Final = tuple(dict.fromkeys(key.name.partition(".")[0] for key in STATION_TOML_KEYS))


@dataclass(frozen=True, slots=True)
class StationInfo:
    """The public identity and addresses of a station."""

    id: str
    slot: int
    group: str
    generation: int
    """The random id of the directory, drawn at its creation; not a counter. A slot belongs to one such id forever."""
    hosts: str
    """Endpoint that hosts connect to."""
    stations: str
    """Endpoint that other stations connect to."""
    key: str
    """CURVE public key, Z85."""
    signing_key: str
    """Ed25519 public key, hexadecimal."""
    replaces: tuple[str, ...] = ()
    """For a peer: the ids of the stations that it replaces at the same address, newest first."""


@dataclass(frozen=True, slots=True)
class LogUpload:
    """The destination and interval of automatic delivery log uploads."""

    destination: str
    """Absolute path of a directory, or a URL that fsspec supports."""
    every: int = UPLOAD_EVERY
    """Interval in microseconds. An upload also follows soon after a segment is closed."""


@dataclass(frozen=True, slots=True)
class WakeupWebhook:
    """The receiver of reports that messages wait for absent hosts."""

    url: str
    interval: int = WAKEUP_INTERVAL
    """The microseconds between two reports about a host that stays absent."""


@dataclass(frozen=True, slots=True)
class StationConfig:
    """The contents of station.toml, and the CURVE key pair for links between stations."""

    info: StationInfo
    keys: CurveKeys
    bind_hosts: str
    """Endpoint to listen on for hosts: `bind-hosts` if it is set, otherwise the advertised endpoint."""
    bind_stations: str
    """The same for other stations, from `bind-stations`."""
    durability: str | None
    """'power', 'process', or None to use the group's setting."""
    spacing_us: int | None
    """Microseconds between busy ticks per receiving host, or None to use the group's setting."""
    routes: dict[str, str]
    """Endpoints by station id that override the advertised ones, for example with a forwarded port."""
    log_upload: LogUpload | None = None
    """None if the running station does not upload its delivery log."""
    http: str | None = None
    """Endpoint to listen on for monitoring, or None."""
    wakeup: WakeupWebhook | None = None


# ---- writing ----


def dump_toml(values: Mapping[str, Any]) -> str:
    """Return `values` as TOML, preceded by the format version."""
    return tomli_w.dumps({"format": FORMAT, **values})


def write_new(path: Path, text: str, mode: int = 0o644) -> None:
    """Atomically create a file that must not exist yet. Raises KeyFileError."""
    _write(path, text, mode, replace=False)


def replace_file(path: Path, text: str, mode: int = 0o644) -> None:
    """Atomically create or replace a file. Raises KeyFileError."""
    _write(path, text, mode, replace=True)


def _write(path: Path, text: str, mode: int, *, replace: bool) -> None:
    temporary = path.with_name(f".{path.name}.{secrets.token_hex(4)}")
    try:
        with open(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "w", encoding="utf-8") as file:
            os.fchmod(file.fileno(), mode)
            file.write(text)
            file.flush()
            sync_file(file.fileno())
        if replace:
            os.replace(temporary, path)
        else:
            os.link(temporary, path)
        sync_folder(path.parent)
    except FileExistsError:
        raise KeyFileError(f"{path} already exists and is not overwritten") from None
    except OSError as error:
        raise KeyFileError(f"{path} cannot be written: {error.strerror}") from error
    finally:
        with suppress(FileNotFoundError, NotADirectoryError):
            temporary.unlink()


def typed_endpoint(what: str, typed: str, *, bind: bool = False) -> str:
    """Return the normal form of the address that was entered for the key `what`. Raises KeyFileError."""
    try:
        return normalise(typed, bind=bind)
    except BadEndpoint as error:
        raise KeyFileError(f"{what} {typed!r} must be {error}") from None


def http_endpoint(typed: str) -> str | None:
    """Return the normal form of an address to serve HTTP at, or None if it is malformed."""
    address = re.sub(r"(?i)^http://", "", typed.strip())
    try:
        return normalise(f"127.0.0.1:{address}" if address.isdigit() else address, bind=True)
    except BadEndpoint:
        return None


def check_station(*, id: str, group: str, hosts: str, stations: str) -> None:
    """Raise KeyFileError if the id or group name is invalid, or an endpoint is not in normal form."""
    for what, name in (("id", id), ("group", group)):
        if not NAME.fullmatch(name):
            raise KeyFileError(f"{what} {name!r} must be {NAME_WANTED}")
    for what, endpoint in (("hosts", hosts), ("stations", stations)):
        if typed_endpoint(what, endpoint) != endpoint:
            raise KeyFileError(f"{what} {endpoint!r} must be {ENDPOINT_WANTED}")
    if hosts == stations:
        raise KeyFileError(f"hosts and stations are both {hosts}: each needs a port of its own")


def make_keys(directory: Path) -> tuple[CurveKeys, str]:
    """Create the directory and the key files of a station, keeping any key that already exists.

    Returns:
        The CURVE key pair, and the Ed25519 public key in hexadecimal.

    Raises:
        KeyFileError: A key cannot be written, or an existing one cannot be read.
    """
    directory.mkdir(parents=True, exist_ok=True)
    if not (directory / CURVE_FILE).exists():
        write_new(directory / CURVE_FILE, pair_text(generate()), 0o600)
    if not (directory / SIGNING_FILE).exists():
        write_new(directory / SIGNING_FILE, signing_text(Ed25519PrivateKey.generate()), 0o600)
    keys = read_keys(read_table(directory / CURVE_FILE, private=True))
    return keys, read_signing_key(directory).public_key().public_bytes_raw().hex()


def pair_text(keys: CurveKeys) -> str:
    """Return the content of curve.key."""
    return dump_toml({"public": keys.public, "secret": keys.secret})


def signing_text(key: Ed25519PrivateKey) -> str:
    """Return the content of signing.key."""
    return dump_toml({"public": key.public_key().public_bytes_raw().hex(), "secret": key.private_bytes_raw().hex()})


def write_station(directory: Path, info: StationInfo, binds: Mapping[str, str] | None = None) -> StationConfig:
    """Write station.toml, which turns `directory` into a station directory, and read it back.

    Args:
        directory: A directory that already has the key files.
        info: The station's identity and advertised addresses.
        binds: The keys `bind-hosts` and `bind-stations`, if they are set.

    Raises:
        KeyFileError: The file already exists or cannot be written.
    """
    own = {
        "id": info.id,
        "slot": info.slot,
        "group": info.group,
        "generation": info.generation,
        "hosts": info.hosts,
        "stations": info.stations,
        **(binds or {}),
    }
    write_new(directory / STATION_FILE, dump_toml(own), 0o600)  # the operator may add URLs with tokens
    return read_station(directory)


def new_generation() -> int:
    """Return a random generation (see `StationInfo.generation`)."""
    return secrets.randbits(63) or 1


def create_station(
    directory: Path,
    *,
    id: str,
    slot: int,
    group: str,
    hosts: str,
    stations: str,
    binds: Mapping[str, str] | None = None,
) -> StationConfig:
    """Create a station's directory with its keys and station.toml, which is written last.

    Raises:
        KeyFileError: A value is invalid, or the directory already contains a station.
    """
    check_station(id=id, group=group, hosts=hosts, stations=stations)
    if not 1 <= slot <= SLOT_MAX:
        raise KeyFileError(f"slot must be from 1 to {SLOT_MAX}, not {slot}")
    if (directory / STATION_FILE).exists():
        raise KeyFileError(f"{directory} already contains a station")
    keys, signing_key = make_keys(directory)
    info = StationInfo(
        id=id,
        slot=slot,
        group=group,
        generation=new_generation(),
        hosts=hosts,
        stations=stations,
        key=keys.public,
        signing_key=signing_key,
    )
    return write_station(directory, info, binds)


# ---- reading ----


def _station_info(table: Table, key: str, signing_key: str) -> StationInfo:
    return StationInfo(
        id=table.name("id"),
        slot=table.integer("slot", 1, SLOT_MAX),
        group=table.name("group"),
        generation=table.integer("generation", 1, INT64_MAX),
        hosts=_advertised_endpoint(table, "hosts"),
        stations=_advertised_endpoint(table, "stations"),
        key=key,
        signing_key=signing_key,
    )


def _endpoint(table: Table, key: str) -> str:
    """Read an address in any form that `init` accepts, or in the looser form that release 0.1.0 accepted."""
    value = table.values.get(key)
    try:
        return normalise(value if isinstance(value, str) else "", bind=True)
    except BadEndpoint as error:
        return table.text(key, ENDPOINT, str(error))


def _advertised_endpoint(table: Table, key: str) -> str:
    endpoint = _endpoint(table, key)
    if is_wildcard(endpoint):
        raise table.wrong(key, REACHED_WANTED)
    return endpoint


def read_station(directory: Path) -> StationConfig:
    """Read station.toml and the keys of the station in `directory`. Raises KeyFileError."""
    table = read_table(directory / STATION_FILE)
    if unknown := [key for key in sorted(table.values) if key not in STATION_KEYS]:
        raise KeyFileError(f"{table.path}: unknown key {unknown[0]!r}; valid keys are {', '.join(STATION_KEYS)}")
    keys = read_keys(read_table(directory / CURVE_FILE, private=True))
    info = _station_info(table, keys.public, read_signing_key(directory).public_key().public_bytes_raw().hex())
    return StationConfig(
        info=info,
        keys=keys,
        bind_hosts=_endpoint(table, "bind-hosts") if "bind-hosts" in table.values else info.hosts,
        bind_stations=_endpoint(table, "bind-stations") if "bind-stations" in table.values else info.stations,
        durability=(
            table.text("durability", DURABILITY, "'power' or 'process'") if "durability" in table.values else None
        ),
        spacing_us=table.integer("spacing-us", 0, 1_000_000) if "spacing-us" in table.values else None,
        routes=_routes(table),
        log_upload=_log_upload(table),
        http=_http(table),
        wakeup=_wakeup(table),
    )


def read_log_format(directory: Path) -> str:
    """Read only the key `log-format` of station.toml. Raises KeyFileError."""
    table = read_table(directory / STATION_FILE)
    if (log_format := read_choice(str(table.values.get("log-format", "text")), LOG_FORMATS)) is None:
        raise table.wrong("log-format", "'text' or 'json'")
    return log_format


def _http(table: Table) -> str | None:
    typed = str(table.values.get("http", "off"))
    if (endpoint := http_endpoint(typed)) is None and read_switch(typed) is not False:
        raise table.wrong("http", HTTP_WANTED)
    return endpoint


def _routes(table: Table) -> dict[str, str]:
    """Read the table `routes`, which maps station ids to endpoints."""
    values = table.values.get("routes", {})
    if not isinstance(values, dict):
        raise table.wrong("routes", "a table")
    routes = Table(table.path, values, "routes: ")
    if wrong := [id for id in values if not NAME.fullmatch(id)]:
        raise routes.wrong(repr(wrong[0]), "the id of a station")
    return {id: _endpoint(routes, id) for id in values}


def _section(table: Table, name: str) -> Table:
    """Return the table `name`, which is empty if it is absent."""
    values = table.values.get(name, {})
    if not isinstance(values, dict):
        raise table.wrong(name, "a table")
    valid = [key.name.removeprefix(f"{name}.") for key in STATION_TOML_KEYS if key.name.startswith(f"{name}.")]
    if unknown := [key for key in sorted(values) if key not in valid]:
        raise KeyFileError(f"{table.path}: {name}: unknown key {unknown[0]!r}; valid keys are {', '.join(valid)}")
    return Table(table.path, values, f"{name}: ")


def _interval(table: Table, key: str, default: int, least: int) -> int:
    """Read a duration from `least` to one day."""
    if key not in table.values:
        return default
    typed = table.values[key]
    interval = (read_duration(typed) or read_count(typed)) if isinstance(typed, str) else None
    if interval is None or not least <= interval <= DAY:
        raise table.wrong(key, f"a duration from {format_number(least, DURATIONS)} to 1d (30s, 15min, 1h)")
    return interval


def _log_upload(table: Table) -> LogUpload | None:
    log = _section(table, "log")
    if not log.values:
        return None
    destination = log.text("upload", DESTINATION, "the absolute path of a folder, or a URL")
    return LogUpload(destination, _interval(log, "upload-every", UPLOAD_EVERY, UPLOAD_EVERY_MIN))


def _wakeup(table: Table) -> WakeupWebhook | None:
    wakeup = _section(table, "wakeup")
    if not wakeup.values:
        return None
    url = str(wakeup.values.get("url", "")).strip()
    if not _is_web_url(url):
        raise wakeup.wrong("url", WAKEUP_URL_WANTED)
    return WakeupWebhook(url, _interval(wakeup, "interval", WAKEUP_INTERVAL, SECOND))


def _is_web_url(url: str) -> bool:
    try:
        parts = urlsplit(url)
        has_address = bool(parts.hostname) and parts.port != 0 and parts.username is None
    except ValueError:
        return False
    return has_address and parts.scheme in ("http", "https") and re.fullmatch(r"[!-~]+", url) is not None


def read_signing_key(directory: Path) -> Ed25519PrivateKey:
    """Read the station's Ed25519 signing key. Raises KeyFileError."""
    table = read_table(directory / SIGNING_FILE, private=True)
    return Ed25519PrivateKey.from_private_bytes(bytes.fromhex(table.text("secret", HEX32, "64 hexadecimal digits")))
