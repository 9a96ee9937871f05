"""Keys and values of the replicated configuration. Each value is one small CBOR map.

    stations/<id>                 slot, generation, hosts, stations, keys, signing, state, heir, released, host-key
    hosts/<name>                  number, key, slot, rekeys, closed
    revoked/<name>/<key hash>     empty; the key itself is the revocation
    replaced/<name>/<key hash>    empty; a former key of the host, which stays invalid
    erased/<name>                 empty; revokes the name whatever its key, and has its data deleted
    superseded/<name>/<number>    empty; a second enrolment of the name has lost, with messages
    settings/<name>               value (see settings.py)
    topics/..., groups/...        see topic_schema.py
    holds/<host number>           seconds, at (see holds.py); deleted when it has expired
    logs/<id>                     slot, generation, seq, end: the newest closed log segment and its chain hash

The four kinds of empty entry are a host's *marks*. They and its record are deleted only when the host is forgotten.

A key with any other prefix may belong to another release: it is stored and relayed, but cannot be written by hand.
Unknown fields of a station's map are preserved when other fields change.
"""

from __future__ import annotations

import hashlib
import re
import sys
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from typing import Any, Final

from roamcast.middleware.model.config_records import Entry
from roamcast.mss_station.config.agent_versions import LOWEST_AGENT_VERSION, OLDEST
from roamcast.mss_station.config.settings import Plain, setting
from roamcast.mss_station.errors import SchemaError
from roamcast.mss_station.system.files import HEX32
from roamcast.transport.errors import DecodeError
from roamcast.transport.identity.curve import is_key
from roamcast.transport.identity.toml_files import ENDPOINT, ENDPOINT_WANTED, NAME, NAME_WANTED
from roamcast.transport.limits import INT64_MAX, SLOT_MAX
from roamcast.transport.wire.config_value import decode_map, encode_map

STATIONS: Final = "stations/"
HOSTS: Final = "hosts/"
REVOKED: Final = "revoked/"
REPLACED: Final = "replaced/"
ERASED: Final = "erased/"
SUPERSEDED: Final = "superseded/"
MARKS: Final = (REVOKED, REPLACED, ERASED, SUPERSEDED)
SETTINGS: Final = "settings/"
LOGS: Final = "logs/"
HOLDS: Final = "holds/"

ACTIVE: Final = "active"
RETIRING: Final = "retiring"
RETIRED: Final = "retired"
LOST: Final = "lost"
STATES: Final = (ACTIVE, RETIRING, RETIRED, LOST)
ENDED: Final = (RETIRED, LOST)
"""States of a former member. A retiring station is a member until its handover is complete."""
OWN_ADDRESSES: Final = "each station needs its own addresses, because clients choose its key by the address"
KEYS_MAX: Final = 16
"""The most keys in a station's record. Former signing keys count, because they verify old signatures."""

HASH: Final = re.compile(r"[0-9a-f]{16}")
USUAL_HOST: Final = re.compile(
    rb"\xa3\x63key\x78\x28([!-~]{40})\x64slot([\x01-\x17])\x66number\x1b(\0\0\0\2....)", re.DOTALL
)
"""The encoding of a host that has its first key and a slot below 24. A start reads one for each host."""


@dataclass(frozen=True, slots=True)
class StationRecord:
    """The value of `stations/<id>`, which is never deleted. The field names are the stored names."""

    id: str
    slot: int
    generation: int
    """The random id of the station's data directory; not a counter."""
    hosts: str
    """Endpoint for hosts."""
    stations: str
    """Endpoint for stations."""
    keys: tuple[str, ...]
    """CURVE public keys, Z85, newest first."""
    signing: tuple[str, ...]
    """Ed25519 public keys, hexadecimal, newest first."""
    state: str = ACTIVE
    heir: str | None = None
    """Id of the successor of a retiring or retired station. `heir` is its stored name."""
    released: bool | None = None
    """True if messages are not kept for the hosts of this lost station."""
    host_key: str | None = None
    """CURVE public key that the station presents to hosts, or None if that is the newest of `keys`."""

    @property
    def key_for_hosts(self) -> str:
        """The CURVE public key that hosts need in order to connect."""
        return self.host_key or self.keys[0]


