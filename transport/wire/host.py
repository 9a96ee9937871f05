"""Codec of the host link, whose frames are in `middleware/model/host_frames.py`. An agent needs no other codec.

An *item* is one message as a host receives it. `host_fast` has the station's fast paths for items, MSG and ACK.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from roamcast.middleware.model import host_frames as frames
from roamcast.middleware.model import packs, payloads
from roamcast.middleware.model.fragments import FRAGMENT_BYTES, Fragment
from roamcast.middleware.model.rows import CONTROL_KINDS, VALUE_KINDS, Item, Kind
from roamcast.transport import limits
from roamcast.transport.limits import BODY_BYTES_MAX, INT64_MAX
from roamcast.transport.wire.cbor import Reader
from roamcast.transport.wire.properties import MessageLayout, plain_properties, read_properties
from roamcast.transport.wire.schema import (
    COUNTER,
    FLAG,
    NAME,
    NATURAL,
    PAIRS,
    POSITION,
    SLOT,
    UINT64,
    VECTOR,
    VERSION,
    Field,
    Layout,
    LinkSchema,
    array,
    group,
    integer,
    octets,
    optional,
    record,
    sentence,
    text,
)

ITEM_ELEMENTS: Final = 7
TOPIC_ELEMENTS: Final = 9
"""The shortest array lengths of an item without and with a topic."""
ADDED_ELEMENTS: Final = 5
"""The elements that may follow: the properties, `time` with `expires`, `is_placeholder`, and `count`."""
ITEM_KINDS: Final = {int(kind): kind for kind in Kind if kind not in CONTROL_KINDS | {Kind.REPORT}}
"""The kinds that a host can receive, by their number on the wire."""
_FIRST_KIND_WITH_TOPIC: Final = int(Kind.TOPIC)
LIVE_KINDS: Final = (Kind.BROADCAST, Kind.MAIL, Kind.TOPIC)
DATA_KINDS: Final = (Kind.TOPIC, Kind.RETAINED, Kind.SUB, Kind.UNSUB)
"""The kinds that a host can send in TOPIC_DATA."""
PACK_KINDS: Final = LIVE_KINDS
_COUNT: Final = integer(1, packs.MESSAGES_MAX)


def read_item(reader: Reader) -> Item:
    """Read an item. Raises DecodeError."""
    extra = reader.count(TOPIC_ELEMENTS + ADDED_ELEMENTS + limits.EXTRA_ELEMENTS_MAX) - ITEM_ELEMENTS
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
    if kind >= _FIRST_KIND_WITH_TOPIC:
        extra -= TOPIC_ELEMENTS - ITEM_ELEMENTS
        if extra < 0:
            raise reader.error(f"item on a topic of fewer than {TOPIC_ELEMENTS} elements")
        topic = reader.text(1, limits.TOPIC_BYTES_MAX)
        hlc = reader.integer(0, INT64_MAX)
    properties = read_properties(reader) if extra else b""
    if properties or body.startswith(payloads.MARKER):
        body = payloads.join(properties, body)
    # Positional, because keywords would add about 1 us to every message.
    item = Item(slot, n, sender, incarnation32, number, ITEM_KINDS[kind], body, topic, hlc)
    if extra > 1:
        item.time = reader.integer(0, INT64_MAX)
        item.expires = reader.integer(0, INT64_MAX) if extra > 2 else 0
        if extra > 3:
            item.is_placeholder = FLAG.read(reader)
        if extra > 4:
            item.count = _COUNT.read(reader)
            reader.extras(extra - ADDED_ELEMENTS)
            if item.count > 1 and item.kind is not Kind.REFUSED:
                _check_pack(reader, item.kind, None if item.is_placeholder else item.body, item.count)
    return item


def _check_pack(reader: Reader, kind: Kind, payload: bytes | None, count: int) -> None:
    if kind not in PACK_KINDS:
        raise reader.error(f"kind {kind:d} is not allowed in a pack")
    if payload is not None and not packs.is_valid(payload, count):
        raise reader.error(f"the body is not a pack of {count} messages and at most {packs.BYTES_MAX} bytes")


def plain_item(item: Item) -> list[Any]:
    """Return the plain form of an item."""
    properties, body = payloads.split(item.body)
    plain = [item.slot, item.n, item.sender, item.incarnation32, item.number, int(item.kind), body]
    if item.kind >= _FIRST_KIND_WITH_TOPIC:
        plain += item.topic, item.hlc
    has_times = item.time or item.expires or item.is_placeholder or item.count > 1
    if properties or has_times:
        plain.append(plain_properties(properties) if properties else None)
    if has_times:  # `expires` is written even if it is 0, because `host_fast.item_as_of` reads it from the end
        plain += item.time, item.expires
        if item.count > 1:
            plain += item.is_placeholder, item.count
        elif item.is_placeholder:
            plain.append(True)
    return plain


def _read_entries(reader: Reader) -> list[tuple[int, Item]]:
    count = reader.count(2 * limits.MSG_ENTRIES_MAX)
    if count & 1:
        raise reader.error("a step without its item")
    entries: list[tuple[int, Item]] = []
    for _ in range(count // 2):
        step = reader.integer(0, limits.UINT64_MAX)
        item = read_item(reader)
        if step == 0 and not (entries and _may_share_position(entries[-1][1], item)):
            raise reader.error("positions do not ascend")
        entries.append((step, item))
    return entries


def _may_share_position(before: Item, item: Item) -> bool:
    """Return whether the two are a subscription and its topic's retained message, which share a position."""
    return before.kind is Kind.SUB and item.topic == before.topic and item.kind in VALUE_KINDS


