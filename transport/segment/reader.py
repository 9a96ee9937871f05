"""Read a segment from untrusted bytes.

`read_segment` checks the file block by block and stops at the first invalid one. The blocks before it remain usable.
"""

from __future__ import annotations

from collections.abc import Callable

from roamcast.transport.errors import DecodeError
from roamcast.transport.limits import SIGNATURE_BYTES
from roamcast.transport.segment.columns import (
    decode_columns,
    decode_header,
    decode_trailer,
    inflate,
)
from roamcast.transport.segment.contents import CLOSED, DAMAGED, FORGED, TORN, UNSIGNED, Segment
from roamcast.transport.segment.format import (
    COVERED,
    DATA,
    HEAD,
    HEADER,
    MAGIC,
    RAW_BYTES_MAX,
    SEGMENT_RAW_MAX,
    STATION,
    TRAILER,
    CutHeader,
    SegmentHeader,
    SegmentTrailer,
    chained,
    scan,
    signed_message,
)

Verify = Callable[[bytes, bytes, bytes], bool]
"""(key id from the header, message, signature of 64 bytes) -> whether that key has signed the message."""


def read_header(data: bytes) -> SegmentHeader:
    """Read only the header of a segment. Raises as `read_segment`."""
    if not data.startswith(MAGIC):
        if MAGIC.startswith(data):
            raise CutHeader(len(data), "segment ends within its magic")
        raise DecodeError(0, "not a log segment")
    for start, end, type in scan(data):
        if type != HEADER:
            raise DecodeError(start, "segment does not begin with a header")
        return decode_header(data[start + HEAD.size : end])
    if _is_torn(data, len(MAGIC)):
        raise CutHeader(len(data), "segment ends within its header")
    raise DecodeError(len(MAGIC), "the header is damaged")


def read_segment(data: bytes, verify: Verify | None = None, *, keeps_events: bool = True) -> Segment:
    """Read a segment. Damage after the header is reported in the result's `status`.

    Args:
        data: the content of the file.
        verify: checks the signature; None skips that. It must accept only keys of the station `header.id` (see
            `read_header`). With `verify`, a station's segment that names no key is FORGED.
        keeps_events: if False, the events are only checked and counted, so that memory does not grow with them.

    Raises:
        DecodeError: there is no readable header. NewerSegment and CutHeader are special cases. No input raises any
            other exception.
    """
    segment = Segment(read_header(data))
    for start, end, type in scan(data):
        if segment.trailer is not None:
            break
        payload = data[start + HEAD.size : end]
        try:
            if start == len(MAGIC):
                segment.end = chained(b"", data[start:end])
            elif type == DATA:
                _add_data(segment, payload, keeps_events)
                segment.end = chained(segment.end, data[start:end])
            elif type == TRAILER:
                _add_trailer(segment, payload)
            else:
                raise DecodeError(start, f"block of unknown type {type}")
        except DecodeError as error:
            return _invalid(segment, DAMAGED, error.reason)
        segment.whole_bytes = end
    if segment.whole_bytes < len(data):
        if segment.trailer is not None:
            return _invalid(segment, DAMAGED, "bytes after the trailer")
        if _is_torn(data, segment.whole_bytes):
            return _invalid(segment, TORN, "the last block is incomplete or has a bad checksum")
        return _invalid(segment, DAMAGED, "bad checksum")
    if segment.trailer is not None:
        segment.status = _signature_status(segment, segment.trailer, verify)
        segment.reason = "the signature is invalid" if segment.status == FORGED else ""
    return segment


def _is_torn(data: bytes, at: int) -> bool:
    """Return whether the bad block at `at` can be an interrupted write: it reaches the end, or only zeros follow."""
    if len(data) - at < HEAD.size:
        return True
    length, _, _ = HEAD.unpack_from(data, at)
    return at + COVERED + length >= len(data) or data.count(0, at) == len(data) - at


def _invalid(segment: Segment, status: str, reason: str) -> Segment:
    segment.status = status
    segment.reason = f"block at byte {segment.whole_bytes}: {reason}"
    return segment


def _add_data(segment: Segment, payload: bytes, keeps_events: bool) -> None:
    raw = inflate(payload, min(RAW_BYTES_MAX, SEGMENT_RAW_MAX - segment.raw_bytes))
    block, rows = decode_columns(raw, segment.events)
    if keeps_events:
        segment._data.append(block)
    segment.raw_bytes += len(raw)
    segment.events += rows
    segment.blocks += 1


def _add_trailer(segment: Segment, payload: bytes) -> None:
    trailer = decode_trailer(payload)
    if (trailer.blocks, trailer.events, trailer.end) != (segment.blocks, segment.events, segment.end):
        raise DecodeError(0, "the trailer does not match the blocks")
    segment.trailer = trailer


def _signature_status(segment: Segment, trailer: SegmentTrailer, verify: Verify | None) -> str:
    header = segment.header
    if not header.key:
        return FORGED if trailer.signature or (verify is not None and header.writer == STATION) else UNSIGNED
    if verify is None:
        return CLOSED
    message = signed_message(header, trailer.events, trailer.end, trailer.closed)
    whole = len(trailer.signature) == SIGNATURE_BYTES
    return CLOSED if whole and verify(header.key, message, trailer.signature) else FORGED
