"""Snapshot parts survive a round trip and fit in a frame, invalid ones are refused, and decoding takes linear time."""

from __future__ import annotations

import tracemalloc
from dataclasses import fields, replace
from typing import Any

import pytest
from cbor2 import dumps
from hypothesis import given, settings
from hypothesis import strategies as st

from roamcast.middleware.errors import InvariantError
from roamcast.middleware.membership.snapshot import PART_BYTES, PART_HOSTS, PART_ROWS
from roamcast.middleware.model import station_frames as sf
from roamcast.middleware.model.backlog import Duplicate
from roamcast.middleware.model.host_state import HostState, pack_state
from roamcast.middleware.model.rows import Kind, Row, SpoolItem
from roamcast.middleware.model.view import Ending, View
from roamcast.middleware.model.writes import HostEntry, LastValue
from roamcast.middleware.state.retained import order_of
from roamcast.middleware.state.station import REPLACED_KEPT
from roamcast.transport import limits
from roamcast.transport.codec import decode_peer, encode_peer
from roamcast.transport.errors import DecodeError
from tests.unit.calls import counting_calls
from tests.unit.transport.strategies import flags, naturals, part_of, slots
from tests.vectors import examples as golden

SNAPSHOT: sf.Snapshot = golden.PEER_EXAMPLES["snapshot"]

uint64s = st.integers(0, limits.UINT64_MAX)
counters = st.integers(0, limits.COUNTER_MAX)
slot_sets = st.frozensets(st.integers(1, limits.SLOT_MAX), max_size=9).map(lambda chosen: tuple(sorted(chosen)))
vectors = st.lists(counters, max_size=6).map(tuple)
rows = st.builds(
    lambda slot, n, stamp, kind, item: Row(
        slot, n, tuple(sorted(stamp.items())), 5, kind, 7, 1 << 63, 9, (3, -1), 1, item, len(item)
    ),
    slots,
    st.integers(1, limits.COUNTER_MAX),
    st.dictionaries(slots, counters, max_size=4),
    st.sampled_from(sorted(set(Kind) - {Kind.ENROL, Kind.BIND, Kind.JOIN, Kind.PROGRESS})),
    st.binary(max_size=40),
)
audiences = st.integers(limits.INT64_MIN, limits.INT64_MAX)
logs = st.dictionaries(naturals, st.tuples(audiences, vectors, rows), max_size=4).map(
    lambda log: tuple((position, *log[position]) for position in sorted(log))
)
ranges = st.lists(st.integers(1, 1 << 40), max_size=limits.TAKEN_MAX, unique=True).map(
    lambda starts: tuple((4 * start, 4 * start + start % 3) for start in sorted(starts))
)
duplicates = st.lists(
    st.builds(Duplicate, slots, counters, naturals, naturals, uint64s, naturals, audiences), max_size=3
)
requests = st.builds(sf.SnapshotReq, naturals, st.tuples(naturals, naturals), naturals)
entries = st.builds(
    HostEntry,
    naturals,
    uint64s,
    st.tuples(naturals, slots, counters),
    flags,
    st.lists(uint64s, max_size=REPLACED_KEPT).map(tuple),
    ranges,
)
hosts = st.dictionaries(naturals, entries, max_size=4).map(
    lambda known: tuple(replace(known[number], number=number) for number in known)
)
values = st.dictionaries(
    st.integers(0, limits.INT64_MAX),
    st.tuples(st.tuples(naturals, naturals, naturals), slots, counters, naturals, flags, st.binary(max_size=40)),
    max_size=4,
).map(
    lambda found: tuple(
        (LastValue(topic, order, slot, n, position, cleared), SpoolItem(slot, n, item, len(item)))
        for topic, (order, slot, n, position, cleared, item) in found.items()
    )
)


@settings(max_examples=40)
@given(st.data(), logs, hosts, values, slot_sets, naturals)
def test_any_part_round_trips(
    data: st.DataObject,
    log: tuple[tuple[int, int, tuple[int, ...], Row], ...],
    known: tuple[HostEntry, ...],
    last: tuple[tuple[LastValue, SpoolItem], ...],
    group: tuple[int, ...],
    number: int,
) -> None:
    closed = part_of(data, group)
    final = part_of(data, closed)
    view = View(
        group,
        {slot: data.draw(slots) for slot in closed},
        {slot: Ending(data.draw(slots), data.draw(counters), data.draw(vectors)) for slot in final},
        frozenset(part_of(data, closed)),
        data.draw(flags),
        data.draw(slots),
        data.draw(slots),
        data.draw(flags),
    )
    states = tuple(replace(golden.HOST_STATE, number=host.number, floor=data.draw(vectors)) for host in known)
    content = (log, tuple(data.draw(duplicates)), known, states, last)
    rest = (data.draw(flags), data.draw(vectors), data.draw(vectors), number, number, view)
    frame = sf.Snapshot(data.draw(requests), data.draw(requests), *content, *rest)
    assert decode_peer(encode_peer(frame)) == frame


