"""Every frame survives a round trip, and anything that is not exactly one frame is refused."""

from __future__ import annotations

from dataclasses import fields, replace
from typing import Any

import pytest
from cbor2 import dumps, loads
from hypothesis import given
from hypothesis import strategies as st

from roamcast.middleware.errors import InvariantError, RemoteProtocolError
from roamcast.middleware.model import host_frames as hf
from roamcast.middleware.model import station_frames as sf
from roamcast.middleware.model.rows import Item, Kind, Row
from roamcast.transport import limits
from roamcast.transport.codec import (
    DOWN,
    JOIN,
    JOIN_ANSWER,
    PEER,
    UP,
    decode_down,
    decode_item,
    decode_peer,
    decode_up,
    encode_down,
    encode_item,
    encode_msg,
    encode_peer,
    encode_up,
)
from roamcast.transport.errors import DecodeError, OtherVersion, UnknownKind
from roamcast.transport.wire.cbor import Reader, read_whole
from roamcast.transport.wire.schema import Layout
from tests.unit.calls import counting_calls
from tests.unit.transport.strategies import naturals, positions, slots
from tests.vectors import examples as golden

BROADCAST: Item = golden.BROADCAST
counters = st.integers(1, limits.COUNTER_MAX)
CASES = [
    pytest.param(link.decode, link.encode(frame), frame, id=name)
    for link, examples in golden.LINKS
    for name, frame in examples.items()
]
every_frame = pytest.mark.parametrize(("decode", "data", "frame"), CASES)


def layout_of(data: bytes) -> Layout[Any]:
    kind = loads(data)[0]
    return next(layout for link, _ in golden.LINKS for layout in link.layouts if layout.kind == kind)


@every_frame
def test_round_trip(decode: Any, data: bytes, frame: Any) -> None:
    assert decode(data) == frame


@every_frame
def test_every_truncation_is_refused(decode: Any, data: bytes, frame: Any) -> None:
    for end in range(len(data)):
        with pytest.raises(DecodeError):
            decode(data[:end])


@every_frame
def test_trailing_bytes_are_refused(decode: Any, data: bytes, frame: Any) -> None:
    for more in (b"\x00", b"\xf6", b"\xff", data):
        with pytest.raises(DecodeError, match="bytes after the frame"):
            decode(data + more)


@every_frame
def test_elements_of_a_newer_minor_version_are_skipped(decode: Any, data: bytes, frame: Any) -> None:
    plain = loads(data)
    defaults = {"properties": None} | {field.name: field.default for field in fields(frame)}
    defaults["fitness"] = [0, 0, False]
    plain += [defaults[name] for name in layout_of(data).names[len(plain) - 1 :]]
    for extra in ([7], [None, "new", b"x" * 900, -1, True, [1, [2, [3, [4]]]], 0, 1 << 63]):
        assert decode(dumps(plain + extra)) == frame
    for extra in ([0] * 9, [b"x" * 1025], [[[[[[1]]]]]], [{}], [1.5], ["x" * 1000, "y" * 1000, 0]):
        with pytest.raises(DecodeError):
            decode(dumps(plain + extra))


@every_frame
def test_a_missing_field_is_refused(decode: Any, data: bytes, frame: Any) -> None:
    plain = loads(data)[: 1 + layout_of(data).required]
    if len(plain) > 1:
        with pytest.raises(DecodeError):
            decode(dumps(plain[:-1]))


@every_frame
def test_integers_not_in_their_shortest_form_are_refused(decode: Any, data: bytes, frame: Any) -> None:
    plain = loads(data)
    for width, head in ((1, 0x18), (2, 0x19), (4, 0x1A), (8, 0x1B)):
        if plain[0] < 24 or width > 1:
            long = data[:1] + bytes([head]) + plain[0].to_bytes(width, "big") + data[len(dumps(plain[0])) + 1 :]
            with pytest.raises(DecodeError, match="shortest"):
                decode(long)


@pytest.mark.long
@every_frame
def test_a_changed_byte_gives_a_decode_error_or_another_canonical_frame(decode: Any, data: bytes, frame: Any) -> None:
    link = next(link for link, examples in golden.LINKS if frame in examples.values())
    for at, old in enumerate(data):
        for value in {old ^ 1 << bit for bit in range(8)} | {0x18, 0x19, 0x1A, 0x1B, 0x1F, 0x9F, 0xFF} - {old}:
            changed = data[:at] + bytes([value]) + data[at + 1 :]
            try:
                again = link.encode(decode(changed))
            except DecodeError as error:
                assert 0 <= error.offset <= len(data)
                continue
            # Different bytes must mean different content: elements of a newer version were skipped.
            assert again == changed or loads(again) != loads(changed)


