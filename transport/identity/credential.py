"""A host's credential: its name, key pair and stations. `mss-station hosts enrol` writes it, the agent reads it."""

from __future__ import annotations

import os
import re
from dataclasses import dataclass, field
from pathlib import Path

from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity.curve import CurveKeys, generate, is_key
from roamcast.transport.identity.relay_urls import RELAYS_WANTED, relay_urls
from roamcast.transport.identity.toml_files import ENDPOINT, ENDPOINT_WANTED, Table, parse_table, read_table
from roamcast.transport.limits import PASS_BYTES, SLOT_MAX
from roamcast.transport.text_files import decode_text

CredentialSource = str | bytes | bytearray | memoryview | os.PathLike[str]
"""The path of a credential file, or its content."""

SecretKey = str | bytes | bytearray | CurveKeys
"""A secret key as 40 characters of Z85, or its key pair."""

_SHORTER_THAN_A_KEY = 32
_PASS = re.compile(f"[0-9a-f]{{{2 * PASS_BYTES}}}")


@dataclass(frozen=True, slots=True)
class StationAddress:
    """The endpoint and public key at which hosts reach a station."""

    id: str
    slot: int
    endpoint: str
    key: str
    """CURVE public key, Z85."""


@dataclass(frozen=True, slots=True)
class Credential:
    """Everything that a host needs to attach. Its `repr` omits the secret key."""

    group: str
    name: str
    keys: CurveKeys
    last: int
    """Slot of the station that enrolled the host."""
    stations: tuple[StationAddress, ...]
    routes: tuple[tuple[str, str], ...] = ()
    """Pairs of a station's endpoint and the one that this host connects to instead, such as a forwarded port."""
    relays: tuple[str, ...] = ()
    """The URLs of the relays through which the stations can be reached too."""
    login: bytes = field(default=b"", repr=False)
    """The pass of a login that expires; empty if there is none."""


def read_keys(table: Table) -> CurveKeys:
    """Return the key pair in the fields `public` and `secret`. Raises KeyFileError."""
    public = table.key("public")
    secret = table.key("secret")
    try:
        return CurveKeys(public, secret)
    except ValueError as error:
        raise KeyFileError(f"{table.path}: {error}") from None


def read_credential(path: Path, secret: SecretKey | None = None) -> Credential:
    """Read a credential file, which must be accessible to its owner only if it has a secret. Raises KeyFileError."""
    return _credential_of(_read_file(path), secret)


def _read_file(path: Path) -> Table:
    if not os.path.lexists(path) and not _is_safe_to_show(path):
        raise KeyFileError(
            "there is no such credential file (the name is not shown, because it may contain a secret); "
            "pass the path of the file that `mss-station hosts enrol` wrote, or its unchanged content"
        )
    table = read_table(path)
    if "secret" in table.values:
        table = read_table(path, private=True)
    return table


def load_credential(source: CredentialSource, secret: SecretKey | None = None) -> tuple[Credential, Path | None]:
    """Return the credential and its path; the path is None if `source` is the content itself.

    Bytes, and text of several lines that names no file, are content. `secret` completes a credential that has no secret
    key. Raises KeyFileError, TypeError.
    """
    table, path = _load_table(source)
    return _credential_of(table, secret), path


def load_pass(source: CredentialSource, current: Credential) -> bytes:
    """Return the pass in a newer credential of the host that has `current`; empty if there is none.

    The newer one needs no secret key. Raises KeyFileError, TypeError.
    """
    table, _ = _load_table(source)
    for what, found, own in (("group", table.name("group"), current.group), ("host", table.name("name"), current.name)):
        if found != own:
            raise KeyFileError(f"the new credential is for the {what} {found}, not {own}; open another agent with it")
    if table.key("public") != current.keys.public:
        raise KeyFileError("the new credential was issued for another key; enrol with this agent's public key")
    return read_pass(table)


def _load_table(source: CredentialSource) -> tuple[Table, Path | None]:
    if isinstance(source, str) and "\n" in source.strip() and not os.path.lexists(source):
        source = source.encode(errors="replace")
    if isinstance(source, (bytes, bytearray, memoryview)):
        return parse_table(bytes(source), "the credential"), None
    if not isinstance(source, (str, os.PathLike)):
        raise TypeError(f"the credential must be a path, or its content as str or bytes, not {type(source).__name__}")
    return _read_file(Path(source)), Path(source)


