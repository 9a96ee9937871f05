"""Orderly retirement: a station drains its hosts, and a successor takes over the rest (docs/internals/membership.md).

1. *Draining.* Attached hosts receive MOVE and leave by ordinary handoffs. For each record that remains, the messages
that may be in flight are copied to its spool, so that the record does not depend on this station's log positions.
2. *Handing over.* The records go to the successor (ADOPT), as do the bodies that only this station may have (KEEP). The
hosts' backlog needs no transfer, because every station has it.
3. *Succession.* The successor holds the records until the removal is final. From then on it answers for the retired
station.

`View.retiring` is the successor's slot while this station retires, and 0 otherwise. `StationState.held` has the records
that this station holds as a successor, each with the slot of the retiring station.

The successor activates all records at once, but only in memory. A record's row moves from the table `held` to the table
`record` in the commit that first saves or deletes the record. The next collection saves the others, 128 per tick. After
a crash, the start activates the rows that are still held.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field, replace
from itertools import pairwise

from roamcast.middleware.custody.admission import Admission
from roamcast.middleware.custody.handoff import spool_parts
from roamcast.middleware.custody.replay import spool_in_flight
from roamcast.middleware.custody.sessions import Sessions
from roamcast.middleware.membership.kept_bodies import KeptBodies
from roamcast.middleware.model.effects import HandedOver, Reject, Renew, SendPeer
from roamcast.middleware.model.host_frames import Move
from roamcast.middleware.model.host_state import Stage
from roamcast.middleware.model.rows import HostId, SpoolItem
from roamcast.middleware.model.settings import MIB, SECOND
from roamcast.middleware.model.station_frames import Adopt, Adopted, AdoptPart, Kept
from roamcast.middleware.model.writes import DropHeld, PutHeld, RecordImage, RecordKey
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState

RETRY = SECOND
PARTS_AT_ONCE = 8
"""The number of spool parts that accompany one ADOPT."""
RECORDS_AT_ONCE = 64
"""The number of records that are offered in one round, and that a successor assembles at a time."""
DETACHED_AT_ONCE = 200
"""The number of records that one tick prepares for the handover."""
BYTES_AT_ONCE = 64 * MIB
"""The spool bytes that are offered in one round."""


@dataclass(slots=True)
class _Arriving:
    """A record whose spool parts this successor is still receiving."""

    frame: Adopt
    parts: dict[int, tuple[tuple[int, SpoolItem], ...]] = field(default_factory=dict)


class Drain:
    """Both sides of an orderly retirement at one station: the retiring station and the successor."""

    def __init__(self, station: StationState, sessions: Sessions, admission: Admission) -> None:
        self.station = station
        self.sessions = sessions
        self._admission = admission
        self._bodies = KeptBodies(station)
        self._stored_before = station.table.vector("stored")
        """The vector of stored entries one round ago. It is frozen when the handover begins."""
        self._due = 0
        """The monotonic time of the retirement's next round."""
        self._driver_obstacles: tuple[str, ...] = ()
        self._configuration_obstacles: tuple[str, ...] = ()
        self._announced = False
        """True once `HandedOver` has been emitted."""
        self._to_detach: list[Record] = []
        """The records that later ticks must make independent of this log's positions (`_detach_from_log`)."""
        self._detached: dict[Record, RecordImage] = {}
        """The records that were prepared before the handover began, as they were then."""
        self._adopted: set[RecordKey] = set()
        """The records that the successor has acknowledged."""
        self._to_offer: deque[Record] = deque()
        """The records that were unacknowledged when this queue was last empty."""
        self._sent_parts: dict[RecordKey, int] = {}
        """The index of the next spool part to send, by record."""
        self._offer_at: dict[RecordKey, int] = {}
        """The time at which each unacknowledged record is offered again."""
        self._arriving: dict[RecordKey, _Arriving] = {}

    # ---- the retiring station ----

    @property
    def _successor(self) -> int:
        """The successor's slot while this station retires; otherwise 0."""
        return self.station.view.retiring

    def retire(self, successor: int) -> None:
        """Begin to retire this station in favour of `successor`, or change the successor."""
        station = self.station
        if not self._announced and self._successor != successor and successor in station.fifo.peers:
            self._adopted.clear()
            self._to_offer.clear()
            self._bodies = KeptBodies(station)
            self._offer_at.clear()
            station.set_view(replace(station.view, retiring=successor))
            station.notice("warning", "retiring", heir=successor)
            self._due = station.now

    def cancel(self) -> None:
        """Serve hosts again if every other station has been removed. The records are still here, even if offered."""
        station = self.station
        if self._successor and not station.fifo.peers:
            station.set_view(replace(station.view, retiring=0, handing_over=False, serving=True))
            station.notice("warning", "retirement-cancelled", reason="no other station remains")
            station.out.append(Renew())

    def set_driver_obstacles(self, obstacles: tuple[str, ...]) -> None:
        """Set the driver's own reasons to delay the retirement. The handover begins only when there are none."""
        if self._driver_obstacles and not obstacles:
            self._due = self.station.now
        self._driver_obstacles = obstacles

    def set_configuration_obstacles(self, obstacles: tuple[str, ...]) -> None:
        """Set the reasons why the configuration is not safe without this station. They delay every step."""
        if self._configuration_obstacles and not obstacles:
            self._wake()
        self._configuration_obstacles = obstacles

    def next_deadline(self) -> int | None:
        """Return the monotonic time at which `run_timers` must run, or None."""
        return self._due if self.station.view.retiring else None

    def run_timers(self) -> None:
        """Run one round of draining or handing over, if it is due."""
        station = self.station
        if not station.view.retiring or station.now < self._due:
            return
        if self._to_detach:
            self._detach_some()
            return
        self._due = station.now + RETRY
        if not station.view.handing_over:
            self._drain()
        if station.view.handing_over:
            self._hand_over()

    def _drain(self) -> None:
        """Send the attached hosts away, and begin the handover once they have had a round to attach elsewhere."""
        station = self.station
        move = Move(station.stations)
        for attempt in list(self._admission.attempts.values()):
            self._admission.cancel(attempt)
            station.send_to_host(attempt.channel, move)
        for session in list(station.channels.values()):
            self.sessions.end(session.record, move, "this station is being retired")
        if not self.obstacles():
            self._begin_handover()
        self._stored_before = station.table.vector("stored")

    def _begin_handover(self) -> None:
        """Detach the records and begin the handover. If that is too much for one tick, only queue the records."""
        station, detached = self.station, self._detached
        records = list(station.all_records())
        pending = [record for record in records if record not in detached or detached[record] != record.image()]
        early = list(filter(self._may_detach_early, pending))
        if len(early) > DETACHED_AT_ONCE:
            self._to_detach = early
            self._wake()
            return
        for record in pending:
            self._detach_from_log(record)
        detached.clear()
        station.set_view(replace(station.view, handing_over=True, serving=False))
        station.notice("info", "handing-over", records=len(records))

    def _detach_some(self) -> None:
        """Detach the next queued records. They stay in use, so one that changes afterwards is detached again."""
        for record in self._to_detach[-DETACHED_AT_ONCE:]:
            if self._may_detach_early(record):
                self._detach_from_log(record)
                self._detached[record] = record.image()
        del self._to_detach[-DETACHED_AT_ONCE:]

    def _may_detach_early(self, record: Record) -> bool:
        """Return whether a record may change before the handover. A repeated HANDOFF_REQ must get the same answer."""
        return record.channel is None and record.moved_to is None and self._exists(record)

    def _exists(self, record: Record) -> bool:
        return self.station.get(record.host_id, record.arrival_epoch) is record

    def _detach_from_log(self, record: Record) -> None:
        """Save a record in a form that needs no position of this log, and that covers the host's causal past."""
        station, stream = self.station, record.stream
        stream.set_final_cursor(stream.acked_cursor, station.table.vector_at(stream.acked_cursor))
        stream.extend_past(station.past())
        writes = station.spools.trim(record, stream.acked_cursor)
        if not stream.acked and station.registry.state(record.host_id.number).stage is not Stage.PROVISIONAL:
            writes += spool_in_flight(station, record, is_cursor_final=False)
        station.save(record, *writes)

    def obstacles(self) -> list[str]:
        """Return descriptions of the known conditions that the retirement still waits for."""
        station = self.station
        if not station.view.handing_over:
            return self._drain_obstacles()
        obstacles = list(self._configuration_obstacles)
        if records := len(self._records_to_hand_over()):
            obstacles.append(f"hosts not handed over yet: {records}")
        obstacles += self._replication_obstacles()
        if not self._bodies.is_complete(self._stored_before):
            obstacles.append(f"message bodies not handed over yet: at least {max(1, self._bodies.unconfirmed)}")
        return obstacles

    def _drain_obstacles(self) -> list[str]:
        """Return the obstacles to the start of the handover."""
        station = self.station
        left = []
        if attached := len(station.channels) + len(self._admission.attempts):
            left.append(f"{attached} hosts are attached or attaching")
        for record in station.all_records():
            name = station.name_of(record.host_id.number)
            if record.channel is None and record.moved_to is None and station.now - record.away_from < RETRY:
                left.append(f"{name} is on its way to another station")
            elif record in station.touched and record.legacy is not None and station.is_current(record.host_id):
                left.append(f"the migrated position of {name} is not published yet")
        for peer in station.fifo.peers:
            if peer not in station.fifo.view_exchange.views or peer in station.view.joining:
                left.append(f"station {peer} has not reported its view, or has not joined completely")
        for retiring_slot in dict.fromkeys(slot for slot, _ in station.held.values()):
            left.append(f"this station is the successor of station {retiring_slot}, whose retirement is not final")
        return [*self._configuration_obstacles, *left, *self._driver_obstacles, *self._replication_obstacles()]

    def _replication_obstacles(self) -> list[str]:
        """Return an obstacle if a peer lacks entries stored here, since a station that does not serve is no replica."""
        stable, own = self.station.fifo.stable, self.station.own
        here = enumerate(self._stored_before)
        if all(stable[slot] >= n for slot, n in here) and stable[own] >= self.station.table.origins[own].stored:
            return []
        return ["some station lacks messages that this one has"]

    def _records_to_hand_over(self) -> list[Record]:
        """Return the records that the successor has not acknowledged."""
        return [record for record in self.station.all_records() if record.key not in self._adopted]

    def _next_to_offer(self) -> list[Record]:
        """Return the queued records for one round, and dequeue those that were acknowledged or deleted."""
        records: list[Record] = []
        while self._to_offer and len(records) < RECORDS_AT_ONCE:
            record = self._to_offer.popleft()
            if record.key not in self._adopted and self._exists(record):
                records.append(record)
        self._to_offer.extendleft(reversed(records))
        return records

    def _hand_over(self) -> None:
        """Offer the unacknowledged records and bodies, and emit `HandedOver` once the successor has everything."""
        station = self.station
        if not (records := self._next_to_offer()):
            self._to_offer.extend(self._records_to_hand_over())
            records = self._next_to_offer()
        room = BYTES_AT_ONCE
        for record in records:
            if room > 0 and self._offer_at.get(record.key, 0) <= station.now:
                self._offer_at[record.key] = station.now + RETRY
                room -= self._offer(record)
        if self._bodies.offer(self._stored_before):
            self._wake()
        if records or self._announced or self._configuration_obstacles:
            return
        if not self._replication_obstacles() and self._bodies.is_complete(self._stored_before):
            self._announced = True
            station.out.append(HandedOver(self._successor))

    def _offer(self, record: Record) -> int:
        """Send ADOPT and the next parts of the record's spool. Return the size of those parts in bytes."""
        station = self.station
        spool = spool_parts(record.spool, station.settings.spool_part_bytes)
        parts = [tuple((spooled.position, spooled.item) for spooled in part) for part in spool]
        image = record.image()
        station.send_to_peer(self._successor, Adopt(image, len(parts), station.table.last_position + 1, station.hlc))
        first = self._sent_parts.get(record.key, 0)
        for i in range(first, min(first + PARTS_AT_ONCE, len(parts))):
            station.out.append(SendPeer(self._successor, AdoptPart(record.key, i, len(parts), parts[i])))
        self._sent_parts[record.key] = first + PARTS_AT_ONCE if first + PARTS_AT_ONCE < len(parts) else 0
        return sum(item.size for part in parts[first : first + PARTS_AT_ONCE] for _, item in part)

    def adopted(self, peer: int, frame: Adopted) -> None:
        """Handle ADOPTED: the successor has stored a record."""
        if self.station.view.handing_over and peer == self._successor:
            self._adopted.add(frame.key)
            self._wake()

    def kept(self, peer: int, frame: Kept) -> None:
        """Handle KEPT: the successor has stored some bodies."""
        if self.station.view.handing_over and peer == self._successor:
            self._bodies.confirmed(frame)
            self._wake()

    def _wake(self) -> None:
        """Make the next round due at once."""
        self._due = self.station.now

    # ---- the successor ----

    def holds(self, host_id: HostId) -> bool:
        """Return whether a record of this host is held, so that requests about it must wait for the succession."""
        return any(number == host_id.number for number, _, _ in self.station.held)

    def adopt(self, peer: int, frame: Adopt) -> None:
        """Handle ADOPT: begin to receive a record from the retiring station `peer`."""
        station = self.station
        key = frame.image.key
        if key in station.held or station.get(frame.image.host_id, frame.image.arrival_epoch) is not None:
            station.send_to_peer(peer, Adopted(key))
            return
        if station.view.retiring:
            return  # a retiring station cannot be a successor; the peer will choose another
        image = frame.image
        if max(len(v) for v in (image.base, image.past)) > station.table.width:
            station.out.append(Reject(peer, "bad-adopt", "ADOPT has more slots than the configuration"))
            return
        arriving = self._arriving.get(key)
        if arriving is None or arriving.frame != frame:
            while len(self._arriving) >= RECORDS_AT_ONCE:
                del self._arriving[next(iter(self._arriving))]  # the peer offers it again
            arriving = self._arriving[key] = _Arriving(frame)
        self._arrived(peer, key, arriving)

    def adopt_part(self, peer: int, frame: AdoptPart) -> None:
        """Handle ADOPT_PART: add a part to the spool of an arriving record."""
        arriving = self._arriving.get(frame.key)
        if arriving is not None and frame.count == arriving.frame.parts and 0 <= frame.index < frame.count:
            arriving.parts[frame.index] = frame.entries
            self._arrived(peer, frame.key, arriving)

    def _arrived(self, peer: int, key: RecordKey, arriving: _Arriving) -> None:
        """Store the record as held, atomically with its spool, and send ADOPTED, once everything has arrived."""
        station = self.station
        shift = arriving.frame.shift
        if len(arriving.parts) < arriving.frame.parts:
            return
        image = arriving.frame.image
        del self._arriving[key]
        spool = [entry for i in range(arriving.frame.parts) for entry in arriving.parts[i]]
        if any(a[0] >= b[0] for a, b in pairwise(spool)):
            station.out.append(Reject(peer, "bad-spool", "positions of an adopted spool do not ascend"))
            return
        station.raise_join_order(arriving.frame.join_order)
        # The host's next HELLO names a position in the retiring station's log. Suppose that it has acknowledged two of
        # three messages. Read as a position in this log, its cursor could cover the third as well, which it would then
        # never get. The shift moves the retiring station's positions below all of this station's.
        record = Record.of(replace(image, base_cursor=image.base_cursor - shift, sent=0, shift=image.shift + shift))
        entries = [(position - shift, item) for position, item in spool]
        writes = station.spools.add(record, entries)
        station.held[key] = (peer, record)
        # This write precedes ADOPTED, after which the retiring station may exit for good. If this station then
        # restarted without the record, no station would know the position of the absent host.
        station.persist(PutHeld(peer, record.image()), *writes)
        station.send_to_peer(peer, Adopted(key))

    # ---- succession ----

    def apply_succession(self, slot: int) -> None:
        """Activate the records held for the removed station `slot` if this one is its successor; else discard them."""
        station = self.station
        is_successor = station.view.successor_of(slot) == station.own
        for key, (retiring_slot, record) in list(station.held.items()):
            if retiring_slot != slot:
                continue
            del station.held[key]
            host = record.host_id.number
            is_obsolete = (
                station.is_current(record.host_id) and record.session_epoch < station.registry.state(host).epoch
            )
            if is_successor and not is_obsolete and not station.has_left(host):
                station.inherit(record)
                self.sessions.subscriptions.revoke_denied(host)
            else:
                station.persist(DropHeld(key, spool=False), *station.spools.clear(record))