# ---- what is refused ----

BAD_VECTORS = [[-1], [1 << 40], [None], [0] * 1025, b"", None, 0]
REQUEST = [0, [0, 0], 0]
ROW = [5, 0, 1, 1, 1, 1, 1, 0, 0, [0, 1, 2, 1], b""]
PLACED = [7, 0, [0, 5], 3, ROW]
DUPLICATE = [3, 6, 8, 1, 2, 41, -1]
STATE = pack_state(HostState(1, (0, 5)))
HOST = [1, 2, [3, 4, 5], False, [6], [[7, 8], [10, 10]]]
VALUE = [[7, [9, 3, 0], 3, 5, 7, False], [3, 5, b"item"]]
VIEW = [b"\x0e", [[2, 0], [3, 1]], [[2, [0, 5, [1]]]], b"\x04", True, 0, 0, False, 0, [2, 1 << 47], b"\x06", b"\x02"]


def snapshot_with(**changed: Any) -> bytes:
    plain = [REQUEST, REQUEST, [PLACED], [DUPLICATE], [HOST], [STATE], [VALUE], True, [0, 5], [0, 3], 9, 9, VIEW]
    plain.append([[3, 1 << 47, 4, 0]])
    named = dict(zip([field.name for field in fields(sf.Snapshot)], plain, strict=True))
    assert changed.keys() <= named.keys()
    return dumps([78, *(named | changed).values()])


def test_the_base_part_of_the_following_tests_is_valid() -> None:
    frame = decode_peer(snapshot_with())
    assert isinstance(frame, sf.Snapshot)
    assert frame.view.closed == {2: 0, 3: 1} and frame.view.final == {2: Ending(0, 5, (1,))}


@pytest.mark.parametrize(
    "log",
    [
        [PLACED, PLACED],
        [[8, *PLACED[1:]], PLACED],
        [PLACED[:-1]],
        [[*PLACED, 1]],
        [[]],
        None,
        *([[position, *PLACED[1:]]] for position in (-1, 1 << 63, None)),
        *([[7, audience, *PLACED[2:]]] for audience in (1 << 63, -(1 << 63) - 1, None)),
        *([[7, 0, vector, 3, ROW]] for vector in BAD_VECTORS),
        *([[*PLACED[:3], slot, ROW]] for slot in (-1, 1024, None)),
        *([[*PLACED[:4], row]] for row in (ROW[:-1], [*ROW, 1], [0, *ROW[1:]], [], b"", None)),
    ],
)
def test_a_bad_row_is_refused(log: Any) -> None:
    with pytest.raises(DecodeError):
        decode_peer(snapshot_with(rows=log))


@pytest.mark.parametrize(
    "known",
    [
        [HOST, HOST],
        [HOST, [2, *HOST[1:]], HOST],
        [HOST[:-1]],
        [[*HOST, 1]],
        [[]],
        None,
        *([[number, *HOST[1:]]] for number in (-1, 1 << 63)),
        *([[1, incarnation, *HOST[2:]]] for incarnation in (-1, 1 << 64)),
        *([[1, 2, stamp, *HOST[3:]]] for stamp in ([3, 4], [3, 4, 5, 6], [-1, 4, 5], [3, 1024, 5], [3, 4, 1 << 40])),
        *([[1, 2, [3, 4, 5], gone, [6], []]] for gone in (0, None)),
        *([[1, 2, [3, 4, 5], False, replaced, []]] for replaced in ([6] * 17, [-1], [1 << 64], [""], None)),
        *([[*HOST[:-1], [[first, last]]]] for first, last in ((0, 1), (2, 1), (-1, 1), (1, 1 << 63))),
        *([[*HOST[:-1], [[1, 5], after]]] for after in ([1, 5], [5, 7], [6, 7], [3, 2])),
        *([[*HOST[:-1], taken]] for taken in ([[1]], [[1, 2, 3]], [1], [[2 * i, 2 * i] for i in range(1, 18)], None)),
    ],
)
def test_a_bad_host_is_refused(known: Any) -> None:
    with pytest.raises(DecodeError):
        decode_peer(snapshot_with(hosts=known))


