"""Layouts of the frames that replicate the configuration (the LAN update layer), and the bytes that authors sign."""

from __future__ import annotations

from itertools import pairwise
from typing import Any, Final

from cbor2 import dumps

from roamcast.middleware.errors import ensure
from roamcast.middleware.model.config_records import BUCKETS, Entry, LanAck, LanPacket, LanProgress, LanStep, Version
from roamcast.transport import limits
from roamcast.transport.identity.toml_files import NAME
from roamcast.transport.wire.cbor import Reader
from roamcast.transport.wire.schema import (
    FLAG,
    NATURAL,
    UINT64,
    Field,
    Layout,
    array,
    group,
    octets,
    optional,
    record,
    text,
)

DOMAIN: Final = b"roamcast-lan-1"
"""The prefix of signed entries. It separates their signatures from everything else that the same key signs."""


def _read_node(reader: Reader) -> str:
    node = reader.text(1, limits.NAME_BYTES_MAX)
    if not NAME.fullmatch(node):
        raise reader.error("invalid station id")
    return node


def _read_version(reader: Reader) -> Version:
    return Version(*_VERSION_PARTS.read(reader))


def _read_holders(reader: Reader) -> frozenset[str]:
    nodes = [_read_node(reader) for _ in range(reader.count(limits.STATIONS_MAX))]
    if any(one >= other for one, other in pairwise(nodes)):
        raise reader.error("holders do not ascend")
    return frozenset(nodes)


def _read_entry(reader: Reader) -> Entry:
    key, version, value, after, signature, holders = _ENTRY_PARTS.read(reader)
    if holders and value is not None:
        raise reader.error("holders of a key that is not deleted")
    return Entry(key, version, value, after, signature, holders)


def _plain_entry(entry: Entry) -> list[Any]:
    ensure(len(entry.signature) == limits.SIGNATURE_BYTES, f"entry {entry.key} is sent without its signature")
    return [entry.key, entry.version, entry.value, entry.after, entry.signature, sorted(entry.holders)]


def _plain_key_version(key_version: tuple[str, Version, frozenset[str]]) -> list[Any]:
    key, version, holders = key_version
    return [key, version, sorted(holders)]


def _read_digests(reader: Reader) -> tuple[int, ...]:
    sums = tuple(reader.integers(reader.count(BUCKETS)))
    if sums and (len(sums) != BUCKETS or not 0 <= min(sums) <= max(sums) <= limits.UINT64_MAX):
        raise reader.error(f"0 or {BUCKETS} digests of 64 bits expected")
    return sums


def _read_buckets(reader: Reader) -> tuple[int, ...]:
    buckets = tuple(reader.integers(reader.count(BUCKETS)))
    if (buckets and not 0 <= buckets[0] <= buckets[-1] < BUCKETS) or any(a >= b for a, b in pairwise(buckets)):
        raise reader.error("buckets not ascending, or out of range")
    return buckets


_KEY = text(1, limits.LAN_KEY_BYTES_MAX)
_VALUE = octets(0, limits.LAN_VALUE_BYTES_MAX)
_SIGNATURE = octets(limits.SIGNATURE_BYTES, limits.SIGNATURE_BYTES)
_VERSION_PARTS = group(NATURAL, NATURAL, Field(_read_node), UINT64)
_VERSION = Field(_read_version)
_HOLDERS = Field(_read_holders, sorted)
_ENTRY_PARTS = group(_KEY, _VERSION, optional(_VALUE), optional(_VERSION), _SIGNATURE, _HOLDERS)
_KEY_VERSIONS = array(Field(group(_KEY, _VERSION, _HOLDERS).read, _plain_key_version), limits.LAN_KEYS_MAX)
ENTRY = Field(_read_entry, _plain_entry)
_ENTRIES = array(ENTRY, limits.LAN_ENTRIES_MAX)
_WANT = array(_KEY, limits.LAN_KEYS_MAX)
_PROGRESS = record(
    LanProgress, NATURAL, NATURAL, FLAG, NATURAL, NATURAL, FLAG, NATURAL, FLAG, FLAG, NATURAL, _HOLDERS, FLAG
)
_STEP = record(LanStep, FLAG, NATURAL, FLAG, _WANT, array(group(_KEY, _HOLDERS), limits.LAN_KEYS_MAX), _HOLDERS)

LAN_LAYOUTS: Final[tuple[Layout[Any], ...]] = (
    Layout(
        64,
        LanPacket,
        NATURAL,
        FLAG,
        NATURAL,
        Field(_read_digests),
        Field(_read_buckets),
        _KEY_VERSIONS,
        _WANT,
        _ENTRIES,
        added=(optional(_PROGRESS), optional(_STEP)),
    ),
    Layout(65, LanAck, NATURAL),
)


def signed_bytes(group_name: str, entry: Entry) -> bytes:
    """Return the bytes that an entry's author signs: the group's name, and the entry without signature and holders."""
    return dumps([DOMAIN, group_name, entry.key, entry.version, entry.value, entry.after])
