"""A host's stream: the station's backlog and log, filtered by audience, and the host's progress in it.

An entry is *pending* for a host if the host is in its audience and the host's base covers neither the entry nor an
alias. Subscriptions change along the stream: a message on a topic is pending if and only if it follows the host's SUB
with no end of that subscription in between. A message on a member of a family is pending, once, if that holds for the
member or for the family's wildcard.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from heapq import merge
from itertools import chain, groupby, takewhile
from operator import attrgetter, itemgetter
from typing import NamedTuple

from roamcast.middleware.model.backlog import EVERYBODY, BacklogMessage, count_of
from roamcast.middleware.model.host_state import Change, Sub
from roamcast.middleware.model.rows import (
    FAMILIES_FROM,
    PRESENCE,
    SUBSCRIPTION_KINDS,
    HostId,
    Kind,
    Row,
    SpoolItem,
    Vector,
    covers,
    entry,
    is_wildcard,
    raised,
    wildcard_of,
)
from roamcast.middleware.state.host_rules import applied
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream_state import StreamState

PendingEntry = tuple[int, Row | SpoolItem]
"""(position, message). A message that belongs to a subscription is a `SpoolItem` that names its topic and SUB."""
Subs = Mapping[int, Sub]


def is_change(item: SpoolItem) -> bool:
    """Return whether a spooled item with a topic starts or ends a subscription."""
    return item.sub in ((0, 0), (item.slot, item.n))


def base_of(station: StationState, record: Record) -> Vector:
    """Return the entries that the record's stream omits: the record's base and the host's floor."""
    return raised(station.registry.state(record.host_id.number).floor, record.stream.base)


def covers_change(station: StationState, host_id: HostId, vector: Vector, change: Change) -> bool:
    """Return whether `vector` covers a subscription change of the host, under its own id or an alias."""
    return change.n <= entry(vector, change.slot) or station.duplicates.covers_alias(vector, (*host_id, change.number))


def subscriptions(station: StationState, record: Record) -> tuple[Subs, Sequence[Change]]:
    """Return the host's subscriptions as of its base, and the later changes."""
    if not station.is_current(record.host_id):
        return {}, ()
    state = station.registry.state(record.host_id.number)
    base = record.stream.base
    later = [change for change in state.changes if not covers_change(station, record.host_id, base, change)]
    if len(later) == len(state.changes):
        return state.subs, later
    uncovered = set(later)
    return applied(dict(state.subs), (change for change in state.changes if change not in uncovered)), later


def subs_after(station: StationState, record: Record, position: int) -> Subs:
    """Return the host's subscriptions after all log entries up to `position`."""
    subs, changes = subscriptions(station, record)
    return applied(dict(subs), (change for change in changes if change.position <= position)) if changes else subs


def pending_entries(
    station: StationState, record: Record, after: int, *, with_presence: bool = True, wanted: int = 0
) -> Iterator[PendingEntry]:
    """Return the host's pending entries after position `after`, in order. `wanted` is as in `Queues.read`.

    Without presence, the entries are those that are worth a wake-up unless they have expired, and an arrival report
    comes `as_expired`.
    """
    base = base_of(station, record)
    subs, changes = subscriptions(station, record)
    if not with_presence:
        subs = {topic: sub for topic, sub in subs.items() if topic < PRESENCE}
        changes = [change for change in changes if change.topic < PRESENCE]
    boundary = station.table.first_logged - 1
    entries = _from_table(station, record.host_id.number, base, subs, changes, max(after, boundary))
    if not with_presence:
        entries = ((at, as_expired(one) if _is_report(one) else one) for at, one in entries)
    if after < boundary and station.queues.entries:
        spans = _spans(station, record.host_id.number, subs, changes)
        if changes or any(_may_cover_head(station, base, span) for span in spans):
            after = max(after, _skip_to(station, record, base))
        stored = _from_backlog(station, spans, base, subs, changes, after, wanted, with_presence)
        entries = chain(stored, entries)
    if lost_bodies := station.lost_bodies:
        entries = (item for item in entries if (item[1].slot, item[1].n) not in lost_bodies)
    return entries


def _is_report(holder: Row | SpoolItem) -> bool:
    return isinstance(holder, Row) and holder.kind is Kind.REPORT


def as_expired(report: Row | BacklogMessage | SpoolItem) -> SpoolItem:
    """Return an arrival report as an expired message, so that a search limits and remembers how many it passes."""
    return SpoolItem(report.slot, report.n, None, report.size, expires=1)


def _skip_to(station: StationState, record: Record, base: Vector) -> int:
    """Return a position up to which `base` covers the backlog."""
    if record.stream.skip_to is None:
        first = station.queues.first_position_beyond(base, tuple(station.table.vector("floor")))
        record.stream.skip_to = (first or station.table.first_logged) - 1
    return record.stream.skip_to


