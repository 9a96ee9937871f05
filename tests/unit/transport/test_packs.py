"""The payload of a pack, and its checks in the codec."""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.middleware.model import packs, payloads
from roamcast.middleware.model.host_frames import Data, TopicData
from roamcast.middleware.model.rows import Item, Kind
from roamcast.transport.errors import DecodeError
from roamcast.transport.wire.host import encode_up
from roamcast.transport.wire.host_fast import decode_item, decode_up, encode_item, item_as_of
from roamcast.transport.wire.properties import encode_properties

HEADERS = encode_properties({"lang": "en"}, None)
WALL = 1_800_000_000_000_000


@pytest.mark.parametrize("properties", [b"", HEADERS])
@pytest.mark.parametrize(
    "bodies",
    [[b"", b""], [b"a"] * 128, [payloads.MARKER, b"x" + payloads.MARKER], [payloads.MARKER[:3], payloads.MARKER[3:]]],
)
def test_messages_survive_packing_and_the_wire(properties, bodies):
    messages = [payloads.join(properties, body) for body in bodies]
    frame = decode_up(encode_up(Data(1, 200, 0, "ada", packs.pack(messages), count=len(bodies))))
    assert packs.unpack(frame.body, frame.count) == messages
    assert list(packs.sizes(frame.body, frame.count)) == list(map(payloads.counted_size, messages))


@pytest.mark.parametrize(
    ("payload", "count"),
    [
        (b"", 2),
        (packs.pack([b"a", b"b"]), 3),
        (packs.pack([b"a", b"b"]) + b"c", 2),
        (packs.pack([b"a", b"b"])[:-1], 2),
        (packs.pack([bytes(packs.BYTES_MAX), b"b"]), 2),
        (packs.pack([payloads.join(encode_properties({"a": "b" * 200}, None), b"")] * 128), 128),
        (packs.pack([b""] * 129), 129),
        (b"", 0),
    ],
)
def test_a_malformed_or_oversized_pack_is_a_bad_frame(payload, count):
    with pytest.raises(DecodeError):
        decode_up(encode_up(Data(1, 200, 0, "ada", payload, count=count)))
    if count:
        with pytest.raises(DecodeError):
            decode_item(encode_item(Item(1, 1, "bob", 1, 200, Kind.MAIL, payload, count=count)))


@pytest.mark.parametrize("kind", [Kind.RETAINED, Kind.SUB, Kind.UNSUB])
def test_only_ordinary_messages_can_be_packed(kind):
    with pytest.raises(DecodeError, match="not allowed in a pack"):
        decode_up(encode_up(TopicData(1, 2, 0, kind, "t", packs.pack([b"a", b"b"]), count=2)))


@pytest.mark.parametrize("count", [2, 23, 24, 128])
def test_an_expired_pack_becomes_a_placeholder_with_its_count(count):
    item = Item(1, 1, "bob", 1, 200, Kind.MAIL, packs.pack([b"a"] * count), time=WALL, expires=WALL + 5, count=count)
    data = encode_item(item)
    assert item_as_of(data, WALL + 4, count) is data
    assert decode_item(item_as_of(data, WALL + 5, count)) == replace(item, body=b"", is_placeholder=True)
