"""A host's last contact: what its station publishes, and how the others merge that into the host's state.

Ordinary progress implies that the host is attached and has just been heard, so a busy host costs no further bytes.
An explicit `Contact` is published when a session ends, some time after a restart has ended it, and while a sent
message stays unacknowledged (`custody.waiting`).
"""

from __future__ import annotations

from dataclasses import replace

from roamcast.middleware.model.host_state import NO_CONTACT, Contact, HostProgress, HostState, Link
from roamcast.middleware.model.rows import Row, Vector, covers, raised
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState


def contact_of(station: StationState, record: Record, sent: int, wall: int) -> Contact:
    """Return what this station knows of the record's newest session, which has been sent the position `sent`.

    Args:
        wall: The present UTC time.

    Raises:
        StoreNotCommitted: The driver cannot read the backlog.
    """
    epoch, offset = record.session_epoch, station.wall - station.now
    if (session := station.session_of(record)) is not None:
        return Contact(epoch, Link.ATTACHED, wall, session.last_received_at + offset, _sent(station, record, sent))
    if record.last_heard_at:
        return Contact(epoch, Link.DETACHED, wall, record.last_heard_at + offset, _sent(station, record, sent))
    # The record comes from the store or from a retired station. After a crash, `sent` is only an upper bound.
    return Contact(epoch, Link.INTERRUPTED, wall)


def _sent(station: StationState, record: Record, position: int) -> Vector:
    if record.spool and record.spool[-1].position > position:  # the base covers the whole spool
        return ()
    return raised(record.stream.base, station.table.vector_at(position))


def with_contact(station: StationState, record: Record, update: HostProgress | None, sent: int) -> HostProgress | None:
    """Return the `update` of a record that has changed, with its contact if the other stations would not infer that."""
    state = station.registry.state(record.host_id.number)
    if not record.session_confirmed or record.session_epoch < max(1, state.epoch) or record.legacy is not None:
        return update
    known, session = state.contact, station.session_of(record)
    if session is not None:
        is_recent = station.now - session.last_received_at <= station.settings.collect_interval
        is_known = (known.epoch, known.link) == (record.session_epoch, Link.ATTACHED)
        if is_known if update is None else is_recent:
            return update
    elif update is None:
        has_end = (known.epoch, known.link) == (record.session_epoch, Link.DETACHED)
        if has_end or not record.last_heard_at:
            return None
    contact = contact_of(station, record, sent, station.wall)
    return (update or HostProgress(*record.host_id))._replace(contact=contact.pack())


def is_only_contact(update: HostProgress) -> bool:
    """Return whether an update is no progress, and so must leave the times that decide an expiry alone."""
    return bool(update.contact) and update == HostProgress(update.host, update.incarnation, contact=update.contact)


def after_contact(state: HostState, update: HostProgress, row: Row) -> HostState:
    """Return the state with the contact that an update about the host's newest incarnation gives or implies."""
    if update.contact:
        contact = Contact.unpack(update.contact)
    elif update.epoch and not update.migrated:
        contact = Contact(update.epoch, Link.ATTACHED, row.hlc, row.hlc)
    else:
        return state
    return replace(state, contact=newest(state.contact, contact, state.floor))


def newest(known: Contact, contact: Contact, floor: Vector) -> Contact:
    """Merge two contacts of one incarnation. Of one session, `contact` is the later."""
    sent = raised(known.sent, contact.sent) if known.sent else contact.sent
    if sent and covers(floor, sent):
        sent = ()
    is_end_known = contact.link == Link.INTERRUPTED and (known.epoch, known.link) == (contact.epoch, Link.DETACHED)
    if contact.epoch < known.epoch or is_end_known:
        contact = known
    return Contact(contact.epoch, contact.link, contact.noted_at, contact.heard_at or known.heard_at, sent)


def after_binding(state: HostState, row: Row) -> HostState:
    """Return the state after a BIND or JOIN entry of a new incarnation, which has been sent nothing yet."""
    epoch, _ = row.sender_cursor
    return replace(state, contact=Contact(epoch, Link.ATTACHED, row.hlc, row.hlc) if epoch else NO_CONTACT)


def without_contact(state: HostState) -> HostState:
    """Return the state of a host that has left or is erased. When it was last heard is personal data."""
    return replace(state, contact=NO_CONTACT) if state.contact.link else state