def _change_entry(station: StationState, change: Change) -> PendingEntry:
    row = station.table.row_at(change.position) or station.table.find(change.slot, change.n)
    sub = (change.slot, change.n) if change.subscribes else (0, 0)
    item = None if row is None else row.item
    return change.position, SpoolItem(change.slot, change.n, item, change.size, change.topic, sub)


def _on_subscription(row: Row | BacklogMessage, topic: int, subs: Subs) -> SpoolItem | None:
    """Return a message on `topic` as part of the subscription that covers it; None if there is none.

    Of two, the newer counts: a revocation that ends it also ends the older.
    """
    sub = subs.get(topic)
    if topic >= FAMILIES_FROM and (to_all := subs.get(wildcard_of(topic))) and (not sub or sub.number < to_all.number):
        topic, sub = wildcard_of(topic), to_all
    if sub is None:
        return None
    return SpoolItem(row.slot, row.n, row.item, row.size, topic, (sub.slot, sub.n), row.expires, count_of(row))


class _Span(NamedTuple):
    """The log positions (after, upto] in which a host belongs to an audience. `upto` is None if it still does."""

    audience: int
    after: int = 0
    upto: int | None = None


def _spans(station: StationState, host: int, subs: Subs, changes: Sequence[Change]) -> list[_Span]:
    """Return the parts of the backlog's queues that are meant for a host with these subscriptions and changes."""
    queues = station.queues
    spans = [_Span(audience) for audience in (EVERYBODY, -host) if audience in queues]
    since = {topic: 0 for topic in subs if topic in queues}
    # A topic's queue may hold older messages, for other subscribers or for a station that is down. If those counted, a
    # host that has just subscribed would be shown with a backlog of messages that it will never get.
    for change in changes:
        if change.subscribes and change.topic in queues:
            since.setdefault(change.topic, change.position)
        elif change.topic in since:
            spans.append(_Span(change.topic, since.pop(change.topic), change.position))
    spans += [_Span(topic, after) for topic, after in since.items()]
    return [span for span in spans if not _is_within_wildcard(span, since)] if queues.families else spans


def _is_within_wildcard(span: _Span, since: Mapping[int, int]) -> bool:
    """Return whether a wildcard that is still in force covers the span of a member. `since` has their starts."""
    wildcard = wildcard_of(span.audience)
    return wildcard != span.audience and wildcard in since and since[wildcard] <= span.after


def _read(station: StationState, span: _Span, after: int, wanted: int) -> Iterator[BacklogMessage]:
    """Return the backlog entries of `span` after position `after`."""
    messages, upto = station.queues.messages(span.audience, max(after, span.after), wanted), span.upto
    return messages if upto is None else takewhile(lambda message: message.position <= upto, messages)


def _may_cover_head(station: StationState, base: Vector, span: _Span) -> bool:
    """Return whether `base` may cover the first entry of a span's queue. Otherwise `_skip_to` skips nothing of it."""
    queue = station.queues.queues.get(span.audience)  # a wildcard has none of its own
    return queue is None or queue.head.row.n <= entry(base, queue.head.row.slot)


def _from_backlog(
    station: StationState,
    spans: Sequence[_Span],
    base: Vector,
    subs: Subs,
    changes: Sequence[Change],
    after: int,
    wanted: int,
    with_presence: bool,
) -> Iterator[PendingEntry]:
    boundary = station.table.first_logged - 1
    readers = [_read(station, span, after, wanted if len(spans) == 1 else 0) for span in spans]
    ahead = deque(change for change in changes if change.position <= boundary)
    current = dict(subs)
    previous = 0
    is_covered = station.duplicates.covers
    for row in readers[0] if len(readers) == 1 else merge(*readers, key=attrgetter("position")):
        position, audience, slot, n, kind, _, _, _, payload, size, is_header_only, expires, count = row
        if position > boundary:
            break
        if position == previous:  # it was read for a member and for its wildcard
            continue
        previous = position
        while ahead and ahead[0].position <= position:
            change = ahead.popleft()
            applied(current, (change,))
            if change.position > after and change.number:
                yield _change_entry(station, change)
        if kind in SUBSCRIPTION_KINDS or is_covered(base, row):
            continue
        if is_header_only:  # the request for its body needs the whole entry
            yield position, station.queues.backlog.following(position - 1, 1)[0].row
        elif not with_presence and kind is Kind.REPORT:
            yield position, as_expired(row)
        elif audience <= EVERYBODY:
            yield position, SpoolItem(slot, n, payload, size, 0, (0, 0), expires, count)
        elif (item := _on_subscription(row, audience, current)) is not None:
            yield position, item