def test_the_error_has_offset_reason_and_wire_code() -> None:
    with pytest.raises(DecodeError) as caught:
        decode_up(dumps([3, 1, 2, 3, 4, b"body"]))
    assert isinstance(caught.value, RemoteProtocolError)
    assert caught.value.code == "bad-frame"
    assert caught.value.reason == "text expected, unsigned found"
    assert caught.value.offset == 5


def test_an_unknown_kind_has_its_own_error() -> None:
    for data in (dumps([7, 1]), dumps([200]), dumps([1 << 63, "x"])):
        with pytest.raises(UnknownKind) as caught:
            decode_up(data)
        assert caught.value.code == "unknown-kind"
    with pytest.raises(UnknownKind):
        decode_up(encode_down(hf.Left()))  # a frame of the other direction


def test_a_handshake_of_another_major_version_has_its_own_error() -> None:
    hello = hf.Hello((2, 3), "anna", 1, False, 1, 1, 0, 0, 1, 5)
    assert decode_up(encode_up(hello)) == hello  # the layout still fits: the core answers
    for data, decode in (
        (dumps([1, [2, 3], {"name": "anna"}]), decode_up),
        (dumps([1, [2, 3]]), decode_up),
        (dumps([1, [0, 9], 1, 2, 3, 4, 5, 6, 7, 8, 9]), decode_up),
        (dumps([8, [2, 0]]), decode_down),
    ):
        with pytest.raises(OtherVersion, match=r"version \d\.\d; this side speaks 1\.8") as caught:
            decode(data)
        assert caught.value.code == "version"
    for major in (2, 4):
        with pytest.raises(OtherVersion, match=rf"version {major}\.0; this side speaks 3\.0"):
            decode_peer(dumps([32, [major, 0], "group"]))
    for data in (dumps([1, 2, "anna"]), dumps([1, [1, 0], "anna"]), dumps([1])):  # no version; ours, but broken
        with pytest.raises(DecodeError) as broken:
            decode_up(data)
        assert type(broken.value) is DecodeError


@pytest.mark.parametrize("kind", range(52, 64))
def test_the_kinds_of_station_link_1_are_not_reused(kind: int) -> None:
    for link, _ in golden.LINKS:
        with pytest.raises(UnknownKind):
            link.decode(dumps([kind, [1, 1], 9]))


def test_a_frame_above_the_limit_of_its_link_is_refused_at_once() -> None:
    for link, most in ((UP, 263_168), (DOWN, 436_240), (PEER, 4 << 20), (JOIN, 2_048), (JOIN_ANSWER, 4 << 20)):
        with pytest.raises(DecodeError, match="at most"):
            link.decode(bytes(most + 1))


def test_the_largest_message_fits_every_link() -> None:
    body = bytes(limits.BODY_BYTES_MAX)
    name = "\u96ea" * 21
    data = hf.Data(limits.INT64_MAX, limits.INT64_MAX, limits.INT64_MIN, name, body)
    assert decode_up(encode_up(data)) == data
    item = Item(limits.SLOT_MAX, limits.COUNTER_MAX, name, limits.UINT32_MAX, limits.INT64_MAX, Kind.MAIL, body)
    coded = encode_item(item)
    msg = encode_msg(limits.INT64_MIN, limits.INT64_MAX, [(0, coded)])
    assert decode_down(msg) == hf.Msg(limits.INT64_MIN, limits.INT64_MAX, ((0, item),))
    top = limits.INT64_MAX
    topic = "\u96ea" * 32
    assert len(topic.encode()) == limits.TOPIC_BYTES_MAX
    on_topic = hf.TopicData(top, top, limits.INT64_MIN, Kind.RETAINED, topic, body)
    assert decode_up(encode_up(on_topic)) == on_topic
    value = replace(item, kind=Kind.RETAINED, topic=topic, hlc=top)
    subscribed = replace(value, kind=Kind.SUB, body=b"")
    both = ((limits.INT64_MAX, subscribed), (limits.INT64_MAX, value))
    pair = encode_msg(limits.INT64_MIN, top, [(at, encode_item(one)) for at, one in both])
    assert decode_down(pair) == hf.Msg(limits.INT64_MIN, top, both), "the two must fit in one frame"
    stamp = tuple((slot, limits.COUNTER_MAX) for slot in range(1024))
    row = Row(1, 1, stamp, top, Kind.MAIL, top, limits.UINT64_MAX, top, (top, top), top, coded, len(coded))
    batch = sf.DataBatch(1, (row,))
    assert decode_peer(encode_peer(batch)) == batch


