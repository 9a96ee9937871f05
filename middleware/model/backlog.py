"""The backlog: delivered log entries that have left memory and that a host or a station still needs.

Each entry is stored once, under its *audience*: all hosts, one host, one topic, or nobody (only a station needs it).
The entries of one audience form a queue in log order, which grows at the end and is trimmed at the start.
The queues of a topic family's members can also be read as one, under the family's wildcard.

A core changes the backlog with writes, like the rest of its store, and reads it through `Backlog`. The backlog is
never loaded as a whole.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple, Protocol

from roamcast.middleware.model.rows import (
    DIRECT_KINDS,
    FAMILIES_FROM,
    PRESENCE_KINDS,
    REFUSAL_KINDS,
    SUBSCRIPTION_KINDS,
    TOPIC_KINDS,
    Kind,
    MessageId,
    Row,
    Vector,
    is_wildcard,
    wildcard_of,
)

EVERYBODY: Final = 0
"""The audience of broadcasts. A host's audience is its negated number, and a topic's is the topic number."""
NOBODY: Final = -1
"""The audience of control entries and duplicates. Host numbers start at 1 << 32."""


def audience_of(row: Row) -> int:
    """Return the audience of an entry that is not a duplicate."""
    kind = row.kind
    if kind is Kind.BROADCAST:
        return EVERYBODY
    if kind in DIRECT_KINDS:
        return -row.addressee
    if kind in TOPIC_KINDS or kind in PRESENCE_KINDS:
        return row.addressee
    return -row.host if kind in SUBSCRIPTION_KINDS else NOBODY


def queue_of(audience: int) -> int:
    """Return the queue whose size counts for an audience. For a member of a topic family, that is the whole family."""
    return wildcard_of(audience) if audience >= FAMILIES_FROM else audience


class BacklogEntry(NamedTuple):
    """One entry of the backlog."""

    position: int
    row: Row
    """The log entry, with its position. Its `item` may be None, unless it is empty."""
    audience: int
    cut: Vector
    """The station's DELIV vector at `position`."""
    rank: int
    """The total `Row.count` of the earlier entries in the audience's queue, counted from an arbitrary start."""
    offset: int
    """The total `Row.size` of those entries."""
    family_rank: int = 0
    family_offset: int = 0
    """For a member of a topic family, `rank` and `offset` among the entries of all its members."""


def duplicates_among(entries: Iterable[BacklogEntry]) -> set[MessageId]:
    """Return the duplicates without an audience. They can outlast the station's record of which message they repeat."""
    return {entry.row.id for entry in entries if entry.audience == NOBODY != audience_of(entry.row)}


def is_asking(entry: BacklogEntry) -> bool:
    """Return whether the entry asks for an arrival report, and is not a duplicate."""
    return entry.audience < NOBODY and entry.row.asks


class BacklogMessage(NamedTuple):
    """The part of a `BacklogEntry` that a host's stream and trimming need. It is read in half the time."""

    position: int
    audience: int
    slot: int
    n: int
    kind: Kind
    host: int
    incarnation: int
    number: int
    item: bytes | None
    """The payload, if the backlog has chosen to read it with the entry."""
    size: int
    is_header_only: bool
    expires: int
    messages: int = 1
    """`Row.count`, a name that tuples already have."""

    @classmethod
    def of(cls, entry: BacklogEntry) -> BacklogMessage:
        """Return that part of `entry`."""
        row = entry.row
        identity = row.slot, row.n, row.kind, row.host, row.incarnation, row.number
        # Positional, because keywords would add about 1 us to every message.
        return cls(entry.position, entry.audience, *identity, row.item, row.size, row.lean, row.expires, row.count)


def count_of(entry: Row | BacklogMessage) -> int:
    """Return the number of messages in an entry."""
    return entry.count if isinstance(entry, Row) else entry.messages


class Duplicate(NamedTuple):
    """A log entry whose sender had sent the same message through another station before."""

    slot: int
    n: int
    position: int
    host: int
    incarnation: int
    number: int
    """With `host` and `incarnation`, the message's key."""
    audience: int
    """The audience of the first entry; `NOBODY` for a refusal, and for a retained message that follows one."""


@dataclass(slots=True, frozen=True)
class PutBacklog:
    """Append entries to the backlog. If a row's `item` is None and it is not header-only, copy it from the log."""

    entries: tuple[BacklogEntry, ...]
    """The entries in ascending order of position, all after the backlog's last."""


@dataclass(slots=True, frozen=True)
class TrimBacklog:
    """Delete the backlog entries of `audience` up to and including position `upto`."""

    audience: int
    upto: int


class Backlog(Protocol):
    """Read access to the committed backlog. A query must take logarithmic time plus the size of its result."""

    def ends(self) -> Iterable[tuple[BacklogEntry, BacklogEntry]]:
        """Return the first and the last entry of each audience that has entries."""

    def of_audience(self, audience: int, after: int, limit: int) -> Sequence[BacklogEntry]:
        """Return the first `limit` entries of `audience`, which may be a wildcard, after position `after`, in order."""

    def messages(self, audience: int, after: int, limit: int) -> Sequence[BacklogMessage]:
        """Return the same entries as `of_audience`, in the form for a host's stream."""

    def refusals(self, audience: int, limit: int) -> Sequence[BacklogMessage]:
        """Return the last `limit` refusals in a host's queue, newest first. Only this query may search a queue."""

    def asking(self) -> Iterable[tuple[int, Vector]]:
        """Return the audience of each host's queue that has entries with `Row.asks`, and the `cut` of the last one."""

    def of_stream(self, slot: int, first: int, limit: int) -> Sequence[BacklogEntry]:
        """Return the first `limit` entries of the stream `slot` with numbers from `first` on, in ascending order."""

    def following(self, after: int, limit: int) -> Sequence[BacklogEntry]:
        """Return the first `limit` entries after position `after`, in log order."""

    def cut_at(self, position: int) -> Vector:
        """Return the `cut` of the last entry at or before `position`; () if there is none."""

    def payload(self, slot: int, n: int) -> bytes:
        """Return a payload that is not header-only: of an entry in the backlog, or one that the driver has evicted."""

    def committed(self, writes: Sequence[object]) -> None:
        """Take note of writes that the driver has committed. A backlog that reads the store itself ignores them."""