def _read_skipped(reader: Reader) -> list[int]:
    count = reader.count(3 * limits.SKIPPED_MAX)
    if count % 3:
        raise reader.error("an incomplete triple in skipped")
    return reader.integers(count)


def _absolute_skipped(reader: Reader, prev: int, last: int, flat: list[int]) -> tuple[tuple[int, int, int], ...]:
    """Reverse the delta encoding of `plain_token_fields`. Raises DecodeError."""
    skipped = []
    reached: dict[int, int] = {}
    at = prev
    numbers = iter(flat)
    for step, slot, increase in zip(numbers, numbers, numbers, strict=True):
        at += step
        n = reached[slot] = reached.get(slot, 0) + increase
        if step < 0 or at > last:
            raise reader.error("positions in skipped do not ascend, or are above the frame's last")
        if not (0 <= slot <= limits.SLOT_MAX and increase >= 0 and n <= limits.COUNTER_MAX):
            raise reader.error("a slot or number in skipped is out of range")
        skipped.append((at, slot, n))
    return tuple(skipped)


def plain_token_fields(prev: int, skipped: Sequence[tuple[int, int, int]], clock: int) -> list[Any]:
    """Return the elements that the resume token appends to MSG; none if both fields have their default values.

    `skipped` becomes the flat array [step, slot, increase, ...]. A step is the increase in position, initially from
    `prev`. An increase is relative to the slot's previous number in the array, initially to 0.
    """
    flat: list[int] = []
    reached: dict[int, int] = {}
    at = prev
    for position, slot, n in skipped:
        flat += (position - at, slot, n - reached.get(slot, 0))
        reached[slot] = n
        at = position
    if clock:
        return [flat, clock]
    return [flat] if flat else []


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


class _DataLayout[F: (frames.Data, frames.TopicData)](MessageLayout[F]):
    """DATA or TOPIC_DATA, which may be a pack."""

    def read(self, reader: Reader, count: int) -> F:
        frame = MessageLayout.read(self, reader, count)
        if frame.count > 1:
            kind = frame.kind if isinstance(frame, frames.TopicData) else Kind.MAIL
            _check_pack(reader, kind, frame.body, frame.count)
        return frame