def test_a_body_above_the_limit_is_refused() -> None:
    with pytest.raises(DecodeError, match="length 262145"):
        decode_up(dumps([3, 1, 1, 0, None, bytes(262_145)]))


def test_an_oversize_outgoing_frame_is_an_invariant_error() -> None:
    with pytest.raises(InvariantError):
        encode_up(hf.Data(1, 1, 0, None, bytes(limits.UP_FRAME_BYTES_MAX)))
    with pytest.raises(InvariantError):
        encode_item(Item(1, 1, "anna", 1, 1, Kind.MAIL, bytes(limits.ITEM_BYTES_MAX)))
    with pytest.raises(InvariantError):
        encode_msg(0, 9_000, [(position, b"\x00") for position in range(1, limits.MSG_ENTRIES_MAX + 2)])
    with pytest.raises(InvariantError):
        encode_msg(0, 2, [(1, bytes(limits.ITEM_BYTES_MAX)), (2, bytes(limits.ITEM_BYTES_MAX))])
    row = Row(1, 1, (), 0, Kind.MAIL, 1, 1, 1, (1, 1), 1, None, 0)
    with pytest.raises(InvariantError, match="without its item"):
        encode_peer(sf.DataBatch(1, (row,)))


def test_msg_splices_items_as_they_are() -> None:
    coded = encode_item(BROADCAST)
    assert coded == dumps([3, 70_000, "anna", 0xDEADBEEF, 41, 0, b"good morning"])
    newer = dumps([*loads(coded), None, 0, 0, False, 1, "a field of a newer version"])
    data = encode_msg(-3, 1 << 40, [(-2, coded), (-1, newer), (254, coded), (511, coded), (1 << 40, coded)])
    assert data.count(coded) == 4 and newer in data
    frame = decode_down(data)
    assert isinstance(frame, hf.Msg)
    assert [position for position, _ in frame.entries] == [-2, -1, 254, 511, 1 << 40]
    assert all(item == BROADCAST for _, item in frame.entries)
    assert encode_down(hf.Msg(frame.prev, frame.last, ((-2, BROADCAST),))) == encode_msg(-3, 1 << 40, [(-2, coded)])


@pytest.mark.parametrize("count", [0, 1, 11, 12, 127, 128, 4_000])
def test_msg_of_any_number_of_entries(count: int) -> None:
    item = Item(0, 1, "a", 0, 0, Kind.BROADCAST, b"")
    entries = tuple((position, item) for position in range(1, count + 1))
    frame = hf.Msg(0, count, entries)
    data = encode_down(frame)
    assert loads(data)[3][::2] == [1] * count
    assert decode_down(data) == frame


def test_positions_that_do_not_ascend_are_not_encoded_as_valid_ones() -> None:
    coded = encode_item(BROADCAST)
    for position in (100, 99, -200):
        with pytest.raises(DecodeError):
            decode_down(encode_msg(100, 110, [(position, coded)]))


@pytest.mark.parametrize(
    "entries",
    [
        [0, [3, 1, "anna", 1, 1, 0, b""]],  # the same position twice
        [-1, [3, 1, "anna", 1, 1, 0, b""]],
        [11, [3, 1, "anna", 1, 1, 0, b""]],  # above last
        [1],
        [1, [3, 1, "anna", 1, 1, 3, b""]],  # hosts never receive that kind
        [1, [3, 0, "anna", 1, 1, 0, b""]],
        [1, [3, 1, "", 1, 1, 0, b""]],
        [1, [3, 1, "anna", 1 << 32, 1, 0, b""]],
        [1, [3, 1, "anna", 1, 1, 0]],
        [1, b""],
    ],
)
def test_msg_with_a_bad_entry_is_refused(entries: list[Any]) -> None:
    with pytest.raises(DecodeError):
        decode_down(dumps([9, 100, 110, entries]))


