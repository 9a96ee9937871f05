"""The queues of the backlog, one per audience: their ends in memory, and paged access to the entries on disk."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from roamcast.middleware.model.backlog import EVERYBODY, Backlog, BacklogEntry, BacklogMessage, PutBacklog, TrimBacklog
from roamcast.middleware.model.rows import FAMILIES_FROM, Row, Vector, entry, wildcard_of
from roamcast.middleware.model.senders import BacklogSums
from roamcast.middleware.model.writes import DropSnapshot, Write

FIRST_PAGE = 4
"""A reader that cannot tell how many entries it needs starts with small pages, because many need only the first."""
FIRST_PAGE_MAX = 64
PAGE_MAX = 128
"""A reader that can tell gets larger pages after its first, which may already fill its window with large messages."""
COUNTED_PER_TICK = 512
"""The most backlog entries that one tick adds to the senders' sums."""


@dataclass(slots=True)
class Queue:
    """The ends of one audience's entries."""

    head: BacklogEntry
    """The first entry, without its payload."""
    last_position: int
    end_rank: int
    end_offset: int
    """The `rank` and `offset` of the next entry."""
    is_unread: bool | None = None
    """Whether the last collection has kept the first entry for a host, and not only for a station; None until then."""


@dataclass(slots=True)
class Family:
    """The end of the entries of all members of a topic family, as in `Queue`."""

    last_position: int = 0
    end_rank: int = 0
    end_offset: int = 0
    queues: int = 0
    """The number of members that have entries."""
    bytes: int = 0
    """The payload size of those entries."""

    def extend(self, last: BacklogEntry) -> None:
        """Move the end past the entry `last`, unless it is there already."""
        if last.position > self.last_position:
            self.last_position = last.position
            self.end_rank = last.family_rank + last.row.count
            self.end_offset = last.family_offset + last.row.size


def _header(backlog_entry: BacklogEntry) -> BacklogEntry:
    row = backlog_entry.row
    return backlog_entry._replace(row=replace(row, item=None)) if row.item else backlog_entry


