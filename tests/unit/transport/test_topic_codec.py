"""Topic frames and items of the host link survive a round trip, and invalid ones are refused."""

from __future__ import annotations

from typing import Any

import pytest
from cbor2 import dumps
from hypothesis import given
from hypothesis import strategies as st

from roamcast.middleware.model import host_frames as hf
from roamcast.middleware.model.rows import Item, Kind
from roamcast.transport import limits
from roamcast.transport.codec import decode_down, decode_up, encode_down, encode_item, encode_msg, encode_up
from roamcast.transport.errors import DecodeError
from roamcast.transport.wire.host_fast import encode_page
from tests.unit.transport.strategies import naturals, positions, slots

names = st.text(min_size=1, max_size=16).filter(
    lambda text: len(text.encode(errors="ignore")) == len(text.encode(errors="replace")) <= 64
)

SUBSCRIBED = [3, 1, "anna", 1, 1, 11, b"", "t", 1]
VALUE = [3, 1, "zoe", 1, 1, 9, b"21.5", "t", 1]


@pytest.mark.parametrize("kind", [Kind.RETAINED, Kind.ONLINE, Kind.OFFLINE])
def test_a_retained_message_shares_the_position_of_its_subscription(kind: Kind) -> None:
    value = [*VALUE[:5], int(kind), *VALUE[6:]]
    frame = decode_down(dumps([9, 100, 110, [3, SUBSCRIBED, 0, value, 2, SUBSCRIBED]]))
    assert isinstance(frame, hf.Msg)
    assert [(at, item.kind) for at, item in frame.entries] == [(103, Kind.SUB), (103, kind), (105, Kind.SUB)]
    assert encode_msg(100, 110, [(at, encode_item(item)) for at, item in frame.entries]) == encode_down(frame)


@pytest.mark.parametrize(
    "entries",
    [
        [1, [3, 1, "anna", 1, 1, 8, b""]],  # on no topic
        [1, [3, 1, "anna", 1, 1, 8, b"", "t"]],
        [1, [3, 1, "anna", 1, 1, 8, b"", "", 1]],
        [1, [3, 1, "anna", 1, 1, 8, b"", "t", -1]],
        [1, [3, 1, "anna", 1, 1, 8, b"", "\u96ea" * 33, 1]],
        [1, [3, 1, "anna", 1, 1, 16, b"", "t", 1]],
        [1, SUBSCRIBED, -1, VALUE],
        [1, SUBSCRIBED, 0, [*VALUE[:7], "other", 1]],  # the value of another topic than the one subscribed to
        [1, SUBSCRIBED, 0, [*VALUE[:5], 8, *VALUE[6:]]],  # not a retained message
        [1, SUBSCRIBED, 0, SUBSCRIBED],
        [1, SUBSCRIBED, 0, VALUE, 0, VALUE],
        [1, VALUE, 0, SUBSCRIBED],
        [0, SUBSCRIBED],
    ],
)
def test_an_invalid_topic_entry_is_refused(entries: list[Any]) -> None:
    with pytest.raises(DecodeError):
        decode_down(dumps([9, 100, 110, entries]))


@given(naturals, naturals, positions, st.sampled_from([8, 9, 11, 12]), names, st.binary(max_size=300))
def test_any_topic_data_round_trips(e: int, number: int, c: int, kind: int, topic: str, body: bytes) -> None:
    frame = hf.TopicData(e, number, c, Kind(kind), topic, body)
    assert decode_up(encode_up(frame)) == frame


@given(naturals, st.lists(st.tuples(slots, st.integers(0, limits.COUNTER_MAX), names | st.just("")), max_size=6))
def test_any_end_of_subscriptions_round_trips(e: int, ended: list[tuple[int, int, str]]) -> None:
    for frame in (hf.Unsubscribed(e, tuple(ended)), hf.Welcome((1, 1), e, 0, False, 0, 1, 1, ended=tuple(ended))):
        assert decode_down(encode_down(frame)) == frame


@pytest.mark.parametrize("count", [0, 1, 30])
def test_a_page_of_encoded_items_is_a_retained_page(count: int) -> None:
    item = Item(3, 9, "anna", 7, 4, Kind.RETAINED, b"here", "pos.anna", 5)
    frame = hf.RetainedPage(300, tuple((1 << 32 | owner, item) for owner in range(count)), not count)
    data = encode_page(300, [(owner, encode_item(item)) for owner, item in frame.entries], frame.is_last)
    assert data == encode_down(frame) and decode_down(data) == frame
