"""Retention: garbage collection of the log, and the move of waiting entries from memory to the backlog.

A *collection* runs every `collect_interval` (5 s) or `collect_rows` (10,000) entries, in this order:

1. Publish the progress of this station's hosts, and renew its GC watermark.
2. Compute which settled entries no host needs (`custody.retention_limits`).
3. Take the oldest entries out of the message table. One that is still needed moves to the backlog once it is
   `spool_grace` old; until then it stays, together with all later ones.
4. Trim the backlog's queues, and find out who holds those that are full (`custody.holders`).
5. Expire the hosts that have exceeded a limit.
6. Find the oldest waiting messages (`custody.waiting`).

A collection is a generator that yields the cost of each step. A tick runs steps until it has used `TICK_BUDGET`, so no
tick grows with the number of hosts or the size of the backlog. Nor does a whole collection visit every host: step 2
reads the hosts that have changed (`custody.floors`), and steps 4 and 5 also a share of the others
(`custody.round_robin`).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from functools import partial

from roamcast.middleware.custody.expiry import Expiry
from roamcast.middleware.custody.floors import FloorCache
from roamcast.middleware.custody.holders import FullQueues
from roamcast.middleware.custody.progress import ProgressPublisher
from roamcast.middleware.custody.retention_limits import RetentionLimits
from roamcast.middleware.custody.round_robin import RoundRobinScan
from roamcast.middleware.custody.waiting import WaitingSurvey
from roamcast.middleware.custody.watermark import Watermark
from roamcast.middleware.delivery.bodies import Bodies
from roamcast.middleware.model.backlog import EVERYBODY, NOBODY, audience_of
from roamcast.middleware.model.rows import STATION_KINDS, Row, Vector
from roamcast.middleware.model.writes import DropDuplicates, DropRows, Write
from roamcast.middleware.state.quotas import Quotas
from roamcast.middleware.state.refusals import note_deleted
from roamcast.middleware.state.station import StationState

IDLE_ROUNDS = 12
"""The factor by which collections are rarer while nothing changes and they only check for expiry."""
TICK_BUDGET = 4_000
"""The work of one tick, in visits of a host's state. One takes about a microsecond."""
ENTRY_COST = 4
"""The cost of deleting a log entry."""
ARCHIVE_COST = 12
"""The cost of writing an entry to the backlog."""
WRITE_COST = 25
"""The cost of a query or of saving a host's state."""
BYTES_PER_COST = 512
"""The payload size whose move or deletion costs as much as a visit."""