def generate_keys() -> CurveKeys:
    """Return a new key pair for a device whose secret key must never leave it.

    Enrol the host with the `public` key, and pass the `secret` one to `Agent` as `secret_key`, or to `add_secret_key`.
    """
    return generate()


def add_secret_key(credential: str | bytes, secret: SecretKey) -> str:
    """Complete a credential that was issued for the device's own public key.

    Args:
        credential: The content of the credential.
        secret: The secret key from `generate_keys`.

    Returns:
        The content with the secret key. Pass it to `Agent`, or save it in a file that only its owner can read.

    Raises:
        KeyFileError: The credential is damaged, or belongs to another key.
    """
    if not isinstance(credential, str | bytes | bytearray):
        raise TypeError(f"the credential must be its content as str or bytes, not {type(credential).__name__}")
    content = credential.encode(errors="replace") if isinstance(credential, str) else credential
    table = parse_table(content, "the credential")
    keys = _keys_with(table, secret)
    text = decode_text(content)
    if "secret" not in table.values:
        text = f'secret = "{keys.secret}"\n{text}'  # at the end, the line could belong to the last station's table
    _credential_of(parse_table(text.encode(), "the credential"))
    return text


def _keys_with(table: Table, secret: SecretKey) -> CurveKeys:
    """Return the pair of the credential's public key and `secret`. Raises KeyFileError, TypeError."""
    if isinstance(secret, CurveKeys):
        secret = secret.secret
    elif isinstance(secret, bytes | bytearray):
        secret = secret.decode("latin-1")
    if not isinstance(secret, str):
        raise TypeError(f"the secret key must be str, bytes or CurveKeys, not {type(secret).__name__}")
    if not is_key(secret.strip()):
        raise KeyFileError("the secret key must be 40 characters of Z85")
    try:
        return CurveKeys(table.key("public"), secret.strip())
    except ValueError:
        raise KeyFileError("the credential was issued for another key; enrol this device's public key") from None


def _is_safe_to_show(missing: Path) -> bool:
    """Return whether a missing file's name looks like a path, rather than a key or an encoded credential."""
    text = str(missing)
    if not text.isprintable() or '"' in text:
        return False
    if len(text) < _SHORTER_THAN_A_KEY:
        return True
    if missing.suffix == ".toml":
        return not re.search(r"secret\W*[=:]", text)
    folder = next((parent for parent in missing.parents if os.path.isdir(parent)), None)
    return folder is not None and len(str(missing.relative_to(folder))) < _SHORTER_THAN_A_KEY


def read_stations(table: Table) -> tuple[StationAddress, ...]:
    """Return the stations of a credential. Raises KeyFileError."""
    stations = tuple(
        StationAddress(
            station.name("id"), station.integer("slot", 0, SLOT_MAX), station.endpoint("endpoint"), station.key("key")
        )
        for station in table.tables("stations")
    )
    if len({station.slot for station in stations}) != len(stations) or not stations:
        raise table.wrong("stations", "a non-empty list in which no slot occurs twice")
    return stations


def read_routes(table: Table) -> tuple[tuple[str, str], ...]:
    """Return the routes of a credential, if it has any. Raises KeyFileError."""
    routes = table.values.get("routes", {})
    if not isinstance(routes, dict) or not all(ENDPOINT.fullmatch(str(end)) for end in (*routes, *routes.values())):
        raise table.wrong("routes", f"a table whose keys and values are {ENDPOINT_WANTED}")
    return tuple(routes.items())


def read_relays(table: Table) -> tuple[str, ...]:
    """Return the relays of a credential, if it has any. Raises KeyFileError."""
    listed = table.values.get("relays", [])
    if not isinstance(listed, list) or (relays := relay_urls(listed)) is None:
        raise table.wrong("relays", f"a list of {RELAYS_WANTED}")
    return relays


def read_pass(table: Table) -> bytes:
    """Return the pass of a credential, if it has one. Raises KeyFileError."""
    if "pass" not in table.values:
        return b""
    return bytes.fromhex(table.text("pass", _PASS, "unchanged; fetch the credential again"))


def _credential_of(table: Table, secret: SecretKey | None = None) -> Credential:
    stations = read_stations(table)
    if secret is None and "secret" not in table.values:
        raise table.wrong("secret", "present: add the device's secret key with `mh-agent add-key`, or pass secret_key=")
    group, name = table.name("group"), table.name("name")
    keys = read_keys(table) if secret is None else _keys_with(table, secret)
    last = table.integer("last", 0, SLOT_MAX)
    return Credential(group, name, keys, last, stations, read_routes(table), read_relays(table), read_pass(table))
