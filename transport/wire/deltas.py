"""Delta encoding of a log entry's hybrid clock and vector timestamp, relative to the previous entry of its station.

Both go into one byte string of varints (7 bits per byte, low bits first, top bit set if more follow, minimal length):

1. The increase of the clock. If it is 0, the absolute clock follows.
2. For each timestamp entry that changed, in ascending slot order: `step << 2 | gap`. `gap` is the number of slots
   skipped since the previous entry; 3 means that the number of further skipped slots follows. `step` is the increase of
   the entry; 0 means that its absolute value follows.

When stations send at similar rates, an entry takes one byte.
"""

from __future__ import annotations

from typing import Final

from roamcast.middleware.model.rows import Steps
from roamcast.transport import limits
from roamcast.transport.wire.cbor import Reader

Entries = tuple[tuple[int, int], ...]

DELTAS_BYTES_MAX: Final = 10 << 10
"""At most 10 bytes for the clock, and 9 for each station."""

WIDE: Final = 3
"""The gap code which means that the gap follows as a separate varint."""


class _Varints:
    """A cursor over the varints of a byte string. It raises IndexError if the string ends inside one."""

    __slots__ = ("_data", "_reader", "pos")

    def __init__(self, reader: Reader, data: bytes) -> None:
        self._reader = reader
        self._data = data
        self.pos = 0

    def next(self, maximum: int) -> int:
        """Read a varint and check it against the limit."""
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
                raise self._reader.error("number of more than 64 bits, or not in its shortest form")
        if number > maximum:
            raise self._reader.error(f"{number} in steps, at most {maximum} allowed")
        self.pos = pos + 1
        return number


def read_deltas(reader: Reader) -> tuple[int, Entries, Steps]:
    """Read a delta-encoded clock and vector timestamp. Raises DecodeError.

    Returns:
        The absolute clock (0 if it is a delta), the absolute timestamp entries, and the deltas.
    """
    data = reader.octets(1, DELTAS_BYTES_MAX)
    numbers = _Varints(reader, data)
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
        gap = head & 3
        step = head >> 2
        slot += gap + 1 if gap < WIDE else WIDE + 1 + numbers.next(limits.SLOT_MAX)
        if step:
            steps.append((slot, step))
        else:
            values.append((slot, numbers.next(limits.COUNTER_MAX)))
    if slot > limits.SLOT_MAX:
        raise reader.error(f"slot {slot} is not within 0..{limits.SLOT_MAX}")
    return hlc, tuple(values), Steps(clock, tuple(steps))


def plain_deltas(hlc: int, values: Entries, steps: Steps) -> bytes:
    """Return the byte string that `read_deltas` reads."""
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