def _from_table(
    station: StationState, host: int, base: Vector, subs: Subs, changes: Sequence[Change], after: int
) -> Iterator[PendingEntry]:
    table = station.table
    plain = _uncovered(station, base, table.pending(host, base, after))
    if not subs and not changes:
        return plain
    after = max(after, table.first_position_beyond(base) - 1)
    end = table.last_position
    sources: list[Iterator[PendingEntry]] = [plain] if table.pending_count(host, after, end) else []
    change_entries: list[PendingEntry] = []
    # Topics whose subscription changes after `base`: (SUB in force, its position), or None if unsubscribed.
    changed: dict[int, tuple[Sub, int] | None] = {}

    may_overlap = bool(changes)

    def close(topic: int, upto: int) -> None:
        """Add the messages of the topic's current subscription, up to position `upto`, to the sources."""
        nonlocal may_overlap
        begun = changed[topic] if topic in changed else (subs[topic], 0) if topic in subs else None
        if begun is not None and begun[1] < upto and table.has_topic_messages(topic):
            sub, begin = begun
            may_overlap = may_overlap or is_wildcard(topic)
            sources.append(_on_topic(station, base, topic, sub, max(after, begin), upto))

    for change in changes:
        close(change.topic, change.position)
        sub = Sub(change.slot, change.n, change.number)
        changed[change.topic] = (sub, change.position) if change.subscribes else None
        if change.position > after and change.number:
            change_entries.append(_change_entry(station, change))
    unchanged = subs if not changed else {topic: sub for topic, sub in subs.items() if topic not in changed}
    if table.topic_messages_after(after) <= len(unchanged):
        sources.append(_on_any(station, base, unchanged, after))
    else:
        for topic in unchanged:
            close(topic, end)
    for topic in changed:
        close(topic, end)
    if len(sources) == 1 and not change_entries:
        return sources[0]
    entries = merge(*sources, change_entries, key=itemgetter(0))
    return _once(entries, subs, changes) if may_overlap else entries


def _once(entries: Iterator[PendingEntry], subs: Subs, changes: Sequence[Change]) -> Iterator[PendingEntry]:
    """Keep one copy of a message that two subscriptions cover: that of the newer, as in `_on_subscription`."""
    later = {(change.slot, change.n): change.number for change in changes}

    def number_of_sub(copy: PendingEntry) -> int:
        item = copy[1]
        if not isinstance(item, SpoolItem):
            return 0
        return later[item.sub] if item.sub in later else subs[item.topic].number

    for _, group in groupby(entries, key=itemgetter(0)):
        copies = list(group)
        yield copies[0] if len(copies) == 1 else max(copies, key=number_of_sub)


def _uncovered(station: StationState, base: Vector, rows: Iterator[tuple[int, Row]]) -> Iterator[PendingEntry]:
    """Filter out the entries of which `base` covers an alias."""
    duplicates = station.duplicates
    return (item for item in rows if not duplicates.covers(base, item[1])) if duplicates else rows


def _on_any(station: StationState, base: Vector, subs: Subs, after: int) -> Iterator[PendingEntry]:
    """Yield the messages that `subs` cover in one scan, which is cheaper if there are more topics than messages."""
    for position, row in station.table.on_any_topic(after):
        is_candidate = row.addressee in subs or row.addressee >= FAMILIES_FROM
        if (
            is_candidate
            and (item := _on_subscription(row, row.addressee, subs))
            and not station.duplicates.covers(base, row)
        ):
            yield position, item


def _on_topic(
    station: StationState, base: Vector, topic: int, sub: Sub, after: int, upto: int
) -> Iterator[PendingEntry]:
    sub_id = (sub.slot, sub.n)
    floors = [entry(base, slot) for slot in range(station.table.width)]
    for position, row in _uncovered(station, base, station.table.on_topic(topic, after, upto)):
        if row.n > floors[row.slot]:
            yield position, SpoolItem(row.slot, row.n, row.item, row.size, topic, sub_id, row.expires, row.count)


