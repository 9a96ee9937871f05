"""Delivery at a station: log entries get their positions, and each entry's consequences join the same write.

Delivery changes the state of every part, so it never runs inside one. A part only appends entries, and `StationCore`
delivers them once the part has returned. Methods named `placed` tell a part that an entry has got its position.

- `run` follows whatever may have made a stream deliverable from outside: a peer's entries, a new view, or the start.
- `run_own` ends an input that writes own entries which later inputs of the tick must see: a frame of a session, a frame
  about custody or membership, a command about hosts or topics, or the timers.
- `run_and_admit` ends a HELLO, which is then answered at once if it can be, and every tick. It delivers all remaining
  own entries, including those that have got their second copy.
"""

from __future__ import annotations

from roamcast.middleware.custody.admission import Admission
from roamcast.middleware.custody.reuse import ReusedNumbers
from roamcast.middleware.custody.sessions import Sessions
from roamcast.middleware.custody.uplink import Uplink
from roamcast.middleware.delivery.retained import has_refusal
from roamcast.middleware.model.backlog import NOBODY, Duplicate, audience_of
from roamcast.middleware.model.host_frames import NoSession
from roamcast.middleware.model.rows import (
    CONTROL_KINDS,
    PRESENCE_KINDS,
    STATION_KINDS,
    SUBSCRIPTION_KINDS,
    HostId,
    Kind,
    Row,
)
from roamcast.middleware.model.writes import PlaceRow, PutDuplicate, Write
from roamcast.middleware.state.host_rules import after_change, after_duplicate_change
from roamcast.middleware.state.log_events import log_order
from roamcast.middleware.state.retained import SETTING_KINDS
from roamcast.middleware.state.station import StationState
from roamcast.middleware.station.control_entries import ControlEntries


