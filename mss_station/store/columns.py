"""Conversion between model values and the columns of schema.sql. An `item` is the encoded payload of a message.

Decoders raise ValueError or struct.error if the columns are corrupt.
"""

from __future__ import annotations

import json
import struct
import zlib
from collections.abc import Sequence
from functools import cache
from itertools import chain, starmap
from typing import Any, Final

from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model.rows import COUNT_SHIFT, KIND_MASK, HostId, Kind, MessageId, Row, SpoolItem, Vector
from roamcast.middleware.model.writes import HostEntry, Legacy, RecordImage, RecordKey
from roamcast.mss_station.store.checksums import Corrupt

NUMBER_BITS: Final = 40
NUMBER_MASK: Final = (1 << NUMBER_BITS) - 1
SLOT_MAX: Final = (1 << 63 - NUMBER_BITS) - 1
UNSIGNED_MASK: Final = (1 << 64) - 1
CRC_BITS: Final = 32
CRC_MASK: Final = (1 << CRC_BITS) - 1

KINDS: Final = {int(kind): kind for kind in Kind}
_STAMP_PAIR: Final = struct.Struct("<IQ")


def message_key(slot: int, n: int) -> int:
    """Return the integer key of message (slot, n). Keys sort by slot, then by number."""
    return slot << NUMBER_BITS | n


def message_id(key: int) -> MessageId:
    """Decode the result of `message_key`."""
    return key >> NUMBER_BITS, key & NUMBER_MASK


def signed(number: int) -> int:
    """Reinterpret an unsigned 64-bit number as SQLite's signed integer."""
    return number - (1 << 64) if number >> 63 else number


def unsigned(number: int) -> int:
    """Reverse `signed`."""
    return number & UNSIGNED_MASK


def record_key(key: RecordKey) -> tuple[int, int, int]:
    """Return the key columns of a custody record."""
    host, incarnation, arrival_epoch = key
    return host, signed(incarnation), arrival_epoch


@cache
def _vector_struct(length: int) -> struct.Struct:
    return struct.Struct(f"<{length}Q")


def vector_blob(vector: Vector) -> bytes:
    """Encode a vector with 8 bytes per slot."""
    return _vector_struct(len(vector)).pack(*vector)


