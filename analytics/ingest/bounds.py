"""Range checks that drop log rows with impossible values and mark their segment as damaged.

A faulty or malicious station can sign any value. Without these checks, one such value could stop the audit or exhaust
its memory, and so hide all other violations.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import numpy as np

from roamcast.analytics.model.evidence import DAMAGED, OPEN, TORN, Columns, Segment, rows
from roamcast.analytics.model.ids import N_MAX
from roamcast.analytics.model.tables import Flags
from roamcast.middleware.model.delivery_log import DIGEST_MODULUS, EVENTS, INTS, ORDER, PLACE_ZERO, TEXT, WORD
from roamcast.middleware.model.packs import MESSAGES_MAX
from roamcast.middleware.model.rows import DIRECT_KINDS, PRESENCE_KINDS, Kind
from roamcast.middleware.model.timeline import RUN_IDS

SLOT_MAX = 1_023
"""The highest slot. A test checks that it agrees with transport/limits.py."""

EPOCH_MAX = (1 << 22) - 1
"""The highest epoch of a session."""

TIME_MAX = 1 << 56
"""The latest time in microseconds, in the year 4253."""

STAMP_MAX = (1 << 53) - 1
"""The latest timestamp of a live message in microseconds, in the year 2255."""

_slot, _n, _epoch, _time = (0, SLOT_MAX), (0, N_MAX), (0, EPOCH_MAX), (0, TIME_MAX)
_position, _host, _small = (1 - PLACE_ZERO, PLACE_ZERO - 1), (0, (SLOT_MAX + 1 << 32) - 1), (0, 127)
_topic = (0, (1 << 63) - 1)

BOUNDS = {
    "seq": (0, (1 << 31) - 1),
    "wall": _time,
    "hlc": _time,
    "position": _position,
    "slot": _slot,
    "heir": _slot,
    "cut": _n,
    "kind": _small,
    "what": _small,
    "gap": _small,
    "outcome": _small,
    "host": _host,
    "addressee": _topic,
    "number": _time,
    "n": _n,
    "taken_e": _time,
    "taken_c": _position,
    "e": _epoch,
    "le": _epoch,
    "c": _position,
    "at": _position,
    "stamp": (0, STAMP_MAX),
    "horizon": (0, STAMP_MAX),
    "reading": (0, STAMP_MAX),
    "delta": _time,
    "deadline": _time,
    "hosts": (0, (1 << 31) - 1),
    "cause": _small,
    "count": _n,
    "taken": _n,
    "handed": _n,
    "left": (-TIME_MAX, TIME_MAX),
    "after": _position,
    "size": (0, (1 << 31) - 1),
    "host32": (0, (1 << 32) - 1),
    "topic": _topic,
    "last": _position,
    "alone": _small,
    "more": _small,
    "life": _n,
    "wiped": _epoch,
    "ended": _small,
    "confirmed": _small,
    "tokens": _small,
    "home": _slot,
    "span": (-1, 2 * PLACE_ZERO),
    "digest": (0, DIGEST_MODULUS - 1),
}
"""The lowest and the highest valid value of each column."""

BY_KIND = {
    "addressee": (_host[1], {*range(Kind.TOPIC), *DIRECT_KINDS}),
    "taken_e": (_epoch[1], set(Kind) - PRESENCE_KINDS),
}
"""The columns of `order` events that have a lower maximum for some kinds of entry, as (maximum, kinds)."""

BY_EVENT = {
    ("ack", "count"): (0, (1 << 31) - 1),
    ("packed", "count"): (2, MESSAGES_MAX),
    ("lossy", "slot"): (0, RUN_IDS[-1]),
    ("posted", "addressee"): _slot,
    ("posted", "number"): _n,
    ("arrived", "number"): _n,
    ("heard", "after"): _time,
}
"""The bounds that replace `BOUNDS` for a column of one event."""

TUPLES: Mapping[str, tuple[int, ...]] = dict.fromkeys(("stamp", "spool", "vector", "floor"), (SLOT_MAX, N_MAX)) | {
    "past": (SLOT_MAX, STAMP_MAX),
    "closed": (SLOT_MAX, SLOT_MAX, N_MAX),
    "ended_topics": (_topic[1],),
    "numbers": (BOUNDS["number"][1],),
    "entries": (BOUNDS["span"][1], BOUNDS["digest"][1]),
}
"""The columns that are flat lists of tuples, with the highest valid tuple. Other lists hold one n per slot."""


def without_invalid_rows(segment: Segment) -> Segment:
    """Return the segment without its invalid rows. A closed segment that had any becomes DAMAGED."""
    kept: dict[str, Columns] = {}
    what = ""
    for event, columns in segment.events.items():
        good = _valid_rows(event, columns)
        if not good.all():
            what = what or f"row {columns['seq'][good.argmin()]} has an impossible value: {event}"
            columns = select_rows(columns, good)
        kept[event] = columns
    if not what:
        return segment
    status = segment.status if segment.status in (OPEN, TORN) else DAMAGED
    return replace(segment, events=kept, status=status, reason="; ".join(filter(None, (what, segment.reason))))


def _valid_rows(event: str, columns: Columns) -> Flags:
    good: Flags = np.ones(rows(columns), bool)
    for name, values in columns.items():
        kind = EVENTS[event].get(name)
        if kind in (TEXT, WORD):
            continue
        if kind == INTS:
            good &= _valid_lists(name, np.asarray(values), np.asarray(columns[name + "_len"]).astype(np.int64))
        elif name in BOUNDS and len(values):
            least, most = BY_EVENT.get((event, name), BOUNDS[name])
            least += name == "host" and event != ORDER  # control entries have no host
            if values.min() < least or values.max() > most:
                good &= (values >= least) & (values <= most)
        if event == ORDER and name in BY_KIND and len(values):
            most, kinds = BY_KIND[name]
            if values.max() > most:
                good &= (values <= most) | ~np.isin(columns["kind"], list(kinds))
    return good


def _valid_lists(name: str, values: Any, lengths: Any) -> Flags:
    most: Any = N_MAX
    width = len(TUPLES.get(name, (N_MAX,)))
    good: Flags = (lengths <= width * (N_MAX if name in ("spool", "numbers", "entries") else SLOT_MAX + 1)) & (
        lengths % width == 0
    )
    if name in TUPLES:
        place = np.arange(len(values)) - np.repeat(np.cumsum(lengths) - lengths, lengths)
        most = np.array(TUPLES[name])[place % width]
    bad = (values < 0) | (values > most)
    if bad.any():
        good[np.repeat(np.arange(len(lengths)), lengths)[bad]] = False
    return good


def select_rows(columns: Mapping[str, Any], keep: Flags) -> dict[str, Any]:
    """Return the rows of `columns` for which `keep` is true."""
    result: dict[str, Any] = {}
    for name, values in columns.items():
        if isinstance(values, list):
            result[name] = [value for value, kept in zip(values, keep.tolist(), strict=True) if kept]
        elif name + "_len" in columns:
            result[name] = np.asarray(values)[np.repeat(keep, np.asarray(columns[name + "_len"]).astype(np.int64))]
        else:
            result[name] = np.asarray(values)[keep]
    return result
