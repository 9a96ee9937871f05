"""Codec of the host link, whose frames are in `middleware/model/host_frames.py`. An agent needs no other codec.

An *item* is one message as a host receives it. `host_fast` has the station's fast paths for items, MSG and ACK.
"""

from __future__ import annotations

from typing import Any, Final

from cbor2 import dumps

from roamcast.middleware.model import host_frames as frames
from roamcast.middleware.model.fragments import FRAGMENT_BYTES, Fragment
from roamcast.middleware.model.rows import VALUE_KINDS, Item, Kind
from roamcast.transport import limits
from roamcast.transport.limits import BODY_BYTES_MAX, INT64_MAX
from roamcast.transport.wire.cbor import Reader
from roamcast.transport.wire.schema import (
    COUNTER,
    FLAG,
    NAME,
    NATURAL,
    PAIRS,
    POSITION,
    SLOT,
    UINT64,
    VERSION,
    Field,
    Layout,
    Link,
    array,
    group,
    integer,
    octets,
    optional,
    sentence,
    text,
)

ITEM_ELEMENTS: Final = 7
TOPIC_ELEMENTS: Final = 9
"""Array lengths of an item without and with a topic."""
PLAIN_KINDS: Final = (Kind.BROADCAST, Kind.MAIL, Kind.REFUSED)
ITEM_KINDS: Final = {int(kind): kind for kind in PLAIN_KINDS + tuple(Kind)[Kind.TOPIC :]}
"""The kinds that a host can receive, by their number on the wire."""
LIVE_KINDS: Final = (Kind.BROADCAST, Kind.MAIL, Kind.TOPIC)
DATA_KINDS: Final = (Kind.TOPIC, Kind.RETAINED, Kind.SUB, Kind.UNSUB)
"""The kinds that a host can send in TOPIC_DATA."""


def read_item(reader: Reader) -> Item:
    """Read an item. Raises DecodeError."""
    extra = reader.count(TOPIC_ELEMENTS + limits.EXTRA_ELEMENTS_MAX) - ITEM_ELEMENTS
    if extra < 0:
        raise reader.error(f"item of fewer than {ITEM_ELEMENTS} elements")
    slot, n = reader.integers(2)
    sender = reader.text(1, limits.NAME_BYTES_MAX)
    incarnation32, number, kind = reader.integers(3)
    body = reader.octets(0, BODY_BYTES_MAX)
    if not (
        0 <= slot <= limits.SLOT_MAX
        and 1 <= n <= limits.COUNTER_MAX
        and 0 <= incarnation32 <= limits.UINT32_MAX
        and 0 <= number <= INT64_MAX
        and kind in ITEM_KINDS
    ):
        raise reader.error("a number of the item is out of range")
    topic = ""
    hlc = 0
    if kind >= Kind.TOPIC:
        extra -= TOPIC_ELEMENTS - ITEM_ELEMENTS
        if extra < 0:
            raise reader.error(f"item on a topic of fewer than {TOPIC_ELEMENTS} elements")
        topic = reader.text(1, limits.TOPIC_BYTES_MAX)
        hlc = reader.integer(0, INT64_MAX)
    reader.extras(extra)
    return Item(slot, n, sender, incarnation32, number, ITEM_KINDS[kind], body, topic, hlc)


def plain_item(item: Item) -> list[Any]:
    """Return the plain form of an item."""
    plain = [item.slot, item.n, item.sender, item.incarnation32, item.number, int(item.kind), item.body]
    return [*plain, item.topic, item.hlc] if item.kind >= Kind.TOPIC else plain


