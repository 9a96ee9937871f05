"""Handoff: the transfer of a host's custody from its former station to the station at which it attaches.

The protocol extends the handoff of Ohori et al.; see docs/internals/custody.md. Without races it takes four messages:

    new station                     former station
    HANDOFF_REQ  ---------------->  the record becomes 'moved'
    new 'open' record  <----------  STATE, and a SPOOL_PART for each part of the spool
    ACCEPT  --------------------->  the record is deleted, or becomes 'done'
    `link` is cleared  <----------  RELEASED

The new station's GC watermark may already have passed entries that the host needs. The former station therefore retains
the log until ACCEPT, which is sent once the host is past its arrival position. The states of a record:

    open  -> moved    HANDOFF_REQ with a higher epoch; a still higher one redirects the promise (CANCEL)
    moved -> open     the host returns, or the new station answers PROBE with NOREC
    moved -> deleted  ACCEPT
    moved -> done     ACCEPT, while the record's own former station has not released it
    done  -> deleted  RELEASED
    open  -> deleted  CANCEL or HANDOFF_NACK, if unconfirmed; QUERY provokes a lost CANCEL again
    open  -> tomb     expiry or the end of the membership (`custody.expiry`)
    moved -> tomb     EXPIRE from the new station, answered with XACK
    tomb  -> open     the host returns, and is notified of a gap

Any frame may be lost, duplicated or reordered. `custody.retries` repeats the requests of records.
"""

from __future__ import annotations

from roamcast.middleware.custody.expiry import Expiry
from roamcast.middleware.custody.retries import Retries
from roamcast.middleware.custody.sessions import EPOCH_LEAP_MAX, Pending, Sessions
from roamcast.middleware.model.delivery_log import HANDOFF
from roamcast.middleware.model.effects import Reject, SendPeer
from roamcast.middleware.model.host_frames import Replaced, Stale, Wait
from roamcast.middleware.model.rows import HostId, SpoolItem, Vector, entry, merged
from roamcast.middleware.model.station_frames import (
    Accept,
    Cancel,
    CustodyFrame,
    Expire,
    HandoffNack,
    HandoffReq,
    NoRec,
    Probe,
    Query,
    Released,
    Spooled,
    SpoolPart,
    State,
    XAck,
)
from roamcast.middleware.model.writes import PutClock, Write
from roamcast.middleware.state.backpressure import Backpressure
from roamcast.middleware.state.extensions import unpack_extensions
from roamcast.middleware.state.record import EVERYWHERE, Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import has_subscription_in_flight