class Retention:
    """The collections of one station."""

    def __init__(
        self,
        station: StationState,
        progress: ProgressPublisher,
        watermark: Watermark,
        expiry: Expiry,
        bodies: Bodies,
        quotas: Quotas,
        waiting: WaitingSurvey,
    ) -> None:
        self.station = station
        self._progress = progress
        self._watermark = watermark
        self._expiry = expiry
        self._bodies = bodies
        self.waiting = waiting
        self.full_queues = FullQueues(station, quotas, watermark)
        self._floors = FloorCache()
        self._scan = RoundRobinScan()
        self._grown: dict[int, None] = {}
        """The hosts whose own queues the current collection has extended."""
        self._steps: Iterator[int] | None = None
        """The remaining steps of the collection that is under way."""
        self._collected_at = 0
        """The monotonic time at which the last collection began."""
        self._collected_to = station.table.last_position
        """The end of the log at that time."""
        self._is_wanted = True
        """True if the next collection must run at its regular time even if the log is empty."""
        self._marks: deque[tuple[int, int]] = deque()
        """(time, end of the log) of each collection within the last `spool_grace`."""
        self._old = 0
        """The last position that is older than `spool_grace`, to the precision of one collection."""

    def want(self) -> None:
        """Run the next collection at its regular time even if the log is empty, because a host's needs have changed."""
        self._is_wanted = True

    def due(self) -> int | None:
        """Return the monotonic time of the next step, or None if there are no hosts and no log entries."""
        station = self.station
        table = station.table
        settings = station.settings
        if self._steps is not None or table.last_position - self._collected_to >= settings.collect_rows:
            return station.now
        if (
            table.rows_total
            or station.touched
            or self._is_wanted
            or self._scan.is_under_way
            or self._expiry.scan.is_under_way
        ):
            return self._collected_at + settings.collect_interval
        has_hosts = bool(station.registry.states or station.records)  # they still expire as time passes
        return self._collected_at + IDLE_ROUNDS * settings.collect_interval if has_hosts else None

    def collect(self) -> None:
        """Continue the current collection, or start one, for as long as this tick's budget lasts."""
        if self._steps is None:
            self._steps = self._collection()
        budget = TICK_BUDGET
        for cost in self._steps:
            budget -= cost
            if budget <= 0:
                return
        self._steps = None

    def _collection(self) -> Iterator[int]:
        station = self.station
        table = station.table
        self._collected_at = station.now
        self._collected_to = table.last_position
        self._marks.append((station.now, table.last_position))
        while self._marks and self._marks[0][0] <= station.now - station.settings.spool_grace:
            self._old = self._marks.popleft()[1]
        for _ in self._progress.publish_touched():
            yield TICK_BUDGET
        self._watermark.renew()
        self._watermark.announce()
        settled = self._watermark.settle()
        # A backlog that a station still lacks can be trimmed without any new entry.
        self._is_wanted = settled != station.vector()
        if table.rows_total or station.queues.entries or station.duplicates or self._scan.is_under_way:
            limits = RetentionLimits(station, settled)
            changed, station.registry.changed = station.registry.changed, {}
            self._floors.begin(changed)
            yield from limits.compute(self._floors)
            while self._evict(limits):
                yield TICK_BUDGET
            grown, self._grown = self._grown, {}
            yield from self._trim(limits, changed | grown)
            yield from self.full_queues.review(limits, grown)
            yield from self._forget_duplicates()
            if station.lost_bodies:
                self._bodies.prune_lost()
        yield from self._expiry.sweep()
        yield from self.waiting.run()

    # ---- the message table ----

    def _evict(self, limits: RetentionLimits) -> bool:
        """Delete or archive the table's oldest entries, within one tick's budget. Return whether there were any."""
        station = self.station
        table = station.table
        settings = station.settings
        old = max(self._old, table.last_position - settings.spool_behind_rows - 2 * settings.collect_rows)
        cut = table.vector("floor")
        evicted: list[Row] = []
        archived: list[tuple[int, int, Vector, Row]] = []
        senders: dict[tuple[int, int], None] = {}
        cost = 0
        for position in range(table.first_logged, max(self._collected_to, old) + 1):
            row = table.row_at(position)
            if row is None:
                continue
            audience = NOBODY if station.duplicates.is_hidden(row) else audience_of(row)
            is_needed = limits.is_needed(row, audience)
            if (is_needed and position > old) or cost + WRITE_COST * len(senders) >= TICK_BUDGET:
                break
            cut[row.slot] = row.n
            evicted.append(row)
            cost += ENTRY_COST
            if is_needed:
                archived.append((position, audience, tuple(cut), row))
                if audience < NOBODY:
                    self._grown[-audience] = None
                cost += ARCHIVE_COST + row.held // BYTES_PER_COST
            if row.kind not in STATION_KINDS:
                senders[row.host, row.incarnation] = None
        if not evicted:
            return False
        floors = [(slot, n) for slot, n in enumerate(cut) if n > table.origins[slot].floor]
        writes: list[Write] = [*station.retained.dropping(evicted), *self._save_numbers(senders)]
        writes += note_deleted(station, evicted)
        if archived:
            writes.append(station.queues.append(archived))
        # The copy to the backlog and the deletion are one write. A crash between a deletion and a later copy would lose
        # the messages that absent hosts still need.
        station.persist(*writes, *(DropRows(slot, n) for slot, n in floors))
        station.next_tick.append(partial(self._drop, floors))  # until the commit, the backlog lacks these entries
        return True

    def _save_numbers(self, senders: dict[tuple[int, int], None]) -> Iterator[Write]:
        """Save the sequence numbers of entries that leave the table, so that a later duplicate is still recognized."""
        # Suppose that station A stores a host's message m and fails before any peer has it. The host resends m here,
        # and the recipient acknowledges it. While A is down, the entry cannot settle, so it moves from the table to the
        # backlog. Then this station restarts, and A returns with its own entry. Without the saved number, that entry
        # would look new, and the recipient would get m twice.
        registry = self.station.registry
        for host, incarnation in senders:
            state = registry.states.get(host)
            if state is not None and (saved := registry.with_number(state, incarnation)) is not state:
                yield registry.put(saved)

    def _drop(self, floors: list[tuple[int, int]]) -> None:
        station = self.station
        for slot, floor in floors:
            station.table.drop(slot, floor)
        station.table.trim()

    # ---- the backlog ----

    def _trim(self, limits: RetentionLimits, changed: Iterable[int]) -> Iterator[int]:
        """Delete unneeded entries at the heads of the shared queues, those of `changed` hosts, and a share of all."""
        queues = self.station.queues.queues
        urgent = [EVERYBODY, NOBODY, *self.station.queues.topics, *(-host for host in changed)]
        for audience in self._scan.visit(queues, urgent):
            while audience in queues:
                first = queues[audience].head.row
                if limits.is_needed(first, audience):
                    yield from limits.check_aliases(first, audience)
                if limits.is_needed(first, audience):
                    queues[audience].is_unread = limits.is_unread(first, audience)
                    break
                self._scan.found_work()
                yield self._trim_head(limits, audience)
            yield 1

    def _trim_head(self, limits: RetentionLimits, audience: int) -> int:
        """Delete a queue's entries up to the first needed one, within one tick's budget. Return the cost."""
        queues = self.station.queues
        head = None
        deleted = []
        cost = WRITE_COST
        for message in queues.messages(audience, queues.queues[audience].head.position - 1, 0):
            if cost >= TICK_BUDGET or limits.is_needed(message, audience):
                head = next(queues.read(audience, message.position - 1, 1))
                break
            deleted.append(message)
            cost += 2 * ENTRY_COST + (0 if message.is_header_only else message.size) // BYTES_PER_COST
        self.station.persist(queues.trim(audience, deleted, head), *note_deleted(self.station, deleted))
        return cost

    def _forget_duplicates(self) -> Iterator[int]:
        """Forget the duplicates that have left the table and whose first entry has been deleted."""
        station = self.station
        queues = station.queues.queues
        if not station.duplicates:
            return
        oldest = min((queue.head.position for queue in queues.values()), default=station.table.first_logged)
        for duplicate in list(station.duplicates):
            queue = queues.get(duplicate.audience)
            first = station.table.first_logged if queue is None else queue.head.position
            if duplicate.position < (oldest if duplicate.audience == NOBODY else first):
                if duplicate.position < station.table.first_logged:
                    station.duplicates.remove((duplicate.slot, duplicate.n))
                    station.persist(DropDuplicates(((duplicate.slot, duplicate.n),)))
                yield WRITE_COST
            yield 1

    def full(self) -> bool:
        """Return whether the message table has reached its size limit, so that hosts must wait."""
        table = self.station.table
        settings = self.station.settings
        return table.bytes_total >= settings.retain_bytes or table.rows_total >= settings.retain_rows

    def slowest_station(self) -> int:
        """Return the slot of the station that holds back garbage collection most, or 0."""
        return self._watermark.slowest_station()