class Queues:
    """The backlog of one station. Methods that change it return the write to persist.

    A change reaches the readers in the next tick, after `committed`.
    """

    def __init__(self, backlog: Backlog) -> None:
        self.backlog = backlog
        ends = list(backlog.ends())
        self.queues = {
            first.audience: Queue(
                _header(first), last.position, last.rank + last.row.count, last.offset + last.row.size
            )
            for first, last in ends
        }
        """The queues that have entries, by audience."""
        self.topics = dict.fromkeys(audience for audience in self.queues if audience > EVERYBODY)
        """The topics among these audiences."""
        self.families: dict[int, Family] = {}
        """The topic families that have entries, by wildcard."""
        for first, last in ends:
            if last.audience >= FAMILIES_FROM:
                family = self.families.setdefault(wildcard_of(last.audience), Family())
                family.queues += 1
                family.bytes += last.offset + last.row.size - first.offset
                family.extend(last)
        self.entries = sum(queue.end_rank - queue.head.rank for queue in self.queues.values())
        """The number of entries in the backlog, with each message of a pack counted as one."""
        self.bytes = sum(queue.end_offset - queue.head.offset for queue in self.queues.values())
        """Their total payload size."""
        self._uncommitted: list[Write] = []
        self._senders: BacklogSums | None = None
        self._counted_to: int | None = None
        """The last position that `_senders` covers, while later entries have yet to be counted."""

    def committed(self) -> None:
        """Tell the backlog that the previous tick's writes are committed."""
        if self._uncommitted:
            writes, self._uncommitted = self._uncommitted, []
            self.backlog.committed(writes)

    def count_more(self) -> None:
        """Count some more entries for `bytes_of`, unless this tick has changed the backlog."""
        if self._counted_to is not None and self._senders is not None and not self._uncommitted:
            page = self.backlog.following(self._counted_to, COUNTED_PER_TICK)
            for backlog_entry in page:
                self._senders.count(backlog_entry.row, backlog_entry.audience, 1)
            self._counted_to = page[-1].position if len(page) == COUNTED_PER_TICK else None

    def count_senders(self, is_wanted: bool) -> None:
        """Start or stop keeping the sums that `bytes_of` returns. `count_more` adds the existing entries."""
        if not is_wanted:
            self._senders = self._counted_to = None
        elif self._senders is None:
            self._senders = BacklogSums()
            self._counted_to = 0 if self.entries else None

    @property
    def has_counted(self) -> bool:
        """Whether `bytes_of` covers the whole backlog."""
        return self._counted_to is None

    def bytes_of(self, host: int) -> int:
        """Return the payload size of the host's messages in the backlog; 0 without `count_senders`."""
        return 0 if self._senders is None else self._senders.totals.get(host, 0)

    def sums_of(self, host: int) -> Mapping[int, int]:
        """Return the parts of `bytes_of`, by audience."""
        return {} if self._senders is None else self._senders.by_audience.get(host, {})

    def refusal_bytes_of(self, host: int) -> int:
        """Return the same as `bytes_of` for the refusals of the host's messages."""
        return 0 if self._senders is None else self._senders.refusals.get(host, 0)

    def is_unread(self, audience: int) -> bool:
        """Return whether a host is known to lack the first entry of an audience, and so the later ones too."""
        return audience in self.queues and bool(self.queues[audience].is_unread)

    def bytes_in(self, audience: int) -> int:
        """Return the payload size of the entries of an audience or a wildcard."""
        if (queue := self.queues.get(audience)) is not None:
            return queue.end_offset - queue.head.offset
        return self.families[audience].bytes if audience in self.families else 0

    def track(self, write: Write) -> Write:
        """Return `write`, which changes the backlog, and remember it for `committed`."""
        self._uncommitted.append(write)
        return write

    def append(self, rows: Iterable[tuple[int, int, Vector, Row]]) -> Write:
        """Append entries, given as (position, audience, DELIV vector at that position, entry), in log order."""
        entries = []
        for position, audience, cut, row in rows:
            queue = self.queues.get(audience)
            rank, offset = (0, 0) if queue is None else (queue.end_rank, queue.end_offset)
            added = BacklogEntry(position, replace(row, position=position), audience, cut, rank, offset)
            if audience >= FAMILIES_FROM:
                family = self.families.setdefault(wildcard_of(audience), Family())
                added = added._replace(family_rank=family.end_rank, family_offset=family.end_offset)
                family.queues += queue is None
                family.bytes += row.size
                family.extend(added)
            if queue is None:
                queue = self.queues[audience] = Queue(_header(added), position, 0, 0)
                if audience > EVERYBODY:
                    self.topics[audience] = None
            queue.last_position = position
            queue.end_rank = rank + row.count
            queue.end_offset = offset + row.size
            self.entries += row.count
            self.bytes += row.size
            if self._senders is not None and self._counted_to is None:
                self._senders.count(row, audience, 1)
            entries.append(added)
        return self.track(PutBacklog(tuple(entries)))

    def trim(self, audience: int, deleted: Iterable[BacklogMessage], head: BacklogEntry | None) -> Write:
        """Delete the entries `deleted` of `audience`: those before `head`, or all of them if it is None."""
        if self._senders is not None:
            for message in deleted:
                if self._counted_to is None or message.position <= self._counted_to:
                    self._senders.count(message, audience, -1)
        queue = self.queues[audience]
        rank, offset = (queue.end_rank, queue.end_offset) if head is None else (head.rank, head.offset)
        self.entries -= rank - queue.head.rank
        self.bytes -= offset - queue.head.offset
        if audience >= FAMILIES_FROM:
            self.families[wildcard_of(audience)].bytes -= offset - queue.head.offset
        if head is None:
            del self.queues[audience]
            self.topics.pop(audience, None)
            if audience >= FAMILIES_FROM:
                family = self.families[wildcard_of(audience)]
                family.queues -= 1
                if not family.queues:
                    del self.families[wildcard_of(audience)]
            return self.track(TrimBacklog(audience, queue.last_position))
        queue.head = _header(head)
        return self.track(TrimBacklog(audience, head.position - 1))

    def clear(self) -> Write:
        """Delete the whole backlog, with the rest of an unfinished snapshot. Only a joining station does that."""
        self.queues.clear()
        self.topics.clear()
        self.families.clear()
        self.entries = self.bytes = 0
        self._uncommitted.clear()
        if self._senders is not None:
            self._senders, self._counted_to = BacklogSums(), None
        return DropSnapshot()

    def __contains__(self, audience: int) -> bool:
        """Return whether an audience or a wildcard has entries."""
        return audience in self.queues or audience in self.families

    def read(self, audience: int, after: int, wanted: int = 0) -> Iterator[BacklogEntry]:
        """Yield the committed entries of an audience or a wildcard after position `after`, in log order.

        `wanted` is the number that the caller expects to take, if it knows. No page then reaches beyond them.
        """
        return self._paged(self.backlog.of_audience, audience, after, wanted)

    def messages(self, audience: int, after: int, wanted: int) -> Iterator[BacklogMessage]:
        """Yield the same entries as `read`, in the form for a host's stream."""
        return self._paged(self.backlog.messages, audience, after, wanted)

    def _paged[E: (BacklogEntry, BacklogMessage)](
        self, query: Callable[[int, int, int], Sequence[E]], audience: int, after: int, wanted: int
    ) -> Iterator[E]:
        queue = self.queues.get(audience) or self.families.get(audience)
        guess, largest = FIRST_PAGE, FIRST_PAGE_MAX
        while queue is not None and after < queue.last_position:
            limit = min(wanted or guess, largest)
            page = query(audience, after, limit)
            yield from page
            if len(page) < limit:
                return
            after = page[-1].position
            if wanted:
                wanted -= limit
                largest = PAGE_MAX
            else:
                guess = 4 * limit

    def size_after(self, audience: int, after: int) -> tuple[int, int]:
        """Return the total count and size of the entries of an audience or a wildcard after position `after`.

        For a wildcard they include later entries that have been deleted. A subscriber that needs the first has none.
        """
        if (family := self.families.get(audience)) is not None:
            for first in self.backlog.of_audience(audience, after, 1):
                return family.end_rank - first.family_rank, family.end_offset - first.family_offset
        queue = self.queues.get(audience)
        if queue is None or after >= queue.last_position:
            return 0, 0
        firsts = [queue.head] if after < queue.head.position else self.backlog.of_audience(audience, after, 1)
        return (queue.end_rank - firsts[0].rank, queue.end_offset - firsts[0].offset) if firsts else (0, 0)

    def size_between(self, audience: int, first: BacklogEntry, upto: int) -> tuple[int, int] | None:
        """Return the total count and size of the entries of an audience or a wildcard from `first` to `upto`.

        Return None if the entry that follows them is not committed yet.
        """
        family = self.families.get(audience)
        ends = family or self.queues[audience]
        later = self.size_after(audience, upto)
        if upto < ends.last_position and not later[0]:
            return None
        rank, offset = (first.family_rank, first.family_offset) if family else (first.rank, first.offset)
        return ends.end_rank - rank - later[0], ends.end_offset - offset - later[1]

    def first_position_beyond(self, base: Vector, floors: Vector) -> int | None:
        """Return the first position that `base` does not cover, or None. `floors` are the streams' floors."""
        streams = (slot for slot, floor in enumerate(floors) if entry(base, slot) < floor)
        firsts = (self.backlog.of_stream(slot, entry(base, slot) + 1, 1) for slot in streams)
        return min((first[0].position for first in firsts if first), default=None)
