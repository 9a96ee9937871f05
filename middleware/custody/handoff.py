"""Handoff: custody moves from the station that holds it to the one that the host calls.

A clean handoff is exactly four messages between the two: HANDOFF_REQ, STATE, ACCEPT, RELEASED (and SPOOL_PARTs if
something waits in a spool). The rest settles races: CANCEL, HANDOFF_NACK, QUERY, PROBE, NOREC; EXPIRE, XACK; SPOOLED.
The former station guards the log for the host until the new one says ACCEPT: when the host is past what the new
station had announced before custody came. Sources: causal-broadcast.md (b); one-order.md 3.6; overview section 8.
"""

from __future__ import annotations

from roamcast.middleware.custody.expiry import Expiry
from roamcast.middleware.custody.retries import Asking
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
from roamcast.middleware.state import record as extras
from roamcast.middleware.state.backpressure import Gate
from roamcast.middleware.state.record import EVERYWHERE, Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import is_unsettled


class Handoff:
    """The wired part of custody at one station."""

    def __init__(self, ledger: StationState, sessions: Sessions, asking: Asking, expiry: Expiry, gate: Gate) -> None:
        self.ledger = ledger
        self.gate = gate
        self.sessions = sessions
        self.asking = asking
        self.expiry = expiry

    def receive(self, station: int, frame: CustodyFrame) -> None:
        """A custody frame of a peer; unordered, lost and repeated frames are normal."""
        match frame:
            case HandoffReq():
                self._request(station, frame)
            case State():
                self._state(station, frame)
            case SpoolPart():
                self._part(station, frame)
            case Accept(host_id, e):
                self._accept(station, host_id, e)
            case Released(host_id, e):
                self._released(station, host_id, e)
            case Cancel(host_id, e, highest):
                self._cancel(station, host_id, e, highest)
            case HandoffNack(host_id, e, order):
                self._nack(station, host_id, e, order)
            case Query(host_id, e):
                if self.ledger.promised(host_id, (station, e)) is None:
                    self.ledger.ask(station, Cancel(host_id, e, self.ledger.highest_epoch(host_id)))
            case Probe(host_id, e):
                pending = self.sessions.pending.get(host_id)
                if self.ledger.get(host_id, e) is None and (pending is None or pending.hello.epoch != e):
                    self.ledger.ask(station, NoRec(host_id, e))
            case NoRec(host_id, e):
                self._no_record(station, host_id, e)
            case Expire(host_id, e, bound):
                self._expire(station, host_id, e, bound)
            case XAck(host_id, e):
                self._expiry_acknowledged(station, host_id, e)
            case Spooled(host_id, e):
                self._spooled(station, host_id, e)

    # ---- at the former station ----

    def _request(self, station: int, frame: HandoffReq) -> None:
        ledger, host_id = self.ledger, frame.host_id
        if host_id[0] in ledger.revoked or host_id[1] == 0:
            ledger.ask(station, HandoffNack(host_id, frame.epoch))  # order 0: refused
            return
        if self.sessions.takeovers.suspended(host_id[0]) or ledger.gone(host_id[0]):
            return  # the device waits where it calls; the station that asks learns of the end from the LEAVE row
        record = ledger.find(host_id, frame.last_epoch)
        if record is None and frame.last_epoch == 0 and ledger.get((host_id[0], 0), 0) is not None:
            if self.gate.closed():
                return  # binding needs a new number; asked again soon
            record = self.sessions.joins.bind(host_id)
        if record is None:
            self.sessions.joins.disown(station, host_id, frame.epoch)
            return
        promise = (station, frame.epoch)
        if record.moved_to == promise:
            self._send_state(record, station, frame)
            return
        if frame.epoch > record.highest_epoch + EPOCH_LEAP_MAX:
            ledger.out.append(Reject(station, "bad-epoch", f"HANDOFF_REQ names attempt {frame.epoch}"))
            return
        if frame.epoch <= record.highest_epoch:
            ledger.ask(station, Cancel(host_id, frame.epoch, record.highest_epoch))
            return
        if record.join and frame.last_epoch != record.session_epoch:
            ledger.drop(record)  # the host never saw its WELCOME: it joins where it calls
            self.sessions.joins.disown(station, host_id, frame.epoch)
            return
        if record.join and self.gate.closed():
            return
        if (fault := self.sessions.fault(record, frame.last_epoch, frame.cursor, frame.first_unacked)) is not None:
            ledger.out.append(Reject(station, "bad-claim", f"HANDOFF_REQ claims position {frame.cursor}"))
            if fault == "reset":
                self.sessions.joins.disown(station, host_id, frame.epoch)
            else:
                ledger.ask(station, HandoffNack(host_id, frame.epoch))
            return
        self.sessions.end_session(record)
        self.sessions.claim(record, frame.last_epoch, frame.cursor)
        former, record.moved_to = record.moved_to, promise
        record.highest_epoch, record.successor_spooled = frame.epoch, False
        writes: list[Write] = []
        if record.state == "open":
            record.state = "moved"
            writes = self.sessions.downlink.bodies.in_flight(record) if is_unsettled(ledger, record) else []
        ledger.log(HANDOFF, *host_id, frame.epoch, station)
        ledger.save(record, *writes)
        self._send_state(record, station, frame)
        if former is not None:
            ledger.ask(former[0], Cancel(host_id, former[1], frame.epoch))
        if record.link and record.ready and record.prev is not None:
            ledger.ask(record.prev, Accept(host_id, record.arrival_epoch))
        self.asking.schedule(record)

    def _send_state(self, record: Record, station: int, request: HandoffReq) -> None:
        """STATE, and the spool parts that the asker lacks (a bounded number per answer)."""
        ledger = self.ledger
        if record.host_id in ledger.uncopied():
            return  # asked again soon; what it has sent must not be left behind here alone
        parts = self._parts(record)
        sent: Vector = tuple(ledger.causal.sent)
        state = State(
            record.host_id,
            request.epoch,
            record.base,
            sent,
            record.last_number,
            record.last_id,
            record.gap or record.state == "tomb",
            ledger.hlc,
            len(parts),
            {**dict(record.extensions), **self.sessions.live.extensions()},
        )
        ledger.ask(station, state)
        missing = [i for i in range(len(parts)) if i not in request.parts]
        for i in missing[: ledger.settings.spool_parts_per_answer]:
            ledger.out.append(SendPeer(station, SpoolPart(record.host_id, request.epoch, i, len(parts), parts[i])))

    def _parts(self, record: Record) -> list[tuple[SpoolItem, ...]]:
        """The spool cut into parts; always the same cut, since the spool of a moved record is frozen."""
        parts: list[tuple[SpoolItem, ...]] = []
        part: list[SpoolItem] = []
        size = 0
        for spooled in record.spool:
            if part and size + spooled.item.size > self.ledger.settings.spool_part_bytes:
                parts.append(tuple(part))
                part, size = [], 0
            part.append(spooled.item)
            size += spooled.item.size
        if part:
            parts.append(tuple(part))
        return parts

    def _accept(self, station: int, host_id: HostId, e: int) -> None:
        ledger = self.ledger
        record = ledger.promised(host_id, (station, e))
        if record is not None:
            ledger.whereabouts.found(host_id[0], station, ledger.hlc)
            if record.link:
                if record.state != "done":
                    record.state, record.ready = "done", True
                    freed = ledger.spools.trim(record, ledger.table.last_position)
                    ledger.save(record, *freed)
                    self.asking.schedule(record)
                if record.prev is not None:
                    ledger.ask(record.prev, Accept(host_id, record.arrival_epoch))
            else:
                ledger.drop(record)
        ledger.ask(station, Released(host_id, e))

    def _no_record(self, station: int, host_id: HostId, e: int) -> None:
        """The station that custody was promised to knows nothing of it: it falls back here."""
        record = self.ledger.promised(host_id, (station, e))
        if record is None or record.state == "done":
            return
        record.moved_to = None
        if record.state == "moved":
            record.state = "open"
            record.away_from, record.away_since = self.ledger.now, self.ledger.wall
        self.ledger.save(record)
        self.asking.schedule(record)

    def _expire(self, station: int, host_id: HostId, e: int, bound: Vector) -> None:
        record = self.ledger.promised(host_id, (station, e))
        if len(bound) > self.ledger.table.width:
            self.ledger.out.append(Reject(station, "bad-bound", "EXPIRE has more slots than the configuration"))
            return
        if record is not None and record.state != "done":
            self.expiry.entomb_for(record, bound)
        self.ledger.ask(station, XAck(host_id, e))

    def _spooled(self, station: int, host_id: HostId, e: int) -> None:
        """The successor serves the host from its own spool: this record may spool too."""
        record = self.ledger.promised(host_id, (station, e))
        if record is not None and record.state == "moved" and not record.successor_spooled:
            record.successor_spooled = True
            self.ledger.save(record)

    # ---- at the new station ----

    def _part(self, station: int, frame: SpoolPart) -> None:
        pending = self.sessions.pending.get(frame.host_id)
        if pending is None or pending.hello.epoch != frame.epoch or pending.former != station:
            return
        if pending.state is None or frame.count != pending.state.parts or frame.index in pending.parts:
            return  # before its STATE, of another cut, or here already: asked for again if it is needed
        if 0 <= frame.index < frame.count:
            pending.parts[frame.index] = frame.entries
            self._arrived(pending, progress=len(pending.parts) % self.ledger.settings.spool_parts_per_answer == 0)

    def _state(self, station: int, frame: State) -> None:
        pending = self.sessions.pending.get(frame.host_id)
        if pending is None or pending.hello.epoch != frame.epoch or pending.former != station:
            return
        if pending.state is None or pending.state.parts != frame.parts:
            pending.state, pending.parts = frame, {}
            if frame.parts:  # more than one answer, perhaps: the host need not look elsewhere
                self._say_wait(pending)
        self._arrived(pending, progress=False)

    def _arrived(self, pending: Pending, *, progress: bool) -> None:
        """Take over if all is here; after a full answer (`progress`) ask for more at once, else the timer does."""
        state = pending.state
        if state is None or len(pending.parts) < state.parts:
            if progress:
                self.sessions.request(pending)
                pending.retry_at = self.ledger.now + pending.retry_delay
            return
        self.sessions.drop_pending(pending.host_id)
        self._take_over(pending, state)

    def _take_over(self, pending: Pending, state: State) -> None:
        """Custody is here: new record, its spool and session in one write, then WELCOME."""
        ledger, hello, view = self.ledger, pending.hello, self.ledger.view
        if ledger.replaced(pending.host_id):
            ledger.tell(pending.channel, Replaced(0))
            return
        if max(len(state.base), len(state.sent)) > ledger.table.width:
            ledger.out.append(Reject(pending.former, "bad-state", "STATE has more slots than the configuration"))
            return
        stored = ledger.table.origins[ledger.own].stored
        if (known := max(entry(state.sent, ledger.own), entry(state.base, ledger.own))) > stored:
            ledger.notice("alarm", "store-went-back", peer=pending.former, peer_knows=known, stored=stored)
            return
        try:
            extras.unpack(state.extensions)
            extensions = self.sessions.live.inherit(state.extensions)
        except ValueError as error:
            ledger.out.append(Reject(pending.former, "bad-state", str(error)))
            return
        record = Record(
            state.host_id,
            state.epoch,
            prev=pending.former,
            link=True,
            arrival_vector=ledger.vector(),
            arrival_position=ledger.table.last_position,
            last_epoch=hello.last_epoch,
            highest_epoch=state.epoch,
            base=merged(view.void(state.base), ledger.vector()) if state.gap else view.void(state.base),
            last_number=state.last_number,
            last_id=state.last_id,
            send_floor=view.void(state.sent),
            gap=state.gap,
            ephemeral=hello.ephemeral,
            extensions=tuple(sorted(extensions.items())),
        )
        ledger.merge_clock(state.hlc)  # what the host sends next is later than all that it has seen
        ledger.causal.depend(record.send_floor)
        entries = [item for i in range(state.parts) for item in pending.parts[i]]
        writes = ledger.spools.add(record, [(i - len(entries), item) for i, item in enumerate(entries)])
        self.sessions.open(record, pending.channel, hello, [*writes, PutClock(ledger.hlc)])

    def _released(self, station: int, host_id: HostId, e: int) -> None:
        record = self.ledger.get(host_id, e)
        if record is None or record.prev != station or not record.link:
            return
        record.link = False
        self._note("done", host_id, e, station)
        if record.state == "done":
            self.ledger.drop(record)
        else:
            self.ledger.save(record)

    def _cancel(self, station: int, host_id: HostId, e: int, highest: int) -> None:
        pending = self.sessions.pending.get(host_id)
        if pending is not None and pending.hello.epoch == e and pending.former == station:
            self.sessions.drop_pending(host_id)
            self._note("overtaken", host_id, e, station)
            if highest <= e + EPOCH_LEAP_MAX:
                self.ledger.tell(pending.channel, Stale(max(highest, e)))
        self._drop_unconfirmed(station, host_id, e)

    def _nack(self, station: int, host_id: HostId, e: int, order: int) -> None:
        pending = self.sessions.pending.get(host_id)
        if pending is not None and pending.hello.epoch == e and pending.former == station:
            self.sessions.drop_pending(host_id)
            if order == 0:
                self.ledger.refuse(pending.channel, "bad-claim", "the former station refuses this host")
            elif pending.hello.last_epoch != 0:
                self.sessions.reset(pending.channel, host_id, e)
            elif self.gate.closed() is None:
                self.sessions.joins.join(pending.channel, host_id, pending.hello, order)
            else:
                self.sessions.hold(pending.channel, host_id[0], pending.hello)
        self._drop_unconfirmed(station, host_id, e)

    def _drop_unconfirmed(self, station: int, host_id: HostId, e: int) -> None:
        record = self.ledger.get(host_id, e)
        if (
            record is not None
            and record.prev in (station, EVERYWHERE)
            and not record.confirmed
            and record.state != "done"
        ):
            self.sessions.end_session(record)
            self.ledger.drop(record)

    def _note(self, what: str, host_id: HostId, e: int, former: int) -> None:
        self.ledger.notice("info", f"handoff-{what}", host=self.ledger.name_of(host_id[0]), epoch=e, former=former)

    def _expiry_acknowledged(self, station: int, host_id: HostId, e: int) -> None:
        record = self.ledger.get(host_id, e)
        if record is not None and record.prev == station and record.state == "tomb" and not record.expiry_acked:
            record.expiry_acked = True
            self.ledger.save(record)

    # ---- timers ----

    def expire(self) -> None:
        """Ask again for custody that has not come; tell the waiting hosts."""
        ledger, settings = self.ledger, self.ledger.settings
        if ledger.now < self.sessions.pending_due:
            return
        for pending in list(self.sessions.pending.values()):
            if ledger.gone(pending.host_id[0]):
                self.sessions.drop_pending(pending.host_id)
                ledger.refuse(pending.channel, "gone", "this host has left")
                continue
            if pending.retry_at <= ledger.now:
                pending.retry_delay = min(2 * pending.retry_delay, settings.handoff_retry_max)
                pending.retry_at = ledger.now + pending.retry_delay
                self.sessions.request(pending)
            if pending.wait_at <= ledger.now:
                self._say_wait(pending)
        dues = (min(p.retry_at, p.wait_at) for p in self.sessions.pending.values())
        self.sessions.pending_due = min(dues, default=ledger.now + settings.handoff_retry)

    def _say_wait(self, pending: Pending) -> None:
        pending.wait_at = self.ledger.now + self.ledger.settings.wait_interval
        reason = "gathering what waited at the former station" if pending.state else "former station"
        self.ledger.tell(pending.channel, Wait(reason, pending.former, pending.since))

    def peer_is_back(self, station: int) -> None:
        """The former station is heard again: ask at once."""
        for pending in self.sessions.pending.values():
            if pending.former == station:
                pending.retry_at, pending.retry_delay = self.ledger.now, self.ledger.settings.handoff_retry
                self.sessions.pending_due = self.ledger.now

    def next_deadline(self) -> int | None:
        """When `expire` has something to do next."""
        return self.sessions.pending_due if self.sessions.pending else None