def in_flight(station: StationState, record: Record, after: int, upto: int) -> tuple[int, int]:
    """Return upper bounds of the messages and the bytes that the pending entries in (after, upto] take of a window.

    The first entry counts as one message, because the application may have acknowledged all others of a pack.
    """
    table = station.table
    size = table.bytes_between(after, upto)  # this includes other hosts' messages
    is_small = after >= table.first_logged - 1 and size <= station.settings.window_bytes // 4
    if is_small and not table.packed_between(after, upto):
        subs, changes = subscriptions(station, record)
        if len(subs) <= upto - after and all(change.position <= after for change in changes):
            on_topics = sum(table.topic_count(topic, after, upto) for topic in applied(dict(subs), changes))
            return table.pending_count(record.host_id.number, after, upto) + on_topics, size
    entries = size = 0
    stored_upto = min(upto, table.first_logged - 1)
    if after < stored_upto and (stored := _stored_in_flight(station, record, after, stored_upto)) is not None:
        if stored_upto == upto:
            return stored
        (entries, size), after = stored, stored_upto
    sent = takewhile(lambda item: item[0] <= upto, pending_entries(station, record, after))
    for _, holder in sent:
        entries += holder.count if entries else 1
        size += holder.size
    return entries, size


def _stored_in_flight(station: StationState, record: Record, after: int, upto: int) -> tuple[int, int] | None:
    """Count the backlog's pending entries in (after, upto] by their ranks, without reading them.

    Return None if the host's stream might omit some entries of its queues.
    """
    queues = station.queues
    subs, changes = subscriptions(station, record)
    if not queues.entries or station.duplicates or station.lost_bodies or any(c.position > after for c in changes):
        return None
    base = base_of(station, record)
    entries = size = 0
    oldest = upto + 1, 1
    for span in _spans(station, record.host_id.number, applied(dict(subs), changes), ()):
        if _may_cover_head(station, base, span):
            after = max(after, _skip_to(station, record, base))
        first = next(queues.read(span.audience, after, 1), None)
        if first is None or first.position > upto:
            continue
        if first.row.n <= entry(base, first.row.slot) or not covers(first.cut, base):
            return None
        if (counted := queues.size_between(span.audience, first, upto)) is None:
            return None
        entries += counted[0]
        size += counted[1]
        oldest = min(oldest, (first.position, first.row.count))
    return entries - oldest[1] + 1, size


def backlog_size(station: StationState, record: Record) -> tuple[int, int]:
    """Return the number and the total size of the host's unacknowledged messages in the backlog and its spool."""
    record = from_acknowledged(station, record)
    queues = station.queues
    entries, size = sum(one.item.count for one in record.spool), record.spool_bytes
    base = base_of(station, record)
    for span in _spans(station, record.host_id.number, *subscriptions(station, record)):
        after = max(span.after, record.stream.acked_cursor)
        if _may_cover_head(station, base, span):
            after = max(after, _skip_to(station, record, base))
        later_entries, later_size = queues.size_after(span.audience, after)
        beyond = (0, 0) if span.upto is None else queues.size_after(span.audience, max(after, span.upto))
        entries += later_entries - beyond[0]
        size += later_size - beyond[1]
    return entries, size


def from_acknowledged(station: StationState, record: Record) -> Record:
    """Return a record whose stream includes what earlier sessions have delivered but the host has not acknowledged."""
    # With a resume token, each session starts after what the application has received, whether it has acknowledged that
    # or not. Suppose that a host reconnects often and never acknowledges. Measured from its session's base, its backlog
    # would look small and young, while the stations kept all its messages for ever.
    if not record.tokens or record.gap:
        return record
    acked = raised(station.registry.state(record.host_id.number).floor, record.stream.acked)
    if covers(acked, record.stream.base):
        return record
    return Record(record.host_id, record.arrival_epoch, StreamState(acked))


def first_pending(station: StationState, record: Record) -> int:
    """Return the position of the host's first unacknowledged pending entry, or the end of the log plus 1."""
    table = station.table
    if record.stream.acked_cursor >= table.last_position:
        return table.last_position + 1
    first = next(pending_entries(station, record, record.stream.acked_cursor), None)
    return first[0] if first is not None else table.last_position + 1


def passed_vector(station: StationState, record: Record) -> Vector:
    """Return the vector of all that the host has acknowledged or does not need, up to its first pending entry."""
    return raised(base_of(station, record), station.table.vector_at(first_pending(station, record) - 1))


def acked_vector(station: StationState, record: Record) -> Vector:
    """Return the entries that the host has acknowledged, as far as the record proves it; otherwise ().

    Only the agent knows that in a session with a token. A base that covers a spool counts once the spool is empty.
    """
    if record.tokens:
        return record.stream.acked
    if record.spool and record.spool[-1].position > record.stream.acked_cursor:
        return ()
    return raised(record.stream.base, station.table.vector_at(record.stream.acked_cursor))


def vector_pairs(station: StationState, vector: Vector) -> tuple[tuple[int, int], ...]:
    """Return `vector` as (slot, n) pairs for WELCOME or PONG. The result is never empty, since that means unknown."""
    return tuple((slot, n) for slot, n in enumerate(vector) if n or slot == station.own) or ((station.own, 0),)
