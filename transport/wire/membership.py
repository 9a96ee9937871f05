"""Layouts of the membership frames: the view in CLAIMS, custody records for a successor, slots and snapshots."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import fields
from itertools import pairwise
from operator import attrgetter, itemgetter
from typing import Any, Final

from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model import station_frames as frames
from roamcast.middleware.model.backlog import Duplicate
from roamcast.middleware.model.rows import Row, Vector
from roamcast.middleware.model.timeline import RUN_IDS, Run
from roamcast.middleware.model.view import Closing, Ending, GroupView, View
from roamcast.middleware.model.writes import UNKNOWN_POSITION, HostEntry, LastValue, Legacy, RecordImage
from roamcast.transport import limits
from roamcast.transport.limits import PLACE_MAX, STATIONS_MAX
from roamcast.transport.wire.cbor import BYTES, Reader
from roamcast.transport.wire.fields import (
    EXT,
    HOST_ID,
    HOST_STATE,
    LOSSY,
    MEMBER,
    PART,
    RUN_ID,
    RUNS_MAX,
    SLOTS,
    SPOOL_ITEM,
    ascending,
    distinct,
    plain_row,
    read_row,
)
from roamcast.transport.wire.schema import (
    COUNTER,
    FLAG,
    NATURAL,
    POSITION,
    SLOT,
    UINT64,
    VECTOR,
    Field,
    Layout,
    array,
    group,
    integer,
    optional,
    record,
)

# ---- the view in CLAIMS ----


def _check_nested(reader: Reader, *sets: Iterable[int]) -> None:
    """Raise DecodeError unless each set contains the next."""
    if not all(set(inner).issubset(outer) for outer, inner in pairwise(sets)):
        raise reader.error("a view that contradicts itself")


_CLOSING = record(Closing, MEMBER, SLOT, COUNTER, COUNTER)
_CLOSINGS = ascending(_CLOSING, STATIONS_MAX, attrgetter("slot"))
_WHOLE_VIEW = record(GroupView, SLOTS, SLOTS, SLOTS, SLOTS, FLAG, _CLOSINGS)


def _read_view(reader: Reader) -> GroupView:
    if reader.data[reader.pos] >> 5 == BYTES:
        return GroupView(SLOTS.read(reader))
    view: GroupView = _WHOLE_VIEW.read(reader)
    if view == GroupView(view.members):
        raise reader.error("a view with only members must use the short form")
    _check_nested(reader, view.members, view.closed, view.final)
    _check_nested(reader, view.closed, view.released)
    _check_nested(reader, view.closed, [closing.slot for closing in view.closings])
    return view


def _plain_view(view: GroupView | None) -> Any:
    if view is None:
        raise InvariantError("CLAIMS are sent without a view of the group")
    return SLOTS.plain(view.members) if view == GroupView(view.members) else _WHOLE_VIEW.plain(view)


GROUP_VIEW = Field(_read_view, _plain_view)


# ---- custody records for a successor ----


def _read_ext(reader: Reader) -> tuple[tuple[str, bytes], ...]:
    return tuple(EXT.read(reader).items())


_PLACE = integer(-PLACE_MAX - 1, PLACE_MAX)
_SHIFT = integer(0, PLACE_MAX)
_KEY = group(NATURAL, UINT64, NATURAL)
_LEGACY = record(Legacy, FLAG, FLAG, NATURAL, Field(_read_ext, lambda extensions: EXT.plain(dict(extensions))))
_IMAGE = record(
    RecordImage,
    HOST_ID,
    NATURAL,
    NATURAL,
    NATURAL,
    NATURAL,
    VECTOR,
    _PLACE,
    integer(-PLACE_MAX - 1, UNKNOWN_POSITION),
    VECTOR,
    optional(group(SLOT, NATURAL)),
    _SHIFT,
    FLAG,
    FLAG,
    FLAG,
    NATURAL,
    _SHIFT,
    optional(_LEGACY),
)
_SPOOL = ascending(group(_PLACE, SPOOL_ITEM), limits.SPOOL_ENTRIES_MAX, itemgetter(0))


# ---- the snapshot for a joining station ----


def _read_log_entry(reader: Reader) -> tuple[int, int, Vector, Row]:
    if reader.count(5) != 5:
        raise reader.error("array of 5 expected")
    return NATURAL.read(reader), POSITION.read(reader), VECTOR.read(reader), read_row(reader, SLOT.read(reader))


def _plain_log_entry(placed: tuple[int, int, Vector, Row]) -> list[Any]:
    position, audience, delivered, row = placed
    return [position, audience, delivered, row.slot, plain_row(row)]


def _by_slot(value: Field) -> Field:
    """Return a field for a dict keyed by slot, encoded as [slot, value] pairs in ascending order."""
    lines = ascending(group(MEMBER, value), STATIONS_MAX, itemgetter(0))
    return Field(lambda reader: dict(lines.read(reader)), lambda values: lines.plain(values.items()))


def _read_slot_set(reader: Reader) -> frozenset[int]:
    return frozenset(SLOTS.read(reader))


_SLOT_SET = Field(_read_slot_set, SLOTS.plain)
_CLOSED = _by_slot(SLOT)
_FINAL = _by_slot(record(Ending, SLOT, COUNTER, VECTOR))
_VIEW = group(SLOTS, _CLOSED, _FINAL, _SLOT_SET, FLAG, SLOT, SLOT, FLAG, SLOT, LOSSY, _SLOT_SET, _SLOT_SET)
_VIEW_FIELDS = attrgetter(*[field.name for field in fields(View)])


def _read_durable_view(reader: Reader) -> View:
    view = View(*_VIEW.read(reader))
    _check_nested(reader, view.members, view.closed, view.final)
    _check_nested(reader, view.closed, view.released)
    _check_nested(reader, view.closed, [cause for cause in view.lossy if cause not in RUN_IDS])
    _check_nested(reader, view.members, view.uncopied | view.joining)
    return view


def _read_taken(reader: Reader) -> tuple[tuple[int, int], ...]:
    ranges: tuple[tuple[int, int], ...] = _RANGES.read(reader)
    before = 0
    for first, last in ranges:
        if not before < first <= last:
            raise reader.error("ranges are not ascending, or they touch")
        before = last + 1
    return ranges


_RANGES = array(group(NATURAL, NATURAL), limits.TAKEN_MAX)
_DURABLE_VIEW = Field(_read_durable_view, lambda view: _VIEW.plain(_VIEW_FIELDS(view)))
_REPLACED = array(UINT64, limits.REPLACED_MAX)
_HOST = record(HostEntry, NATURAL, UINT64, group(NATURAL, SLOT, COUNTER), FLAG, _REPLACED, Field(_read_taken))
_ROWS = ascending(Field(_read_log_entry, _plain_log_entry), limits.ROWS_MAX, itemgetter(0))
_DUPLICATE = group(SLOT, COUNTER, NATURAL, NATURAL, UINT64, NATURAL, POSITION)
_DUPLICATES = array(Field(lambda reader: Duplicate(*_DUPLICATE.read(reader)), _DUPLICATE.plain), limits.DUPLICATES_MAX)
_HOSTS = distinct(_HOST, limits.SNAPSHOT_HOSTS_MAX, attrgetter("number"))
_HOST_STATES = distinct(HOST_STATE, limits.SNAPSHOT_HOSTS_MAX, attrgetter("number"))
_LAST = record(LastValue, NATURAL, group(NATURAL, NATURAL, NATURAL), SLOT, COUNTER, NATURAL, FLAG)
_VALUES = distinct(group(_LAST, SPOOL_ITEM), limits.VALUES_MAX, lambda pair: pair[0].topic)
_PROGRESS = (NATURAL, group(NATURAL, NATURAL), NATURAL)
_REQUEST = record(frames.SnapshotReq, *_PROGRESS)

GROUP_LAYOUTS: Final[tuple[Layout[Any], ...]] = (
    Layout(72, frames.Adopt, _IMAGE, PART, _SHIFT, _SHIFT),
    Layout(73, frames.AdoptPart, _KEY, PART, PART, _SPOOL),
    Layout(74, frames.Adopted, _KEY),
    Layout(75, frames.Reserve, MEMBER, UINT64),
    Layout(76, frames.Reserved, MEMBER, UINT64, FLAG, SLOT),
    Layout(77, frames.SnapshotReq, *_PROGRESS),
    Layout(
        78,
        frames.Snapshot,
        _REQUEST,
        _REQUEST,
        _ROWS,
        _DUPLICATES,
        _HOSTS,
        _HOST_STATES,
        _VALUES,
        FLAG,
        VECTOR,
        VECTOR,
        NATURAL,
        NATURAL,
        _DURABLE_VIEW,
        added=(array(record(Run, MEMBER, RUN_ID, COUNTER, NATURAL), RUNS_MAX),),
    ),
)
