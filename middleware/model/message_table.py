"""A station's log entries in memory, indexed by origin, by position and by audience.

The entries of each origin are contiguous: floor < n <= stored. The *log* is the sequence of delivered entries. Its
oldest entries leave the table, by deletion or into the backlog (`model.backlog`); a log from store format 4 may also
have holes. The table makes no protocol decisions, and its searches take O(log entries).
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import replace
from operator import attrgetter

from roamcast.middleware.errors import InvariantError, ensure
from roamcast.middleware.model.rows import (
    DIRECT_KINDS,
    FAMILIES_FROM,
    PRESENCE_KINDS,
    TOPIC_KINDS,
    Kind,
    Row,
    Vector,
    entry,
    wildcard_of,
)
from roamcast.middleware.model.senders import TableSums
from roamcast.middleware.model.timeline import Timeline
from roamcast.middleware.model.writes import DurableState

_position = attrgetter("position")


class OriginRows:
    """The entries floor + 1 to `stored` of one stream. Those up to `delivered` have a position."""

    __slots__ = ("delivered", "floor", "rows", "settled")

    def __init__(self, floor: int, delivered: int, settled: int = 0) -> None:
        self.floor = floor
        """The highest number that has left the table, by deletion or into the backlog."""
        self.settled = settled
        """The highest number that all stations have delivered. Later entries up to `floor` are in the backlog."""
        self.delivered = delivered
        """The highest number that has a position. It is at least `floor` and at most `stored`."""
        self.rows: list[Row] = []

    @property
    def stored(self) -> int:
        """The highest number stored."""
        return self.floor + len(self.rows)

    def get(self, n: int) -> Row | None:
        """Return entry `n`, or None if it has left the table or is not stored yet."""
        index = n - self.floor - 1
        return self.rows[index] if 0 <= index < len(self.rows) else None

    def delivered_at(self, position: int) -> int:
        """Return the highest number delivered at or before `position`; at least `floor`."""
        return self.floor + bisect_right(self.rows, position, hi=self.delivered - self.floor, key=_position)


class MessageTable:
    """The log entries of one station, with the log and its audience indexes.

    Args:
        members: the slots of all current and former members.
        image: the stored state to load. The table takes over its `Row` objects.

    Raises:
        InvariantError: the image has an unknown slot or a gap in a stream.
    """

    def __init__(self, members: Sequence[int], image: DurableState) -> None:
        self.width = max(members) + 1
        """The length of all vectors: the highest slot + 1."""
        self.origins = [OriginRows(0, 0) for _ in range(self.width)]
        for slot, stream in sorted(image.streams.items()):
            ensure(slot < self.width, f"the store has slot {slot}, which is not in the configuration")
            self.origins[slot] = OriginRows(stream.floor, stream.delivered, stream.settled)
        for slot, n in sorted(image.rows):
            origin = self.origins[slot]
            ensure(n == origin.stored + 1, f"row ({slot}, {n}) follows {origin.stored}")
            origin.rows.append(image.rows[slot, n])
        for slot, stream in image.streams.items():
            ensure(self.origins[slot].stored == max(stream.stored, stream.floor), f"stream {slot} lacks rows")
        self.last_position = image.last_position
        """The position of the last delivered entry. Positions start at 1 and are never reused."""
        self.timeline = Timeline(image.runs)
        """The runs in which the entries were written."""
        self._log_first = 1
        self._log: list[Row | None] = []
        self._bytes = [0]
        """Cumulative payload sizes: `_bytes[i + 1] - _bytes[i]` is the size of `_log[i]`."""
        self._packed = [0]
        """The same for `Row.count` - 1."""
        self._to_all: list[int] = []
        """The positions of broadcasts. All audience indexes hold ascending positions."""
        self._to_host: dict[int, list[int]] = {}
        self._to_topic: dict[int, list[int]] = {}
        """A message on a member of a family is also listed under the wildcard."""
        self._to_topics: list[int] = []
        """The positions of messages on any topic."""
        self._backlog = image.backlog
        self._dropped_hosts: set[int] = set()
        self._dropped_topics: set[int] = set()
        """The keys of `_to_host` and `_to_topic` that the next `trim` must visit."""
        self.rows_total = sum(len(origin.rows) for origin in self.origins)
        self.bytes_total = sum(row.held for origin in self.origins for row in origin.rows)
        self.header_only_total = sum(row.lean for origin in self.origins for row in origin.rows)
        """The number of header-only entries."""
        self._sums: TableSums | None = None
        placed = sorted((row for o in self.origins for row in o.rows if row.position is not None), key=_position)
        self._log_first = _position(placed[0]) if placed else self.last_position + 1
        self._log = [None] * (self.last_position + 1 - self._log_first)
        for row in placed:
            self._log[_position(row) - self._log_first] = row
            if row.id not in image.duplicates or row.kind is Kind.REFUSED:
                self._index(row)
        for logged in self._log:
            self._bytes.append(self._bytes[-1] + (logged.size if logged else 0))
            self._packed.append(self._packed[-1] + (logged.count - 1 if logged else 0))

    # ---- updates ----

    def widen(self, width: int) -> None:
        """Add empty streams for the slots below `width`."""
        self.origins += [OriginRows(0, 0) for _ in range(width - self.width)]
        self.width = max(self.width, width)

    def append(self, row: Row) -> None:
        """Store the next entry of a stream, without delivering it."""
        origin = self.origins[row.slot]
        if row.n != origin.stored + 1:
            raise InvariantError(f"row {row.id} follows {origin.stored}")
        origin.rows.append(row)
        self.rows_total += 1
        self.bytes_total += row.held
        self.header_only_total += row.lean
        if self._sums is not None:
            self._sums.count((row,), 1)

    @property
    def sums(self) -> TableSums:
        """The sizes by sender and by queue. Keeping them costs time, so it begins with their first use."""
        if self._sums is None:
            self._sums = TableSums(row for origin in self.origins for row in origin.rows)
        return self._sums

    def fill(self, row: Row, item: bytes) -> None:
        """Add the payload to a header-only entry."""
        ensure(row.lean and len(item) == row.size, f"item of {len(item)} bytes for row ({row.slot}, {row.n})")
        row.item, row.lean = item, False
        self.bytes_total += row.size
        self.header_only_total -= 1

    def place(self, row: Row, *, hidden: bool = False) -> int:
        """Deliver a stored entry: append it to the log and return its position. A `hidden` entry has no audience."""
        origin = self.origins[row.slot]
        if row.n != origin.delivered + 1 or row.position is not None:
            raise InvariantError(f"{row.id} is not the next")
        origin.delivered = row.n
        self.last_position += 1
        row.position = self.last_position
        self._log.append(row)
        self._bytes.append(self._bytes[-1] + row.size)
        self._packed.append(self._packed[-1] + row.count - 1)
        if not hidden:
            self._index(row)
        return row.position

    def _index(self, row: Row) -> None:
        if row.kind is Kind.BROADCAST:
            self._to_all.append(_position(row))
        elif row.kind in DIRECT_KINDS:
            self._to_host.setdefault(row.addressee, []).append(_position(row))
        elif row.kind in TOPIC_KINDS or row.kind in PRESENCE_KINDS:
            self._to_topic.setdefault(row.addressee, []).append(_position(row))
            self._to_topics.append(_position(row))
            if row.addressee >= FAMILIES_FROM:
                self._to_topic.setdefault(wildcard_of(row.addressee), []).append(_position(row))

    def drop(self, slot: int, floor: int) -> None:
        """Delete the entries of the stream `slot` up to `floor`. All of them must be delivered."""
        origin = self.origins[slot]
        ensure(floor <= origin.delivered, f"collection of ({slot}, {floor}) beyond {origin.delivered}")
        dropped = origin.rows[: max(0, floor - origin.floor)]
        if self._sums is not None:
            self._sums.count(dropped, -1)
        for row in dropped:
            self._log[_position(row) - self._log_first] = None
            self.rows_total -= 1
            self.bytes_total -= row.held
            self.header_only_total -= row.lean
            if row.addressee:
                (self._dropped_hosts if row.kind in DIRECT_KINDS else self._dropped_topics).add(row.addressee)
        del origin.rows[: len(dropped)]
        origin.floor = max(origin.floor, floor)

    def trim(self) -> None:
        """Remove the holes at the start of the log, and their index entries. Call this after `drop`."""
        holes = 0
        while holes < len(self._log) and self._log[holes] is None:
            holes += 1
        if not holes:
            return
        del self._log[:holes]
        del self._bytes[:holes], self._packed[:holes]
        self._log_first += holes
        before = self._log_first - 1
        for positions in (self._to_all, self._to_topics):
            del positions[: bisect_right(positions, before)]
        self._dropped_topics |= set(map(wildcard_of, self._dropped_topics))
        for index, dropped in ((self._to_host, self._dropped_hosts), (self._to_topic, self._dropped_topics)):
            for key in dropped & index.keys():
                positions = index[key]
                del positions[: bisect_right(positions, before)]
                if not positions:
                    del index[key]
            dropped.clear()

    # ---- queries ----

    def vector(self, counter: str) -> list[int]:
        """Return one counter of every stream, by slot. `counter` is 'stored', 'delivered', 'floor' or 'settled'."""
        return [getattr(origin, counter) for origin in self.origins]

    def vector_at(self, position: int) -> Vector:
        """Return the DELIV vector as it was when the log ended at `position`.

        Before the table's first position, the result may omit entries that have been deleted.
        """
        if position >= self.last_position:
            return tuple(origin.delivered for origin in self.origins)
        if position < self._log_first - 1:
            return self._backlog.cut_at(position) if position > 0 else ()
        return tuple(origin.delivered_at(position) for origin in self.origins)

    @property
    def first_logged(self) -> int:
        """The lowest position in the table. Earlier entries are in the backlog, or deleted."""
        return self._log_first

    def row_at(self, position: int) -> Row | None:
        """Return the entry at `position`, or None if it is not in the table."""
        index = position - self._log_first
        return self._log[index] if 0 <= index < len(self._log) else None

    def rows(self, slot: int, first: int, last: int) -> list[Row]:
        """Return those of the entries `first` to `last`, inclusive, of the stream `slot` that are in the table."""
        origin = self.origins[slot]
        return origin.rows[max(0, first - origin.floor - 1) : max(0, last - origin.floor)]

    def find(self, slot: int, n: int) -> Row | None:
        """Return the entry (slot, n) from the table or the backlog; None if it is deleted or not stored yet."""
        origin = self.origins[slot]
        if n > origin.floor:
            return origin.get(n)
        return next((found.row for found in self._backlog.of_stream(slot, n, 1) if found.row.n == n), None)

    def unsettled(self, slot: int, first: int, last: int, bytes_max: int) -> list[Row]:
        """Return the first of the entries `first` to `last` of the stream `slot` that some station may lack.

        Entries from the backlog come with their payloads, up to about `bytes_max` in total.
        """
        origin = self.origins[slot]
        first = max(first, origin.settled + 1)
        if first > min(origin.floor, last):
            return self.rows(slot, first, last)
        rows = []
        for found in self._backlog.of_stream(slot, first, min(origin.floor, last) - first + 1):
            rows.append(self.with_payload(found.row))
            bytes_max -= found.row.held
            if bytes_max <= 0:
                break
        return rows

    def with_payload(self, row: Row) -> Row:
        """Return a delivered entry with its payload, unless it is header-only."""
        return row if row.item is not None or row.lean else replace(row, item=self._backlog.payload(row.slot, row.n))

    def waiting(self) -> Iterator[Row]:
        """Yield the entries that are stored but not delivered, stream by stream."""
        for slot, origin in enumerate(self.origins):
            yield from self.rows(slot, origin.delivered + 1, origin.stored)

    def first_position_beyond(self, base: Vector) -> int:
        """Return the lowest position that `base` does not cover; `last_position` + 1 if it covers the log."""
        lowest = self.last_position + 1
        for slot, origin in enumerate(self.origins):
            n = max(entry(base, slot), origin.floor) + 1
            if n <= origin.delivered:
                lowest = min(lowest, _position(origin.rows[n - origin.floor - 1]))
        return lowest

    def broadcasts(self, after: int, upto: int) -> list[tuple[int, Row]]:
        """Return (position, entry) of the broadcasts in (after, upto]."""
        low, high = bisect_right(self._to_all, after), bisect_right(self._to_all, upto)
        return [(p, row) for p in self._to_all[low:high] if (row := self.row_at(p)) is not None]

    def on_topic(self, topic: int, after: int, upto: int) -> Iterator[tuple[int, Row]]:
        """Yield (position, entry) of the messages on `topic` in (after, upto]."""
        positions = self._to_topic.get(topic, ())
        after = max(after, self._log_first - 1)
        for index in range(bisect_right(positions, after), bisect_right(positions, upto)):
            position = positions[index]
            if (row := self._log[position - self._log_first]) is not None:
                yield position, row

    def on_any_topic(self, after: int) -> Iterator[tuple[int, Row]]:
        """Yield (position, entry) of the messages on any topic after position `after`."""
        for index in range(bisect_right(self._to_topics, after), len(self._to_topics)):
            row = self.row_at(self._to_topics[index])
            if row is not None:
                yield self._to_topics[index], row

    def topic_messages_after(self, after: int) -> int:
        """Return the number of messages on any topic after position `after`."""
        return len(self._to_topics) - bisect_right(self._to_topics, after)

    def topics_with_messages(self) -> list[int]:
        """Return the topics and wildcards on which the log contains messages."""
        return list(self._to_topic)

    def has_topic_messages(self, topic: int) -> bool:
        """Return whether the log contains messages on `topic`."""
        return topic in self._to_topic

    def pending(self, host: int, base: Vector, after: int) -> Iterator[tuple[int, Row]]:
        """Yield (position, entry) of the broadcasts and direct messages that are pending for `host`, in log order.

        An entry is pending if it lies after position `after` and `base` does not cover it.
        """
        after = max(after, self.first_position_beyond(base) - 1)
        to_all, to_host = self._to_all, self._to_host.get(host, [])
        i, j = bisect_right(to_all, after), bisect_right(to_host, after)
        while i < len(to_all) or j < len(to_host):
            if j >= len(to_host) or (i < len(to_all) and to_all[i] < to_host[j]):
                position = to_all[i]
                i += 1
            else:
                position = to_host[j]
                j += 1
            row = self.row_at(position)
            if row is not None and row.n > entry(base, row.slot):
                yield position, row

    def to_host(self, host: int, after: int) -> Iterator[tuple[int, Row]]:
        """Yield (position, entry) of the direct messages, refusals and reports for `host` after position `after`."""
        positions = self._to_host.get(host, [])
        for index in range(bisect_right(positions, after), len(positions)):
            if (row := self.row_at(positions[index])) is not None:
                yield positions[index], row

    def pending_count(self, host: int, after: int, upto: int) -> int:
        """Return the number of entries for `host` or all hosts in (after, upto], received or not."""
        to_host = self._to_host.get(host, ())
        return (
            bisect_right(self._to_all, upto)
            - bisect_right(self._to_all, after)
            + bisect_right(to_host, upto)
            - bisect_right(to_host, after)
        )

    def topic_count(self, topic: int, after: int, upto: int) -> int:
        """Return the number of entries on `topic` in (after, upto]."""
        positions = self._to_topic.get(topic, ())
        return bisect_right(positions, upto) - bisect_right(positions, after)

    def bytes_between(self, after: int, upto: int) -> int:
        """Return the payload bytes of all entries in (after, upto], whatever their audience."""
        return self._between(self._bytes, after, upto)

    def packed_between(self, after: int, upto: int) -> int:
        """Return by how many the messages in (after, upto] exceed their entries, whatever their audience."""
        return 0 if self._packed[0] == self._packed[-1] else self._between(self._packed, after, upto)

    def _between(self, sums: list[int], after: int, upto: int) -> int:
        low = max(0, min(after + 1 - self._log_first, len(self._log)))
        high = max(low, min(upto + 1 - self._log_first, len(self._log)))
        return sums[high] - sums[low]