@dataclass(frozen=True, slots=True)
class HostRecord:
    """The value of `hosts/<name>`."""

    name: str
    number: int
    """slot << 32 | counter of the enrolling station."""
    key: str
    """CURVE public key, Z85."""
    slot: int
    """Slot of the station that enrolled the host."""
    rekeys: int = 0
    """The number of times that the host has been given a new key."""


@dataclass(frozen=True, slots=True)
class LogHead:
    """The value of `logs/<id>`, which only that station writes."""

    slot: int
    generation: int
    """The random id of the station's data directory; not a counter."""
    seq: int
    """Number of the newest closed segment."""
    end: bytes
    """Last hash of that segment's chain, 32 bytes."""


# ---- keys ----


def station_key(id: str) -> str:
    """Return the key of a station's record."""
    return STATIONS + id


def host_key(name: str) -> str:
    """Return the key of a host's record."""
    return HOSTS + name


def setting_key(name: str) -> str:
    """Return the key of a setting."""
    return SETTINGS + name


def log_key(id: str) -> str:
    """Return the key of a station's log head."""
    return LOGS + id


def revocation_key(name: str, key: str) -> str:
    """Return the key that revokes the CURVE key `key` of host `name`."""
    return f"{REVOKED}{name}/{key_hash(key)}"


def replacement_key(name: str, key: str) -> str:
    """Return the key which records that host `name` no longer has the CURVE key `key`."""
    return f"{REPLACED}{name}/{key_hash(key)}"


def superseded_key(name: str, number: int) -> str:
    """Return the key which says that the host number `number` has lost its name while messages waited for it."""
    return f"{SUPERSEDED}{name}/{number}"


def split_superseded(key: str) -> tuple[str, int]:
    """Return the name and the number in such a key. Raises SchemaError."""
    name, _, number = key.removeprefix(SUPERSEDED).partition("/")
    if not (NAME.fullmatch(name) and number.isdecimal() and SLOT_MAX < int(number) <= INT64_MAX):
        raise SchemaError(f"{key}: a host's name and number are expected")
    return name, int(number)


def stands_alone(key: str) -> bool:
    """Return whether `key` is that of a log head or a hold, on which no other entry depends."""
    return key.startswith((LOGS, HOLDS))


def is_permanent(key: str) -> bool:
    """Return whether `key` is that of the setting which must not fall, and so never moves to lost+found."""
    return key == setting_key(LOWEST_AGENT_VERSION)


def erasure_key(name: str) -> str:
    """Return the key which records that host `name` is erased."""
    return ERASED + name


def host_of(key: str) -> str:
    """Return the host's name in the key of a record or a mark."""
    return key.split("/")[1]


def withdrawn_hash(key: str) -> str | None:
    """Return the key hash in a revocation or a replacement, or None for any other key."""
    return key.rpartition("/")[2] if key.startswith((REVOKED, REPLACED)) else None


def key_hash(key: str) -> str:
    """Return the hash that identifies a CURVE public key (Z85) in a revocation."""
    return hashlib.blake2b(key.encode()).hexdigest()[:16]


def revocation(key: str) -> tuple[str, str]:
    """Split the key of a revocation or a replacement into host name and key hash. Raises SchemaError."""
    prefix = REPLACED if key.startswith(REPLACED) else REVOKED
    name, _, digest = key.removeprefix(prefix).partition("/")
    if not NAME.fullmatch(name) or not HASH.fullmatch(digest):
        raise SchemaError(f"{key!r} must be {prefix}<name>/<16 hexadecimal digits>")
    return sys.intern(name), digest


