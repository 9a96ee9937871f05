"""The delivery log events for ordering, membership and sessions (docs/internals/delivery-log.md)."""

from __future__ import annotations

from collections.abc import Container, Iterable

from roamcast.middleware.model.backlog import duplicates_among
from roamcast.middleware.model.delivery_log import (
    ACK,
    ASKED,
    BEFORE,
    BEGINNING,
    DUPLICATE,
    ENDED,
    ENROLLED,
    EXPIRY,
    INHERITED,
    MEMBER,
    NO_COUNT,
    ORDER,
    PACKED,
    SESSION,
    SUBSCRIBED,
    UNACKED,
    Logged,
)
from roamcast.middleware.model.host_state import HostProgress, HostState
from roamcast.middleware.model.rows import MessageId, Row, entry
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.session import HostSession
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import base_of, subs_after

BACKLOG_PAGE = 1_000


def order_events(row: Row, own: int, duplicates: Container[MessageId]) -> list[Logged]:
    """Return the events for the position of a delivered entry. Only the entry's origin logs its vector timestamp."""
    stamp = [number for pair in row.stamp for number in pair] if row.slot == own else ()
    sender = (row.host, row.incarnation, row.number, row.hlc, *row.sender_cursor)
    events = [Logged(ORDER, (row.position, row.slot, row.n, row.kind, *sender, row.addressee, row.size, stamp))]
    if row.count > 1:
        events.append(Logged(PACKED, (row.slot, row.n, row.count)))
    if duplicates and row.id in duplicates:
        events.append(Logged(DUPLICATE, (row.position, row.slot, row.n)))
    if row.expires:
        events.append(Logged(EXPIRY, (row.slot, row.n, row.expires)))
    if row.timestamp and row.asks:
        events.append(Logged(ASKED, (row.slot, row.n)))
    return events


def log_order(station: StationState, row: Row) -> None:
    """Log the position of a delivered entry."""
    station.out += order_events(row, station.own, station.duplicates)


def log_enrolled(station: StationState, record: Record) -> None:
    """Log that the host is a member from the record's base on."""
    station.log(MEMBER, *record.host_id, ENROLLED, record.stream.base)


def log_session(station: StationState, record: Record, last_epoch: int, cursor: int, gap: bool) -> None:
    """Log the start of session `record.session_epoch`, which continues from the record's base and its spool.

    `last_epoch` and `cursor` come from the HELLO. `gap` is true if the host is notified that messages up to the base
    may have been discarded.
    """
    spool = [number for entry in record.spool for number in (entry.item.slot, entry.item.n)]
    base, at = base_of(station, record), record.stream.base_cursor
    station.log(SESSION, *record.host_id, record.session_epoch, at, last_epoch, cursor, gap, base, spool)


def unacked_events(sessions: Iterable[HostSession]) -> list[Logged]:
    """Return an event for each of these ending sessions whose host has not acknowledged all of its frames."""
    # Suppose that a station leaves m out of a frame, and that the host receives the frame and moves before it has
    # acknowledged it. Its next session begins after m, so no `ack` event of either station has a count that lacks m.
    return [
        Logged(UNACKED, (*session.host_id, session.epoch, sent.acked, sent.last, sent.listed()))
        for session in sessions
        if (sent := session.entries).last > sent.acked
    ]


def log_inherited(station: StationState, row: Row, update: HostProgress, before: HostState) -> None:
    """Log the subscriptions of this station's JOIN entry `row`, before the entry changes the host's state `before`.

    The event names the former incarnation only if that one's subscriptions must all be listed.
    """
    host_id = (row.host, row.incarnation)
    former = 0
    if (bound := station.hosts.get(row.host)) is not None and bound.incarnation != row.incarnation:
        _, slot, n = bound.stamp
        may_lack_subs = update.ephemeral or host_id in station.registry.delivered or before.all_ended_in > before.epoch
        former = 0 if may_lack_subs or n > entry(update.floor, slot) else bound.incarnation
    station.log(INHERITED, *host_id, row.number, former, update.floor, sorted(before.ended))
    for start in range(0, len(update.inherited), 3):
        station.log(SUBSCRIBED, *host_id, *update.inherited[start : start + 3])


def log_ended(station: StationState, record: Record, topic: int, sub: MessageId, opening: int) -> None:
    """Log the end of the subscription `sub`, or of all subscriptions if `sub` is (0, 0).

    `opening` is the epoch of the session that is about to open, or 0 if the end occurs in the current session.
    """
    if opening:
        station.log(ENDED, *record.host_id, topic, *sub, opening, BEFORE, BEFORE)
        return
    acked = record.stream.acked_cursor + record.stream.shift
    last = station.table.last_position + record.stream.shift
    station.log(ENDED, *record.host_id, topic, *sub, record.session_epoch, acked, last)


def begin_log(station: StationState, after: int = 0) -> None:
    """Start a new delivery log with the entries that have a position and the current state of every host.

    A driver that has logged the entries up to a position itself, in pages, passes that position as `after`.
    """
    last = after
    while page := station.queues.backlog.following(last, BACKLOG_PAGE):
        last = page[-1].position
        hidden = duplicates_among(page)
        for each in page:
            station.out += order_events(each.row, station.own, hidden if each.row.id in hidden else station.duplicates)
    for position in range(max(last + 1, station.table.first_logged), station.table.last_position + 1):
        if (row := station.table.row_at(position)) is not None:
            log_order(station, row)
    if after:
        station.log(BEGINNING, station.table.last_position, False)
    for record in station.all_records():
        for topic, sub in sorted(subs_after(station, record, 0).items()):
            station.log(SUBSCRIBED, *record.host_id, topic, sub.slot, sub.n)
        if record.session_epoch:
            log_session(station, record, 0, 0, record.gap)
            if record.session_confirmed:
                station.log(ACK, *record.host_id, record.session_epoch, record.stream.base_cursor, *NO_COUNT)
        else:
            log_enrolled(station, record)