class Handoff:
    """Both sides of the handoff protocol at one station."""

    def __init__(
        self, station: StationState, sessions: Sessions, retries: Retries, expiry: Expiry, backpressure: Backpressure
    ) -> None:
        self.station = station
        self.backpressure = backpressure
        self.sessions = sessions
        self.retries = retries
        self.expiry = expiry

    def receive(self, peer: int, frame: CustodyFrame) -> None:
        """Handle a custody frame from `peer`."""
        match frame:
            case HandoffReq():
                self._request(peer, frame)
            case State():
                self._state(peer, frame)
            case SpoolPart():
                self._part(peer, frame)
            case Accept(host_id, epoch):
                self._accept(peer, host_id, epoch)
            case Released(host_id, epoch):
                self._released(peer, host_id, epoch)
            case Cancel(host_id, epoch, highest):
                self._cancel(peer, host_id, epoch, highest)
            case HandoffNack(host_id, epoch, order):
                self._nack(peer, host_id, epoch, order)
            case Query(host_id, epoch):
                if self.station.find_promised(host_id, (peer, epoch)) is None:
                    self.station.send_to_peer(peer, Cancel(host_id, epoch, self.station.highest_epoch(host_id)))
            case Probe(host_id, epoch):
                pending = self.sessions.pending.get(host_id)
                if self.station.get(host_id, epoch) is None and (pending is None or pending.hello.epoch != epoch):
                    self.station.send_to_peer(peer, NoRec(host_id, epoch))
            case NoRec(host_id, epoch):
                self._no_record(peer, host_id, epoch)
            case Expire(host_id, epoch, bound):
                self._expire(peer, host_id, epoch, bound)
            case XAck(host_id, epoch):
                self._expiry_acknowledged(peer, host_id, epoch)
            case Spooled(host_id, epoch):
                self._spooled(peer, host_id, epoch)

    # ---- at the former station ----

    def _request(self, peer: int, frame: HandoffReq) -> None:
        """Promise the host's custody to `peer` and send STATE, or refuse the request."""
        station = self.station
        host_id = frame.host_id
        if host_id[0] in station.revoked or host_id[1] == 0:
            station.send_to_peer(peer, HandoffNack(host_id, frame.epoch))  # order 0: refused
            return
        if self.sessions.takeovers.suspended(host_id[0]) or station.has_left(host_id[0]):
            return  # the request is repeated; if the host has left, the peer learns so from the LEAVE entry
        record = station.find(host_id, frame.last_epoch)
        if record is None and frame.last_epoch == 0 and station.get((host_id[0], 0), 0) is not None:
            if self.backpressure.blocked_reason():
                return  # binding needs a log entry; the peer repeats its request
            record = self.sessions.joins.bind(host_id)
        if record is None:
            self.sessions.joins.deny_session(peer, host_id, frame.epoch)
            return
        promise = (peer, frame.epoch)
        if record.moved_to == promise:
            self._send_state(record, peer, frame)
            return
        if frame.epoch > record.highest_epoch + EPOCH_LEAP_MAX:
            station.out.append(Reject(peer, "bad-epoch", f"HANDOFF_REQ names attempt {frame.epoch}"))
            return
        if frame.epoch <= record.highest_epoch:
            station.send_to_peer(peer, Cancel(host_id, frame.epoch, record.highest_epoch))
            return
        if record.join and frame.last_epoch != record.session_epoch:
            station.drop(record)  # the host never received this join's WELCOME, so it joins at the peer
            self.sessions.joins.deny_session(peer, host_id, frame.epoch)
            return
        if record.join and self.backpressure.blocked_reason():
            return
        if (
            fault := self.sessions.check_cursor(record, frame.last_epoch, frame.cursor, frame.first_unacked)
        ) is not None:
            station.out.append(Reject(peer, "bad-claim", f"HANDOFF_REQ claims position {frame.cursor}"))
            if fault == "reset":
                self.sessions.joins.deny_session(peer, host_id, frame.epoch)
            else:
                station.send_to_peer(peer, HandoffNack(host_id, frame.epoch))
            return
        self.sessions.end_session(record)
        self.sessions.apply_cursor(record, frame.last_epoch, frame.cursor)
        former, record.moved_to = record.moved_to, promise
        record.highest_epoch = frame.epoch
        record.successor_spooled = False
        writes: list[Write] = []
        if record.state == "open":
            record.state = "moved"
            writes = (
                self.sessions.downlink.bodies.spool_in_flight(record)
                if has_subscription_in_flight(station, record)
                else []
            )
        station.log(HANDOFF, *host_id, frame.epoch, peer)
        station.save(record, *writes)
        self._send_state(record, peer, frame)
        if former is not None:
            station.send_to_peer(former[0], Cancel(host_id, former[1], frame.epoch))
        if record.link and record.ready and record.prev is not None:
            station.send_to_peer(record.prev, Accept(host_id, record.arrival_epoch))
        self.retries.schedule(record)

    def _send_state(self, record: Record, peer: int, request: HandoffReq) -> None:
        """Send STATE and a bounded number of the spool parts that `peer` lacks."""
        station = self.station
        if record.host_id in station.unreplicated():
            return  # the host's messages must be replicated first; the peer repeats its request
        parts = self._parts(record)
        sent: Vector = tuple(station.causal.sent)
        state = State(
            record.host_id,
            request.epoch,
            record.base,
            sent,
            record.last_number,
            record.last_id,
            record.gap or record.state == "tomb",
            station.hlc,
            len(parts),
            {**dict(record.extensions), **self.sessions.live.extensions()},
        )
        station.send_to_peer(peer, state)
        missing = [i for i in range(len(parts)) if i not in request.parts]
        for i in missing[: station.settings.spool_parts_per_answer]:
            station.out.append(SendPeer(peer, SpoolPart(record.host_id, request.epoch, i, len(parts), parts[i])))

    def _parts(self, record: Record) -> list[tuple[SpoolItem, ...]]:
        """Split the spool into parts. The result is the same each time, since a promised record's spool is frozen."""
        parts: list[tuple[SpoolItem, ...]] = []
        part: list[SpoolItem] = []
        size = 0
        for spooled in record.spool:
            if part and size + spooled.item.size > self.station.settings.spool_part_bytes:
                parts.append(tuple(part))
                part, size = [], 0
            part.append(spooled.item)
            size += spooled.item.size
        if part:
            parts.append(tuple(part))
        return parts

    def _accept(self, peer: int, host_id: HostId, epoch: int) -> None:
        """Release the promised record, and pass the ACCEPT on if the record still has a former station of its own."""
        station = self.station
        record = station.find_promised(host_id, (peer, epoch))
        if record is not None:
            station.locations.confirm(host_id[0], peer, station.hlc)
            if record.link:
                if record.state != "done":
                    record.state = "done"
                    record.ready = True
                    freed = station.spools.trim(record, station.table.last_position)
                    station.save(record, *freed)
                    self.retries.schedule(record)
                if record.prev is not None:
                    station.send_to_peer(record.prev, Accept(host_id, record.arrival_epoch))
            else:
                station.drop(record)
        station.send_to_peer(peer, Released(host_id, epoch))

    def _no_record(self, peer: int, host_id: HostId, epoch: int) -> None:
        """Handle NOREC: the promised station has no trace of the attempt, so custody returns here."""
        record = self.station.find_promised(host_id, (peer, epoch))
        if record is None or record.state == "done":
            return
        record.moved_to = None
        if record.state == "moved":
            record.state = "open"
            record.away_from = self.station.now
            record.away_since = self.station.wall
        self.station.save(record)
        self.retries.schedule(record)

    def _expire(self, peer: int, host_id: HostId, epoch: int, bound: Vector) -> None:
        """Handle EXPIRE: the new station's unconfirmed record has expired, so the promised record expires too."""
        record = self.station.find_promised(host_id, (peer, epoch))
        if len(bound) > self.station.table.width:
            self.station.out.append(Reject(peer, "bad-bound", "EXPIRE has more slots than the configuration"))
            return
        if record is not None and record.state != "done":
            self.expiry.expire_promised(record, bound)
        self.station.send_to_peer(peer, XAck(host_id, epoch))

    def _spooled(self, peer: int, host_id: HostId, epoch: int) -> None:
        """Handle SPOOLED: the new station serves the host from a spool, so the promised record may spool too."""
        record = self.station.find_promised(host_id, (peer, epoch))
        if record is not None and record.state == "moved" and not record.successor_spooled:
            record.successor_spooled = True
            self.station.save(record)

    # ---- at the new station ----

    def _part(self, peer: int, frame: SpoolPart) -> None:
        pending = self.sessions.pending.get(frame.host_id)
        if pending is None or pending.hello.epoch != frame.epoch or pending.former != peer:
            return
        if pending.state is None or frame.count != pending.state.parts or frame.index in pending.parts:
            return  # early, mismatched or duplicate; a part that is still needed is requested again
        if 0 <= frame.index < frame.count:
            pending.parts[frame.index] = frame.entries
            self._arrived(pending, progress=len(pending.parts) % self.station.settings.spool_parts_per_answer == 0)

    def _state(self, peer: int, frame: State) -> None:
        pending = self.sessions.pending.get(frame.host_id)
        if pending is None or pending.hello.epoch != frame.epoch or pending.former != peer:
            return
        if pending.state is None or pending.state.parts != frame.parts:
            pending.state, pending.parts = frame, {}
            if frame.parts:  # the transfer may take several rounds; keep the host from trying elsewhere
                self._send_wait(pending)
        self._arrived(pending, progress=False)

    def _arrived(self, pending: Pending, *, progress: bool) -> None:
        """Take custody if STATE and all parts have arrived.

        Otherwise request more parts: at once after a complete answer (`progress`), or else on the timer.
        """
        state = pending.state
        if state is None or len(pending.parts) < state.parts:
            if progress:
                self.sessions.request(pending)
                pending.retry_at = self.station.now + pending.retry_delay
            return
        self.sessions.drop_pending(pending.host_id)
        self._take_over(pending, state)

    def _take_over(self, pending: Pending, state: State) -> None:
        """Write the new record, its spool and its session atomically, then send WELCOME."""
        station = self.station
        hello = pending.hello
        view = station.view
        if station.is_replaced(pending.host_id):
            station.send_to_host(pending.channel, Replaced(0))
            return
        if max(len(state.base), len(state.sent)) > station.table.width:
            station.out.append(Reject(pending.former, "bad-state", "STATE has more slots than the configuration"))
            return
        stored = station.table.origins[station.own].stored
        if (known := max(entry(state.sent, station.own), entry(state.base, station.own))) > stored:
            station.notice("alarm", "store-went-back", peer=pending.former, peer_knows=known, stored=stored)
            return
        try:
            unpack_extensions(state.extensions)
            extensions = self.sessions.live.inherit(state.extensions)
        except ValueError as error:
            station.out.append(Reject(pending.former, "bad-state", str(error)))
            return
        record = Record(
            state.host_id,
            state.epoch,
            prev=pending.former,
            link=True,
            arrival_vector=station.vector(),
            arrival_position=station.table.last_position,
            last_epoch=hello.last_epoch,
            highest_epoch=state.epoch,
            base=merged(view.void(state.base), station.vector()) if state.gap else view.void(state.base),
            last_number=state.last_number,
            last_id=state.last_id,
            send_floor=view.void(state.sent),
            gap=state.gap,
            ephemeral=hello.ephemeral,
            extensions=tuple(sorted(extensions.items())),
        )
        station.merge_clock(state.hlc)  # the host's next messages must be later than all that it has seen
        station.causal.depend(record.send_floor)
        entries = [item for i in range(state.parts) for item in pending.parts[i]]
        writes = station.spools.add(record, [(i - len(entries), item) for i, item in enumerate(entries)])
        self.sessions.open(record, pending.channel, hello, [*writes, PutClock(station.hlc)])

    def _released(self, peer: int, host_id: HostId, epoch: int) -> None:
        """Handle RELEASED: the former station has let go of its record."""
        record = self.station.get(host_id, epoch)
        if record is None or record.prev != peer or not record.link:
            return
        record.link = False
        self._note("done", host_id, epoch, peer)
        if record.state == "done":
            self.station.drop(record)
        else:
            self.station.save(record)

    def _cancel(self, peer: int, host_id: HostId, epoch: int, highest: int) -> None:
        """Handle CANCEL: a later attempt has superseded the attempt `epoch`."""
        pending = self.sessions.pending.get(host_id)
        if pending is not None and pending.hello.epoch == epoch and pending.former == peer:
            self.sessions.drop_pending(host_id)
            self._note("overtaken", host_id, epoch, peer)
            if highest <= epoch + EPOCH_LEAP_MAX:
                self.station.send_to_host(pending.channel, Stale(max(highest, epoch)))
        self._drop_unconfirmed(peer, host_id, epoch)

    def _nack(self, peer: int, host_id: HostId, epoch: int, order: int) -> None:
        """Handle HANDOFF_NACK: refuse the host (order 0), reset it, or let it join as a new incarnation."""
        pending = self.sessions.pending.get(host_id)
        if pending is not None and pending.hello.epoch == epoch and pending.former == peer:
            self.sessions.drop_pending(host_id)
            if order == 0:
                self.station.refuse(pending.channel, "bad-claim", "the former station refuses this host")
            elif pending.hello.last_epoch != 0:
                self.sessions.reset(pending.channel, host_id, epoch)
            elif self.backpressure.blocked_reason() is None:
                self.sessions.joins.join(pending.channel, host_id, pending.hello, order)
            else:
                self.sessions.hold(pending.channel, host_id[0], pending.hello)
        self._drop_unconfirmed(peer, host_id, epoch)

    def _drop_unconfirmed(self, peer: int, host_id: HostId, epoch: int) -> None:
        """Delete the unconfirmed record of a superseded or refused attempt."""
        record = self.station.get(host_id, epoch)
        if record is not None and record.prev in (peer, EVERYWHERE) and not record.confirmed and record.state != "done":
            self.sessions.end_session(record)
            self.station.drop(record)

    def _note(self, what: str, host_id: HostId, epoch: int, former: int) -> None:
        self.station.notice(
            "info", f"handoff-{what}", host=self.station.name_of(host_id[0]), epoch=epoch, former=former
        )

    def _expiry_acknowledged(self, peer: int, host_id: HostId, epoch: int) -> None:
        record = self.station.get(host_id, epoch)
        if record is not None and record.prev == peer and record.state == "tomb" and not record.expiry_acked:
            record.expiry_acked = True
            self.station.save(record)

    # ---- timers ----

    def run_timers(self) -> None:
        """Repeat the requests of pending attempts, and the WAITs to their hosts, that are due."""
        station = self.station
        settings = station.settings
        if station.now < self.sessions.pending_due:
            return
        for pending in list(self.sessions.pending.values()):
            if station.has_left(pending.host_id[0]):
                self.sessions.drop_pending(pending.host_id)
                station.refuse(pending.channel, "gone", "this host has left")
                continue
            if pending.retry_at <= station.now:
                pending.retry_delay = min(2 * pending.retry_delay, settings.handoff_retry_max)
                pending.retry_at = station.now + pending.retry_delay
                self.sessions.request(pending)
            if pending.wait_at <= station.now:
                self._send_wait(pending)
        dues = (min(p.retry_at, p.wait_at) for p in self.sessions.pending.values())
        self.sessions.pending_due = min(dues, default=station.now + settings.handoff_retry)

    def _send_wait(self, pending: Pending) -> None:
        pending.wait_at = self.station.now + self.station.settings.wait_interval
        reason = "fetching the backlog from the former station" if pending.state else "former station"
        self.station.send_to_host(pending.channel, Wait(reason, pending.former, pending.since))

    def peer_is_back(self, peer: int) -> None:
        """Repeat at once the requests to `peer`, which has become reachable again."""
        for pending in self.sessions.pending.values():
            if pending.former == peer:
                pending.retry_at, pending.retry_delay = self.station.now, self.station.settings.handoff_retry
                self.sessions.pending_due = self.station.now

    def next_deadline(self) -> int | None:
        """Return the monotonic time at which `run_timers` must run, or None."""
        return self.sessions.pending_due if self.sessions.pending else None
