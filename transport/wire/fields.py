"""Field types that several station-link frames share: log entries, spool entries and sets of slots.

Items (encoded messages) are carried as opaque byte strings and are never decoded here. The payloads that stations
interpret themselves, of ENROL and PROGRESS entries, are validated, so that a malformed one never reaches the store.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import pairwise
from typing import Any, Final

from roamcast.middleware.errors import ensure
from roamcast.middleware.model import packs
from roamcast.middleware.model.host_state import HostState, pack_state, unpack_progress, unpack_state
from roamcast.middleware.model.live_past import Past
from roamcast.middleware.model.rows import COUNT_SHIFT, KIND_MASK, HostId, Kind, Row, SpoolItem, Vector
from roamcast.middleware.model.timeline import RUN_IDS
from roamcast.transport import limits
from roamcast.transport.limits import COUNTER_MAX, INT64_MAX, SLOT_MAX
from roamcast.transport.wire.cbor import ARRAY, BYTES, MAP, Reader, key_order
from roamcast.transport.wire.deltas import plain_deltas, read_deltas
from roamcast.transport.wire.schema import COUNTER, NATURAL, PAIRS, SLOT, UINT64, Field, array, group, integer

ROW_ELEMENTS: Final = 11
SHORT_ROW_ELEMENTS: Final = 10
ROW_KINDS: Final = tuple(Kind)
_PROGRESS_KINDS: Final = frozenset({Kind.ENROL, Kind.BIND, Kind.JOIN, Kind.PROGRESS})
SPOOLED_PLAIN: Final = 3
SPOOLED_ON_TOPIC: Final = 6
SPOOLED_PACK: Final = 7
"""Array lengths of a spool entry without and with a topic."""
RUNS_MAX: Final = 1 << 16
"""The most runs that a frame names."""
SLOTS_BYTES_MAX: Final = (SLOT_MAX >> 3) + 1


def ascending(element: Field, maximum: int, key: Callable[[Any], int]) -> Field:
    """Return a field for an array in strictly ascending order of `key`. The encoder sorts it."""
    whole = array(element, maximum)

    def read(reader: Reader) -> tuple[Any, ...]:
        values: tuple[Any, ...] = whole.read(reader)
        if any(key(one) >= key(other) for one, other in pairwise(values)):
            raise reader.error("elements are not in ascending order")
        return values

    return Field(read, lambda values: whole.plain(sorted(values, key=key)))


def distinct(element: Field, maximum: int, key: Callable[[Any], object]) -> Field:
    """Return a field for an array in any order, in which no two elements have the same `key`."""
    whole = array(element, maximum)

    def read(reader: Reader) -> tuple[Any, ...]:
        values: tuple[Any, ...] = whole.read(reader)
        if len(set(map(key, values))) != len(values):
            raise reader.error("an element is repeated")
        return values

    return Field(read, whole.plain)


def _read_slots(reader: Reader) -> tuple[int, ...]:
    """Read a set of slots: bit i of a little-endian number is slot i. Trailing zero bytes are not canonical."""
    data = reader.octets(0, SLOTS_BYTES_MAX)
    bits = int.from_bytes(data, "little")
    if data.endswith(b"\0") or bits & 1:
        raise reader.error("a set of slots that ends in zeros, or slot 0 in it")
    return tuple([slot for slot in range(bits.bit_length()) if bits >> slot & 1])


def _plain_slots(slots: Iterable[int]) -> bytes:
    bits = 0
    for slot in slots:
        bits |= 1 << slot
    return bits.to_bytes((bits.bit_length() + 7) // 8, "little")


def _check_host(host: int, floor: Vector) -> None:
    """Raise ValueError unless a host number and its floor, both decoded from JSON, are within the limits."""
    if not (0 <= host <= INT64_MAX and len(floor) <= limits.STATIONS_MAX and all(0 <= n <= COUNTER_MAX for n in floor)):
        raise ValueError("a host number or its floor is out of range")


def _read_host_state(reader: Reader) -> HostState:
    packed = reader.octets(1, limits.HOST_STATE_BYTES_MAX)
    try:
        state = unpack_state(packed)
        _check_host(state.number, state.floor)
    except ValueError as error:
        raise reader.error(str(error)) from error
    return state


def _check_progress(reader: Reader, payload: bytes | None) -> None:
    try:
        for update in unpack_progress(payload or b""):
            _check_host(update.host, update.floor)
    except ValueError as error:
        raise reader.error(str(error)) from error


def _read_ext(reader: Reader) -> dict[str, bytes]:
    entries: dict[str, bytes] = {}
    before = (-1, b"")
    for _ in range(reader.count(limits.EXT_ENTRIES_MAX, MAP)):
        key = reader.text(1, limits.EXT_KEY_BYTES_MAX)
        if key_order(key) <= before:
            raise reader.error("map keys duplicated or out of order")
        before = key_order(key)
        entries[key] = reader.octets(0, limits.EXT_VALUE_BYTES_MAX)
    return entries


def _plain_ext(entries: dict[str, bytes]) -> dict[str, bytes]:
    return {key: entries[key] for key in sorted(entries, key=key_order)}


def read_row(reader: Reader, origin: int, before: int = 0, may_be_short: bool = False) -> Row:
    """Read a log entry. Raises DecodeError.

    Args:
        origin: the slot of the entry's station, which the frame states once.
        before: the number of the preceding entry in the frame. Numbers are encoded as differences.
        may_be_short: also accept the short form, whose clock and timestamp are deltas (see `deltas`).
    """
    count = reader.count(ROW_ELEMENTS)
    is_short = may_be_short and count == SHORT_ROW_ELEMENTS
    if count != ROW_ELEMENTS and not is_short:
        raise reader.error(f"row of {ROW_ELEMENTS} elements expected, or of {SHORT_ROW_ELEMENTS} in the short form")
    hlc = 0
    if is_short:
        increment, host, incarnation, number, epoch, cursor, kind, addressee = reader.integers(8)
    else:
        increment, hlc, host, incarnation, number, epoch, cursor, kind, addressee = reader.integers(9)
    if not (
        1 <= increment <= COUNTER_MAX - before
        and 0 <= hlc <= INT64_MAX
        and 0 <= host <= INT64_MAX
        and 0 <= incarnation <= limits.UINT64_MAX
        and 0 <= number <= INT64_MAX
        and 0 <= epoch <= INT64_MAX
        and limits.INT64_MIN <= cursor <= INT64_MAX
        and kind & KIND_MASK < len(ROW_KINDS)
        and 0 <= kind >> COUNT_SHIFT < packs.MESSAGES_MAX
        and 0 <= addressee <= INT64_MAX
    ):
        raise reader.error("a number of the row is out of range")
    kind, messages = kind & KIND_MASK, (kind >> COUNT_SHIFT) + 1
    steps = None
    if is_short:
        hlc, stamp, steps = read_deltas(reader)
    else:
        stamp = PAIRS.read(reader)
    item, size, timestamp, expires = _read_payload(reader)
    if kind in _PROGRESS_KINDS and (size or kind == Kind.PROGRESS):  # the payload of the others is optional
        _check_progress(reader, item)
    # Positional, because keywords would add about 1 us to every message.
    return Row(
        origin,
        before + increment,
        stamp,
        hlc,
        ROW_KINDS[kind],
        host,
        incarnation,
        number,
        (epoch, cursor),
        addressee,
        item,
        size,
        None,  # position
        item is None,  # header-only
        steps,
        timestamp,
        expires,
        messages,
    )


def _read_payload(reader: Reader) -> tuple[bytes | None, int, int, int]:
    """Read an entry's item, size, timestamp and expiry. With one of the last two, the payload is an array."""
    major = reader.data[reader.pos] >> 5
    if major == BYTES:
        item = reader.octets(0, limits.ITEM_BYTES_MAX)
        return item, len(item), 0, 0
    if major != ARRAY:  # a header-only entry carries only the size
        return None, reader.integer(1, limits.ITEM_BYTES_MAX), 0, 0
    count = reader.count(3)
    if count < 2:
        raise reader.error("payload of 2 or 3 elements expected")
    if count == 3 and reader.data[reader.pos] >> 5 != BYTES:
        return None, reader.integer(1, limits.ITEM_BYTES_MAX), reader.integer(0, 0), reader.integer(1, INT64_MAX)
    item = reader.octets(0, limits.ITEM_BYTES_MAX)
    if count == 2:
        return item, len(item), reader.integer(1, INT64_MAX), 0
    return item, len(item), reader.integer(0, INT64_MAX), reader.integer(1, INT64_MAX)


