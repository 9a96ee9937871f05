"""The station's fast paths through the host-link codec, for work done once per message or acknowledgement.

An item is encoded once, at the station where the message enters the system. `encode_msg` only concatenates such bytes
behind a header, so building a MSG frame involves no per-body encoding.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from cbor2 import dumps

from roamcast.middleware.errors import ensure
from roamcast.middleware.model.host_frames import Ack, UpFrame
from roamcast.middleware.model.rows import Item
from roamcast.transport import limits
from roamcast.transport.errors import DecodeError
from roamcast.transport.limits import INT64_MAX, INT64_MIN
from roamcast.transport.wire.cbor import TRUNCATED, Reader, read_whole
from roamcast.transport.wire.host import UP, plain_item, read_item

_ACK_HEAD: Final = b"\x83\x02"
_MSG_HEAD: Final = b"\x84\x09"
_SMALL: Final = [dumps(n) for n in range(256)]


def encode_item(item: Item) -> bytes:
    """Encode a message as hosts will receive it. Stations store and forward these bytes without decoding them."""
    data = dumps(plain_item(item))
    ensure(len(data) <= limits.ITEM_BYTES_MAX, f"outgoing item of {len(data)} bytes is too large")
    return data


def decode_item(data: bytes) -> Item:
    """Decode the result of `encode_item`. Raises DecodeError."""
    return read_whole(data, limits.ITEM_BYTES_MAX, read_item)


def encode_msg(prev: int, last: int, entries: Sequence[tuple[int, bytes]]) -> bytes:
    """Build a MSG frame from encoded items.

    Args:
        prev: the position up to which earlier frames reached.
        last: the position up to which this frame reaches.
        entries: (position, encoded item) of the recipients' messages in (prev, last], in ascending order.
    """
    parts = [_MSG_HEAD, dumps(prev), dumps(last), _array_head(2 * len(entries))]
    at = prev
    for position, item in entries:
        step = position - at
        parts.append(_SMALL[step] if 0 < step < 256 else dumps(step))
        parts.append(item)
        at = position
    data = b"".join(parts)
    ensure(
        len(entries) <= limits.MSG_ENTRIES_MAX and len(data) <= limits.DOWN_FRAME_BYTES_MAX,
        f"outgoing MSG of {len(entries)} entries, {len(data)} bytes is too large",
    )
    return data


def _array_head(count: int) -> bytes:
    if count < 24:
        return bytes((0x80 | count,))
    return b"\x98" + count.to_bytes(1, "big") if count < 256 else b"\x99" + count.to_bytes(2, "big")


def decode_up(data: bytes) -> UpFrame:
    """Decode a frame from a host. Raises DecodeError.

    ACK is by far the most frequent frame and is read directly. An unusual ACK falls back to the general decoder.
    """
    if data[:2] == _ACK_HEAD and len(data) <= 20:
        reader = Reader(data, 2)
        try:
            epoch, cursor = reader.integers(2)
        except (DecodeError, *TRUNCATED):
            return UP.decode(data)
        if reader.pos == len(data) and 0 <= epoch <= INT64_MAX and INT64_MIN <= cursor <= INT64_MAX:
            return Ack(epoch, cursor)
    return UP.decode(data)