def test_msg_with_last_below_prev_is_refused() -> None:
    with pytest.raises(DecodeError, match="above the frame's last"):
        decode_down(dumps([9, 100, 99, []]))


ROW = [5, 0, 1, 1, 1, 1, 1, 0, 0, [0, 1, 2, 1], b""]


@pytest.mark.parametrize(
    "rows",
    [
        [[*ROW, 1]],  # rows do not grow
        [ROW[:-1]],
        [ROW, [0, *ROW[1:]]],  # numbers must ascend
        [ROW, [(1 << 40) - 5, *ROW[1:]]],
        [[*ROW[:9], [1], b""]],
        [[*ROW[:9], [2, 1, 0, 1], b""]],  # slots must ascend
        [[*ROW[:9], [0, 1, 0, 2], b""]],
        [[*ROW[:9], [1024, 1], b""]],
        [[*ROW[:9], [0, 1 << 40], b""]],
        [[*ROW[:9], [0, -1], b""]],
        [[*ROW[:7], 18, 0, [], b""]],  # kind
        *([[*ROW[:10], pair]] for pair in ([], [b""], [b"", 0], [b"", 1 << 63], [5, 1], [[b"", 1], 1])),
        *([[*ROW[:10], triple]] for triple in ([b"", 1, 0], [b"", 1, 1 << 63], [5, 1, 1], [0, 0, 1], [b"", 1, 1, 1])),
        [[0, *ROW[1:]]],
        [[1 << 40, *ROW[1:]]],
    ],
)
def test_a_bad_row_is_refused(rows: list[Any]) -> None:
    with pytest.raises(DecodeError):
        decode_peer(dumps([40, 3, rows, []]))


@pytest.mark.parametrize("kind", [Kind.ENROL, Kind.JOIN, Kind.PROGRESS])
@pytest.mark.parametrize(
    "payload",
    [
        b"x",
        b"\xff",
        b"7",
        b"[[1]]",
        b'[[1,"2"]]',
        b"[[-1,2]]",
        b"[[1,2,[-1]]]",
        b"[[1,2,[1099511627776]]]",
        b"[" * 9_999,
        7,
    ],
    ids=range(10),
)
def test_a_malformed_progress_payload_is_refused(kind: Kind, payload: bytes | int) -> None:
    header = [*ROW[:7], int(kind), 0, []]
    decode_peer(dumps([40, 3, [[*header, b"[[1,2,[0,5]]]"]], []]))
    with pytest.raises(DecodeError, match=r"malformed PROGRESS|out of range"):
        decode_peer(dumps([40, 3, [[*header, payload]], []]))


def test_a_progress_entry_must_have_its_payload() -> None:
    assert decode_peer(dumps([40, 3, [[*ROW[:7], 3, 0, [], b""]], []])).rows[0].kind is Kind.ENROL
    with pytest.raises(DecodeError, match="malformed PROGRESS"):
        decode_peer(dumps([40, 3, [[*ROW[:7], 16, 0, [], b""]], []]))


def test_ext_keys_are_sorted_and_unique() -> None:
    state = sf.State((1, 1), 1, True, (), (), False, 0, 0, 0, {"b": b"1", "aa": b"2", "a": b"3"})
    data = encode_peer(state)
    assert list(loads(data)[-1]) == ["a", "b", "aa"]
    assert decode_peer(data) == state
    plain = loads(data)[:-1]
    head = dumps([*plain, None])[:-1]
    for pairs in ((b"\x61b\x40", b"\x61a\x40"), (b"\x61a\x40", b"\x61a\x40"), (b"\x62aa\x40", b"\x61b\x40")):
        with pytest.raises(DecodeError, match="duplicated or out of order"):
            decode_peer(head + b"\xa2" + b"".join(pairs))


def test_long_text_is_truncated_at_a_character_boundary() -> None:
    frame = decode_down(encode_down(hf.Refused("c" * 100, "\u96ea" * 400)))
    assert frame == hf.Refused("c" * 64, "\u96ea" * 170)


def test_text_must_be_utf8() -> None:
    for text in (b"\xff\xfe", b"\xed\xa0\x80", b"\xc0\x80"):
        with pytest.raises(DecodeError, match="UTF-8"):
            decode_up(b"\x86\x03\x01\x01\x00" + bytes([0x60 | len(text)]) + text + b"\x40")


