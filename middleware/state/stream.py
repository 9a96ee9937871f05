"""A host's stream: the station's log filtered by audience, and the host's progress in it.

An entry is *pending* for a host if the host is in its audience and `record.base` does not cover it. Subscriptions
change along the stream: a message on a topic is pending if and only if it follows the host's SUB with no end of that
subscription in between. `record.subs` holds the subscriptions as of `base`.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Sequence
from heapq import merge
from itertools import takewhile
from operator import itemgetter

from roamcast.middleware.model.rows import Kind, MessageId, Row, SpoolItem, Vector, covers, entry, raised
from roamcast.middleware.model.writes import Write
from roamcast.middleware.state.extensions import Subs
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState

PendingEntry = tuple[int, Row | SpoolItem]
"""(position, message). A message that belongs to a subscription is a `SpoolItem` that names its topic and SUB."""


def is_sub(holder: Row | SpoolItem) -> bool:
    """Return whether a pending or spooled message is a SUB."""
    return isinstance(holder, SpoolItem) and holder.topic > 0 and holder.sub == (holder.slot, holder.n)


def is_change(item: SpoolItem) -> bool:
    """Return whether a spooled item with a topic starts or ends a subscription."""
    return item.sub in ((0, 0), (item.slot, item.n))


def changes(station: StationState, record: Record) -> Iterator[tuple[int, Row]]:
    """Yield (position, entry) for the host's subscription changes that `record.base` does not cover."""
    for position in station.table.changes(record.host_id[0]):
        row = station.table.row_at(position)
        if row is not None and row.incarnation == record.host_id[1] and row.n > entry(record.base, row.slot):
            yield position, row


def subs_after(station: StationState, record: Record, position: int) -> Subs:
    """Return the host's subscriptions after all log entries up to `position`."""
    if not station.table.changes(record.host_id[0]):
        return record.subs
    subs = dict(record.subs)
    for at, row in changes(station, record):
        if at > position:
            break
        subs.pop(row.addressee, None)
        if row.kind is Kind.SUB and row.id not in record.ended_subs:
            subs[row.addressee] = row.id
    return subs


def pending_entries(station: StationState, record: Record, after: int) -> Iterator[PendingEntry]:
    """Return the host's pending log entries after position `after`, in order."""
    table = station.table
    host = record.host_id[0]
    plain = table.pending(host, record.base, after)
    if lost_bodies := station.lost_bodies:
        plain = (item for item in plain if item[1].id not in lost_bodies)
    if not record.subs and not table.changes(host):
        return plain
    after = max(after, table.first_position_beyond(record.base) - 1)
    sources: list[Iterable[PendingEntry]] = [plain]
    change_entries: list[PendingEntry] = []
    # Topics whose subscription changes after `base`: (SUB in force, its position), or None if unsubscribed.
    changed: dict[int, tuple[MessageId, int] | None] = {}

    def close(topic: int, upto: int) -> None:
        """Add the messages of the topic's current subscription, up to position `upto`, to the sources."""
        begun = changed[topic] if topic in changed else _since_base(record, topic)
        if begun is not None and begun[1] < upto and table.has_topic_messages(topic):
            sub, begin = begun
            sources.append(_on_topic(station, record.base, topic, sub, max(after, begin), upto))

    for position, row in changes(station, record):
        close(row.addressee, position)
        changed[row.addressee] = None
        if row.kind is Kind.SUB and row.id in record.ended_subs:
            continue  # the host learns of its end from WELCOME or UNSUBSCRIBED
        if row.kind is Kind.SUB:
            changed[row.addressee] = (row.id, position)
        if position > after:
            sub = row.id if row.kind is Kind.SUB else (0, 0)
            change_entries.append((position, SpoolItem(row.slot, row.n, row.item, row.size, row.addressee, sub)))
    unchanged = record.subs if not changed else record.subs.keys() - changed.keys()
    end = table.last_position
    if table.topic_messages_after(after) <= len(unchanged):
        sources.append(_on_any(station, record, unchanged, after))
    else:
        for topic in unchanged:
            close(topic, end)
    for topic in changed:
        close(topic, end)
    return merge(*sources, change_entries, key=itemgetter(0)) if len(sources) > 1 or change_entries else plain