# ---- values ----


def log_value(head: LogHead) -> bytes:
    """Encode a log head."""
    return encode_map(asdict(head))


def read_log(key: str, value: bytes) -> LogHead:
    """Decode a log head. Raises SchemaError."""
    values = read_map(key, value)
    end = values.get("end")
    if not isinstance(end, bytes) or len(end) != 32:
        raise SchemaError(f"{key}: end must be 32 bytes")
    slot = _integer(key, values, "slot", 1, SLOT_MAX)
    seq = _integer(key, values, "seq", 1, INT64_MAX)
    return LogHead(slot, _integer(key, values, "generation", 0, INT64_MAX), seq, end)


def read_map(key: str, value: bytes) -> dict[str, Any]:
    """Decode the map of an entry. Raises SchemaError."""
    try:
        return decode_map(value)
    except DecodeError as error:
        raise SchemaError(f"{key}: the value is not a map ({error.text})") from None


def _name(key: str, prefix: str) -> str:
    name = key.removeprefix(prefix)
    if not NAME.fullmatch(name):
        raise SchemaError(f"{key!r}: {prefix} must be followed by {NAME_WANTED}")
    return name


def _integer(key: str, values: Mapping[str, Any], field: str, minimum: int, maximum: int) -> int:
    value = values.get(field)
    if type(value) is not int or not minimum <= value <= maximum:
        raise SchemaError(f"{key}: {field} must be an integer from {minimum} to {maximum}")
    return value


def _text(key: str, values: Mapping[str, Any], field: str, pattern: re.Pattern[str], wanted: str) -> str:
    value = values.get(field)
    if not isinstance(value, str) or not pattern.fullmatch(value):
        raise SchemaError(f"{key}: {field} must be {wanted}")
    return value


def _curve_key(key: str, values: Mapping[str, Any], field: str) -> str:
    value = values.get(field)
    if not isinstance(value, str) or not is_key(value):
        raise SchemaError(f"{key}: {field} must be a CURVE public key of 40 characters (Z85)")
    return value


def _curve_keys(key: str, values: Mapping[str, Any], field: str) -> tuple[str, ...]:
    found = _list(values, field)
    if not 1 <= len(found) <= KEYS_MAX or not all(isinstance(element, str) and is_key(element) for element in found):
        raise SchemaError(f"{key}: {field} must be 1 to {KEYS_MAX} CURVE public keys of 40 characters (Z85)")
    return tuple(found)


def _list(values: Mapping[str, Any], field: str) -> list[Any]:
    value = values.get(field)
    return value if isinstance(value, list) else []


def read_station(key: str, value: bytes) -> StationRecord:
    """Decode a station record. Raises SchemaError."""
    id = _name(key, STATIONS)
    values = read_map(key, value)
    signing = _list(values, "signing")
    if not 1 <= len(signing) <= KEYS_MAX or not all(
        isinstance(element, str) and HEX32.fullmatch(element) for element in signing
    ):
        raise SchemaError(f"{key}: signing must be 1 to {KEYS_MAX} Ed25519 public keys of 64 hexadecimal digits")
    if values.get("state") not in STATES:
        raise SchemaError(f"{key}: state must be one of {', '.join(STATES)}")
    return StationRecord(
        id=id,
        slot=_integer(key, values, "slot", 1, SLOT_MAX),
        generation=_integer(key, values, "generation", 1, INT64_MAX),
        hosts=_text(key, values, "hosts", ENDPOINT, ENDPOINT_WANTED),
        stations=_text(key, values, "stations", ENDPOINT, ENDPOINT_WANTED),
        keys=_curve_keys(key, values, "keys"),
        signing=tuple(signing),
        state=values["state"],
        heir=_text(key, values, "heir", NAME, NAME_WANTED) if values.get("heir") is not None else None,
        released=values.get("released") is True or None,
        host_key=_curve_key(key, values, "host-key") if values.get("host-key") is not None else None,
    )


