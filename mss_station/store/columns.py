"""Conversion between model values and the columns of schema.sql. An `item` is the encoded payload of a message.

Decoders raise ValueError or struct.error if the columns are corrupt.
"""

from __future__ import annotations

import json
import struct
import zlib
from functools import cache
from itertools import chain
from typing import Any, Final

from roamcast.middleware.model.rows import Kind, MessageId, Row, Vector
from roamcast.middleware.model.writes import HostEntry, RecordImage, RecordKey

NUMBER_BITS: Final = 40
NUMBER_MASK: Final = (1 << NUMBER_BITS) - 1
SLOT_MAX: Final = (1 << 63 - NUMBER_BITS) - 1
UNSIGNED_MASK: Final = (1 << 64) - 1

ROW_COLUMNS: Final = "id, position, hlc, kind, host, incarnation, number, taken_epoch, taken_position, addressee, stamp"
ITEM_COLUMNS: Final = "checksum, item"
RECORD_COLUMNS: Final = (
    "host, incarnation, arr, state, prev, link, t_vector, t_position, ready, le, sess, ep, base, base_c, closed, sdep,"
    " moved_slot, moved_epoch, succ_ok, joining, gap, exp_acked, ephemeral, away_since, ext, shift"
)
LASTSEQ_COLUMNS: Final = "lastseq, last_slot, last_n"
_IMAGE_NAMES: Final = f"{RECORD_COLUMNS}, {LASTSEQ_COLUMNS}".split(", ")
HOST_COLUMNS: Final = "number, incarnation, stamp_order, stamp_slot, stamp_n, gone, replaced, taken"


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
    return key[0], signed(key[1]), key[2]


@cache
def _vector_struct(length: int) -> struct.Struct:
    return struct.Struct(f"<{length}Q")


@cache
def _stamp_struct(length: int) -> struct.Struct:
    return struct.Struct("<" + "IQ" * length)


def vector_blob(vector: Vector) -> bytes:
    """Encode a vector with 8 bytes per slot."""
    return _vector_struct(len(vector)).pack(*vector)