@pytest.mark.parametrize(
    "last",
    [
        [VALUE, VALUE],
        [VALUE, [[8, *VALUE[0][1:]], VALUE[1]], VALUE],
        [VALUE[:1]],
        [[*VALUE, 1]],
        [[]],
        [VALUE[0]],
        None,
        *([[[topic, *VALUE[0][1:]], VALUE[1]]] for topic in (-1, 1 << 63, "t")),
        *([[[7, order, *VALUE[0][2:]], VALUE[1]]] for order in ([9, 3], [9, 3, 0, 0], [-1, 3, 0], [9, 3, None], 9)),
        *([[[7, [9, 3, 0], *place, False], VALUE[1]]] for place in ((1024, 5, 7), (3, 1 << 40, 7), (3, 5, -1))),
        *([[[*VALUE[0][:5], cleared], VALUE[1]]] for cleared in (0, None)),
        *([[VALUE[0], kept]] for kept in ([3, 5], [3, 5, ""], [1024, 5, b""], [3, 5, b"", 1], b"item", None)),
    ],
)
def test_a_bad_retained_message_is_refused(last: Any) -> None:
    with pytest.raises(DecodeError):
        decode_peer(snapshot_with(values=last))


@pytest.mark.parametrize(
    ("name", "wrong"),
    [
        *((name, vector) for name in ("delivered", "settled") for vector in BAD_VECTORS),
        *((name, wrong) for name in ("request", "following") for wrong in ([0, 0, 0], [-1, [0, 0], 0], [0, [0], 0])),
        *(("duplicates", [wrong]) for wrong in (DUPLICATE[:-1], [*DUPLICATE, 1], None)),
        *(("duplicates", [[*DUPLICATE[:at], -1, *DUPLICATE[at + 1 :]]]) for at in range(6)),
        ("duplicates", [[*DUPLICATE[:-1], 1 << 63]]),
        ("host_states", [STATE, STATE]),
        *(("host_states", [wrong]) for wrong in (b"", b"[]", b"\xff", STATE[:-1], STATE.decode(), None)),
        *(("host_states", [pack_state(wrong)]) for wrong in (HostState(-1), HostState(1, (1 << 40,)))),
    ],
)
def test_another_bad_field_is_refused(name: str, wrong: Any) -> None:
    with pytest.raises(DecodeError):
        decode_peer(snapshot_with(**{name: wrong}))


BAD_SLOTS = [b"\x0e\x00", b"\x00", b"\x01", b"\x0f", b"\x02" * 129, "x", 14, None, [1, 2, 3]]


@pytest.mark.parametrize(
    ("at", "wrong"),
    [
        *((at, wrong) for at in (0, 3) for wrong in BAD_SLOTS),
        *((2, [[2, [0, 5, vector]]]) for vector in BAD_VECTORS),
        (1, [VIEW[1][1], VIEW[1][0]]),
        (1, [VIEW[1][0], VIEW[1][0]]),
        (1, [[0, 0]]),
        (1, [[2, [0]]]),
        (1, [[2, 0, [1]]]),
        (1, [[2, 1024]]),
        (1, None),
        (1, {}),
        (2, [VIEW[2][0], VIEW[2][0]]),
        (2, [[2, [0, 5]]]),
        (2, [[2, [0, 1 << 40, [1]]]]),
        (2, [[2, [-1, 5, [1]]]]),
        (4, 0),
        (5, 1024),
        (5, -1),
        (6, 1024),
        (7, 1),
    ],
)
def test_a_bad_view_is_refused(at: int, wrong: Any) -> None:
    with pytest.raises(DecodeError):
        decode_peer(snapshot_with(view=[*VIEW[:at], wrong, *VIEW[at + 1 :]]))


@pytest.mark.parametrize(
    ("at", "wrong"),
    [
        pytest.param(0, b"\x06", id="closed without being a member"),
        pytest.param(2, [[1, [0, 5, [1]]]], id="final without being closed"),
        pytest.param(3, b"\x02", id="released without being closed"),
        pytest.param(9, [1], id="lossy without being closed"),
        pytest.param(10, b"\x10", id="uncopied without being a member"),
        pytest.param(11, b"\x10", id="joining without being a member"),
    ],
)
def test_a_view_that_contradicts_itself_is_refused(at: int, wrong: Any) -> None:
    with pytest.raises(DecodeError, match="contradicts itself"):
        decode_peer(snapshot_with(view=[*VIEW[:at], wrong, *VIEW[at + 1 :]]))


def test_a_row_without_its_bytes_is_never_sent() -> None:
    row = replace(SNAPSHOT.rows[0][-1], item=None)
    with pytest.raises(InvariantError, match="without its item"):
        encode_peer(replace(SNAPSHOT, rows=((1, 0, (), row),)))
    value, kept = SNAPSHOT.values[0]
    with pytest.raises(InvariantError, match="without its item"):
        encode_peer(replace(SNAPSHOT, values=((value, replace(kept, item=None)),)))


# ---- sizes and cost ----


