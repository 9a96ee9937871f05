"""Codec of the station link, whose frames are in `middleware/model/station_frames.py`."""

from __future__ import annotations

from operator import itemgetter
from typing import Any, Final

from roamcast.middleware.errors import ensure
from roamcast.middleware.model import station_frames as frames
from roamcast.middleware.model.fitness import Ailment, Fitness
from roamcast.middleware.model.fragments import Fragment
from roamcast.middleware.model.health_frames import HealthReport, Waiting
from roamcast.middleware.model.host_frames import PROOF_BYTES_MAX
from roamcast.middleware.model.rows import Row, SpoolItem
from roamcast.middleware.model.station_frames import Beyond, LiveCast, LiveClock
from roamcast.transport import limits
from roamcast.transport.wire.cbor import Reader
from roamcast.transport.wire.config import LAN_LAYOUTS
from roamcast.transport.wire.fields import (
    EXT,
    HOST_ID,
    LIVE_PAST,
    LIVE_TAGS,
    LOSSY,
    NUMBERS,
    PART,
    RUN_ID,
    RUNS_MAX,
    SLOTS,
    SPOOL_ITEM,
    ascending,
    plain_row,
    read_row,
)
from roamcast.transport.wire.host import LIVE_KIND
from roamcast.transport.wire.mail import MAIL_LAYOUTS
from roamcast.transport.wire.membership import GROUP_LAYOUTS, GROUP_VIEW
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
)


class _BatchLayout(Layout[frames.DataBatch]):
    """DATA, which states the origin once, and the numbers of its log entries as differences."""

    def read(self, reader: Reader, count: int) -> frames.DataBatch:
        origin = SLOT.read(reader)
        rows: list[Row] = []
        before = 0
        for _ in range(reader.count(limits.ROWS_MAX)):
            rows.append(read_row(reader, origin, before, may_be_short=True))
            before = rows[-1].n
        return frames.DataBatch(origin, tuple(rows), *[part.read(reader) for part in self.parts[2:count]])


class _BodyLayout(Layout[frames.Body]):
    """BODY, which states the origin once for all its bodies."""

    def read(self, reader: Reader, count: int) -> frames.Body:
        origin = SLOT.read(reader)
        since = NATURAL.read(reader)
        bodies = tuple([SpoolItem(origin, n, item, len(item)) for n, item in _BODIES.read(reader)])
        return frames.Body(origin, since, bodies, NUMBERS.read(reader))


def _plain_body(body: SpoolItem) -> tuple[int, bytes]:
    ensure(body.item is not None, f"body {(body.slot, body.n)} is sent without its bytes")
    return body.n, body.item or b""


MARK_MAX = (1 << 48) - 1
"""The largest digest of a cluster layout and its members."""

_BODY = group(COUNTER, octets(1, limits.ITEM_BYTES_MAX))
_BODIES = ascending(_BODY, limits.NUMBERS_MAX, itemgetter(0))
_PLAIN_BODIES = Field(_BODIES.read, lambda bodies: _BODIES.plain(map(_plain_body, bodies)))


def _plain_rows(rows: tuple[Row, ...]) -> list[Any]:
    return [plain_row(row, rows[at - 1].n if at else 0) for at, row in enumerate(rows)]


_ROWS = Field(lambda reader: (), _plain_rows)  # read by _BatchLayout
_SLOT_LIST = array(SLOT, limits.STATIONS_MAX)
_RUN_STARTS = ascending(group(COUNTER, RUN_ID), RUNS_MAX, itemgetter(0))
_LAST_RUNS = ascending(group(SLOT, RUN_ID), limits.STATIONS_MAX, itemgetter(0))
_PARTS = array(PART, limits.SPOOL_PARTS_MAX)
_PROOF = octets(0, PROOF_BYTES_MAX)
_BEYOND = optional(record(Beyond, integer(1, MARK_MAX), PAIRS, PAIRS, PAIRS, SLOTS))
_AILMENT = Field(lambda reader: Ailment(integer(0, max(Ailment)).read(reader)), int)
_FITNESS = record(Fitness, _AILMENT, NATURAL, FLAG)
_FRAME_BYTES = integer(0, limits.PEER_FRAME_BYTES_MAX)
_CODE = sentence(limits.CODE_BYTES_MAX)
_TEXT = sentence(limits.TEXT_BYTES_MAX)
_PROBLEMS = array(group(_CODE, _TEXT), limits.PROBLEMS_MAX)
_WAITING = optional(record(Waiting, NATURAL, NATURAL, NATURAL, FLAG))