def plain_row(row: Row, before: int = 0) -> list[Any]:
    """Return the plain form of a log entry, without its origin. `before` is as in `read_row`."""
    ensure(row.item is not None or row.lean, f"row {row.id} is sent without its item")
    epoch, cursor = row.sender_cursor
    kind = row.kind | row.count - 1 << COUNT_SHIFT
    header = [row.host, row.incarnation, row.number, epoch, cursor, kind, row.addressee]
    body: Any = row.size if row.lean else row.item
    if row.timestamp or row.expires:
        ensure(not (row.lean and row.timestamp), f"header-only row {row.id} has a timestamp")
        body = [body, row.timestamp, row.expires] if row.expires else [body, row.timestamp]
    if row.steps is not None:
        return [row.n - before, *header, plain_deltas(row.hlc, row.stamp, row.steps), body]
    return [row.n - before, row.hlc, *header, PAIRS.plain(row.stamp), body]


def _read_spool_item(reader: Reader) -> SpoolItem:
    count = reader.count(SPOOLED_PACK)
    if count not in (SPOOLED_PLAIN, SPOOLED_ON_TOPIC, SPOOLED_PACK):
        raise reader.error(f"array of {SPOOLED_PLAIN}, {SPOOLED_ON_TOPIC} or {SPOOLED_PACK} expected")
    slot = SLOT.read(reader)
    n = COUNTER.read(reader)
    item = reader.octets(0, limits.ITEM_BYTES_MAX)
    if count == SPOOLED_PLAIN:
        return SpoolItem(slot, n, item, len(item))
    topic = reader.integer(0 if count == SPOOLED_PACK else 1, INT64_MAX)
    sub = (SLOT.read(reader), COUNTER.read(reader))
    messages = reader.integer(2, packs.MESSAGES_MAX) if count == SPOOLED_PACK else 1
    return SpoolItem(slot, n, item, len(item), topic, sub, count=messages)