def largest_parts(stations: int) -> tuple[sf.Snapshot, ...]:
    """Return parts with the most entries, hosts and retained messages, all with the longest numbers."""
    top, n, item = limits.INT64_MAX, limits.COUNTER_MAX, bytes(PART_BYTES // PART_ROWS)
    stamp = tuple((limits.SLOT_MAX - stations + k, n) for k in range(1, stations))
    row = Row(1, n, stamp, top, Kind.MAIL, top, top, top, (top, top), top, item, len(item))
    last = replace(row, item=bytes(limits.ITEM_BYTES_MAX), size=limits.ITEM_BYTES_MAX)
    slots, vector = range(1, 2 * stations + 1), (n,) * (2 * stations)
    log = [(top - PART_ROWS + i, top, vector[:stations], row) for i in range(PART_ROWS - 1)]
    taken = tuple((top - 3 * i, top - 3 * i) for i in reversed(range(limits.TAKEN_MAX)))
    host = HostEntry(top, limits.UINT64_MAX, (top, limits.SLOT_MAX, n), True, (top,) * REPLACED_KEPT, taken)
    known = tuple(replace(host, number=top - PART_HOSTS + i) for i in range(PART_HOSTS))
    closed = {slot: slot for slot in slots if slot > stations}
    view = View(tuple(slots), closed, {slot: Ending(slot, n, vector) for slot in closed})
    request = sf.SnapshotReq(top, (top, top), top)
    rest = (True, vector, vector, top, top, view)
    kept = SpoolItem(1023, n, item, len(item))
    value = LastValue(top, (top, top, top), 1023, n, top, True)
    values = [(replace(value, topic=top - PART_HOSTS + i), kept) for i in range(PART_HOSTS - 1)]
    values.append((value, SpoolItem(1023, n, bytes(limits.ITEM_BYTES_MAX), limits.ITEM_BYTES_MAX)))
    return (
        sf.Snapshot(request, request, (*log, (top, top, vector, last)), (), (), (), (), *rest),
        sf.Snapshot(request, request, (), (), known, (), (), *rest),
        sf.Snapshot(request, request, (), (), (), (), tuple(values), *rest),
    )


def test_the_largest_part_fits_a_frame() -> None:
    for frame in largest_parts(40):
        assert decode_peer(encode_peer(frame)) == frame
    assert limits.ROWS_MAX >= PART_ROWS and limits.SNAPSHOT_HOSTS_MAX >= PART_HOSTS
    assert limits.VALUES_MAX >= PART_HOSTS
    assert limits.REPLACED_MAX == REPLACED_KEPT


def heavy_rows(size: int) -> bytes:
    return snapshot_with(rows=[[i, *PLACED[1:]] for i in range(1 << 16, (1 << 16) + size // 25)])


def heavy_hosts(size: int) -> bytes:
    return snapshot_with(hosts=[[i, *HOST[1:]] for i in range(1 << 16, (1 << 16) + size // 22)])


def heavy_spool(size: int) -> bytes:
    return dumps([73, [1, 1, 1], 0, 1, [[i, [3, 5, b""]] for i in range(1 << 16, (1 << 16) + size // 10)]])


def heavy_values(size: int) -> bytes:
    return snapshot_with(values=[[[i, *VALUE[0][1:]], VALUE[1]] for i in range(1 << 16, (1 << 16) + size // 25)])


def heavy_spool_on_topics(size: int) -> bytes:
    return dumps([73, [1, 1, 1], 0, 1, [[i, [3, 5, b"", 1, 3, 4]] for i in range(1 << 16, (1 << 16) + size // 13)]])


@pytest.mark.parametrize("make", [heavy_rows, heavy_hosts, heavy_values, heavy_spool, heavy_spool_on_topics])
def test_worst_case_frames_cost_linear_time_and_memory(make: Any) -> None:
    per_byte = []
    for size in (1 << 11, 1 << 14):
        data = make(size)
        tracemalloc.start()
        frame = decode_peer(data)
        assert tracemalloc.get_traced_memory()[1] < 60 * len(data) + (1 << 16)
        tracemalloc.stop()
        assert encode_peer(frame) == data
        with counting_calls() as calls:
            decode_peer(data)
        per_byte.append(calls.count / len(data))
    assert max(per_byte) < 10
    assert per_byte[1] < 1.1 * per_byte[0], "eight times the size must not cost more than eight times"


@pytest.mark.parametrize("kind", [Kind.RETAINED, Kind.CLEAR, Kind.ONLINE, Kind.OFFLINE])
def test_a_snapshot_carries_every_kind_of_retained_message(kind: Kind) -> None:
    row = Row(1, 9, (), 5, kind, 7, 1 << 63, 9, (3, 0), 1, b"", 0)
    retained = LastValue(7, order_of(row), 1, 9, 70_007, kind is Kind.CLEAR)
    part = replace(SNAPSHOT, values=((retained, SpoolItem(1, 9, b"", 0)),))
    assert decode_peer(encode_peer(part)) == part
