"""The building blocks of a segment: block framing, hash chain, header, trailer and signed message.

Payloads are deterministic CBOR, as on the wire. This module uses neither files nor keys.
"""

from __future__ import annotations

import hashlib
import struct
import zlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from cbor2 import dumps

from roamcast.middleware.model.delivery_log import EVENTS, INT, INTS, WORD
from roamcast.transport.errors import DecodeError
from roamcast.transport.limits import TEXT_BYTES_MAX
from roamcast.transport.wire.cbor import key_order

MAGIC: Final = b"RCLOG1\n"
SCHEMA: Final = 1
STATION: Final = "station"
JOURNAL: Final = "journal"
HEAD: Final = struct.Struct("<IIB")
"""A block's head: length, CRC-32 and type. Length and CRC cover the type and the payload."""
COVERED: Final = 8
"""The offset in a block from which its length and CRC apply."""

HEADER, DATA, TRAILER = b"HDT"
"""Block types."""

RAW_BYTES_MAX: Final = 1 << 28
"""The largest decompressed data block that a reader accepts."""
RAW_BYTES_TARGET: Final = 1 << 24
"""An encoder splits data blocks above this size, unless they hold a single event."""
BLOCK_EVENTS_MAX: Final = 1 << 20
"""Events in one data block. An encoder writes at most a quarter of this."""
SEGMENT_RAW_MAX: Final = 1 << 30
"""Decompressed size of all data blocks of a segment."""
SEGMENT_BYTES: Final = 64 << 20
"""The file size at which a writer starts the next segment."""
MAP_BYTES_MAX: Final = 1 << 20
"""Size of a header or trailer payload."""
KEY_ID_BYTES: Final = 8
HASH_BYTES: Final = 32

SEQ: Final = "seq"
WALL: Final = "wall"
CODES: Final = {INT: "q", WORD: "Q", INTS: "q"}
"""Column type -> type code of the `array` module."""
LENGTH_CODE: Final = "I"
LENGTH: Final = "_len"
"""The suffix of the column that holds a list column's lengths."""


class NewerSegment(DecodeError):
    """The segment has a newer schema, which only a newer release can read."""


class CutHeader(DecodeError):
    """The file ends before its header is complete, so it never held an event."""


def columns_of(event: str) -> dict[str, str]:
    """Return the names and types of all columns of an event."""
    return {SEQ: INT, WALL: INT, **EVENTS[event]}


@dataclass(frozen=True, slots=True, kw_only=True)
class SegmentHeader:
    """The first block of a segment, which identifies its writer and links it to the previous segment."""

    writer: str
    """STATION or JOURNAL."""
    group: str
    id: str
    """The station's id, or the host's name."""
    seq: int
    """The segment's number, from 1."""
    prev: bytes
    """The final chain hash of the previous segment, 32 bytes; empty if there is none."""
    opened: int
    """Microseconds since the Unix epoch."""
    slot: int = 0
    """Stations only."""
    generation: int = 0
    """Stations only: the random id of the station's data directory; not a counter."""
    incarnation: int = 0
    """Journals only."""
    key: bytes = b""
    """The `key_id` of the signing key; empty if the segment is not signed."""
    software: str = ""
    """The installed release, which can be later than the code of a process that is still running."""
    revision: int = 1
    """From 1 on, each `ack` has a count. It is 0 in the segments of releases up to 0.6.0."""
    note: str = ""
    """Problems found when the segment was started, truncated to 512 bytes."""
    peers: Mapping[int, tuple[int, bytes]] = field(default_factory=dict)
    """Slot -> (seq, final chain hash) of that station's newest closed segment, as far as the writer knows."""


@dataclass(frozen=True, slots=True)
class SegmentTrailer:
    """The last block of a closed segment."""

    blocks: int
    """The number of data blocks."""
    events: int
    end: bytes
    """The chain hash after the last data block."""
    closed: int
    """Microseconds since the Unix epoch."""
    signature: bytes
    """64 bytes; empty if the segment is not signed."""


def key_id(public: bytes) -> bytes:
    """Return the id by which a header names a public signing key: the first 8 bytes of its SHA-256."""
    return hashlib.sha256(public).digest()[:KEY_ID_BYTES]


def signed_message(header: SegmentHeader, events: int, end: bytes, closed: int) -> bytes:
    """Return the bytes that a trailer's signature covers (`signed-segment` in segment.cddl)."""
    return dumps(["RCLOG1", header.group, header.id, header.generation, header.seq, header.prev, end, events, closed])


def block(type: int, payload: bytes) -> bytes:
    """Frame a payload as a block."""
    checksum = zlib.crc32(payload, zlib.crc32(bytes((type,))))
    return HEAD.pack(len(payload) + 1, checksum, type) + payload


def scan(data: bytes) -> Iterator[tuple[int, int, int]]:
    """Yield (start, end, type) of each block, stopping at the first that is incomplete or fails its checksum."""
    at = len(MAGIC)
    while len(data) - at >= HEAD.size:
        length, checksum, type = HEAD.unpack_from(data, at)
        end = at + COVERED + length
        if length == 0 or end > len(data) or zlib.crc32(memoryview(data)[at + COVERED : end]) != checksum:
            return
        yield at, end, type
        at = end


def chained(end: bytes, data: bytes) -> bytes:
    """Return the chain hash after the block `data`. `end` is the hash before it, and is empty for the header."""
    digest = hashlib.sha256(end)
    digest.update(data)
    return digest.digest()


def encode_header(header: SegmentHeader) -> bytes:
    """Return the start of a segment file: the magic bytes and the header block."""
    plain: dict[str, Any] = {
        "schema": SCHEMA,
        "writer": header.writer,
        "group": header.group,
        "id": header.id,
        "seq": header.seq,
        "prev": header.prev,
        "key": header.key,
        "opened": header.opened,
        "software": header.software,
        "note": header.note.encode()[:TEXT_BYTES_MAX].decode(errors="ignore"),
    }
    if header.revision:
        plain["revision"] = header.revision
    if header.writer == STATION:
        peers = {slot: list(header.peers[slot]) for slot in sorted(header.peers)}
        plain |= {"slot": header.slot, "generation": header.generation, "peers": peers}
    else:
        plain |= {"incarnation": header.incarnation}
    return MAGIC + block(HEADER, encode_sorted(plain))


def encode_trailer(trailer: SegmentTrailer) -> bytes:
    """Return the trailer block."""
    plain = {
        "blocks": trailer.blocks,
        "events": trailer.events,
        "end": trailer.end,
        "closed": trailer.closed,
        "signature": trailer.signature,
    }
    return block(TRAILER, encode_sorted(plain))


def encode_sorted(values: Mapping[str, Any]) -> bytes:
    """Encode a map with its keys in deterministic order."""
    return dumps({key: values[key] for key in sorted(values, key=key_order)})
