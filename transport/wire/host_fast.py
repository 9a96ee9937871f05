"""The station's fast paths through the host-link codec, for work done once per message or acknowledgement.

An item is encoded once, at the station where the message enters the system. `encode_msg` only concatenates such bytes
behind a header, so building a MSG frame involves no per-body encoding.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from cbor2 import dumps

from roamcast.middleware.errors import InvariantError, ensure
from roamcast.middleware.model.host_frames import Ack, UpFrame
from roamcast.middleware.model.rows import Item, has_expired
from roamcast.transport import limits
from roamcast.transport.errors import DecodeError
from roamcast.transport.limits import INT64_MAX, INT64_MIN
from roamcast.transport.wire.cbor import TRUNCATED, Reader, array_head, read_whole
from roamcast.transport.wire.host import UP, plain_item, plain_token_fields, read_item
from roamcast.transport.wire.schema import read_vector

_ACK_HEAD: Final = b"\x83\x02"
_TOKEN_ACK_HEAD: Final = b"\x84\x02"
_MSG_HEAD: Final = b"\x84\x09"
_PAGE_HEAD: Final = b"\x84\x18\x63"
_UINT8_HEAD: Final = 0x18
_UINT64_HEAD: Final = 0x1B
_SMALL: Final = [dumps(n) for n in range(256)]


def encode_item(item: Item) -> bytes:
    """Encode a message as hosts will receive it. Stations store and forward these bytes without decoding them."""
    data = dumps(plain_item(item))
    if len(data) > limits.ITEM_BYTES_MAX:
        raise InvariantError(f"outgoing item of {len(data)} bytes is too large")
    return data


def decode_item(data: bytes) -> Item:
    """Decode the result of `encode_item`. Raises DecodeError."""
    return read_whole(data, limits.ITEM_BYTES_MAX, read_item)


def item_as_of(data: bytes, wall: int, count: int = 1) -> bytes:
    """Apply `Item.as_of` to an encoded item: return `data` itself unless it has expired at the UTC time `wall`."""
    end = len(data) if count == 1 else len(data) - 1 - len(_SMALL[count])  # only a pack has elements after `expires`
    if data[end - 9] != _UINT64_HEAD or not has_expired(int.from_bytes(data[end - 8 : end]), wall):
        return data
    item = decode_item(data)
    return encode_item(item.as_of(wall)) if item.expires else data


def encode_msg(
    prev: int,
    last: int,
    entries: Sequence[tuple[int, bytes]],
    skipped: Sequence[tuple[int, int, int]] = (),
    clock: int = 0,
    encoded: list[tuple[int, int, int]] | None = None,
) -> bytes:
    """Build a MSG frame from encoded items.

    Args:
        prev: the position up to which earlier frames reached.
        last: the position up to which this frame reaches.
        entries: (position, encoded item) of the recipients' messages in (prev, last], in ascending order.
        skipped: as in `Msg`; only for sessions with a resume token.
        clock: as in `Msg`; only for sessions with a resume token.
        encoded: a list that receives the (position, slot, n) of each entry, with the id read from the item's bytes.
    """
    parts = [_MSG_HEAD, dumps(prev), dumps(last), array_head(2 * len(entries))]
    at = prev
    for position, item in entries:
        step = position - at
        parts.append(_SMALL[step] if 0 < step < 256 else dumps(step))
        parts.append(item)
        at = position
        if encoded is not None:
            slot, n = item[1], item[2]
            if slot >= _UINT8_HEAD:
                slot, n = Reader(item, 1).integers(2)
            elif n >= _UINT8_HEAD:
                n = int.from_bytes(item[3 : 3 + (1 << n - _UINT8_HEAD)])
            encoded.append((position, slot, n))
    data = b"".join(parts)
    ensure(
        len(entries) <= limits.MSG_ENTRIES_MAX and len(data) <= limits.MSG_BYTES_MAX,
        f"outgoing MSG of {len(entries)} entries, {len(data)} bytes is too large",
    )
    if not (skipped or clock):
        return data
    ensure(len(skipped) <= limits.SKIPPED_MAX, f"outgoing MSG skips too many ranges: {len(skipped)}")
    added = plain_token_fields(prev, skipped, clock)
    # The first byte of a short array holds its length.
    return b"".join((bytes((data[0] + len(added),)), memoryview(data)[1:], dumps(added)[1:]))


def encode_page(page: int, entries: Sequence[tuple[int, bytes]], is_last: bool) -> bytes:
    """Build a RETAINED_PAGE frame from (owner, encoded item) pairs. The other arguments are as in `RetainedPage`."""
    pairs = (part for owner, item in entries for part in (array_head(2), dumps(owner), item))
    return b"".join((_PAGE_HEAD, dumps(page), array_head(len(entries)), *pairs, dumps(is_last)))


def decode_up(data: bytes) -> UpFrame:
    """Decode a frame from a host. Raises DecodeError.

    ACK is by far the most frequent frame and is read directly. An unusual ACK falls back to the general decoder.
    """
    head = data[:2]
    if head in (_ACK_HEAD, _TOKEN_ACK_HEAD):
        reader = Reader(data, 2)
        try:
            epoch, cursor = reader.integers(2)
            acked = () if head == _ACK_HEAD else read_vector(reader)
        except (DecodeError, *TRUNCATED):
            return UP.decode(data)
        if reader.pos == len(data) and 0 <= epoch <= INT64_MAX and INT64_MIN <= cursor <= INT64_MAX:
            return Ack(epoch, cursor, acked)
    return UP.decode(data)