@pytest.mark.parametrize("value", [0, 23, 24, 255, 256, 65_535, 65_536, (1 << 32) - 1, 1 << 32, (1 << 64) - 1])
def test_integers_at_the_borders_of_their_forms(value: int) -> None:
    for number in (value, -1 - value):
        assert read_whole(dumps(number), 9, lambda reader: reader.integers(1)) == [number]


@given(st.lists(st.integers(-(1 << 64), (1 << 64) - 1), max_size=40))
def test_integers_read_as_they_were_encoded(numbers: list[int]) -> None:
    data = b"".join(map(dumps, numbers))
    assert Reader(data).integers(len(numbers)) == numbers


names = st.text(min_size=1, max_size=16).filter(
    lambda text: len(text.encode(errors="ignore")) == len(text.encode(errors="replace")) <= 64
)
plain_items = st.builds(
    Item,
    slots,
    counters,
    names,
    st.integers(0, limits.UINT32_MAX),
    naturals,
    st.sampled_from([Kind.BROADCAST, Kind.MAIL, Kind.REFUSED]),
    st.binary(max_size=80),
)
topic_items = st.builds(
    Item,
    slots,
    counters,
    names,
    st.integers(0, limits.UINT32_MAX),
    naturals,
    st.sampled_from(list(Kind)[Kind.TOPIC : Kind.PROGRESS]),
    st.binary(max_size=80),
    names,
    naturals,
)
items = plain_items | topic_items
stamps = st.dictionaries(slots, counters, max_size=6).map(lambda entries: tuple(sorted(entries.items())))


@pytest.mark.full
@given(items)
def test_any_item_round_trips(item: Item) -> None:
    assert decode_item(encode_item(item)) == item


@given(naturals, naturals, positions, st.none() | names, st.binary(max_size=300))
def test_any_data_round_trips(e: int, number: int, c: int, to: str | None, body: bytes) -> None:
    frame = hf.Data(e, number, c, to, body)
    assert decode_up(encode_up(frame)) == frame


@given(positions, st.lists(st.tuples(st.integers(1, 1 << 50), items), max_size=8))
def test_any_msg_round_trips(prev: int, steps: list[tuple[int, Item]]) -> None:
    entries, at = [], prev
    for step, item in steps:
        at += step
        entries.append((at, item))
    if at > limits.INT64_MAX:
        return
    frame = hf.Msg(prev, at, tuple(entries))
    assert decode_down(encode_down(frame)) == frame


@given(
    slots,
    st.lists(counters, unique=True, max_size=5),
    stamps,
    st.sampled_from(Kind),
    st.binary(max_size=50),
    positions,
    naturals,
)
def test_any_batch_round_trips(
    origin: int, numbers: list[int], stamp: Any, kind: Kind, item: bytes, c: int, timestamp: int
) -> None:
    item = golden.PROGRESS if kind in (Kind.ENROL, Kind.BIND, Kind.JOIN, Kind.PROGRESS) else item
    rows = tuple(
        Row(origin, n, stamp, 5, kind, 7, 1 << 63, 9, (3, c), 1, item, len(item), timestamp=timestamp)
        for n in sorted(numbers)
    )
    assert decode_peer(encode_peer(sf.DataBatch(origin, rows))) == sf.DataBatch(origin, rows)


def test_an_agent_reads_a_message_with_few_calls() -> None:
    frame = encode_msg(0, 300, [(position, encode_item(BROADCAST)) for position in range(1, 301)])
    with counting_calls() as calls:
        decode_down(frame)
    assert calls.count < 60 * 300


@pytest.mark.parametrize("slot", [0, 23, 24, limits.SLOT_MAX])
def test_a_msg_reports_the_ids_in_its_bytes(slot: int) -> None:
    numbers = [1, 23, 24, 255, 256, 65_535, 65_536, (1 << 32) - 1, 1 << 32, limits.COUNTER_MAX]
    entries = [(at, encode_item(replace(BROADCAST, slot=slot, n=n))) for at, n in enumerate(numbers, 1)]
    encoded: list[tuple[int, int, int]] = []
    assert encode_msg(0, 10, entries, encoded=encoded) == encode_msg(0, 10, entries)
    assert encoded == [(at, slot, n) for at, n in enumerate(numbers, 1)]
