"""Codec of the log tail: events that a station has committed to its store but not yet to a segment file.

Each part holds the packed events of one tick. It starts with the segment number and the number of its first event
(8 bytes each). A negated segment number means that a third number, `synced`, follows.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from roamcast.middleware.model.delivery_log import ACK, UNCOUNTED_ACK
from roamcast.transport.errors import DecodeError
from roamcast.transport.segment.rows import LAYOUTS_BY_CODE, Packed, pack_all

_UNCOUNTED_ACK: Final = struct.Struct("<xqq" + "".join(UNCOUNTED_ACK.values()))


def join_events(events: Iterable[Packed]) -> bytes:
    """Concatenate packed events, each preceded by its event code."""
    return b"".join([part for layout, row, variable in events for part in (layout.code, row, variable)])


def split_events(data: bytes, at: int) -> list[Packed]:
    """Reverse `join_events`, starting at byte `at`. Invalid data raises ValueError, IndexError or struct.error."""
    events: list[Packed] = []
    while at < len(data):
        if data[at] == 0:  # stored by a release up to 0.5.0
            events += pack_all({ACK: [_UNCOUNTED_ACK.unpack_from(data, at)]})
            at += _UNCOUNTED_ACK.size
            continue
        layout = LAYOUTS_BY_CODE[data[at]]
        row = data[at + 1 : at + 1 + layout.size]
        at += 1 + layout.size
        lengths = layout.row.unpack(row)[2 + layout.fixed :]
        size = sum(length if text else 8 * length for length, text in zip(lengths, layout.are_texts, strict=True))
        if min(lengths, default=0) < 0 or at + size > len(data):
            raise ValueError("truncated event")
        events.append((layout, row, data[at : at + size]))
        at += size
    return events


_HEAD: Final = struct.Struct("<qq")
_SYNCED: Final = struct.Struct("<q")


class TailPart(NamedTuple):
    """The events of one tick, and their place in the log. A part without events only records the log's progress."""

    segment: int
    first: int
    """The number of the first event in the segment."""
    events: list[Packed]
    synced: int
    """Events of the segment that are durable. Less than `first` if unsynced events about live messages follow them."""

    @property
    def reach(self) -> tuple[int, int]:
        """The segment number and event count that the log file had durably reached when this part was written."""
        return self.segment, self.synced


def find_gap(parts: Sequence[TailPart], segment: int, written: int) -> tuple[int, int]:
    """Find events that are neither among the `written` events of the segment's file nor in the tail.

    Returns:
        `first` and `synced` of the first part after such a gap, or (0, 0) if there is no gap.
    """
    for part in parts:
        if part.segment == segment:
            if part.first > written:
                return part.first, part.synced
            written = max(written, part.first + len(part.events))
    return 0, 0


def encode_tail(segment: int, first: int, events: Sequence[Packed], synced: int | None = None) -> bytes:
    """Encode a `TailPart`. `synced` defaults to `first`."""
    if synced is None or synced >= first:
        return _HEAD.pack(segment, first) + join_events(events)
    return _HEAD.pack(-segment, first) + _SYNCED.pack(synced) + join_events(events)


def decode_tail(data: bytes) -> TailPart:
    """Decode the result of `encode_tail`. Raises DecodeError."""
    try:
        segment, first = _HEAD.unpack_from(data)
        if segment >= 0:
            return TailPart(segment, first, split_events(data, _HEAD.size), first)
        (synced,) = _SYNCED.unpack_from(data, _HEAD.size)
        return TailPart(-segment, first, split_events(data, _HEAD.size + _SYNCED.size), synced)
    except (ValueError, IndexError, struct.error) as error:
        raise DecodeError(0, f"invalid log tail ({error})") from None
