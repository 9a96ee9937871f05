"""Check segment signatures, and read and write keys.json, the list of public keys beside uploaded logs.

See "Keys" in docs/internals/delivery-log.md. Only stations and the audit import this module.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import Any, Final

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from roamcast.middleware.model.rows import PRESENCE, is_wildcard
from roamcast.middleware.model.topics import HOST_PLACEHOLDER
from roamcast.transport.errors import DecodeError
from roamcast.transport.limits import INT64_MAX, SLOT_MAX, STATIONS_MAX, UINT32_MAX
from roamcast.transport.segment.format import key_id
from roamcast.transport.text_files import TextError, parse_json

KEYS_NAME: Final = "keys.json"
SCHEMA: Final = 1
FILE_BYTES_MAX: Final = 1 << 22
KEYS_MAX: Final = 64
"""Keys of one station."""
TOPICS_MAX: Final = 20_000
"""Names of topics that are written. With so many, the file stays below `FILE_BYTES_MAX`."""

NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
HEX32: Final = re.compile(r"[0-9a-f]{64}")
HEX64: Final = re.compile(r"[0-9a-f]{128}")


class KeysError(DecodeError):
    """The content is not a valid keys.json. The message gives the line and column, or the field."""

    def __init__(self, reason: str) -> None:
        super().__init__(0, reason)
        self.text = reason
        self.args = (reason,)  # a byte offset would mislead


class SignedBy:
    """A `Verify` function that accepts signatures by the given public keys (32 bytes each). It can be pickled."""

    def __init__(self, publics: Iterable[bytes]) -> None:
        self._publics = {key_id(public): public for public in publics}

    def __call__(self, key: bytes, message: bytes, signature: bytes) -> bool:
        """Return whether the key with the id `key` has signed the message."""
        public = self._publics.get(key)
        if public is None:
            return False
        try:
            Ed25519PublicKey.from_public_bytes(public).verify(signature, message)
        except InvalidSignature, ValueError:
            return False
        return True


@dataclass(frozen=True, slots=True)
class StationKeys:
    """All keys with which a station has ever signed."""

    id: str
    slot: int
    keys: tuple[str, ...]
    """Ed25519 public keys, 64 hexadecimal digits each."""


@dataclass(frozen=True, slots=True)
class KeysFile:
    """One station's list of the signing keys of its group."""

    group: str
    station: str
    """The station that wrote the list."""
    written: int
    """Microseconds since the Unix epoch."""
    stations: tuple[StationKeys, ...]
    topics: Mapping[int, str] = field(default_factory=dict)
    """The names of topics and families by number, which segments do not contain. Older stations write none."""
    endorsements: Mapping[str, str] = field(default_factory=dict)
    """A rotated key of the writer -> its predecessor's signature of `endorsed_bytes`, both in hexadecimal."""


def endorsed_bytes(key: str) -> bytes:
    """Return what a signing key signs to endorse its successor `key`. No segment or record begins like this."""
    return b"RCKEY1" + bytes.fromhex(key)


def endorses(earlier: str, key: str, signature: str) -> bool:
    """Return whether `signature` is the endorsement of `key` by the key `earlier`. All are hexadecimal."""
    public = bytes.fromhex(earlier)
    return SignedBy([public])(key_id(public), endorsed_bytes(key), bytes.fromhex(signature))


def keys_text(file: KeysFile) -> str:
    """Return the content of keys.json. The dataclasses' field names are its keys."""
    return json.dumps({"schema": SCHEMA, **asdict(file)}, indent=1) + "\n"


def read_keys(data: bytes) -> KeysFile:
    """Parse the content of keys.json. Any invalid input raises KeysError."""
    if len(data) > FILE_BYTES_MAX:
        raise KeysError(f"more than {FILE_BYTES_MAX} bytes")
    try:
        plain = parse_json(data)
    except TextError as error:
        raise KeysError(f"it {error}") from None
    if not isinstance(plain, dict) or plain.get("schema") != SCHEMA:
        raise KeysError(f"not a key list of schema {SCHEMA}")
    listed = plain.get("stations")
    if not isinstance(listed, list) or len(listed) > STATIONS_MAX:
        raise KeysError("stations must be a list")
    stations = tuple(_station(each, f"station {index}: ") for index, each in enumerate(listed, 1))
    if len({each.id for each in stations}) < len(stations) or len({each.slot for each in stations}) < len(stations):
        raise KeysError("a station or a slot is named twice")
    written = _integer(plain, "written", INT64_MAX)
    topics, endorsements = _topics(plain.get("topics", {})), _endorsements(plain.get("endorsements", {}))
    return KeysFile(_name(plain, "group"), _name(plain, "station"), written, stations, topics, endorsements)


def _endorsements(plain: Any) -> dict[str, str]:
    """Return the well-formed endorsements. A key without one can still be vouched for by another station."""
    signed = plain.items() if isinstance(plain, dict) else ()
    return {key: text for key, text in signed if _is_key(key) and isinstance(text, str) and HEX64.fullmatch(text)}


def _topics(plain: Any) -> dict[int, str]:
    """Return the valid names. They are only labels, so an invalid one does not make the keys unusable."""
    named = plain.items() if isinstance(plain, dict) else ()
    return {int(number): name for number, name in named if _is_topic(number, name)}


def _is_topic(number: str, name: Any) -> bool:
    is_name = isinstance(name, str) and NAME.fullmatch(name.removesuffix(HOST_PLACEHOLDER)) is not None
    if not (is_name and re.fullmatch(r"[1-9][0-9]{0,18}", number)):
        return False
    return int(number) <= UINT32_MAX or (is_wildcard(int(number)) and int(number) < PRESENCE)


def _station(plain: Any, where: str) -> StationKeys:
    if not isinstance(plain, dict):
        raise KeysError(f"{where}it must be an object")
    keys = plain.get("keys")
    if not isinstance(keys, list) or len(keys) > KEYS_MAX or not all(_is_key(key) for key in keys):
        raise KeysError(f"{where}keys must be at most {KEYS_MAX} of 64 hexadecimal digits each")
    return StationKeys(_name(plain, "id", where), _integer(plain, "slot", SLOT_MAX, where), tuple(keys))


def _is_key(value: Any) -> bool:
    return isinstance(value, str) and HEX32.fullmatch(value) is not None


def _name(plain: dict[str, Any], field: str, where: str = "") -> str:
    value = plain.get(field)
    if not isinstance(value, str) or not NAME.fullmatch(value):
        raise KeysError(f"{where}{field} must be a name")
    return value


def _integer(plain: dict[str, Any], field: str, maximum: int, where: str = "") -> int:
    value = plain.get(field)
    if type(value) is not int or not 0 <= value <= maximum:
        raise KeysError(f"{where}{field} must be an integer from 0 to {maximum}")
    return value


def publics(keys: Sequence[str]) -> list[bytes]:
    """Convert hexadecimal public keys to bytes."""
    return [bytes.fromhex(key) for key in keys]