def _plain_spool_item(entry: SpoolItem) -> list[Any]:
    ensure(entry.item is not None, f"spool entry {(entry.slot, entry.n)} is sent without its item")
    plain = [entry.slot, entry.n, entry.item]
    if entry.count > 1:
        return [*plain, entry.topic, *entry.sub, entry.count]
    return [*plain, entry.topic, *entry.sub] if entry.topic else plain


def _past(*parts: Field) -> Field:
    whole = group(*parts)
    return Field(lambda reader: Past(*whole.read(reader)), whole.plain)


_HOST_ID_PARTS = group(NATURAL, UINT64)
HOST_ID = Field(lambda reader: HostId(*_HOST_ID_PARTS.read(reader)), _HOST_ID_PARTS.plain)
"""A mobile host: its number and incarnation."""
MEMBER = integer(1, SLOT_MAX)
"""The slot of a current or former member. Slot 0 is never assigned."""
SLOTS = Field(_read_slots, _plain_slots)
RUN_ID = integer(0, RUN_IDS[-1])
LOSSY = array(RUN_ID, RUNS_MAX)
"""`View.lossy`, which has slots and the ids of runs."""
HOST_STATE = Field(_read_host_state, pack_state)
PART = integer(0, limits.SPOOL_PARTS_MAX)
NUMBERS = ascending(COUNTER, limits.NUMBERS_MAX, lambda n: int(n))
"""Numbers of log entries in one station's stream."""
LIVE_PAST = _past(array(group(NATURAL, SLOT), limits.LIVE_ENTRIES_MAX), NATURAL)
LIVE_TAGS = ascending(group(COUNTER, LIVE_PAST), limits.ROWS_MAX, lambda tag: int(tag[0]))
EXT = Field(_read_ext, _plain_ext)
SPOOL_ITEM = Field(_read_spool_item, _plain_spool_item)