def station_value(record: StationRecord, before: bytes | None = None) -> bytes:
    """Encode a station record, preserving the unknown fields of its previous value `before`."""
    kept = read_map(station_key(record.id), before) if before is not None else {}
    own = {name.replace("_", "-"): getattr(record, name) for name in record.__slots__ if name != "id"}
    values = {name: value for name, value in (kept | own).items() if value is not None}
    return encode_map(values)


def read_host(key: str, value: bytes) -> HostRecord:
    """Decode a host record. Raises SchemaError."""
    name = sys.intern(_name(key, HOSTS))
    if usual := USUAL_HOST.fullmatch(value):
        public, number = usual[1].decode(), int.from_bytes(usual[3])
        if number & 0xFFFF_FFFF and is_key(public):
            return HostRecord(name, number, public, number >> 32)
    values = read_map(key, value)
    number = _integer(key, values, "number", 1, INT64_MAX)
    slot = _integer(key, values, "slot", 1, SLOT_MAX)
    if number >> 32 != slot or not number & 0xFFFF_FFFF:
        raise SchemaError(f"{key}: number must be slot << 32 plus a counter from 1")
    rekeys = _integer(key, values, "rekeys", 0, INT64_MAX) if "rekeys" in values else 0
    return HostRecord(name, number, _curve_key(key, values, "key"), slot, rekeys)


def host_value(record: HostRecord) -> bytes:
    """Encode a host record."""
    rekeys = {"rekeys": record.rekeys} if record.rekeys else {}
    return encode_map({"number": record.number, "key": record.key, "slot": record.slot, **rekeys})


def closed_value(key: str, value: bytes) -> bytes:
    """Add to a host record that the host is about to be forgotten, and its own topics take no more subscriptions."""
    return encode_map(read_map(key, value) | {"closed": True})


def is_closed(key: str, value: bytes) -> bool:
    """Return whether a valid host record is a `closed_value`. The usual one is not decoded, to keep a start fast."""
    return b"closed" in value and read_map(key, value).get("closed") is True


def read_setting(key: str, value: bytes) -> Plain:
    """Decode and validate the value of a setting. Raises SchemaError."""
    return setting(key.removeprefix(SETTINGS)).check(read_map(key, value).get("value"))


def setting_value(value: Plain) -> bytes:
    """Encode the value of a setting."""
    return encode_map({"value": value})


def always_yields(key: str, value: bytes | None) -> bool:
    """Return whether an entry must lose against every concurrent one (see agent_versions.py)."""
    return key == setting_key(LOWEST_AGENT_VERSION) and value == setting_value(OLDEST)


def revocation_value() -> bytes:
    """Return the value of a revocation, a replacement or an erasure."""
    return encode_map({})


# ---- callbacks for the LAN update layer ----


def role(key: str, value: bytes | None) -> tuple[str, bool] | None:
    """Return (station id, is a member) for the key of a station, or None for any other key.

    An undecodable value does not end a membership.
    """
    if not key.startswith(STATIONS):
        return None
    if value is None:
        return key.removeprefix(STATIONS), False
    try:
        state = decode_map(value).get("state")
    except DecodeError:
        state = None
    return key.removeprefix(STATIONS), state not in ENDED


def author_keys(entry: Entry, entries: Mapping[str, Entry]) -> tuple[bytes, ...]:
    """Return the public keys (32 bytes each) with which the author of `entry` may have signed it.

    The first record of an unknown station is verified with the keys that it contains. That is safe because it
    came from a member, and there is no existing station of that id to impersonate.
    """
    known = entries.get(station_key(entry.version.node))
    if known is None and entry.key == station_key(entry.version.node):
        known = entry
    if known is None or known.value is None:
        return ()
    try:
        return tuple(bytes.fromhex(element) for element in read_station(known.key, known.value).signing)
    except SchemaError:
        return ()