class _MsgLayout(Layout[frames.Msg]):
    """MSG, whose entries are the flat array [step, item, step, item, ...]. A step is the increase in position."""

    def read(self, reader: Reader, count: int) -> frames.Msg:
        prev, last, steps, *added = [part.read(reader) for part in self.parts[:count]]
        at = prev
        entries = []
        for step, item in steps:
            at += step
            entries.append((at, item))
        if at > last:
            raise reader.error(f"position {at} is above the frame's last {last}")
        if added:
            added[0] = _absolute_skipped(reader, prev, last, added[0])
        return frames.Msg(prev, last, tuple(entries), *added)

    def plain(self, frame: frames.Msg) -> list[Any]:
        at = frame.prev
        entries: list[Any] = []
        for position, item in frame.entries:
            entries += [position - at, plain_item(item)]
            at = position
        added = plain_token_fields(frame.prev, frame.skipped, frame.clock)
        return [self.kind, frame.prev, frame.last, entries, *added]


_BODY = octets(0, BODY_BYTES_MAX)
_TEXT = sentence(limits.TEXT_BYTES_MAX)
_BODY_SIZE = integer(0, BODY_BYTES_MAX)
_ENDPOINT = text(1, limits.ENDPOINT_BYTES_MAX)
_KEY = octets(limits.KEY_BYTES, limits.KEY_BYTES)
_STATIONS = array(group(NAME, SLOT, _ENDPOINT, _KEY), limits.STATIONS_MAX)
_PING_S = integer(0, limits.PING_S_MAX)
_TOPIC = text(1, limits.TOPIC_BYTES_MAX)
_TOPICS = array(_TOPIC, limits.LISTED_MAX)
_ENDED = array(group(SLOT, COUNTER, text(0, limits.TOPIC_BYTES_MAX)), limits.ENDED_MAX)
_UINT32 = integer(0, limits.UINT32_MAX)
_ON_TOPIC = text(0, limits.TOPIC_BYTES_MAX)
_STORED = array(NATURAL, frames.STORED_MAX)
_ABSENT = array(NATURAL, limits.ABSENT_MAX)
_FRAGMENT = octets(1, FRAGMENT_BYTES)
_RUN_BODY = Field(lambda reader: payloads.join(b"", reader.octets(0, BODY_BYTES_MAX)))
"""A body in a run. `runs.coalesce` admits only payloads that are their own body, so the encoder need not split them."""
_RUN_BODIES = array(_RUN_BODY, frames.RUN_MESSAGES_MAX)
_RUN_STAMPED_BODIES = array(group(_RUN_BODY, NATURAL), frames.RUN_MESSAGES_MAX)
_PAGE_ENTRIES = array(group(NATURAL, Field(read_item, plain_item)), limits.MSG_ENTRIES_MAX)
_DATA_KIND = Field(_read_data_kind, int)
_LATER = (NATURAL, NATURAL, _COUNT)
_PROOF = octets(0, frames.PROOF_BYTES_MAX)
_PASS = octets(0, 128)
_TOKEN = optional(record(frames.ResumeToken, VECTOR, VECTOR, VECTOR))
_GRANT = optional(record(frames.Grant, VECTOR, VECTOR, NATURAL))

