"""The status of one host at any station: its last contact, and the messages that wait for it.

Every station has every message and the host's floor. Only the host's own station knows more, and the others have what
it has last published (`state.contact`). These queries change nothing.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from itertools import islice
from typing import Final, NamedTuple

from roamcast.middleware.custody.waiting import is_waiting
from roamcast.middleware.delivery.downlink import Downlink
from roamcast.middleware.model.host_state import Contact, Link
from roamcast.middleware.model.rows import TOPIC_KINDS, HostId, Kind, Row, SpoolItem, Vector, merged, numbers_of, raised
from roamcast.middleware.state.contact import contact_of, newest
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import acked_vector, pending_entries
from roamcast.middleware.state.stream_state import StreamState

ENTRIES_PER_STEP: Final = 256
LISTED_PER_STEP: Final = 32
"""The most entries that one step examines, and the most that it describes, which takes a query each."""


class WaitingMessage(NamedTuple):
    """A message that a host has not acknowledged. Times are UTC microseconds."""

    key: tuple[str, int, int]
    """(sender, low 32 bits of its incarnation, sequence number). A refusal has the key of the refused message."""
    kind: Kind
    topic: str | None
    size: int
    accepted_at: int
    expires: int
    is_sent: bool


@dataclass(slots=True)
class Listing:
    """The progress of a search for one host's waiting messages."""

    record: Record
    """A record whose base covers what the host has acknowledged, and the earlier pages."""
    sent: Vector
    limit: int
    """The number of messages at which the page ends, unless that would split a pack."""
    counts_all: bool
    """Whether the search goes on behind a full page."""
    messages: list[WaitingMessage] = field(default_factory=list)
    waiting: int = 0
    """The waiting messages found so far, including those behind the page."""
    examined_to: int = 0
    listed_to: int = 0
    """The log positions of the last entry examined, and of the last one that the page deals with."""
    is_done: bool = False


@dataclass(frozen=True, slots=True)
class HostReport:
    """The queries about the host `number` at the UTC time `wall`. They are valid until the core's next input.

    All of them raise `StoreNotCommitted` if the driver cannot read the backlog.
    """

    station: StationState
    downlink: Downlink
    number: int
    wall: int

    @property
    def has_expired(self) -> bool:
        """Whether the host has expired and not returned."""
        state = self.station.registry.states.get(self.number)
        return state is not None and state.has_expired

    @property
    def has_attached(self) -> bool:
        """Whether the host is known to have had a session."""
        entry = self.station.hosts.get(self.number)
        return (entry is not None and bool(entry.incarnation)) or self._record() is not None

    @property
    def minor_version(self) -> int:
        """The last known minor version of the agent's host link; 0 if there is none."""
        record = self._record()
        return (record and record.minor_version) or self.station.registry.state(self.number).minor_version

    def contact(self) -> tuple[int, Contact]:
        """Return the slot of the host's last station, and the newest knowledge of its session there."""
        station, record = self.station, self._record()
        state = station.registry.state(self.number)
        slot, contact = state.home, state.contact
        if record is not None:
            local = contact_of(station, record, self.downlink.sent_to(record), self.wall)
            if local.link != Link.INTERRUPTED:
                slot = station.own
            if local.link != Link.INTERRUPTED or contact.link:
                contact = newest(contact, local, ())
        elif contact.link == Link.ATTACHED and (state.has_expired or slot == station.own):
            contact = contact._replace(link=Link.INTERRUPTED)
        if contact.link == Link.ATTACHED and slot in station.view.closed:
            contact = contact._replace(link=Link.INTERRUPTED)
        if not contact.link and state.epoch and not state.has_expired and not station.has_left(self.number):
            contact = contact._replace(heard_at=state.since)  # the state was stored before contacts were
        return slot, contact

    def _record(self) -> Record | None:
        """Return this station's record of the host's newest session, if it has that."""
        station = self.station
        epoch = max(1, station.registry.state(self.number).epoch)
        records = [one for one in station.records_of(self.number) if station.is_current(one.host_id)]
        record = max(records, key=lambda one: one.session_epoch, default=None)
        return record if record is not None and record.session_epoch >= epoch else None

    def begin_listing(self, after: Vector, limit: int) -> Listing:
        """Begin to search for up to `limit` messages that `after` does not cover. Only the first page counts all."""
        station, record = self.station, self._record()
        entry = station.hosts.get(self.number)
        base = after if record is None else raised(after, acked_vector(station, record))
        host_id = HostId(self.number, 0 if entry is None else entry.incarnation)
        return Listing(Record(host_id, 0, StreamState(base)), self.contact()[1].sent, limit, counts_all=not after)

    def advance(self, listing: Listing) -> None:
        """Take one step of a search. Its cost does not depend on the number of messages."""
        station = self.station
        if station.registry.state(self.number).has_expired or station.has_left(self.number):
            listing.is_done = True
            return
        has_room = len(listing.messages) < listing.limit
        step = LISTED_PER_STEP if has_room and (listing.messages or not listing.examined_to) else ENTRIES_PER_STEP
        entries = pending_entries(station, listing.record, listing.examined_to, with_presence=False, wanted=step)
        found = list(islice(entries, step))
        for position, holder in found:
            listing.examined_to = position
            if len(listing.messages) < listing.limit:
                listing.listed_to = position
                if is_waiting(holder, self.wall) and (row := self._row_of(holder)) is not None:
                    listing.messages += self._describe(row, listing.sent)
                    listing.waiting += row.count
            elif is_waiting(holder, self.wall):
                listing.waiting += holder.count
        listing.is_done = len(found) < step or (listing.waiting > len(listing.messages) and not listing.counts_all)

    def continuation(self, listing: Listing) -> Vector | None:
        """Return the `after` of the next page, which is valid at every station; None if no message follows."""
        if listing.is_done and listing.waiting <= len(listing.messages):
            return None
        return merged(listing.record.stream.base, self.station.table.vector_at(listing.listed_to)) or (0,)

    def _row_of(self, holder: Row | SpoolItem) -> Row | None:
        return holder if isinstance(holder, Row) else self.station.table.find(holder.slot, holder.n)

    def _describe(self, row: Row, sent: Vector) -> list[WaitingMessage]:
        station = self.station
        sender = station.name_of(row.host), row.incarnation & 0xFFFFFFFF
        topic = station.topic_name(row.addressee) if row.kind in TOPIC_KINDS else None
        is_sent = station.duplicates.covers(sent, row)
        rest = row.kind, topic, row.size // row.count, row.hlc, row.expires, is_sent
        return [WaitingMessage((*sender, number), *rest) for number in numbers_of(row.number, row.count)]