def _since_base(record: Record, topic: int) -> tuple[MessageId, int] | None:
    sub = record.subs.get(topic)
    return None if sub is None else (sub, 0)


def _on_any(station: StationState, record: Record, topics: Container[int], after: int) -> Iterator[PendingEntry]:
    """Yield the messages on `topics` in one scan, which is cheaper if there are more topics than messages."""
    for position, row in station.table.on_any_topic(after):
        topic = row.addressee
        if topic in topics and row.n > entry(record.base, row.slot):
            yield position, SpoolItem(row.slot, row.n, row.item, row.size, topic, record.subs[topic])


def _on_topic(
    station: StationState, base: Vector, topic: int, sub: MessageId, after: int, upto: int
) -> Iterator[PendingEntry]:
    for position, row in station.table.on_topic(topic, after, upto):
        if row.n > entry(base, row.slot):
            yield position, SpoolItem(row.slot, row.n, row.item, row.size, topic, sub)


def pending_count(station: StationState, record: Record, after: int, upto: int) -> int:
    """Return the number of pending entries in (after, upto]; an upper bound for a host without subscriptions."""
    if not record.subs and not station.table.changes(record.host_id[0]):
        return station.table.pending_count(record.host_id[0], after, upto)
    return sum(1 for _ in takewhile(lambda item: item[0] <= upto, pending_entries(station, record, after)))


def first_pending(station: StationState, record: Record) -> int:
    """Return the position of the host's first unacknowledged pending entry, or the end of the log plus 1."""
    table = station.table
    if record.acked_cursor >= table.last_position:
        return table.last_position + 1
    first = next(pending_entries(station, record, record.acked_cursor), None)
    return first[0] if first is not None else table.last_position + 1


def passed_vector(station: StationState, record: Record) -> Vector:
    """Return the vector of all that the host has acknowledged or does not need, up to its first pending entry."""
    return raised(record.base, station.table.vector_at(first_pending(station, record) - 1))


def advance(station: StationState, record: Record, position: int, vector: Vector | None = None) -> None:
    """Move `record.base` and the subscriptions to `position`, and forget ended subscriptions that are obsolete.

    The host must have received everything up to `position`, or its spool must contain it. `vector` is the DELIV vector
    at that position, if the caller has it. The caller saves the record.
    """
    record.set_subs(subs_after(station, record, position))
    record.base = raised(record.base, station.table.vector_at(position) if vector is None else vector)
    if record.ended_subs:
        base = record.base
        # An acknowledged later SUB on the same topic makes the report of an earlier end unnecessary.
        subscribed = {station.topic_name(topic) for topic in record.subs}
        kept = {
            sub: (name, reported)
            for sub, (name, reported) in record.ended_subs.items()
            if sub[1] > entry(base, sub[0]) or not (reported or name in subscribed)
        }
        if kept != record.ended_subs:
            record.set_ended_subs(kept)


def move_to_spool(
    station: StationState, record: Record, entries: Sequence[PendingEntry], end: int, vector: Vector
) -> list[Write]:
    """Spool `entries`, which are all pending entries up to position `end`, and advance the record to `end`.

    `vector` is the DELIV vector at `end`. Return the writes, which the caller persists atomically with the record.
    """
    trimmed = station.spools.trim(record, record.acked_cursor)
    advance(station, record, end, vector)
    record.base_cursor = record.acked_cursor
    return [*trimmed, *station.spools.add(record, entries)]


def has_subscription_in_flight(station: StationState, record: Record) -> bool:
    """Return whether another station may order one of the host's subscription changes differently.

    That is so if `base` does not cover a change, or if some of the host's own messages have not arrived here yet.
    """
    return not covers(station.vector(), record.send_floor) or any(True for _ in changes(station, record))


def vector_pairs(station: StationState, vector: Vector) -> tuple[tuple[int, int], ...]:
    """Return `vector` as (slot, n) pairs for WELCOME or PONG. The result is never empty, since that means unknown."""
    return tuple((slot, n) for slot, n in enumerate(vector) if n or slot == station.own)


def is_past_arrival(station: StationState, record: Record) -> bool:
    """Return whether the host is past its arrival position, and so needs nothing that its former station retains."""
    return first_pending(station, record) > record.arrival_position
