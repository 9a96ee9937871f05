"""Values that frames of the station link share: rows, spool items, vectors, sets of slots. Items travel as they are.

How steps stand on the wire: hybrid clock and stamp of a row in one byte string, of variable-length numbers.

A number has seven bits a byte, low ones first; the top bit says that more follow; no byte too many. First the step of
the clock; 0: the clock follows as it is. Then for each entry of S that changed, slots ascending: step << 2 | gap, where
gap 0, 1, 2 is the slot 1, 2, 3 above the one before (the first: above -1), and 3 means that a number follows, of slots
above that. Step 0: the value follows. So an entry has one byte where neighbours send as often as the sender.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import fields
from itertools import pairwise
from typing import Any, Final

from roamcast.middleware.errors import ensure
from roamcast.middleware.model.live_past import Past
from roamcast.middleware.model.rows import Kind, Row, SpoolItem, Steps
from roamcast.transport import limits
from roamcast.transport.limits import COUNTER_MAX, INT64_MAX, SLOT_MAX
from roamcast.transport.wire.cbor import BYTES, MAP, Reader
from roamcast.transport.wire.schema import COUNTER, NATURAL, PAIRS, SLOT, UINT64, Field, array, group, integer

Entries = tuple[tuple[int, int], ...]

STEPS_BYTES_MAX: Final = 10 << 10
"""At most 9 bytes for each station, and 10."""

WIDE: Final = 3
"""Code of a gap that has a number of its own."""


class _Numbers:
    """A cursor over the numbers of one byte string. IndexError: it ends within one."""

    __slots__ = ("_data", "_reader", "pos")

    def __init__(self, reader: Reader, data: bytes) -> None:
        self._reader = reader
        self._data = data
        self.pos = 0

    def next(self, most: int) -> int:
        """The number at the cursor, of at most `most`."""
        data, pos = self._data, self.pos
        byte = number = data[pos]
        if byte >= 0x80:
            number &= 0x7F
            shift = 0
            while byte >= 0x80 and shift < 63:
                pos += 1
                shift += 7
                byte = data[pos]
                number |= (byte & 0x7F) << shift
            if not 0 < byte < 0x80:
                raise self._reader.refuse("number of more than 64 bits, or not in its shortest form")
        if number > most:
            raise self._reader.refuse(f"{number} in steps, at most {most} allowed")
        self.pos = pos + 1
        return number


def read_steps(reader: Reader) -> tuple[int, Entries, Steps]:
    """Hybrid clock (0: `Steps` says it), the entries of S that are said in values, and the rest. Raises DecodeError."""
    data = reader.octets(1, STEPS_BYTES_MAX)
    numbers = _Numbers(reader, data)
    clock = numbers.next(limits.INT64_MAX)
    hlc = 0 if clock else numbers.next(limits.INT64_MAX)
    values: list[tuple[int, int]] = []
    steps: list[tuple[int, int]] = []
    slot = -1
    while numbers.pos < len(data):
        head = data[numbers.pos]
        if head < 0x80:
            numbers.pos += 1
        else:
            head = numbers.next(limits.COUNTER_MAX << 2 | WIDE)
        gap, step = head & 3, head >> 2
        slot += gap + 1 if gap < WIDE else WIDE + 1 + numbers.next(limits.SLOT_MAX)
        if step:
            steps.append((slot, step))
        else:
            values.append((slot, numbers.next(limits.COUNTER_MAX)))
    if slot > limits.SLOT_MAX:
        raise reader.refuse(f"slot {slot} is not within 0..{limits.SLOT_MAX}")
    return hlc, tuple(values), Steps(clock, tuple(steps))


def plain_steps(hlc: int, values: Entries, steps: Steps) -> bytes:
    """The bytes that `read_steps` reads."""
    out = bytearray()
    _put(out, steps.clock)
    if not steps.clock:
        _put(out, hlc)
    before = -1
    entries = [(slot, step, 0) for slot, step in steps.entries]
    if values:
        entries = sorted([*entries, *((slot, 0, value) for slot, value in values)])
    for slot, step, value in entries:
        gap = slot - before - 1
        before = slot
        head = step << 2 | min(gap, WIDE)
        if head < 0x80:
            out.append(head)
        else:
            _put(out, head)
        if gap >= WIDE:
            _put(out, gap - WIDE)
        if not step:
            _put(out, value)
    return bytes(out)


def _put(out: bytearray, number: int) -> None:
    while number >= 0x80:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    out.append(number)


ROW_ELEMENTS: Final = 11
SHORT_ROW_ELEMENTS: Final = 10
ROW_KINDS: Final = tuple(Kind)
SPOOLED_PLAIN, SPOOLED_ON_TOPIC = 3, 6
SLOTS_BYTES_MAX: Final = (SLOT_MAX >> 3) + 1


def record(kind: type, *parts: Field) -> Field:
    """An array of exactly the fields of a dataclass, in their order."""
    whole = group(*parts)
    names = [field.name for field in fields(kind)]
    return Field(
        lambda reader: kind(*whole.read(reader)),
        lambda value: whole.plain([getattr(value, name) for name in names]),
    )


def ascending(element: Field, most: int, key: Callable[[Any], int]) -> Field:
    """An array of at most `most` elements in strictly ascending order of their `key`; the sender sorts."""
    whole = array(element, most)

    def read(reader: Reader) -> tuple[Any, ...]:
        values: tuple[Any, ...] = whole.read(reader)
        if any(key(one) >= key(other) for one, other in pairwise(values)):
            raise reader.refuse("elements are not in ascending order")
        return values

    return Field(read, lambda values: whole.plain(sorted(values, key=key)))


def _read_slots(reader: Reader) -> tuple[int, ...]:
    """Bit i of the little-endian number is slot i; no byte too many, so that a set has one form."""
    data = reader.octets(0, SLOTS_BYTES_MAX)
    bits = int.from_bytes(data, "little")
    if data.endswith(b"\0") or bits & 1:
        raise reader.refuse("a set of slots that ends in zeros, or slot 0 in it")
    return tuple([slot for slot in range(bits.bit_length()) if bits >> slot & 1])


def _plain_slots(slots: Iterable[int]) -> bytes:
    bits = 0
    for slot in slots:
        bits |= 1 << slot
    return bits.to_bytes((bits.bit_length() + 7) // 8, "little")


def _read_vector(reader: Reader) -> tuple[int, ...]:
    vector = tuple(reader.integers(reader.count(SLOT_MAX + 1)))
    if vector and not 0 <= min(vector) <= max(vector) <= COUNTER_MAX:
        raise reader.refuse("vector entry out of range")
    return vector


def _key_order(key: str) -> tuple[int, bytes]:
    """Order of the keys as they are encoded (RFC 8949 section 4.2.1)."""
    return len(key.encode()), key.encode()


def _read_ext(reader: Reader) -> dict[str, bytes]:
    entries: dict[str, bytes] = {}
    before = (-1, b"")
    for _ in range(reader.count(limits.EXT_ENTRIES_MAX, MAP)):
        key = reader.text(1, limits.EXT_KEY_BYTES_MAX)
        if _key_order(key) <= before:
            raise reader.refuse("map keys doubled or out of order")
        before = _key_order(key)
        entries[key] = reader.octets(0, limits.EXT_VALUE_BYTES_MAX)
    return entries


def _plain_ext(entries: dict[str, bytes]) -> dict[str, bytes]:
    return {key: entries[key] for key in sorted(entries, key=_key_order)}


def read_row(reader: Reader, origin: int, before: int = 0, may_be_short: bool = False) -> Row:
    """The row of `origin` at the cursor; `before`: number of the one before it in the frame. Raises DecodeError."""
    count = reader.count(ROW_ELEMENTS)
    is_short = may_be_short and count == SHORT_ROW_ELEMENTS
    if count != ROW_ELEMENTS and not is_short:
        raise reader.refuse(f"row of {ROW_ELEMENTS} elements expected, on its first way of {SHORT_ROW_ELEMENTS}")
    hlc = 0
    if is_short:
        rise, host, incarnation, number, e, c, kind, addressee = reader.integers(8)
    else:
        rise, hlc, host, incarnation, number, e, c, kind, addressee = reader.integers(9)
    if not (
        1 <= rise <= COUNTER_MAX - before
        and 0 <= hlc <= INT64_MAX
        and 0 <= host <= INT64_MAX
        and 0 <= incarnation <= limits.UINT64_MAX
        and 0 <= number <= INT64_MAX
        and 0 <= e <= INT64_MAX
        and limits.INT64_MIN <= c <= INT64_MAX
        and 0 <= kind < len(ROW_KINDS)
        and 0 <= addressee <= INT64_MAX
    ):
        raise reader.refuse("a number of the row is out of range")
    steps = None
    if is_short:
        hlc, stamp, steps = read_steps(reader)
    else:
        stamp = PAIRS.read(reader)
    item, size = _read_body(reader)
    return Row(
        origin, before + rise, stamp, hlc, ROW_KINDS[kind], host, incarnation, number, (e, c), addressee, item, size,
        None, item is None, steps,
    )  # fmt: skip


def _read_body(reader: Reader) -> tuple[bytes | None, int]:
    """An item and its size; or of one that is elsewhere its size alone."""
    if reader.data[reader.pos] >> 5 == BYTES:
        item = reader.octets(0, limits.ITEM_BYTES_MAX)
        return item, len(item)
    return None, reader.integer(1, limits.ITEM_BYTES_MAX)


def plain_row(row: Row, before: int = 0) -> list[Any]:
    """The row, for an encoder; its origin stands elsewhere in the frame, as does the number of the row before it."""
    ensure(row.item is not None or row.lean, f"row {row.id} is sent without its item")
    e, c = row.taken
    who = [row.host, row.incarnation, row.number, e, c, int(row.kind), row.addressee]
    body = row.size if row.lean else row.item
    if row.steps is not None:
        return [row.n - before, *who, plain_steps(row.hlc, row.stamp, row.steps), body]
    return [row.n - before, row.hlc, *who, PAIRS.plain(row.stamp), body]


def _read_spool_item(reader: Reader) -> SpoolItem:
    count = reader.count(SPOOLED_ON_TOPIC)
    if count not in (SPOOLED_PLAIN, SPOOLED_ON_TOPIC):
        raise reader.refuse(f"array of {SPOOLED_PLAIN} or {SPOOLED_ON_TOPIC} expected")
    slot, n, item = SLOT.read(reader), COUNTER.read(reader), reader.octets(0, limits.ITEM_BYTES_MAX)
    if count == SPOOLED_PLAIN:
        return SpoolItem(slot, n, item, len(item))
    topic, sub = integer(1, INT64_MAX).read(reader), (SLOT.read(reader), COUNTER.read(reader))
    return SpoolItem(slot, n, item, len(item), topic, sub)


def _plain_spool_item(entry: SpoolItem) -> list[Any]:
    ensure(entry.item is not None, f"spool entry {(entry.slot, entry.n)} is sent without its item")
    plain = [entry.slot, entry.n, entry.item]
    return [*plain, entry.topic, *entry.sub] if entry.topic else plain


def _past(*parts: Field) -> Field:
    whole = group(*parts)
    return Field(lambda reader: Past(*whole.read(reader)), whole.plain)


MH = group(NATURAL, UINT64)
MEMBER = integer(1, SLOT_MAX)
"""Slot of a station that is or was a member; slot 0 is none."""
SLOTS = Field(_read_slots, _plain_slots)
VECTOR = Field(_read_vector)
MESSAGE = group(SLOT, COUNTER)
PART = integer(0, limits.SPOOL_PARTS_MAX)
NUMBERS = ascending(COUNTER, limits.NUMBERS_MAX, lambda n: int(n))
"""Of rows in one stream."""
LIVE_PAST = _past(array(group(NATURAL, SLOT), limits.LIVE_ENTRIES_MAX), NATURAL)
LIVE_TAGS = ascending(group(COUNTER, LIVE_PAST), limits.ROWS_MAX, lambda tag: int(tag[0]))
EXT = Field(_read_ext, _plain_ext)
SPOOL_ITEM = Field(_read_spool_item, _plain_spool_item)
