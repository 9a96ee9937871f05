"""Tags: for each log entry, the live messages that causally precede it.

A tag is kept in memory only, until all messages that it names have expired everywhere.
"""

from __future__ import annotations

import struct
from collections import deque

from roamcast.middleware.delta_causal.station import LiveStation
from roamcast.middleware.model.live_past import NOTHING, Past
from roamcast.middleware.model.rows import MessageId, Row
from roamcast.middleware.model.station_frames import DataBatch, LiveTags
from roamcast.middleware.state.station import StationState

_HORIZON = struct.Struct(">Q")
_ENTRY = struct.Struct(">QI")
ENTRIES_MAX = 64
"""The limit on the entries of a packed past."""


class HeldHorizon:
    """A minimum horizon for outgoing tags, for live messages whose expiry this station's wall clock cannot judge.

    It is timed by the monotonic clock, so it outlasts a step of the wall clock and the restart of the service.
    """

    def __init__(self, station: StationState) -> None:
        self._station = station
        self._horizon = 0
        self._until: int | None = None

    @property
    def is_active(self) -> bool:
        """Whether a message up to the horizon may still be delivered somewhere."""
        return self._until is not None and self._station.now <= self._until

    def hold(self, stamp: int) -> None:
        """Cover all timestamps up to `stamp` until every live message that exists now has expired everywhere."""
        settings = self._station.settings
        self._horizon = max(stamp, self._horizon) if self.is_active else stamp
        # A timestamp can lead the slowest clock of the group by twice the skew.
        self._until = self._station.now + settings.live_delta + 2 * settings.live_skew

    def applied_to(self, past: Past) -> Past:
        """Return `past`, extended to cover the held horizon."""
        if not self.is_active or past.horizon >= self._horizon:
            return past
        return Past(tuple(entry for entry in past.entries if entry[0] > self._horizon), self._horizon)


class TagTable:
    """The tags of one run of a station.

    `stored` is the vector of the entries that were stored before this run. Their tags are lost, so a conservative bound
    is sent in their place.
    """

    def __init__(self, core: LiveStation, stored: list[int], held: HeldHorizon) -> None:
        self._core = core
        self._held = held
        self._stored = stored
        self._start = core.clock
        self._tags: dict[MessageId, Past] = {}
        self._ages: deque[tuple[int, MessageId]] = deque()
        """(newest timestamp, log entry) in order of arrival, which is nearly timestamp order."""

    def keep(self, row: MessageId, past: Past) -> None:
        """Tag the entry `row` with `past`, and discard expired tags."""
        if past == NOTHING or row in self._tags:
            return
        self._tags[row] = past
        self._ages.append((min(newest_of(past), self._core.bound(self._core.clock)), row))
        while self._ages and self._core.is_past(self._ages[0][0]):
            del self._tags[self._ages.popleft()[1]]

    def of(self, row: Row) -> Past:
        """Return the entry's tag. NOTHING means that it has expired, or that the pause after a start covers it."""
        return self._tags.get(row.id, NOTHING)

    def learn(self, batch: DataBatch) -> None:
        """Store the tags that arrive with a batch. Each applies from its sequence number until the next tag."""
        live = batch.live
        at = -1
        for row in batch.rows:
            while at + 1 < len(live) and live[at + 1][0] <= row.n:
                at += 1
            if at >= 0:
                self.keep(row.id, live[at][1])

    def of_batch(self, batch: DataBatch) -> LiveTags:
        """Return the tags to send with a batch, as (first sequence number, tag) for each run of equal tags."""
        if not self._tags and not self._held.is_active and self._core.is_past(self._core.bound(self._start)):
            return ()
        found: list[tuple[int, Past]] = []
        before = NOTHING
        for row in batch.rows:
            past = self._held.applied_to(self._tag_to_send(row))
            if past != before:
                found.append((row.n, past))
                before = past
        return tuple(found)

    def _tag_to_send(self, row: Row) -> Past:
        past = self._tags.get(row.id, NOTHING)
        if past == NOTHING and row.slot < len(self._stored) and row.n <= self._stored[row.slot]:
            past = Past((), self._core.bound(min(row.hlc, self._start)))
        return NOTHING if self._core.is_past(newest_of(past)) else past


def newest_of(past: Past) -> int:
    """Return an upper bound of the timestamps in `past`."""
    return past.entries[-1][0] if past.entries else past.horizon


def pack(past: Past) -> bytes:
    """Encode `past` for a STATE extension: 8 bytes, plus 12 for each entry."""
    return _HORIZON.pack(past.horizon) + b"".join(_ENTRY.pack(*entry) for entry in past.entries)


def unpack(data: bytes) -> Past:
    """Decode the result of `pack`. Raise ValueError if `data` is malformed."""
    try:
        (horizon,) = _HORIZON.unpack_from(data)
        entries = tuple(_ENTRY.iter_unpack(data[_HORIZON.size :]))
    except struct.error as error:
        raise ValueError(f"malformed live extension: {error}") from error
    if list(entries) != sorted(set(entries)) or len(entries) > ENTRIES_MAX:
        raise ValueError(f"malformed live extension: its entries are out of order or more than {ENTRIES_MAX}")
    return Past(tuple((stamp, sender) for stamp, sender in entries), horizon)
