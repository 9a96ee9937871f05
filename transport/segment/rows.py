"""Pack log events into binary rows, and transpose the rows into the columns of a data block.

An event is packed once. The same bytes go into the store's log tail (see `tail`) and, later, into a data block.

A packed event has a fixed part and a variable part, both little-endian. The fixed part has 8 bytes for each of: the
event's number, its wall time, each scalar column, and the length of each list (in numbers) or text (in bytes). The
variable part is those lists and texts, concatenated.
"""

from __future__ import annotations

import struct
from array import array
from collections.abc import Mapping, Sequence
from typing import Any, Final

from roamcast.middleware.errors import InvariantError, ensure
from roamcast.middleware.model import delivery_log as log
from roamcast.middleware.model.delivery_log import INTS, TEXT
from roamcast.transport.segment.format import CODES, LENGTH, LENGTH_CODE, columns_of
from roamcast.transport.wire.cbor import key_order

Rows = Mapping[str, Sequence[tuple[Any, ...]]]
"""Event name -> its rows (seq, wall, *columns). A list column holds integers; pairs are flattened."""

Event = tuple[str, int, Sequence[Any]]
"""(event name, wall time, values in column order)"""

_PACK_SHORT_LIST: Final = [struct.Struct(f"<{count}q").pack for count in range(65)]


def pack_array(code: str, values: Sequence[int]) -> bytes:
    """Return the values as a little-endian array of the `struct` type `code`."""
    return struct.pack(f"<{len(values)}{code}", *values)


def unpack_array(data: bytes) -> tuple[int, ...]:
    """Return the values of a little-endian array of signed 64-bit integers."""
    return struct.unpack(f"<{len(data) // 8}q", data)


def _pack_list(values: Sequence[int]) -> bytes:
    return _PACK_SHORT_LIST[len(values)](*values) if len(values) < len(_PACK_SHORT_LIST) else pack_array("q", values)


class Layout:
    """The packed form of one event type. Its list and text columns must come last."""

    def __init__(self, event: str, code: int) -> None:
        columns = columns_of(event)
        fixed = [name for name, kind in columns.items() if kind not in (INTS, TEXT)]
        self.event = event
        self.code = bytes((code,))
        self.variable = list(columns)[len(fixed) :]
        """The names of the list and text columns."""
        ensure([*fixed, *self.variable] == list(columns), f"the columns of {event} are not in order")
        self.are_texts = [columns[name] == TEXT for name in self.variable]
        self.fixed = len(fixed) - 2
        """The number of scalar columns, without `seq` and `wall`."""
        self.row = struct.Struct("<" + "".join(CODES[columns[name]] for name in fixed) + "q" * len(self.variable))
        self.size = self.row.size
        self.pack = self.row.pack
        self.is_plain = not self.variable
        self.has_one_list = self.are_texts == [False]
        indexes = {name: index for index, name in enumerate([*fixed, *(name + LENGTH for name in self.variable)])}
        keys = [*columns, *(name + LENGTH for name, kind in columns.items() if kind == INTS)]
        self.plan = [(key, indexes.get(key, -1)) for key in sorted(keys, key=key_order)]
        """(column name, index in the fixed part or -1 for the variable part), in the key order of a data block."""


CODES_OF_EVENTS: Final = (
    log.ACK,
    log.GAP,
    log.HOST,
    log.LOST,
    log.SENT,
    log.GIVEN,
    log.ORDER,
    log.CLOSED,
    log.MEMBER,
    log.HANDOFF,
    log.SESSION,
    log.ENDED,
    log.SUBSCRIBED,
    log.POSTED,
    log.ARRIVED,
    log.LIVE,
    log.HANDED,
    log.MISSED,
    log.UNTOLD,
    log.HEARD,
    log.RESUMED,
    log.DUPLICATE,
    log.TOKEN,
    log.EXPIRY,
    log.SKIPPED,
    log.RESTATING,
    log.RESTATED_HOST,
    log.RESTATED_SUB,
    log.RESTATED_SESSION,
    log.RESTATED,
    log.ACK,
    log.LOSSY,
    log.BODY_LOST,
    log.RETIRED,
    log.INHERITED,
    log.BEGINNING,
    log.ASKED,
    log.REPORTED,
    log.UNACKED,
    log.PACKED,
)
"""An event's index here is its code in stored log tails: append only. Code 0 is `UNCOUNTED_ACK`, and is only read."""