class Delivery:
    """The step that takes causally ready entries from the message table and applies them to the other parts."""

    def __init__(
        self,
        station: StationState,
        sessions: Sessions,
        admission: Admission,
        uplink: Uplink,
        control: ControlEntries,
        reuse: ReusedNumbers,
    ) -> None:
        self.station = station
        self._sessions = sessions
        self._downlink = sessions.downlink
        self._subscriptions = sessions.subscriptions
        self._presence = sessions.presence
        self._live = sessions.live
        self._admission = admission
        self._uplink = uplink
        self._control = control
        self.reuse = reuse
        self.searching: dict[int, None] = {}
        """The streams whose next entry waits for the search of `custody.reuse`."""
        self._twins: list[Row] | None = None
        """For the entry that is being placed, `ReusedNumbers.twins_of` if its number is known; otherwise None."""

    def continue_search(self) -> None:
        """Give the search of `custody.reuse` another tick's budget, and deliver the entries that have waited for it."""
        waiting, self.searching = list(self.searching), {}
        self.reuse.renew()
        for origin in waiting[1:] + waiting[:1]:  # in turns, because the first may use up the budget
            self.run(origin)

    def run_and_admit(self) -> None:
        """Deliver this station's entries, and admit the hosts that waited for them, which may write further ones."""
        own = self.station.table.origins[self.station.own]
        self.run_own()
        if self._subscriptions.has_ends:
            self._subscriptions.publish_ends()
        stored = -1
        while stored != own.stored:
            stored = own.stored
            self.run_own()
            self._admission.resume()

    def run_own(self) -> None:
        """Deliver this station's entries that are ready, and all entries that they unblock."""
        self.run(self.station.own)

    def run(self, origin: int) -> None:
        """Deliver the next entries of the stream `origin` that are ready, and all entries that they unblock."""
        station = self.station
        if station.table.origins[origin].delivered == station.table.origins[origin].stored:
            return
        before = self._live.deliver_predecessors
        for row in station.causal.deliver(origin, station.fifo.copied, before, self._is_hidden):
            station.merge_clock(row.hlc)
            place = PlaceRow(row.slot, row.n, row.position or 0, row.hlc)
            if row.kind in CONTROL_KINDS:
                log_order(station, row)
                self._control.placed(row, place)
            elif row.kind in PRESENCE_KINDS:
                self._presence_placed(row, place)
            elif not row.host:  # a REPORT
                log_order(station, row)
                station.persist(place)
                self._downlink.placed(row)
            elif self._twins is None:
                sender = row.host, row.incarnation
                station.registry.delivered[sender], station.registry.accepted_by[sender] = row.number, row.slot
                self._message_placed(row, place)
            elif self._twins:
                self._twin_placed(row, place, self._twins)
            else:
                self._duplicate_placed(row, place)
            if row.timestamp and row.asks:
                self._sessions.undeliverable.placed(row)
            is_own_message = row.slot == station.own and row.kind not in STATION_KINDS
            if is_own_message and station.registry.entered.get((row.host, row.incarnation)) == row.number:
                del station.registry.entered[row.host, row.incarnation]
            self._live.placed()

    def _is_known(self, row: Row) -> bool:
        """Return whether an entry with this sender and one of its sequence numbers has been delivered."""
        return row.number - row.count < self.station.registry.delivered.get((row.host, row.incarnation), 0)

    def _is_hidden(self, row: Row) -> bool | None:
        """Return whether the next entry is a duplicate that no host receives; None if that takes further ticks."""
        if row.kind in STATION_KINDS or not self._is_known(row):
            self._twins = None
            return False
        self._twins = self.reuse.twins_of(row)
        if self._twins is None:
            self.searching[row.slot] = None
            return None
        # Suppose that station A accepts a message and fails, and that B refuses the resent copy because a permission
        # has changed. B may deliver A's entry first. If the refusal were then hidden like other duplicates, a sender
        # that has missed the REJECTED frame would keep the receipt `stored`, although some recipients may never get the
        # message.
        return not self._twins and row.kind is not Kind.REFUSED

    def _message_placed(self, row: Row, place: PlaceRow, *more: Write) -> None:
        """Apply the first entry of a host's message, atomically with `more`."""
        station = self.station
        registry = station.registry
        registry.changed_at[row.host] = place.position
        log_order(station, row)
        self._uplink.delivered(row)
        if row.kind is Kind.BROADCAST:
            station.persist(place, *more)
        elif row.kind not in SUBSCRIPTION_KINDS:
            station.persist(place, *more, *self._retained(row))
            self._downlink.placed(row)
        elif station.is_current(HostId(row.host, row.incarnation)):
            unexplained = self._subscriptions.unexplained.note(row)
            station.persist(place, *more, registry.put(after_change(registry.state(row.host), row)), *unexplained)
            self._downlink.placed(row)
            self._subscriptions.placed(row)
        else:
            station.persist(place, *more)

    def _twin_placed(self, row: Row, place: PlaceRow, twins: list[Row]) -> None:
        """Apply an entry that repeats the number of another message. A pack may also have further numbers."""
        self.station.registry.raise_delivered((row.host, row.incarnation), row.number, row.slot)
        self._message_placed(row, place, *(() if twins == [row] else self.reuse.twin_placed(row, twins)))

    def _retained(self, row: Row) -> list[Write]:
        station = self.station
        is_setting = row.kind in SETTING_KINDS and not station.is_abandoned(row.addressee)
        if not is_setting or not (writes := station.retained.placed(row)):
            return []
        if row.host in station.erased:
            return writes + station.retained.erase(row.addressee)
        if station.is_nameless(row.host):
            station.retained_of_nameless += 1
        return writes

    def _duplicate_placed(self, row: Row, place: PlaceRow) -> None:
        """Remember a duplicate as an alias of the first entry. Only a refusal is passed on, to the sender.

        It still counts as a retained message, because another station may have delivered this entry first.
        """
        station = self.station
        host_id = HostId(row.host, row.incarnation)
        is_refused = row.kind is Kind.REFUSED or (row.kind is Kind.RETAINED and has_refusal(station, row))
        audience = NOBODY if is_refused else audience_of(row)
        duplicate = Duplicate(row.slot, row.n, place.position, *host_id, row.number, audience)
        station.duplicates.add(duplicate)
        log_order(station, row)
        before = state = station.registry.state(row.host)
        if row.kind in (Kind.SUB, Kind.NOSUB) and station.is_current(host_id):
            state = after_duplicate_change(before, row, station.topic_name)
        is_changed = state != before
        writes = [station.registry.put(state)] if is_changed else []
        station.persist(place, PutDuplicate(duplicate), *writes, *self._retained(row))
        if is_changed:
            self._subscriptions.state_changed(host_id, before)
        if row.kind is Kind.REFUSED:
            self._downlink.placed(row)

    def _presence_placed(self, row: Row, place: PlaceRow) -> None:
        station = self.station
        log_order(station, row)
        station.persist(place, *self._retained(row))
        self._downlink.placed(row)
        self._presence.placed(row)
        for session in list(self._downlink.sessions_of(row.host)):
            if self._presence.is_contradicted(session):
                self._sessions.end(session.record, NoSession(), "another station has published the host as offline")
