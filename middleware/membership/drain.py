"""Orderly retirement: a station drains its hosts, and a successor takes over the rest (docs/internals/membership.md).

1. *Draining.* Attached hosts receive MOVE and leave by ordinary handoffs. The custody records that remain are those
of absent hosts, moved ones whose new station has sent SPOOLED, and tombstones. For each absent host, everything pending
up to the log's end is copied to its spool, so that the record does not depend on this station's log.
2. *Handing over.* These records go to the successor unchanged (ADOPT), as do the bodies that only this station may have
(KEEP). The GC watermark is frozen, so that nothing is dropped that the successor still has to spool.
3. *Succession.* The successor holds the records until the removal is final. From then on, every reference to the
retired station (a host's `last`, a record's `prev` or `moved_to`) means the successor.

`View.retiring` is the successor's slot while this station retires, and 0 otherwise. `StationState.held` has the records
that this station holds as a successor, each with the slot of the retiring station.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from itertools import pairwise

from roamcast.middleware.custody.retention import Retention
from roamcast.middleware.custody.retries import Retries
from roamcast.middleware.custody.sessions import Sessions
from roamcast.middleware.delivery.bodies import NUMBERS_MAX, Bodies
from roamcast.middleware.delivery.presence import Presence
from roamcast.middleware.model.effects import HandedOver, Reject, SendPeer
from roamcast.middleware.model.host_frames import Move
from roamcast.middleware.model.rows import HostId, Kind, SpoolItem, entry, merged
from roamcast.middleware.model.settings import MIB, SECOND
from roamcast.middleware.model.station_frames import Adopt, Adopted, AdoptPart, Keep
from roamcast.middleware.model.writes import DropHeld, PutHeld, PutRecord, RecordKey, Write
from roamcast.middleware.state.extensions import unpack_extensions
from roamcast.middleware.state.record import EVERYWHERE, Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import advance, first_pending

RETRY = SECOND
PARTS_AT_ONCE = 8
"""The number of spool parts that accompany one ADOPT."""
RECORDS_AT_ONCE = 64
"""The number of records that are offered in one round, and that a successor assembles at a time."""
BYTES_AT_ONCE = 64 * MIB
"""The spool bytes that are offered in one round."""


def _depends_on_former_station(record: Record) -> bool:
    """Return whether the record still depends on its former station, which would not know of the successor."""
    awaits_released = record.link  # the former station has not sent RELEASED
    return awaits_released and record.confirmed and not record.ready


@dataclass(slots=True)
class _Arriving:
    """A record whose spool parts this successor is still receiving."""

    frame: Adopt
    parts: dict[int, tuple[tuple[int, SpoolItem], ...]] = field(default_factory=dict)


class Drain:
    """Both sides of an orderly retirement at one station: the retiring station and the successor."""

    def __init__(
        self,
        station: StationState,
        sessions: Sessions,
        retries: Retries,
        retention: Retention,
        presence: Presence,
        bodies: Bodies,
    ) -> None:
        self.station = station
        self._bodies = bodies
        bodies.on_kept = self._wake
        self.presence = presence
        self.sessions = sessions
        self.retries = retries
        self.retention = retention
        self._stored_before = station.table.vector("stored")
        """The vector of stored entries one round ago. It is frozen when the handover begins."""
        self._due = 0
        self._driver_obstacles: tuple[str, ...] = ()
        self._announced = False
        """True once `HandedOver` has been emitted."""
        self._keep_at = 0
        self._adopted: set[RecordKey] = set()
        """The records that the successor has acknowledged."""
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
            self._bodies.kept.clear()
            self._keep_at = 0
            self._offer_at.clear()
            station.set_view(replace(station.view, retiring=successor))
            station.notice("warning", "retiring", heir=successor)
            self._due = station.now

    def set_driver_obstacles(self, obstacles: tuple[str, ...]) -> None:
        """Set the driver's own reasons to delay the retirement. The handover begins only when there are none."""
        if self._driver_obstacles and not obstacles:
            self._due = self.station.now
        self._driver_obstacles = obstacles

    def next_deadline(self) -> int | None:
        """Return the monotonic time at which `run_timers` must run, or None."""
        return self._due if self.station.view.retiring else None

    def run_timers(self) -> None:
        """Run one round of draining or handing over, if it is due."""
        station = self.station
        if not station.view.retiring or station.now < self._due:
            return
        self._due = station.now + RETRY
        if not station.view.handing_over:
            self._drain()
        if station.view.handing_over:
            self._hand_over()

    def _drain(self) -> None:
        """Send the attached hosts away, and begin the handover once all records can be spooled."""
        station = self.station
        for channel in list(station.channels):
            station.send_to_host(channel, Move(station.stations))
            self.sessions.channel_lost(channel)
            station.close_channel(channel, "this station is being retired")
        if not self._other_obstacles() and all(self.retention.is_absent(record) for record in self._unspooled()):
            for record in self._unspooled():
                self.retention.spool(record)
            if not self._unspooled():
                self.presence.publish_all_offline()
                self._checkpoint()
                station.set_view(replace(station.view, handing_over=True, serving=False))
                station.notice("info", "handing-over", records=len(list(station.all_records())))
        self._stored_before = station.table.vector("stored")

    def _checkpoint(self) -> None:
        """Persist the progress of every record before the handover.

        The successor must not repeat what hosts have acknowledged since the last collection, and their next messages
        must be ordered after everything that they may have received here.
        """
        station = self.station
        sent = tuple(station.causal.sent)
        for record in station.all_records():
            record.send_floor = merged(record.send_floor, sent)
            trimmed: list[Write] = []
            if record.is_active:
                trimmed = station.spools.trim(record, record.acked_cursor)
                advance(station, record, station.table.last_position)
                record.base_cursor = record.acked_cursor
            station.persist(*trimmed, PutRecord(record.image()))

    def obstacles(self) -> list[str]:
        """Return descriptions of the known conditions that the retirement still waits for."""
        if self.station.view.handing_over:
            obstacles = []
            if records := len(self._records_to_hand_over()):
                obstacles.append(f"hosts not handed over yet: {records}")
            obstacles += self._replication_obstacles()
            if bodies := sum(map(len, self._bodies_to_hand_over().values())):
                obstacles.append(f"message bodies not handed over yet: {bodies}")
            return obstacles
        names = [self.station.name_of(record.host_id[0]) for record in self._unspooled()]
        return [*(f"{name} is not spooled yet" for name in names), *self._other_obstacles()]

    def _unspooled(self) -> list[Record]:
        """Return the records that must be spooled before they can be handed over."""
        station = self.station
        end = station.table.last_position
        return [
            record
            for record in station.all_records()
            if record.is_active and (_depends_on_former_station(record) or first_pending(station, record) <= end)
        ]

    def _other_obstacles(self) -> list[str]:
        """Return the obstacles to the handover other than unspooled records."""
        station = self.station
        left = []
        if station.channels or self.sessions.pending:
            left.append(f"{len(station.channels) + len(self.sessions.pending)} hosts are attached or attaching")
        for record in station.all_records():
            if record.state == "moved" and not record.successor_spooled and record.moved_to is not None:
                left.append(f"{station.name_of(record.host_id[0])} is on its way to station {record.moved_to[0]}")
        for peer in station.fifo.peers:
            view = station.fifo.view_exchange.views.get(peer)
            if view is None or not view.serving:
                left.append(f"station {peer} has not reported its view, or has not joined completely")
        for retiring_slot in dict.fromkeys(slot for slot, _ in station.held.values()):
            left.append(f"this station is the successor of station {retiring_slot}, whose retirement is not final")
        return [*left, *self._driver_obstacles, *self._replication_obstacles()]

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

    def _hand_over(self) -> None:
        """Offer the unacknowledged records and bodies, and emit `HandedOver` once the successor has everything."""
        station = self.station
        records = self._records_to_hand_over()
        room = BYTES_AT_ONCE
        for record in records[:RECORDS_AT_ONCE]:
            if room > 0 and self._offer_at.get(record.key, 0) <= station.now:
                self._offer_at[record.key] = station.now + RETRY
                room -= self._offer(record)
        self._hand_over_bodies()
        if records or self._announced:
            return
        if not self._replication_obstacles() and not self._bodies_to_hand_over():
            self._announced = True
            station.out.append(HandedOver(self._successor))

    def _bodies_to_hand_over(self) -> dict[int, list[int]]:
        """Return, by origin, the numbers of the direct messages whose body may exist only here.

        Entries that arrived after the handover began are left out if their origin, which has the body, remains.
        """
        table = self.station.table
        view = self.station.view
        left: dict[int, list[int]] = {}
        for slot in self.station.fifo.origins:
            upto = table.origins[slot].stored if slot in view.closed else entry(self._stored_before, slot)
            for row in table.rows(slot, table.origins[slot].floor + 1, upto):
                is_direct_with_body = row.kind is Kind.MAIL and not row.lean  # a lean entry is header-only
                if is_direct_with_body and row.id not in self._bodies.kept:
                    left.setdefault(slot, []).append(row.n)
        return left

    def _hand_over_bodies(self) -> None:
        """Send KEEP for the bodies that the successor has not confirmed."""
        station = self.station
        if self._keep_at > station.now:
            return
        self._keep_at = station.now + RETRY
        for slot, numbers in self._bodies_to_hand_over().items():
            for first in range(0, len(numbers), NUMBERS_MAX):
                station.send_to_peer(self._successor, Keep(slot, tuple(numbers[first : first + NUMBERS_MAX])))

    def _offer(self, record: Record) -> int:
        """Send ADOPT and the next parts of the record's spool. Return the size of those parts in bytes."""
        station = self.station
        parts = self._parts(record)
        image = record.image()
        station.send_to_peer(self._successor, Adopt(image, len(parts), station.table.last_position + 1, station.hlc))
        first = self._sent_parts.get(record.key, 0)
        for i in range(first, min(first + PARTS_AT_ONCE, len(parts))):
            station.out.append(SendPeer(self._successor, AdoptPart(record.key, i, len(parts), parts[i])))
        self._sent_parts[record.key] = first + PARTS_AT_ONCE if first + PARTS_AT_ONCE < len(parts) else 0
        return sum(item.size for part in parts[first : first + PARTS_AT_ONCE] for _, item in part)

    def _parts(self, record: Record) -> list[tuple[tuple[int, SpoolItem], ...]]:
        """Split the record's spool into the contents of ADOPT_PART frames."""
        parts: list[list[tuple[int, SpoolItem]]] = []
        size = 0
        for spooled in record.spool:
            if not parts or size + spooled.item.size > self.station.settings.spool_part_bytes:
                parts.append([])
                size = 0
            parts[-1].append((spooled.position, spooled.item))
            size += spooled.item.size
        return [tuple(part) for part in parts]

    def adopted(self, peer: int, frame: Adopted) -> None:
        """Handle ADOPTED: the successor has stored a record."""
        if self.station.view.handing_over and peer == self._successor:
            self._adopted.add(frame.key)
            self._wake()

    def _wake(self) -> None:
        """Make the next round due at once."""
        self._due = self.station.now

    # ---- the successor ----

    def holds(self, host_id: HostId) -> bool:
        """Return whether a record of this host is held, so that requests about it must wait for the succession."""
        return any(number == host_id[0] for number, _, _ in self.station.held)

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
        if max(len(v) for v in (image.base, image.send_floor, image.arrival_vector)) > station.table.width:
            station.out.append(Reject(peer, "bad-adopt", "ADOPT has more slots than the configuration"))
            return
        try:
            unpack_extensions(dict(image.extensions))
        except ValueError as error:
            station.out.append(Reject(peer, "bad-adopt", str(error)))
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
        if image.state in ("open", "moved") and self._bodies.lacks(image.host_id[0], image.base):
            return  # bodies are being fetched; the peer offers the record again
        del self._arriving[key]
        spool = [entry for i in range(arriving.frame.parts) for entry in arriving.parts[i]]
        if any(a[0] >= b[0] for a, b in pairwise(spool)):
            station.out.append(Reject(peer, "bad-spool", "positions of an adopted spool do not ascend"))
            return
        station.raise_join_order(arriving.frame.join_order)
        record = Record.of(replace(image, base_cursor=image.base_cursor - shift, shift=image.shift + shift))
        entries = [(position - shift, item) for position, item in spool]
        writes = station.spools.add(record, entries)
        station.held[key] = (peer, record)
        station.persist(PutHeld(peer, record.image()), *writes)
        station.send_to_peer(peer, Adopted(key))

    # ---- succession ----

    def apply_succession(self, slot: int, successor: int) -> None:
        """Replace the retired `slot` by `successor` in all records, and activate or discard those held for it."""
        station = self.station
        for key, (retiring_slot, record) in list(station.held.items()):
            if retiring_slot == slot:
                del station.held[key]
                if successor == station.own:
                    self._activate(record)
                else:
                    self._drop_held(record)
        for record in station.all_records():
            before = record.image()
            if record.moved_to is not None and record.moved_to[0] == slot:
                record.moved_to = (successor, record.moved_to[1])
            if record.prev == slot:
                record.prev = successor
            if record.prev == EVERYWHERE:
                record.noted_by.discard(successor)  # it may have inherited an older record of the host
                self.retries.schedule(record)
            if record.image() != before:
                station.save(record)
                self.retries.schedule(record)

    def discard_held(self, slot: int) -> None:
        """Discard the records held for `slot`, which was lost while retiring. Its hosts will report their positions."""
        station = self.station
        for key, (retiring_slot, record) in list(station.held.items()):
            if retiring_slot == slot:
                del station.held[key]
                self._drop_held(record)

    def _drop_held(self, record: Record) -> None:
        """Delete a held record and its spool from the store."""
        station = self.station
        station.persist(DropHeld(record.key, spool=False), *station.spools.trim(record, station.table.last_position))

    def _activate(self, record: Record) -> None:
        """Take custody of a held record.

        Everything pending up to this log's end is copied to its spool before the GC watermark counts the record.
        """
        station = self.station
        is_unconfirmed = record.join != 0  # `join` is the order of a new incarnation until the host confirms it
        joined_elsewhere = is_unconfirmed and station.bound_order(record.host_id) is not None
        if joined_elsewhere or record.host_id[0] in station.revoked or station.has_left(record.host_id[0]):
            self._drop_held(record)
            return
        writes: list[Write] = [DropHeld(record.key, spool=True)]  # the active record keeps the spool
        if record.is_active or record.state == "moved":
            waiting, end = self._bodies.spoolable(record, 0)
            writes += station.spools.add(record, waiting)
            advance(station, record, end)
            record.arrival_vector, record.arrival_position = station.vector(), station.table.last_position
        successor_of = station.view.successor_of  # a lost station's slot stays, for `Recovery.settle` to handle
        if record.moved_to is not None:
            record.moved_to = (successor_of(record.moved_to[0]) or record.moved_to[0], record.moved_to[1])
        if record.prev is not None:
            record.prev = successor_of(record.prev) or record.prev
        if record.state == "open" and record.prev == EVERYWHERE:
            # Claim again: the retiring station ignored later claims, whose senders may be lost by now.
            record.link = True  # await RELEASED again
        record.away_from = station.now
        record.away_since = record.away_since or station.wall
        station.add(record)
        station.detached.append(record)
        station.causal.depend(record.send_floor)
        station.persist(*writes, PutRecord(record.image()))
        self.retries.schedule(record)
