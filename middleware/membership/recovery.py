"""Recovery of the hosts of a lost station, whose progress only they can report (docs/internals/membership.md).

A host whose HELLO names a lost station receives ASK, and answers with SEEN: what it has received and sent. Its pending
entries in the local log become its spool, so it needs no retention hold afterwards. It is notified of a gap if entries
that it may lack have been dropped; the lost station may have had them in a spool. WELCOME lists the host's own messages
that no station has: the acknowledged ones are lost, and the fate of the others is unknown. Finally CLAIMED lets all
stations delete older records of the host.

Hosts that are attached elsewhere also receive ASK, and learn from FATES which of their messages were lost.
"""

from __future__ import annotations

from roamcast.middleware.custody.retries import Retries
from roamcast.middleware.custody.sessions import Pending, Sessions
from roamcast.middleware.delivery.bodies import Bodies
from roamcast.middleware.model.effects import Channel
from roamcast.middleware.model.host_frames import Ask, Fates, Replaced, Seen, Wait
from roamcast.middleware.model.rows import PRESENCE, STATION_KINDS, HostId, Kind, Vector, covers, merged
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Accept, Cancel, Claimed, GroupQuery, Noted
from roamcast.middleware.state.backpressure import Backpressure
from roamcast.middleware.state.record import EVERYWHERE, LOST, Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import advance

ASK_INTERVAL = SECOND
OWN_NUMBERS_MAX = 7_000
"""The limit on a host's unacknowledged messages in SEEN. WELCOME could not list more."""


def _covers(ranges: tuple[tuple[int, int], ...], number: int) -> bool:
    return any(first <= number <= last for first, last in ranges)