@dataclass(slots=True, frozen=True)
class PutBody:
    """Store the payload `item` of the header-only entry `row`, in the log or the backlog."""

    row: Row
    item: bytes


class MemoryBacklog:
    """A `Backlog` in memory. It defines the meaning of the backlog's writes and queries, and serves the simulator."""

    def __init__(self, entries: Iterable[BacklogEntry] = ()) -> None:
        self.entries: dict[MessageId, BacklogEntry] = {}
        """All entries by id, in log order."""
        self._at: dict[int, MessageId] = {}
        self._positions: list[int] = []
        self._queues: dict[int, list[int]] = {}
        self._families: dict[int, list[int]] = {}
        self._streams: dict[int, list[int]] = {}
        for entry in entries:
            self._add(entry)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, MemoryBacklog) and self.entries == other.entries

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"MemoryBacklog({list(self.entries.values())})"

    def _add(self, entry: BacklogEntry) -> None:
        self.entries[entry.row.id] = entry
        self._at[entry.position] = entry.row.id
        insort(self._positions, entry.position)
        insort(self._queues.setdefault(entry.audience, []), entry.position)
        if entry.audience >= FAMILIES_FROM:
            insort(self._families.setdefault(wildcard_of(entry.audience), []), entry.position)
        insort(self._streams.setdefault(entry.row.slot, []), entry.row.n)

    def _trim(self, audience: int, upto: int) -> None:
        queue = self._queues.get(audience, [])
        count = bisect_right(queue, upto)
        for position in queue[:count]:
            slot, n = self._at.pop(position)
            del self.entries[slot, n]
            del self._positions[bisect_left(self._positions, position)]
            del self._streams[slot][bisect_left(self._streams[slot], n)]
            if audience >= FAMILIES_FROM:
                family = self._families[wildcard_of(audience)]
                del family[bisect_left(family, position)]
        del queue[:count]
        if not queue:
            self._queues.pop(audience, None)

    def committed(self, writes: Sequence[object]) -> None:
        """Apply those of `writes` that concern the backlog."""
        for write in writes:
            if isinstance(write, PutBacklog):
                for entry in write.entries:
                    self._add(entry)
            elif isinstance(write, TrimBacklog):
                self._trim(write.audience, write.upto)
            elif isinstance(write, PutBody) and (stored := self.entries.get(write.row.id)) is not None:
                self.entries[write.row.id] = stored._replace(row=replace(stored.row, item=write.item, lean=False))

    def _page(self, positions: Sequence[int], after: int, limit: int) -> list[BacklogEntry]:
        start = bisect_right(positions, after)
        return [self.entries[self._at[position]] for position in positions[start : start + limit]]

    def ends(self) -> list[tuple[BacklogEntry, BacklogEntry]]:
        """See `Backlog.ends`."""
        queues = (queue for _, queue in sorted(self._queues.items()))
        return [(self.entries[self._at[queue[0]]], self.entries[self._at[queue[-1]]]) for queue in queues]

    def of_audience(self, audience: int, after: int, limit: int) -> list[BacklogEntry]:
        """See `Backlog.of_audience`."""
        index = self._families if is_wildcard(audience) else self._queues
        return self._page(index.get(audience, ()), after, limit)

    def messages(self, audience: int, after: int, limit: int) -> list[BacklogMessage]:
        """See `Backlog.messages`."""
        return list(map(BacklogMessage.of, self.of_audience(audience, after, limit)))

    def refusals(self, audience: int, limit: int) -> list[BacklogMessage]:
        """See `Backlog.refusals`."""
        queue = (self.entries[self._at[position]] for position in reversed(self._queues.get(audience, [])))
        return [BacklogMessage.of(entry) for entry in queue if entry.row.kind in REFUSAL_KINDS][:limit]

    def asking(self) -> list[tuple[int, Vector]]:
        """See `Backlog.asking`."""
        cuts = {entry.audience: entry.cut for entry in self.entries.values() if is_asking(entry)}
        return sorted(cuts.items())

    def of_stream(self, slot: int, first: int, limit: int) -> list[BacklogEntry]:
        """See `Backlog.of_stream`."""
        numbers = self._streams.get(slot, [])
        start = bisect_left(numbers, first)
        return [self.entries[slot, n] for n in numbers[start : start + limit]]

    def following(self, after: int, limit: int) -> list[BacklogEntry]:
        """See `Backlog.following`."""
        return self._page(self._positions, after, limit)

    def cut_at(self, position: int) -> Vector:
        """See `Backlog.cut_at`."""
        count = bisect_right(self._positions, position)
        return self.entries[self._at[self._positions[count - 1]]].cut if count else ()

    def payload(self, slot: int, n: int) -> bytes:
        """See `Backlog.payload`."""
        return self.entries[slot, n].row.item or b""