def vector(blob: bytes) -> Vector:
    """Decode the result of `vector_blob`."""
    return _vector_struct(len(blob) // 8).unpack(blob)


def stamp_blob(stamp: tuple[tuple[int, int], ...]) -> bytes:
    """Encode a vector timestamp with 12 bytes per (slot, value) pair."""
    return _stamp_struct(len(stamp)).pack(*chain.from_iterable(stamp))


def stamp(blob: bytes) -> tuple[tuple[int, int], ...]:
    """Decode the result of `stamp_blob`."""
    flat = _stamp_struct(len(blob) // 12).unpack(blob)
    return tuple(zip(flat[::2], flat[1::2], strict=True))


def row(columns: tuple[Any, ...]) -> Row:
    """Decode a log entry from ROW_COLUMNS, followed by its payload's size and checksum. The payload is not loaded.

    A negative checksum marks a header-only entry, and is the negated size of the payload at other stations.
    """
    key, position, hlc, kind, host, incarnation, number, taken_e, taken_c, addressee, stamp_bytes, size, crc = columns
    slot, n = message_id(key)
    lean = crc < 0
    if lean and size:
        raise ValueError(f"message ({slot}, {n}) is marked as header-only but has a payload")
    return Row(
        slot=slot,
        n=n,
        stamp=stamp(stamp_bytes),
        hlc=hlc,
        kind=Kind(kind),
        host=host,
        incarnation=unsigned(incarnation),
        number=number,
        sender_cursor=(taken_e, taken_c),
        addressee=addressee,
        item=None if lean else item_unread(slot, n, size, crc),
        size=-crc if lean else size,
        position=position,
        lean=lean,
    )


def item_columns(item: bytes) -> tuple[int, bytes]:
    """Return ITEM_COLUMNS for a payload."""
    return zlib.crc32(item), item


def item(slot: int, n: int, checksum: int, content: bytes) -> bytes:
    """Return the payload of message (slot, n) from ITEM_COLUMNS. Raises ValueError if the checksum is wrong."""
    if type(content) is not bytes or zlib.crc32(content) != checksum:
        raise ValueError(f"the payload of message ({slot}, {n}) is corrupt: its checksum is wrong")
    return content


def item_unread(slot: int, n: int, size: int, checksum: int) -> bytes | None:
    """Return the in-memory form of a payload that is not loaded: None, or b"" if empty. Raises as `item`."""
    return None if size else item(slot, n, checksum, b"")


def record_columns(image: RecordImage) -> tuple[Any, ...]:
    """Return RECORD_COLUMNS for a custody record. `lastseq` and `last_id` have their own table."""
    moved_slot, moved_epoch = image.moved_to or (None, None)
    return (
        *record_key(image.key),
        image.state,
        image.prev,
        image.link,
        vector_blob(image.arrival_vector),
        image.arrival_position,
        image.ready,
        image.last_epoch,
        image.session_epoch,
        image.highest_epoch,
        vector_blob(image.base),
        image.base_cursor,
        image.closed,
        vector_blob(image.send_floor),
        moved_slot,
        moved_epoch,
        image.successor_spooled,
        image.join,
        image.gap,
        image.expiry_acked,
        image.ephemeral,
        image.away_since,
        json.dumps([[name, value.hex()] for name, value in image.extensions]),
        image.shift,
    )


def record_image(columns: tuple[Any, ...]) -> RecordImage:
    """Decode a custody record from RECORD_COLUMNS and LASTSEQ_COLUMNS."""
    column = dict(zip(_IMAGE_NAMES, columns, strict=True))
    if column["lastseq"] is None:
        raise ValueError(f"record {columns[:3]} has no lastseq")
    return RecordImage(
        host_id=(column["host"], unsigned(column["incarnation"])),
        arrival_epoch=column["arr"],
        state=column["state"],
        prev=column["prev"],
        link=bool(column["link"]),
        arrival_vector=vector(column["t_vector"]),
        arrival_position=column["t_position"],
        ready=bool(column["ready"]),
        last_epoch=column["le"],
        session_epoch=column["sess"],
        highest_epoch=column["ep"],
        base=vector(column["base"]),
        base_cursor=column["base_c"],
        closed=bool(column["closed"]),
        last_number=column["lastseq"],
        last_id=(column["last_slot"], column["last_n"]),
        send_floor=vector(column["sdep"]),
        moved_to=None if column["moved_slot"] is None else (column["moved_slot"], column["moved_epoch"]),
        successor_spooled=bool(column["succ_ok"]),
        join=int(column["joining"]),
        gap=bool(column["gap"]),
        expiry_acked=bool(column["exp_acked"]),
        ephemeral=bool(column["ephemeral"]),
        away_since=column["away_since"],
        extensions=tuple((name, bytes.fromhex(value)) for name, value in json.loads(column["ext"])),
        shift=column["shift"],
    )


def host_columns(entry: HostEntry) -> tuple[Any, ...]:
    """Return HOST_COLUMNS for a host's membership entry."""
    taken = vector_blob(tuple(chain.from_iterable(entry.collected)))
    return entry.number, signed(entry.incarnation), *entry.stamp, entry.gone, vector_blob(entry.replaced), taken


def host_entry(columns: tuple[Any, ...]) -> HostEntry:
    """Decode a host's membership entry from HOST_COLUMNS."""
    number, incarnation, order, slot, n, gone, replaced, taken = columns
    ends = vector(taken)
    return HostEntry(
        number=number,
        incarnation=unsigned(incarnation),
        stamp=(order, slot, n),
        gone=bool(gone),
        replaced=vector(replaced),
        collected=tuple(zip(ends[::2], ends[1::2], strict=True)),
    )