ensure(sorted(CODES_OF_EVENTS[1:]) == sorted(log.EVENTS), "CODES_OF_EVENTS has every event of delivery_log.EVENTS")

LAYOUTS_BY_CODE: Final = [Layout(event, code) for code, event in enumerate(CODES_OF_EVENTS)]
LAYOUTS: Final = {layout.event: layout for layout in sorted(LAYOUTS_BY_CODE, key=lambda each: key_order(each.event))}
"""Layouts by event name, in the key order of a data block."""

Packed = tuple[Layout, bytes, bytes]
"""(layout, fixed part, variable part)"""


def pack(event: str, seq: int, wall: int, values: Sequence[Any]) -> Packed:
    """Pack one event. `seq` is its number in the segment.

    Raises:
        InvariantError: the event is unknown.
        struct.error, TypeError: the values do not fit its columns.
    """
    layout = LAYOUTS.get(event)
    if layout is None:
        raise InvariantError(f"{event} is not in delivery_log.EVENTS")
    if layout.is_plain:
        return layout, layout.pack(seq, wall, *values), b""
    fixed = layout.fixed
    if layout.has_one_list and len(values) == fixed + 1:
        listed = values[fixed]
        return layout, layout.pack(seq, wall, *values[:fixed], len(listed)), _pack_list(listed) if listed else b""
    variable = [each.encode() if isinstance(each, str) else _pack_list(each) for each in values[fixed:]]
    lengths = [len(each) if text else len(each) // 8 for each, text in zip(variable, layout.are_texts, strict=False)]
    surplus = variable[len(lengths) :]  # passed on so that `struct` rejects too many values
    return layout, layout.pack(seq, wall, *values[:fixed], *lengths, *surplus), b"".join(variable)


def pack_all(events: Rows) -> list[Packed]:
    """Pack all rows, in the order of their numbers. Raises as `pack`."""
    rows = [(row, event) for event, event_rows in events.items() for row in event_rows]
    rows.sort(key=lambda each: each[0][0])
    return [pack(event, row[0], row[1], completed(event, row[2:])) for row, event in rows]


def completed(event: str, values: Sequence[Any]) -> Sequence[Any]:
    """Return the values of all columns, also for an `ack` that has only those of `UNCOUNTED_ACK`."""
    return (*values, 0, 0, 0) if event == log.ACK and len(values) == len(log.UNCOUNTED_ACK) else values


def variable_parts(packed: Packed) -> list[bytes]:
    """Split an event's variable part into its lists and texts."""
    layout, row, variable = packed
    parts = []
    start = 0
    for length, is_text in zip(layout.row.unpack(row)[2 + layout.fixed :], layout.are_texts, strict=True):
        end = start + (length if is_text else 8 * length)
        parts.append(variable[start:end])
        start = end
    return parts


def numbered(packed: Packed, seq: int) -> Packed:
    """Return the event with its number in the segment changed to `seq`."""
    layout, row, variable = packed
    return layout, pack_array("q", (seq,)) + row[8:], variable


def columns(events: Sequence[Packed]) -> dict[str, dict[str, Any]]:
    """Transpose events into the map of a data block: event name -> column name -> values."""
    kinds: dict[str, list[Packed]] = {}
    for each in events:
        event = each[0].event
        if event in kinds:
            kinds[event].append(each)
        else:
            kinds[event] = [each]
    return {event: _columns(LAYOUTS[event], kinds[event]) for event in LAYOUTS if event in kinds}


def _columns(layout: Layout, events: Sequence[Packed]) -> dict[str, Any]:
    cells = array("q", b"".join([row for _, row, _ in events]))
    width = layout.size // 8
    variable: dict[str, Any] = {}
    if layout.has_one_list:
        variable[layout.variable[0]] = b"".join([part for _, _, part in events])
    elif layout.variable:
        by_column = zip(*map(variable_parts, events), strict=True)
        for name, is_text, values in zip(layout.variable, layout.are_texts, by_column, strict=True):
            variable[name] = [text.decode() for text in values] if is_text else b"".join(values)
    result: dict[str, Any] = {}
    for key, index in layout.plan:
        column = variable[key] if index < 0 else cells[index::width].tobytes()
        if key.endswith(LENGTH):
            column = pack_array(LENGTH_CODE, unpack_array(column))
        result[key] = column
    return result