UP: Final[LinkSchema[frames.UpFrame]] = LinkSchema(
    limits.UP_FRAME_BYTES_MAX,
    Layout(
        1,
        frames.Hello,
        VERSION,
        NAME,
        UINT64,
        FLAG,
        NATURAL,
        SLOT,
        NATURAL,
        POSITION,
        NATURAL,
        _PING_S,
        added=(_TOKEN, group(NATURAL, NATURAL), _PROOF, NATURAL, VECTOR, _PASS),
    ),
    Layout(2, frames.Ack, NATURAL, POSITION, added=(VECTOR,)),
    _DataLayout(3, frames.Data, NATURAL, NATURAL, POSITION, optional(NAME), _BODY, later=_LATER),
    _DataLayout(
        24,
        frames.TopicData,
        NATURAL,
        NATURAL,
        POSITION,
        _DATA_KIND,
        _TOPIC,
        _BODY,
        added=(NATURAL,),
        later=_LATER,
    ),
    Layout(4, frames.Ping, NATURAL, POSITION, added=(VECTOR, NATURAL, _PASS)),
    Layout(5, frames.Detach, NATURAL),
    Layout(6, frames.Leave, NATURAL),
    Layout(21, frames.Seen, NATURAL, PAIRS, NATURAL, NATURAL, _STORED),
    Layout(26, frames.Heard, NATURAL),
    MessageLayout(
        27, frames.LiveData, NATURAL, NATURAL, optional(_TOPIC), FLAG, NATURAL, _BODY, NATURAL, later=(NATURAL,)
    ),
    Layout(90, Fragment, NATURAL, integer(1, limits.UP_FRAME_BYTES_MAX), _FRAGMENT, added=(NATURAL,)),
    Layout(91, frames.LiveFlow, FLAG),
    Layout(96, frames.DataRun, NATURAL, NATURAL, POSITION, optional(NAME), _RUN_BODIES),
    Layout(97, frames.TopicRun, NATURAL, NATURAL, POSITION, _TOPIC, _RUN_STAMPED_BODIES),
    Layout(98, frames.RetainedAck, NATURAL, NATURAL),
)
DOWN: Final[LinkSchema[frames.DownFrame]] = LinkSchema(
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
        added=(_GRANT, _PROOF, NATURAL, FLAG, NATURAL, FLAG, optional(POSITION), group(NATURAL, NATURAL)),
    ),
    _MsgLayout(9, frames.Msg, POSITION, POSITION, Field(_read_entries), added=(Field(_read_skipped), NATURAL)),
    Layout(10, frames.Uack, NATURAL, NATURAL, SLOT, COUNTER, added=(_PROOF,)),
    Layout(
        11,
        frames.Pong,
        POSITION,
        NATURAL,
        PAIRS,
        added=(NATURAL, NATURAL, _PROOF, _PING_S, VECTOR, optional(POSITION), NATURAL, _TOPICS),
    ),
    Layout(12, frames.Wait, _TEXT, SLOT, NATURAL, added=(NATURAL,)),
    Layout(13, frames.Reset, NATURAL, added=(NATURAL,)),
    Layout(14, frames.Stale, NATURAL),
    Layout(15, frames.Replaced, NATURAL),
    Layout(16, frames.Refused, sentence(limits.CODE_BYTES_MAX), _TEXT),
    Layout(17, frames.NoSession),
    Layout(18, frames.Left),
    Layout(20, frames.Move, _STATIONS),
    Layout(22, frames.Ask, NATURAL),
    Layout(25, frames.Unsubscribed, NATURAL, _ENDED, added=(VECTOR,)),
    MessageLayout(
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
        added=(VECTOR, NATURAL),
    ),
    Layout(29, frames.LiveRefused, sentence(limits.CODE_BYTES_MAX), _TEXT, NATURAL),
    Layout(92, Fragment, NATURAL, integer(1, limits.DOWN_FRAME_BYTES_MAX), _FRAGMENT, added=(NATURAL,)),
    Layout(93, frames.LinkOptions, NATURAL, added=(FLAG, FLAG)),
    Layout(94, frames.Progress),
    Layout(95, frames.Rejected, NATURAL, NATURAL, SLOT, COUNTER, _TEXT),
    Layout(99, frames.RetainedPage, NATURAL, _PAGE_ENTRIES, FLAG),
)

encode_up = UP.encode
encode_down = DOWN.encode
decode_down = DOWN.decode
