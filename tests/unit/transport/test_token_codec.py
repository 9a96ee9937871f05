"""The fields of the resume token survive a round trip, cost nothing at their defaults, and are validated."""

from __future__ import annotations

from dataclasses import fields, replace
from typing import Any

import pytest
from cbor2 import dumps, loads
from hypothesis import given
from hypothesis import strategies as st

from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model import host_frames as hf
from roamcast.middleware.model.rows import Item, Kind
from roamcast.transport import limits
from roamcast.transport.codec import DOWN, UP, decode_down, decode_up, encode_down, encode_item, encode_msg, encode_up
from roamcast.transport.errors import DecodeError
from tests.unit.calls import counting_calls
from tests.vectors import examples as golden

LARGEST_VECTOR = (limits.COUNTER_MAX,) * limits.STATIONS_MAX
BAD_VECTORS = [[-1], [1 << 40], [None], [[0]], [0] * 1025, b"", None, 0]
HELLO = golden.UP_EXAMPLES["hello-token"]
WELCOME = golden.DOWN_EXAMPLES["welcome-token"]
TOKEN_FRAMES = [
    pytest.param(link, frame, id=name)
    for link, examples in golden.LINKS
    for name, frame in examples.items()
    if name.endswith("-token")
]


@pytest.mark.parametrize(("link", "frame"), TOKEN_FRAMES)
def test_fields_at_their_defaults_are_omitted(link: Any, frame: Any) -> None:
    (required,) = [layout.required for layout in link.layouts if layout.frame is type(frame)]
    without = replace(frame, **{field.name: field.default for field in fields(frame)[required:]})
    assert without != frame
    assert link.encode(without) == dumps(loads(link.encode(frame))[: 1 + required])
    assert link.decode(link.encode(without)) == without


def test_the_token_of_the_largest_group_fits_its_frames() -> None:
    for up in (replace(HELLO, token=hf.ResumeToken(*3 * [LARGEST_VECTOR])), hf.Ack(1, 1, LARGEST_VECTOR)):
        assert decode_up(encode_up(up)) == up
    stations = (("x" * limits.NAME_BYTES_MAX, 1, "x" * 100, golden.KEY),) * limits.SLOT_MAX
    for down in (
        replace(WELCOME, stations=stations, grant=hf.Grant(LARGEST_VECTOR, LARGEST_VECTOR, limits.INT64_MAX)),
        replace(golden.DOWN_EXAMPLES["live-msg"], body=bytes(hf.LIVE_BYTES_MAX), past=LARGEST_VECTOR),
    ):
        assert decode_down(encode_down(down)) == down


@pytest.mark.parametrize("wrong", BAD_VECTORS, ids=range(len(BAD_VECTORS)))
def test_a_bad_vector_is_refused(wrong: Any) -> None:
    hello, welcome = loads(encode_up(HELLO))[:-1], loads(encode_down(WELCOME))[:-1]
    live = loads(encode_down(golden.DOWN_EXAMPLES["live-msg"]))
    for decode, plain in (
        (decode_up, [2, 1, 1, wrong]),
        (decode_up, [4, 1, 1, wrong]),
        *((decode_up, [*hello, token]) for token in ([wrong, [], []], [[], wrong, []], [[], [], wrong])),
        *((decode_down, [*welcome, grant]) for grant in ([wrong, [], 0], [[], wrong, 0])),
        (decode_down, [25, 1, [], wrong]),
        (decode_down, [*live, wrong]),
    ):
        with pytest.raises(DecodeError):
            decode(dumps(plain))


@pytest.mark.parametrize("wrong", [[], [[], []], [[], [], [], []], [[], [], -1], 0, False])
def test_a_token_or_grant_of_another_form_is_refused(wrong: Any) -> None:
    for link, frame in ((UP, HELLO), (DOWN, WELCOME)):
        with pytest.raises(DecodeError):
            link.decode(dumps([*loads(link.encode(frame))[:-1], wrong]))


def test_an_ack_with_a_token_takes_the_fast_path() -> None:
    ack = golden.UP_EXAMPLES["ack-token"]
    data = encode_up(ack)
    counts = []
    for decode in (decode_up, UP.decode):
        with counting_calls() as calls:
            assert decode(data) == ack
        counts.append(calls.count)
    assert counts[0] < counts[1]
    for bad in (data[:-1], data + b"\0", dumps([2, -1, 0, [1]]), dumps([2, 1, 1 << 63, [1]])):
        with pytest.raises(DecodeError):
            decode_up(bad)


@given(
    st.integers(-(1 << 40), 1 << 40),
    st.lists(st.tuples(st.integers(0, 300), st.sampled_from([0, 1, 2, 1023]), st.integers(0, 1 << 36)), max_size=12),
    st.integers(0, limits.INT64_MAX),
)
def test_both_encoders_of_msg_agree_and_round_trip(prev: int, steps: list[tuple[int, int, int]], clock: int) -> None:
    skipped, reached, at = [], {}, prev
    for step, slot, increase in steps:
        at += step
        reached[slot] = reached.get(slot, 0) + increase
        skipped.append((at, slot, reached[slot]))
    frame = hf.Msg(prev, at + 1, ((at + 1, golden.BROADCAST),), tuple(skipped), clock)
    data = encode_msg(prev, at + 1, [(at + 1, encode_item(golden.BROADCAST))], skipped=skipped, clock=clock)
    assert data == encode_down(frame)
    assert decode_down(data) == frame


def test_a_further_skip_of_a_slot_costs_three_bytes() -> None:
    start = 1 << 35
    skipped = [(start + 2 * i, 3, start + i) for i in range(7)]
    sizes = [len(encode_msg(start, start + 20, [], skipped=skipped[:count])) for count in (1, 7)]
    assert sizes[1] - sizes[0] == 6 * 3


@pytest.mark.parametrize(
    "skipped",
    [
        [1],
        [1, 3],
        [-1, 3, 5],
        [11, 3, 5],
        [5, 3, 5, -1, 4, 5],
        [5, 3, 5, 6, 4, 5],
        [1, -1, 5],
        [1, 1024, 5],
        [1, 3, 5, 1, 3, -1],
        [1, 3, 1 << 40],
        [1, 3, limits.COUNTER_MAX, 1, 3, 1],
        [[1, 3, 5], 0, 0],
        None,
    ],
)
def test_bad_skipped_entries_are_refused(skipped: Any) -> None:
    assert decode_down(dumps([9, 100, 110, [], [5, 3, 5, 5, 3, 2]])).skipped == ((105, 3, 5), (110, 3, 7))
    with pytest.raises(DecodeError):
        decode_down(dumps([9, 100, 110, [], skipped]))


def test_the_largest_message_fits_a_frame_with_the_most_skipped_entries() -> None:
    top = limits.INT64_MAX
    item = Item(1, 1, "x" * 64, 1, top, Kind.RETAINED, bytes(limits.BODY_BYTES_MAX), "x" * 96, top)
    skipped = tuple((i << 33, 1_000 + i % 24, (1 + i // 24) << 31) for i in range(limits.SKIPPED_MAX))
    entries = [(top, encode_item(item))]
    assert decode_down(encode_msg(0, top, entries, skipped, top)) == hf.Msg(0, top, ((top, item),), skipped, top)
    with pytest.raises(InvariantError, match="skips too many"):
        encode_msg(0, top, entries, (*skipped, (top, 1, 1)), top)
