"""Encode a segment: turn events into data blocks, and maintain the counts and the hash chain.

The encoder returns bytes and the caller writes them. The encoder's state advances only when the caller confirms the
write with `accept`, so after a failed write the caller simply encodes the events again.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

from cbor2 import dumps

from roamcast.middleware.errors import ensure
from roamcast.transport.segment.contents import Segment
from roamcast.transport.segment.format import (
    BLOCK_EVENTS_MAX,
    DATA,
    MAGIC,
    RAW_BYTES_MAX,
    RAW_BYTES_TARGET,
    SEGMENT_BYTES,
    SEGMENT_RAW_MAX,
    SegmentHeader,
    SegmentTrailer,
    block,
    chained,
    encode_header,
    encode_trailer,
    signed_message,
)
from roamcast.transport.segment.rows import Packed, Rows, columns, pack_all

ZLIB_LEVEL: Final = 1


def encode_columns(events: Rows) -> bytes:
    """Return the uncompressed payload of a data block. Raises as `rows.pack`."""
    return dumps(columns(pack_all(events)))


def encode_data(events: Rows) -> bytes:
    """Return one data block that holds the events."""
    return block(DATA, zlib.compress(encode_columns(events), ZLIB_LEVEL))


class _Pending(NamedTuple):
    """Bytes that were encoded but not accepted yet, and the encoder's state after them."""

    data: bytes
    events: int
    blocks: int
    raw: int
    end: bytes


class SegmentEncoder:
    """The encoder of one segment. Call `head`, `data` any number of times, and `trailer`; `accept` each result."""

    def __init__(self, header: SegmentHeader) -> None:
        self.header = header
        self.events = 0
        """The number of events so far, which is also the number of the next event."""
        self.blocks = 0
        """The number of data blocks."""
        self.size = 0
        """The size of the file in bytes."""
        self.raw = 0
        """The decompressed size of the data blocks in bytes."""
        self.end = b""
        """The chain hash after the last data block, or after the header."""
        self._pending: _Pending | None = None

    @classmethod
    def resume(cls, segment: Segment) -> SegmentEncoder:
        """Return an encoder that continues an unclosed segment. Truncate its file to `segment.whole_bytes` first."""
        ensure(segment.trailer is None, "a closed segment cannot be resumed")
        encoder = cls(segment.header)
        encoder.events = segment.events
        encoder.blocks = segment.blocks
        encoder.end = segment.end
        encoder.size = segment.whole_bytes
        encoder.raw = segment.raw_bytes
        return encoder

    @property
    def full(self) -> bool:
        """Whether further events belong in a new segment."""
        return self.size >= SEGMENT_BYTES or self.raw >= SEGMENT_RAW_MAX // 2

    def head(self) -> bytes:
        """Return the magic bytes and the header block."""
        data = encode_header(self.header)
        self._pending = _Pending(data, events=0, blocks=0, raw=0, end=chained(b"", data[len(MAGIC) :]))
        return data

    def data(self, events: Rows | Sequence[Packed]) -> bytes:
        """Return one data block, or several if it would be very large. Number the events from `self.events` on."""
        encoded = bytearray()
        count = self.events
        blocks = self.blocks
        raw = self.raw
        end = self.end
        batches = [pack_all(events) if isinstance(events, Mapping) else events]
        while batches:
            batch = batches.pop()
            rows = len(batch)
            body = dumps(columns(batch)) if rows <= BLOCK_EVENTS_MAX // 4 else b""
            if not body or (len(body) > RAW_BYTES_TARGET and rows > 1):
                batches += [batch[rows // 2 :], batch[: rows // 2]]
                continue
            ensure(len(body) <= RAW_BYTES_MAX, f"an event of {len(body)} bytes is too large for a log")
            data = block(DATA, zlib.compress(body, ZLIB_LEVEL))
            encoded += data
            count += rows
            blocks += 1
            raw += len(body)
            end = chained(end, data)
        self._pending = _Pending(bytes(encoded), count, blocks, raw, end)
        return self._pending.data

    def trailer(self, closed: int, sign: Callable[[bytes], bytes] | None = None) -> bytes:
        """Return the trailer block.

        Args:
            closed: the closing time, in microseconds since the Unix epoch.
            sign: returns the signature of a message. Required exactly if the header names a key.
        """
        ensure((sign is None) == (not self.header.key), "a segment is signed iff its header names a key")
        message = signed_message(self.header, self.events, self.end, closed)
        signature = b"" if sign is None else sign(message)
        data = encode_trailer(SegmentTrailer(self.blocks, self.events, self.end, closed, signature))
        self._pending = _Pending(data, self.events, self.blocks, self.raw, self.end)
        return data

    def accept(self, data: bytes) -> None:
        """Confirm that `data`, the most recent result of this encoder, has been written to the file."""
        pending, self._pending = self._pending, None
        ensure(pending is not None and pending.data is data, "only the most recently encoded bytes can be accepted")
        if pending is not None:
            _, self.events, self.blocks, self.raw, self.end = pending
            self.size += len(data)