def vector(blob: bytes) -> Vector:
    """Decode the result of `vector_blob`."""
    return () if blob == b"" else _vector_struct(len(blob) // 8).unpack(blob)


def stamp_blob(stamp: tuple[tuple[int, int], ...]) -> bytes:
    """Encode a vector timestamp with 12 bytes per (slot, value) pair."""
    return b"".join(starmap(_STAMP_PAIR.pack, stamp)) if stamp else b""


def stamp(blob: bytes) -> tuple[tuple[int, int], ...]:
    """Decode the result of `stamp_blob`."""
    return () if blob == b"" else tuple(_STAMP_PAIR.iter_unpack(blob))


def row_columns(entry: Row, position: int | None) -> tuple[Any, ...]:
    """Return the row of `message` for a log entry, followed by its payload.

    Raises:
        InvariantError: The entry lacks its payload without being header-only, or its id does not fit the key.
    """
    slot, n, payload = entry.slot, entry.n, entry.item
    if (payload is None and not entry.lean) or not (0 < n <= NUMBER_MASK and 0 <= slot <= SLOT_MAX):
        raise InvariantError(f"log entry {slot, n} has no payload, or its id does not fit the key")
    taken_epoch, taken_position = entry.sender_cursor
    return (
        slot << NUMBER_BITS | n,
        position,
        entry.hlc,
        entry.kind | entry.count - 1 << COUNT_SHIFT,
        entry.host,
        signed(entry.incarnation),
        entry.number,
        taken_epoch,
        taken_position,
        entry.addressee,
        stamp_blob(entry.stamp),
        entry.timestamp,
        entry.expires,
        -entry.size if payload is None else zlib.crc32(payload),
        len(payload or b""),
        payload or b"",
    )


def row(key: int, position: int | None, header: tuple[Any, ...]) -> Row:
    """Decode a log entry without its payload. `header` has the columns from `hlc` to the payload's length.

    A negative `item_checksum` marks a header-only entry, and is the negated size of the payload at other stations.
    """
    hlc, kind, host, incarnation, number, epoch, cursor, addressee, pairs, timestamp, expires, crc, size = header
    slot, n = key >> NUMBER_BITS, key & NUMBER_MASK
    is_header_only = crc < 0
    return Row(  # positional arguments, because this runs for every entry that is read
        slot,
        n,
        stamp(pairs),
        hlc,
        KINDS[kind] if kind in KINDS else Kind(kind & KIND_MASK),
        host,
        incarnation & UNSIGNED_MASK,
        number,
        (epoch, cursor),
        addressee,
        None if is_header_only or size else item(key, crc, b""),
        absent_size(key, crc, size) if is_header_only else size,
        position,
        is_header_only,
        None,
        timestamp,
        expires,
        (kind >> COUNT_SHIFT) + 1,
    )


def absent_size(key: int, checksum: int, length: int) -> int:
    """Return the size of the payload that a header-only entry lacks. `length` is that of its stored `item`."""
    if length:
        raise Corrupt(f"message {message_id(key)} is marked as header-only but has a payload")
    return -checksum


def item_columns(item: bytes, count: int = 1) -> tuple[int, int, bytes]:
    """Return the last values of a row with a payload: its checksum, its length and itself. `count` is for a spool."""
    return zlib.crc32(item) | count - 1 << CRC_BITS, len(item), item


def spool_item(key: int, checksum: int, size: int) -> SpoolItem:
    """Decode a row of `spool_item` without its payload."""
    payload = None if size else item(key, checksum, b"")
    return SpoolItem(*message_id(key), payload, size, count=(checksum >> CRC_BITS) + 1)


def item(key: int, checksum: int, content: bytes) -> bytes | None:
    """Return the payload of a message, or None if it is header-only. Raises ValueError if the checksum is wrong."""
    if type(content) is bytes and checksum >= 0 and zlib.crc32(content) == checksum & CRC_MASK:
        return content
    if checksum < 0 and content == b"":
        return None
    raise Corrupt(f"the payload of message {message_id(key)} is corrupt: its checksum is wrong")


def record_columns(image: RecordImage) -> tuple[Any, ...]:
    """Return the row of `record` for a custody record."""
    return (
        *record_key(image.key),
        image.last_epoch,
        image.session_epoch,
        image.highest_epoch,
        vector_blob(image.base),
        image.base_cursor,
        image.sent,
        vector_blob(image.past),
        *(image.moved_to or (None, None)),
        image.join,
        image.gap,
        image.tokens,
        image.ephemeral,
        image.away_since,
        image.shift,
        None if image.legacy is None else _legacy_text(image.legacy),
    )


class Interned(dict[Any, Any]):
    """An intern table: it maps a value to the first equal one, so that the rows about one host share their objects."""

    def __missing__(self, value: Any) -> Any:
        self[value] = value
        return value


def record_image(columns: Sequence[Any], shared: Interned) -> RecordImage:
    """Decode a custody record from its row."""
    host, incarnation, arrival_epoch, last_epoch, session_epoch, highest_epoch, base, base_cursor, *rest = columns
    sent, past, moved_slot, moved_epoch, join, gap, tokens, ephemeral, away_since, shift, legacy = rest
    return RecordImage(
        host_id=HostId(shared[host], shared[unsigned(incarnation)]),
        arrival_epoch=arrival_epoch,
        last_epoch=last_epoch,
        session_epoch=session_epoch,
        highest_epoch=highest_epoch,
        base=shared[vector(base)],
        base_cursor=shared[base_cursor],
        sent=shared[sent],
        past=shared[vector(past)],
        moved_to=None if moved_slot is None else (moved_slot, moved_epoch),
        join=join,
        gap=bool(gap),
        tokens=bool(tokens),
        ephemeral=bool(ephemeral),
        away_since=shared[away_since],
        shift=shift,
        legacy=None if legacy is None else _legacy(legacy),
    )


def _legacy_text(legacy: Legacy) -> str:
    pairs = [[name, value.hex()] for name, value in legacy.extensions]
    return json.dumps([legacy.sole, legacy.expired, legacy.last_number, pairs])


def _legacy(text: str) -> Legacy:
    sole, expired, last_number, pairs = json.loads(text)
    return Legacy(sole, expired, last_number, extensions(pairs))


def extensions(pairs: Sequence[Sequence[str]]) -> tuple[tuple[str, bytes], ...]:
    """Decode `Legacy.extensions` from (name, hexadecimal bytes) pairs."""
    return tuple((name, bytes.fromhex(value)) for name, value in pairs)


def host_columns(entry: HostEntry) -> tuple[Any, ...]:
    """Return the row of `host` for a host's membership entry."""
    taken = vector_blob(tuple(chain.from_iterable(entry.collected)))
    return entry.number, signed(entry.incarnation), *entry.stamp, entry.gone, vector_blob(entry.replaced), taken


def host_entry(columns: tuple[Any, ...], shared: Interned) -> HostEntry:
    """Decode a host's membership entry from its row."""
    number, incarnation, order, slot, n, gone, replaced, taken = columns
    ends = vector(taken)
    return HostEntry(
        number=shared[number],
        incarnation=shared[unsigned(incarnation)],
        stamp=shared[order, slot, n],
        gone=bool(gone),
        replaced=vector(replaced),
        collected=tuple(zip(ends[::2], ends[1::2], strict=True)) if ends else (),
    )