PEER: Final[LinkSchema[frames.StationFrame]] = LinkSchema(
    limits.PEER_FRAME_BYTES_MAX,
    Layout(
        32,
        frames.Link,
        VERSION,
        NAME,
        NAME,
        SLOT,
        UINT64,
        UINT64,
        NATURAL,
        COUNTER,
        COUNTER,
        *4 * (NATURAL,),
        added=(PAIRS,),
    ),
    Layout(33, frames.WentBack, NATURAL, COUNTER, NATURAL, NATURAL, added=(PAIRS,)),
    Layout(34, frames.NoLink),
    Layout(35, frames.Refusal, _CODE, _TEXT),
    Layout(36, LiveClock, NATURAL, NATURAL, optional(POSITION), NATURAL),
    _BatchLayout(40, frames.DataBatch, SLOT, _ROWS, LIVE_TAGS, added=(_RUN_STARTS,)),
    Layout(
        41,
        frames.Claims,
        FLAG,
        *3 * (PAIRS,),
        COUNTER,
        NATURAL,
        _SLOT_LIST,
        GROUP_VIEW,
        _BEYOND,
        added=(LOSSY, PAIRS, FLAG, FLAG, _LAST_RUNS, _FITNESS),
    ),
    Layout(42, frames.Nack, SLOT, COUNTER, COUNTER),
    Layout(43, frames.Pull, SLOT, NATURAL, NUMBERS),
    _BodyLayout(44, frames.Body, SLOT, NATURAL, _PLAIN_BODIES, NUMBERS),
    Layout(45, frames.Keep, SLOT, NUMBERS),
    Layout(46, frames.Kept, SLOT, NUMBERS),
    Layout(
        47,
        LiveCast,
        NATURAL,
        NATURAL,
        LIVE_PAST,
        PAIRS,
        NATURAL,
        NATURAL,
        integer(0, limits.UINT32_MAX),
        LIVE_KIND,
        NATURAL,
        octets(0, limits.BODY_BYTES_MAX),
    ),
    Layout(48, frames.HandoffReq, HOST_ID, NATURAL, NATURAL, POSITION, FLAG, _PARTS, added=(_PROOF,)),
    Layout(49, frames.State, HOST_ID, NATURAL, FLAG, VECTOR, VECTOR, FLAG, NATURAL, NATURAL, PART, EXT),
    Layout(50, frames.SpoolPart, HOST_ID, NATURAL, PART, PART, array(SPOOL_ITEM, limits.SPOOL_ENTRIES_MAX)),
    Layout(51, frames.HandoffNack, HOST_ID, NATURAL, _CODE, NATURAL),
    Layout(84, Fragment, _FRAME_BYTES, _FRAME_BYTES, octets(1, limits.BODY_BYTES_MAX), added=(NATURAL,)),
    Layout(85, frames.Mark, NATURAL),
    Layout(86, frames.MarkEcho, NATURAL),
    Layout(87, HealthReport, _CODE, _TEXT, _PROBLEMS, _SLOT_LIST, *4 * (NATURAL,), FLAG, FLAG, _WAITING),
    *LAN_LAYOUTS,
    *MAIL_LAYOUTS,
    *GROUP_LAYOUTS,
    version=frames.LINK_VERSION,
)

encode_peer = PEER.encode
decode_peer = PEER.decode