class Recovery:
    """The consequences of a lost station for the hosts and records of one remaining station."""

    def __init__(
        self, station: StationState, sessions: Sessions, retries: Retries, backpressure: Backpressure, bodies: Bodies
    ) -> None:
        self.station = station
        self._bodies = bodies
        self.backpressure = backpressure
        self.sessions = sessions
        self.retries = retries
        self._ask_at: int | None = None
        """The time of the next ASK to the attached hosts that have not answered; None if there are none."""
        self._unbound: set[HostId] = set()
        """The hosts in custody whose BIND or JOIN entry is missing, and may have been lost with a station."""
        self._arrived: dict[HostId, Record] = {}
        """The records of the hosts in `_claims` that have since attached here."""
        self._correct_at: int | None = None
        """The time at which the claims for those hosts are next corrected."""
        self._claims: dict[HostId, tuple[int, int]] = {}
        """(slot, arrival epoch) of each claim that this station has noted. The host may still move here later."""
        self._own_numbers: dict[HostId, set[int]] = {}
        """An index of the hosts' sequence numbers in the message table, built on demand."""
        self._indexed: list[int] = []
        """The last entry of each origin that `_own_numbers` includes."""

    # ---- after the loss is final ----

    def _lost(self, slot: int) -> None:
        """Reopen the records promised to the lost station `slot`, and link those that came from it to `EVERYWHERE`."""
        station = self.station
        for record in station.all_records():
            before = record.image()
            if record.state == "done" and record.prev == slot:
                station.drop(record)  # it only waited for the lost station's RELEASED
                continue
            if record.moved_to is not None and record.moved_to[0] == slot:
                self._orphan(record)
            if record.link and record.prev == slot:
                record.prev = EVERYWHERE
                if record.state == "tomb":
                    record.expiry_acked = True
            record.base = station.view.void(record.base)
            record.arrival_vector = station.view.void(record.arrival_vector)
            record.send_floor = station.view.void(record.send_floor)
            if record.image() != before:
                station.save(record)
                self.retries.schedule(record)
        self.expect_fates()

    def _orphan(self, record: Record) -> None:
        """Take back custody that was promised to a lost station, and claim it: the host may have moved on."""
        record.moved_to = None
        record.successor_spooled = False
        if record.state == "moved":
            record.state = "open"
            record.away_from = self.station.now
            record.away_since = self.station.wall
            record.ready = record.ready or not record.link
            record.link = True
            record.prev = EVERYWHERE
            record.noted_by = set()

    def rebind_incarnations(self) -> None:
        """Write a JOIN entry, with the original join order, for each incarnation whose binding entry was lost."""
        station = self.station
        if not self._unbound or self.backpressure.blocked_reason() is not None or not self._all_here(self._floor()):
            return
        for host_id in list(self._unbound):
            stays = [
                r for r in station.records.get(host_id, {}).values() if r.state in ("open", "moved") and not r.join
            ]
            if not stays or station.bound_order(host_id) is not None or station.has_left(host_id[0]):
                self._unbound.discard(host_id)
            elif newest := next((r for r in stays if r.is_active and r.confirmed), None):
                station.write_row(Kind.JOIN, *host_id, number=newest.order)

    def expect_fates(self) -> None:
        """Schedule an ASK to every session, since messages of any host may have been lost."""
        for record in self.station.all_records():
            record.fates_reported = False
        self._ask_at = self.station.now

    # ---- admitting the host of a lost station ----

    def request(self, pending: Pending) -> None:
        """Send ASK once all entries that the host may depend on are stored here, or else WAIT. Drop a silent host."""
        station = self.station
        timeout = 2 * pending.hello.ping_s * SECOND + station.settings.silence_slack
        if pending.asked_at and station.now - pending.asked_at > timeout:
            self.sessions.drop_pending(pending.host_id)
            station.close_channel(pending.channel, "silent")
        elif self._all_here(self._floor()):
            pending.asked_at = pending.asked_at or station.now
            station.send_to_host(pending.channel, Ask(pending.hello.epoch))
        else:
            reason = "the former station is lost; its last messages are being collected"
            station.send_to_host(pending.channel, Wait(reason, 0, 0))

    def _floor(self) -> Vector:
        """Return the vector that new messages of the hosts of all lost stations must be ordered after."""
        station = self.station
        floor: Vector = ()
        for ending in station.view.final.values():
            if not ending.successor:
                floor = merged(floor, ending.floor)
        return station.view.void(floor)

    def _all_here(self, floor: Vector) -> bool:
        """Return whether all entries up to `floor` are stored here."""
        origins = self.station.table.origins
        return all(slot < len(origins) and origins[slot].stored >= n for slot, n in enumerate(floor) if n)

    def seen(self, channel: Channel, host: int, frame: Seen) -> None:
        """Handle SEEN, the answer to ASK, in a pending attempt or in a session."""
        station = self.station
        record = station.channels.get(channel)
        if frame.highest_sent - frame.ack > OWN_NUMBERS_MAX or any(
            not 0 < number <= frame.ack for number in frame.stored
        ):
            station.refuse(channel, "bad-seen", "sequence numbers out of range")
        elif record is not None and record.host_id[0] == host and record.session_epoch == frame.epoch:
            self._fates(channel, record, frame)
        else:
            pending = self.sessions.attempt(channel)
            wanted = pending is not None and pending.former == LOST and pending.hello.epoch == frame.epoch
            if pending is not None and wanted and self._all_here(self._floor()):
                self._admit(pending, frame)

    def _admit(self, pending: Pending, frame: Seen) -> None:
        """Build a record from the host's report, write it atomically with its spool and session, and send WELCOME."""
        station = self.station
        host_id = pending.host_id
        hello = pending.hello
        order = station.bound_order(host_id)  # None if the binding entry was lost with the station
        if host_id in station.unreplicated() or (order is None and self.backpressure.blocked_reason() is not None):
            return  # ASK is repeated
        seen = self._seen_vector(frame)
        floor = tuple(station.table.vector("floor"))
        known = bool(frame.seen)
        base = merged(seen, floor) if known else station.vector()
        if self._bodies.lacks(host_id[0], base):
            pending.asked_at = 0
            station.send_to_host(pending.channel, Wait("fetching the bodies of messages for this host", 0, 0))
            return
        self.sessions.drop_pending(host_id)
        if station.is_replaced(host_id):
            station.send_to_host(pending.channel, Replaced(0))
            return
        if not self._is_plausible(seen):
            station.refuse(pending.channel, "bad-seen", "SEEN names messages that do not exist")
            return
        gap = not known or not covers(seen, floor)
        highest, absent = self._own(host_id, frame)
        record = Record(
            host_id,
            hello.epoch,
            prev=EVERYWHERE,
            link=True,
            arrival_vector=station.vector(),
            arrival_position=station.table.last_position,
            last_epoch=hello.last_epoch,
            highest_epoch=hello.epoch,
            base=base,
            last_number=highest,
            send_floor=merged(self._floor(), seen),
            gap=gap,
            ephemeral=hello.ephemeral,
        )
        station.causal.depend(record.send_floor)
        self.sessions.subscriptions.end_all(record, hello.epoch)
        waiting, end = self._bodies.spoolable(record, 0)
        spooled = station.spools.add(record, [(i - len(waiting), holder) for i, (_, holder) in enumerate(waiting)])
        advance(station, record, end)
        record.set_order(station.next_join_order() if order is None else order)
        presence = station.retained.get(PRESENCE | host_id[0])
        if presence is not None and presence.order[0] == record.order and not presence.order[2]:
            # The lost station published the host as online, and this record must be able to revoke that.
            record.set_published_presence((presence.order[1], True))
        if order is None:
            station.write_row(Kind.JOIN, *host_id, number=record.order)
        station.notice("warning" if gap else "info", "host-of-lost-station", host=station.name_of(host_id[0]), gap=gap)
        self.sessions.open(record, pending.channel, hello, spooled, keep=True, absent=absent)

    def _seen_vector(self, frame: Seen) -> Vector:
        seen = [0] * self.station.table.width
        for slot, n in frame.seen:
            if slot < len(seen):
                seen[slot] = n
        return self.station.view.void(seen)

    def _is_plausible(self, seen: Vector) -> bool:
        """Return whether `seen` names only entries that are known to exist."""
        known = self.station.fifo.known
        return all(n <= known[slot] for slot, n in enumerate(seen) if slot < len(known))

    # ---- the host's own messages ----

    def _own(self, host_id: HostId, frame: Seen) -> tuple[int, tuple[int, ...]]:
        """Return the host's last sequence number, and its numbers that no station has.

        Every number that the host has ever transmitted counts as used, so none is sent again.
        """
        here = self._own_rows(host_id)
        taken = self._dropped_numbers(host_id)
        highest = max([frame.ack, frame.highest_sent, *here, *(last for _, last in taken)])
        listed = [*frame.stored, *range(frame.ack + 1, highest + 1)]
        return highest, tuple(number for number in listed if number not in here and not _covers(taken, number))

    def _fates(self, channel: Channel, record: Record, frame: Seen) -> None:
        """Send FATES: the acknowledged messages of an attached host that were lost with a station."""
        if self._all_here(self.station.view.void(record.send_floor)):
            here = self._own_rows(record.host_id)
            taken = self._dropped_numbers(record.host_id)
            absent = tuple(number for number in frame.stored if number not in here and not _covers(taken, number))
            record.fates_reported = not absent  # after a loss ASK is repeated, in case this frame does not arrive
            self.station.send_to_host(channel, Fates(frame.epoch, absent))

    def _dropped_numbers(self, host_id: HostId) -> tuple[tuple[int, int], ...]:
        """Return the ranges of the host's sequence numbers whose entries have been garbage-collected here."""
        entry = self.station.hosts.get(host_id[0])
        return entry.collected if entry is not None and entry.incarnation in (0, host_id[1]) else ()

    def _own_rows(self, host_id: HostId) -> set[int]:
        """Return the host's sequence numbers in the message table, plus some that were dropped after indexing."""
        table = self.station.table
        self._indexed += [0] * (table.width - len(self._indexed))
        for slot, origin in enumerate(table.origins):
            for row in table.rows(slot, self._indexed[slot] + 1, origin.stored):
                if row.number and row.kind not in STATION_KINDS:
                    self._own_numbers.setdefault((row.host, row.incarnation), set()).add(row.number)
            self._indexed[slot] = origin.stored
        return self._own_numbers.get(host_id, set())

    # ---- claims between stations ----

    def receive(self, peer: int, frame: Claimed | Noted | GroupQuery) -> None:
        """Handle CLAIMED, NOTED or GROUP_QUERY from `peer`."""
        station = self.station
        match frame:
            case Claimed(host_id, epoch):
                self._claimed(peer, host_id, epoch)
            case Noted(host_id, epoch):
                if host_id in self._arrived and self._claims[host_id][0] == peer and self._claims[host_id][1] < epoch:
                    del self._arrived[host_id], self._claims[host_id]
                record = station.get(host_id, epoch)
                if record is not None and record.link and record.prev == EVERYWHERE and record.ready:
                    record.noted_by.add(peer)
                    self._settle(record)
            case GroupQuery(host_id, epoch):
                highest = station.highest_epoch(host_id)
                if highest > epoch:
                    station.send_to_peer(peer, Cancel(host_id, epoch, highest))

    def _claimed(self, peer: int, host_id: HostId, epoch: int) -> None:
        """Resolve a claim against the local records. The later attempt wins, even if it is promised elsewhere."""
        station = self.station
        stays = [r for r in station.records.get(host_id, {}).values() if r.state in ("open", "moved") and not r.join]
        newer = [r for r in stays if r.confirmed and r.arrival_epoch > epoch]
        if newer:
            newest = max(newer, key=lambda record: record.arrival_epoch)
            if (newest.ready or not newest.link) and self._release_older(host_id, newest.arrival_epoch):
                station.send_to_peer(peer, Claimed(host_id, newest.arrival_epoch))
        elif self._release_older(host_id, epoch):
            self._claims[host_id] = (peer, epoch)
            station.send_to_peer(peer, Noted(host_id, epoch))

    def settle(self) -> None:
        """Apply all final losses to the records, after any removal has become final.

        Earlier losses are applied again, because a successor may have inherited records that refer to a lost station.
        The removed station may also have been the last one from which a claim awaited NOTED.
        """
        station = self.station
        lost = [slot for slot in station.view.final if not station.view.successor_of(slot)]
        for slot in lost:
            self._lost(slot)
        if lost:
            self._unbound |= {
                r.host_id
                for r in station.all_records()
                if r.host_id[1] and not r.join and station.bound_order(r.host_id) is None
            }
        for record in list(station.all_records()):
            if record.link and record.prev == EVERYWHERE and record.ready:
                self._settle(record)

    def _settle(self, record: Record) -> None:
        """Complete the record's claim if all remaining stations have noted it."""
        if not record.noted_by >= set(self.station.view.living):
            return
        record.link = False
        if record.state == "done":
            self.station.drop(record)
        else:
            self.station.save(record)

    def _release_older(self, host_id: HostId, epoch: int) -> bool:
        """End the host's records older than `epoch`. Return False if one refers to a removal that is not final."""
        station = self.station
        old = [
            record
            for record in station.records.get(host_id, {}).values()
            if record.arrival_epoch < epoch and record.highest_epoch <= epoch
        ]
        closing = station.view.closed.keys() - station.view.final.keys()
        if any((r.moved_to is not None and r.moved_to[0] in closing) or r.prev in closing for r in old):
            return False
        pending = self.sessions.pending.get(host_id)
        if pending is not None and pending.hello.epoch < epoch:
            self.sessions.drop_pending(host_id)
            station.close_channel(pending.channel, "the host is at another station")
        for record in old:
            self.sessions.end_session(record)
            if record.link and record.prev is not None and record.prev != EVERYWHERE:
                if record.state != "done":
                    record.state = "done"
                    record.ready = True
                    record.moved_to = None
                    station.save(record, *station.spools.trim(record, station.table.last_position))
                    station.send_to_peer(record.prev, Accept(host_id, record.arrival_epoch))
                    self.retries.schedule(record)
            else:
                station.drop(record)
        return True

    # ---- time ----

    def run_timers(self) -> None:
        """Send ASK to the attached hosts that have not answered, and correct outdated claims."""
        station = self.station
        if self._arrived and (self._correct_at is None or self._correct_at <= station.now):
            self._correct_claims()
        if self._ask_at is None or station.now < self._ask_at:
            return
        left = [
            (cursor, r)
            for cursor, r in station.channels.items()
            if not r.fates_reported and r.state == "open" and not r.join
        ]
        for channel, record in left:
            station.send_to_host(channel, Ask(record.session_epoch))
        self._ask_at = station.now + ASK_INTERVAL if left else None
        if self._ask_at is None:
            self._own_numbers.clear()
            self._indexed.clear()

    def _correct_claims(self) -> None:
        """Send CLAIMED to the stations whose claim of a host is outdated, until they answer with NOTED."""
        station = self.station
        sent = False
        for host_id, record in list(self._arrived.items()):
            peer, epoch = self._claims[host_id]
            if record.state != "open" or station.get(host_id, record.arrival_epoch) is not record:
                del self._arrived[host_id]
            elif record.last_epoch > epoch and (record.ready or not record.link):
                # Only now: until the record is ready, the claimant may be retaining the log for the host.
                if peer == station.own or peer not in station.view.living:
                    del self._arrived[host_id], self._claims[host_id]
                else:
                    sent = True
                    station.send_to_peer(peer, Claimed(host_id, record.last_epoch))
        self._correct_at = station.now + ASK_INTERVAL if sent else None

    def opened(self, record: Record) -> None:
        """Note a new session. If any station is lost, its host also receives an ASK."""
        if record.host_id in self._claims:
            self._arrived[record.host_id] = record
        if self.station.view.lost:
            if not record.join and self.station.bound_order(record.host_id) is None:
                self._unbound.add(record.host_id)
            self._ask_at = self.station.now if self._ask_at is None else min(self._ask_at, self.station.now)

    def next_deadline(self) -> int | None:
        """Return the monotonic time at which `run_timers` must run, or None."""
        tell_at = self._correct_at if self._arrived else None
        return min((at for at in (self._ask_at, tell_at) if at is not None), default=None)
