"""Retention: spooling, expiry, the GC watermark, checkpoints and garbage collection of the log.

A *collection* runs every `collect_interval` (5 s) or `collect_rows` (10,000) entries, in this order:

1. Expire the hosts that have exceeded a limit, and spool those that are absent or far behind.
2. Compute and announce this station's GC watermark (R; REDUCE in Ohori et al.).
3. Checkpoint every record that has advanced, so that no stored record needs an entry that is dropped.
4. Drop the entries that the watermarks of all stations cover.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import replace

from roamcast.middleware.custody.expiry import Expiry
from roamcast.middleware.custody.retries import Retries
from roamcast.middleware.delivery.bodies import Bodies
from roamcast.middleware.delivery.downlink import Downlink
from roamcast.middleware.fifo_broadcast.core import GUARD
from roamcast.middleware.model.rows import STATION_KINDS, HostId, Row, Vector, entry, merged, minimum, raised
from roamcast.middleware.model.writes import DropRows, HostEntry, PutHost, PutRecord, RecordKey, Write
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import advance, first_pending, move_to_spool

PAIR_TIMES = 12
"""The lifetime of a tombstone from an unfinished handoff, as a multiple of `away_max`."""

Ranges = tuple[tuple[int, int], ...]
"""Disjoint ascending (first, last) ranges of sequence numbers."""
RANGES_MAX = 16
"""The limit on the ranges per host. A hole is a message that is still in the log, or that was lost with a station."""

IDLE_ROUNDS = 12
"""The factor by which collections are rarer while the log is empty and they only check for expiry."""


def with_numbers(ranges: Ranges, numbers: Iterable[int]) -> Ranges:
    """Return the union of `ranges` and `numbers`. Beyond `RANGES_MAX`, the lowest ranges are merged into one."""
    joined: list[tuple[int, int]] = []
    for first, last in sorted([*ranges, *((n, n) for n in numbers)]):
        if joined and first <= joined[-1][1] + 1:
            joined[-1] = (joined[-1][0], max(last, joined[-1][1]))
        else:
            joined.append((first, last))
    surplus = len(joined) - RANGES_MAX
    return ((joined[0][0], joined[surplus][1]), *joined[surplus + 1 :]) if surplus > 0 else tuple(joined)


class Retention:
    """The collections of one station."""

    def __init__(
        self, station: StationState, downlink: Downlink, retries: Retries, expiry: Expiry, bodies: Bodies
    ) -> None:
        self.station = station
        self._bodies = bodies
        self.downlink = downlink
        self.retries = retries
        self.expiry = expiry
        self._collected_at = 0
        self._collected_to = station.table.last_position
        floor = station.table.vector("floor")
        self._announced: Vector = tuple(floor)
        """The announced GC watermark. It never decreases."""
        self._marks: deque[tuple[int, int]] = deque()
        """(time, end of the log) of each collection within the last `spool_behind_time`."""
        self._old = 0
        """The last position that is older than `spool_behind_time`, to the precision of one collection."""

    def due(self) -> int | None:
        """Return the monotonic time of the next collection, or None if there are no records and no log entries."""
        table = self.station.table
        if not table.rows_total and not self.station.trim_wanted:
            idle = IDLE_ROUNDS * self.station.settings.collect_interval  # hosts still expire as time passes
            return self._collected_at + idle if self.station.records else None
        if table.last_position - self._collected_to >= self.station.settings.collect_rows:
            return self.station.now
        return self._collected_at + self.station.settings.collect_interval

    def collect(self) -> None:
        """Run one complete collection."""
        station = self.station
        self._collected_at = station.now
        self._collected_to = station.table.last_position
        station.trim_wanted = False
        self._marks.append((station.now, station.table.last_position))
        while self._marks[0][0] <= station.now - station.settings.spool_behind_time:
            self._old = self._marks.popleft()[1]
        for record in station.all_records():
            if record.state == "open" and station.is_superseded(record):
                self.expiry.end_replaced(record.host_id[0])
            elif record.state == "open" and station.has_left(record.host_id[0]):  # the host left during a handoff
                self.expiry.end_gone(record.host_id[0])
            elif record.join and record.channel is None and station.bound_order(record.host_id) is not None:
                station.drop(record)  # the host has joined elsewhere, and a crash prevented `Expiry.after`
            elif self._overdue(record):
                if record.join:
                    station.drop(record)
                else:
                    self.expiry.expire(record)
            elif self.is_absent(record):
                self.spool(record)
            elif self._purgeable(record):
                station.drop(record)
            elif record.is_active:
                self.retries.try_ready(record)  # a revocation may have removed the last pending entry
        firsts = {r.key: first_pending(station, r) for r in station.all_records() if r.is_active}
        held = [self._bodies.first_missing(r, 0) for _, r in station.held.values()]
        self._announce(min([*firsts.values(), *held], default=station.table.last_position + 1))
        floors = self._floors()
        self._checkpoint(firsts)
        drops: list[Write] = [*station.retained.dropping(self._rows_below(floors))]
        drops += [DropRows(slot, floor) for slot, floor in floors]
        drops += self._record_dropped_numbers(floors)
        if drops:
            if station.settings.lean_bytes:
                station.locations.scan_log()
            station.persist(*drops)
            for slot, floor in floors:
                station.table.drop(slot, floor)
            station.table.trim()
            if station.lost_bodies:
                self._bodies.prune_lost()

    # ---- spooling and expiry ----

    def is_absent(self, record: Record) -> bool:
        """Return whether the record's pending entries should be spooled: its host is away or far behind."""
        station = self.station
        settings = station.settings
        if record.state == "moved":
            return record.successor_spooled
        if not record.is_active:
            return False
        if record.channel is None:
            return station.now - record.away_from >= settings.spool_grace
        first = first_pending(station, record)
        last = station.table.last_position
        return first <= last and (last - first >= settings.spool_behind_rows or first <= self._old)

    def spool(self, record: Record) -> None:
        """Copy the host's pending entries to its spool and advance `base` to the end of the log, atomically.

        This must precede the computation of the GC watermark. Spooling stops at the first missing body; the log retains
        the rest until a later collection.
        """
        station = self.station
        entries, end = self._bodies.spoolable(record, record.acked_cursor)
        vector = station.table.vector_at(end)
        if entries or raised(record.base, vector) != record.base:
            self.downlink.serve_from_spool(record)
            writes = move_to_spool(station, record, entries, end, vector)
            station.persist(*writes, PutRecord(record.image()))
            if record.link and not record.ready:
                self.retries.schedule(record)
        self.retries.try_ready(record)

    def _overdue(self, record: Record) -> bool:
        """Return whether an absent host must expire, because it has been away too long or its spool is full."""
        settings = self.station.settings
        if record.state != "open" or record.channel is not None:
            return False
        away = self.station.now - record.away_from
        if record.ephemeral and away >= settings.ephemeral_away_max:
            return True
        return record.spool_bytes > settings.spool_bytes_max or self._away_too_long(record)

    def _purgeable(self, record: Record) -> bool:
        """Return whether a tombstone can be deleted, after which a HELLO that names it is answered with RESET.

        That is so when the incarnation or the membership has ended, or after twice `away_max`. The two tombstones of an
        unfinished handoff stay longer, because the host may name either.
        """
        if record.state != "tomb" or (record.link and not record.expiry_acked):
            return False
        publishes = self.station.topics.presence or not self.station.configured
        if publishes and record.published_presence is not None and record.published_presence[1]:
            return False  # the host has yet to be published as offline
        ended = self.station.is_superseded(record) or self.station.has_left(record.host_id[0])
        pair = record.link or record.moved_to is not None
        return ended or self._away_too_long(record, PAIR_TIMES if pair else 2)

    def _away_too_long(self, record: Record, times: int = 1) -> bool:
        """Return whether the host has been away for `times` x `away_max`, by a wall clock without a recent jump."""
        station = self.station
        settled = station.now - station.clock_jumped_at >= station.settings.clock_settle
        return (
            settled and record.away_since > 0 and station.wall - record.away_since >= times * station.settings.away_max
        )

    # ---- GC watermark and collection ----

    def _announce(self, first: int) -> None:
        """Announce the GC watermark: the entries before position `first`, limited to the bases of moved records."""
        station = self.station
        reduce = station.table.vector_at(first - 1)
        for record in station.all_records():
            if record.state == "moved":
                reduce = minimum(reduce, record.base)
        self._announced = merged(self._announced, reduce)
        station.fifo.announce_reduce(self._announced)

    def _floors(self) -> list[tuple[int, int]]:
        """Return (slot, new floor) for each origin with entries that all watermarks cover."""
        station = self.station
        floors = []
        for slot in station.fifo.origins:
            origin = station.table.origins[slot]
            floor = min(station.fifo.reduce.minima[slot], origin.delivered)
            if floor > origin.floor:
                floors.append((slot, floor))
        return floors

    def _checkpoint(self, firsts: dict[RecordKey, int]) -> None:
        """Persist the progress of every active record that has advanced, even if it only skipped others' entries.

        `firsts` holds the position of each record's first pending entry.
        """
        station = self.station
        vectors: dict[int, Vector] = {}
        writes: list[Write] = []
        for record in station.all_records():
            first = firsts.get(record.key)
            if first is None or not record.is_active:
                continue
            if first not in vectors:
                vectors[first] = station.table.vector_at(first - 1)
            moved = raised(record.base, vectors[first]) != record.base
            trimmed = station.spools.trim(record, record.acked_cursor)
            if moved or trimmed:
                advance(station, record, first - 1, vectors[first])
                record.base_cursor = record.acked_cursor
                writes += [*trimmed, PutRecord(record.image())]
        if writes:
            station.persist(*writes)

    def _record_dropped_numbers(self, floors: Sequence[tuple[int, int]]) -> list[Write]:
        """Remember the hosts' sequence numbers of the entries to be dropped, and return the writes.

        Without them, the host of a lost station would send a message again that has already been delivered.
        """
        station = self.station
        numbers: dict[HostId, list[int]] = {}
        for row in self._rows_below(floors):
            if row.number and row.kind not in STATION_KINDS:
                numbers.setdefault((row.host, row.incarnation), []).append(row.number)
        writes: list[Write] = []
        for (number, incarnation), dropped in numbers.items():
            known = station.hosts.get(number) or HostEntry(number, 0, (0, 0, 0), False)
            if known.incarnation in (0, incarnation):  # 0: its BIND or JOIN entry is still to arrive or to be repeated
                station.hosts[number] = replace(known, collected=with_numbers(known.collected, dropped))
                writes.append(PutHost(station.hosts[number]))
        return writes

    def _rows_below(self, floors: Sequence[tuple[int, int]]) -> list[Row]:
        """Return the entries that are dropped when the origins' floors rise to `floors`."""
        table = self.station.table
        return [row for slot, floor in floors for row in table.rows(slot, table.origins[slot].floor + 1, floor)]

    def full(self) -> bool:
        """Return whether the log has reached its size limit, so that hosts must wait."""
        table = self.station.table
        settings = self.station.settings
        return table.bytes_total >= settings.retain_bytes or table.rows_total >= settings.retain_rows

    def holder(self) -> int:
        """Return the slot of the station whose watermark or retention hold keeps the most entries, or 0."""
        fifo = self.station.fifo
        table = self.station.table
        behind = {
            i: sum(max(0, table.origins[k].delivered - entry(claims, k)) for k in fifo.origins)
            for i, claims in fifo.reduce.claims.items()
        }
        worst = max(sorted(behind), key=lambda slot: behind[slot])
        return (worst if worst > 0 else GUARD - worst) if behind[worst] else 0