def _read_entries(reader: Reader) -> list[tuple[int, Item]]:
    count = reader.count(2 * limits.MSG_ENTRIES_MAX)
    if count & 1:
        raise reader.error("a step without its item")
    entries: list[tuple[int, Item]] = []
    for _ in range(count // 2):
        (step,) = reader.integers(1)
        item = read_item(reader)
        if step < 1 and not (step == 0 and entries and _may_share_position(entries[-1][1], item)):
            raise reader.error("positions do not ascend")
        entries.append((step, item))
    return entries


def _may_share_position(before: Item, item: Item) -> bool:
    """Return whether the two are a subscription and its topic's retained message, which share a position."""
    return before.kind is Kind.SUB and item.topic == before.topic and item.kind in VALUE_KINDS


def _read_data_kind(reader: Reader) -> Kind:
    kind = reader.integer(0, limits.UINT32_MAX)
    if kind not in DATA_KINDS:
        raise reader.error(f"kind {kind} is not allowed on a topic")
    return Kind(kind)


def _read_live_kind(reader: Reader) -> Kind:
    kind = reader.integer(0, limits.UINT32_MAX)
    if kind not in LIVE_KINDS:
        raise reader.error(f"kind {kind} is not allowed in a live message")
    return Kind(kind)


LIVE_KIND: Final = Field(_read_live_kind, int)


class _MsgLayout(Layout[frames.Msg]):
    """MSG, whose entries are the flat array [step, item, step, item, ...]. A step is the increase in position."""

    def read(self, reader: Reader) -> frames.Msg:
        prev, last, steps = (part.read(reader) for part in self.parts)
        at = prev
        entries = []
        for step, item in steps:
            at += step
            entries.append((at, item))
        if at > last:
            raise reader.error(f"position {at} is above the frame's last {last}")
        return frames.Msg(prev, last, tuple(entries))

    def encode(self, frame: frames.Msg) -> bytes:
        at = frame.prev
        entries: list[Any] = []
        for position, item in frame.entries:
            entries += [position - at, plain_item(item)]
            at = position
        return dumps([self.kind, frame.prev, frame.last, entries])


_BODY = octets(0, BODY_BYTES_MAX)
_TEXT = sentence(limits.TEXT_BYTES_MAX)
_BODY_SIZE = integer(0, BODY_BYTES_MAX)
_ENDPOINT = text(1, limits.ENDPOINT_BYTES_MAX)
_KEY = octets(limits.KEY_BYTES, limits.KEY_BYTES)
_STATIONS = array(group(NAME, SLOT, _ENDPOINT, _KEY), limits.STATIONS_MAX)
_PING_S = integer(0, limits.PING_S_MAX)
_TOPIC = text(1, limits.TOPIC_BYTES_MAX)
_ENDED = array(group(SLOT, COUNTER, text(0, limits.TOPIC_BYTES_MAX)), limits.ENDED_MAX)
_UINT32 = integer(0, limits.UINT32_MAX)
_ON_TOPIC = text(0, limits.TOPIC_BYTES_MAX)
_STORED = array(NATURAL, frames.STORED_MAX)
_ABSENT = array(NATURAL, limits.ABSENT_MAX)
_FRAGMENT = octets(1, FRAGMENT_BYTES)

UP: Final[Link[frames.UpFrame]] = Link(
    limits.UP_FRAME_BYTES_MAX,
    Layout(1, frames.Hello, VERSION, NAME, UINT64, FLAG, NATURAL, SLOT, NATURAL, POSITION, NATURAL, _PING_S),
    Layout(2, frames.Ack, NATURAL, POSITION),
    Layout(3, frames.Data, NATURAL, NATURAL, POSITION, optional(NAME), _BODY),
    Layout(24, frames.TopicData, NATURAL, NATURAL, POSITION, Field(_read_data_kind, int), _TOPIC, _BODY),
    Layout(4, frames.Ping, NATURAL, POSITION),
    Layout(5, frames.Detach, NATURAL),
    Layout(6, frames.Leave, NATURAL),
    Layout(21, frames.Seen, NATURAL, PAIRS, NATURAL, NATURAL, _STORED),
    Layout(26, frames.Heard, NATURAL),
    Layout(27, frames.LiveData, NATURAL, NATURAL, optional(_TOPIC), FLAG, NATURAL, _BODY, NATURAL),
    Layout(90, Fragment, NATURAL, integer(1, limits.UP_FRAME_BYTES_MAX), _FRAGMENT),
    Layout(91, frames.LiveFlow, FLAG),
)
DOWN: Final[Link[frames.DownFrame]] = Link(
    limits.DOWN_FRAME_BYTES_MAX,
    Layout(
        8,
        frames.Welcome,
        VERSION,
        NATURAL,
        NATURAL,
        FLAG,
        POSITION,
        _BODY_SIZE,
        NATURAL,
        _STATIONS,
        PAIRS,
        _ABSENT,
        _ENDED,
        NATURAL,
    ),
    _MsgLayout(9, frames.Msg, POSITION, POSITION, Field(_read_entries)),
    Layout(10, frames.Uack, NATURAL, NATURAL, SLOT, COUNTER),
    Layout(11, frames.Pong, POSITION, NATURAL, PAIRS),
    Layout(12, frames.Wait, _TEXT, SLOT, NATURAL),
    Layout(13, frames.Reset, NATURAL),
    Layout(14, frames.Stale, NATURAL),
    Layout(15, frames.Replaced, NATURAL),
    Layout(16, frames.Refused, sentence(limits.CODE_BYTES_MAX), _TEXT),
    Layout(17, frames.NoSession),
    Layout(18, frames.Left),
    Layout(20, frames.Move, _STATIONS),
    Layout(22, frames.Ask, NATURAL),
    Layout(23, frames.Fates, NATURAL, _ABSENT),
    Layout(25, frames.Unsubscribed, NATURAL, _ENDED),
    Layout(
        28,
        frames.LiveMsg,
        POSITION,
        group(NATURAL, SLOT),
        NAME,
        _UINT32,
        LIVE_KIND,
        _ON_TOPIC,
        NATURAL,
        NATURAL,
        _BODY,
    ),
    Layout(29, frames.LiveRefused, sentence(limits.CODE_BYTES_MAX), _TEXT, NATURAL),
    Layout(92, Fragment, NATURAL, integer(1, limits.DOWN_FRAME_BYTES_MAX), _FRAGMENT),
    Layout(93, frames.LinkOptions, NATURAL),
    Layout(94, frames.Progress),
    Layout(95, frames.Rejected, NATURAL, NATURAL, SLOT, COUNTER, _TEXT),
)

encode_up = UP.encode
encode_down = DOWN.encode
decode_down = DOWN.decode
