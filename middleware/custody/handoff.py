"""Handoff: how a host continues at another station without losing, repeating or reordering messages.

This module is the former station's side of the protocol, and `custody.admission` is the new station's. The text below
follows one handoff through both, for a host H that moves from station A to station B.

**The problem.** Every station stores every log entry, and can fetch a body that it lacks, so no backlog has to move
with H. But B must learn where H has stopped. H knows that only as a *position*, an index in A's log. The position means
nothing to B, because each station puts concurrent messages into its log in an order of its own. So A translates the
position into a *vector*, which counts the messages by the station at which they originated and has the same meaning
everywhere.

    position    1    2    3
    A's log     a1   b1   a2      a1 and a2 originated at A, and b1 at B
    B's log     b1   a1           a2 is still on its way to B

Suppose that all three messages are for H, which has acknowledged position 1. A translates that into the vector
(A: 1, B: 0), so B will skip a1, and send b1 and a2. To make this translation, A keeps a *custody record* of H
(`state.record`), which outlives H's connection.

**The steps.** H numbers its attempts to attach. That number, the *epoch*, also identifies the resulting session.

    H                       B (new station)             A (former station)
    |-- 1. HELLO ---------->|                           |
    |                       |-- HANDOFF_REQ ----------->| 2. close the session
    |                       |<-- STATE (base, past) ----|
    |                       | 3. deliver `past`         |
    |<-- 4. WELCOME, MSG ---|                           |
    |-- 5. ACK ------------>|                           |
    |                       |-- PROGRESS entry -------->| 6. delete the record

1. H's HELLO has a new epoch, and names the station, epoch and position (`cursor`) of its last session. At B,
   `Admission.hello` starts an `Attempt`, and `Admission._request` sends HANDOFF_REQ to A.
2. At A, `Handoff.answer` finds H's record and ends the old session. `Handoff._close` translates the position and saves
   the record. `Handoff._state` then answers with two vectors: `base` covers what H need not receive again, and `past`
   covers everything that H may have received or sent at A.
3. At B, `Admission._state` stores the answer, and `Admission._proceed` waits until B's log has all of `past`. In the
   example, B waits for a2. Whatever H sends at B is then ordered after everything that H has seen.
4. `Arrival.admit` decides where H's stream starts, normally at `base`. `Sessions.open` saves a new record and sends
   WELCOME. `delivery.downlink` then sends H the messages that are addressed to it and that `base` does not cover.
5. H's first frame shows that WELCOME has arrived (`Sessions.confirm`). `ProgressPublisher.run_timers` publishes the
   new session in a PROGRESS entry, which reaches all stations through the log like any message.
6. When A delivers that entry, `ControlEntries._apply_to_records` deletes the old record.

**H's own messages.** H numbers them, and keeps each in its outbox until a station has confirmed it with a UACK frame.
After WELCOME, it sends its outbox again. Whatever A has accepted is part of `past`, so B knows H's last accepted
number, and `Uplink._check_turn` accepts only the next one.

Frames reach these methods through `receive_host` and `receive_peer` of `station.core.StationCore`. No method sends or
writes anything itself. It appends effects to a list, and the driver commits each write before it sends a later frame.

**When something fails.** A gives nothing away before step 6, so every earlier step can be repeated.

- If HANDOFF_REQ or STATE is lost, or A crashes, B repeats the request (`Admission._run_timer`) and sends H a WAIT.
- If WELCOME is lost, or B crashes before it, H tries again with a higher epoch, at any station. It still names its
  session at A, and A answers again. A request with an older epoch gets HANDOFF_NACK.
- If A stays down, B admits H when `Attempt.failover_at` has passed, because H also carries the vectors itself, in a
  *resume token* (docs/internals/failover.md). A host that has no valid token yet waits.
- If A is lost for good, H reports its own progress (`custody.recovery`).

**Special cases**, which a first reading can skip. If H reconnects to A, A takes both roles and sends itself no frames.
A device's first HELLO names no session, and goes to `Handoff._new_incarnation`. For a host without a resume token,
STATE may be followed by a *spool* of messages that B must repeat in A's order (`custody.replay`).

The protocol is the handoff of Ohori et al. without its ACCEPT. docs/internals/custody.md lists the differences.
"""

from __future__ import annotations

from collections.abc import Sequence

from roamcast.middleware.custody.migration import Migration
from roamcast.middleware.custody.replay import spool_in_flight
from roamcast.middleware.custody.sessions import Sessions
from roamcast.middleware.custody.takeovers import Takeovers
from roamcast.middleware.model.delivery_log import ACK, HANDOFF, NO_COUNT
from roamcast.middleware.model.effects import Reject, SendPeer
from roamcast.middleware.model.host_state import Stage
from roamcast.middleware.model.rows import HostId, Kind, SpoolItem, enrolling_slot, merged
from roamcast.middleware.model.station_frames import HandoffNack, HandoffReq, SpoolPart, State
from roamcast.middleware.model.writes import DropRecord, PutRecord, SpoolMove, Write
from roamcast.middleware.state.record import Record, SpoolEntry
from roamcast.middleware.state.station import StationState

EPOCH_LEAP_MAX = 1 << 32
"""The largest accepted increase of a host's epoch. It keeps a faulty host from exhausting the range."""


def spool_parts(spool: Sequence[SpoolEntry], part_bytes: int) -> list[list[SpoolEntry]]:
    """Split a spool into parts of about `part_bytes`."""
    parts: list[list[SpoolEntry]] = []
    size = 0
    for spooled in spool:
        if not parts or size + spooled.item.size > part_bytes:
            parts.append([])
            size = 0
        parts[-1].append(spooled)
        size += spooled.item.size
    return parts


class Handoff:
    """The answers of one station about the sessions that it has served."""

    def __init__(self, station: StationState, sessions: Sessions, migration: Migration, takeovers: Takeovers) -> None:
        self.station = station
        self.sessions = sessions
        self._migration = migration
        self._takeovers = takeovers

    def receive(self, peer: int, request: HandoffReq) -> bool:
        """Answer a peer's HANDOFF_REQ, with a bounded number of the spool parts that it lacks.

        Return whether the answer was the host's position.
        """
        station = self.station
        host = request.host_id.number
        if self._takeovers.suspended(host) or station.has_left(host):
            return False  # the peer repeats its request, or learns from the log that the host has left
        answer = self.answer(peer, request)
        if answer is not None:
            station.send_to_peer(peer, answer)
        if isinstance(answer, State) and answer.parts:
            parts = self._parts(station.find(request.host_id, request.last_epoch))
            missing = [index for index in range(len(parts)) if index not in request.parts]
            for index in missing[: station.settings.spool_parts_per_answer]:
                part = SpoolPart(request.host_id, request.epoch, index, len(parts), parts[index])
                station.out.append(SendPeer(peer, part))
        return isinstance(answer, State)

    def _parts(self, record: Record | None) -> list[tuple[SpoolItem, ...]]:
        parts = spool_parts(() if record is None else record.spool, self.station.settings.spool_part_bytes)
        return [tuple(spooled.item for spooled in part) for part in parts]

    def answer(self, asker: int, request: HandoffReq) -> State | HandoffNack | None:
        """Close the host's session and return its position, for the station `asker`, which may be this one.

        Return None if the request must be repeated later.
        """
        station = self.station
        host_id = request.host_id
        record = station.find(host_id, request.last_epoch)
        highest = station.highest_epoch(host_id)
        is_repeated = record is not None and record.moved_to == (asker, request.epoch) and request.epoch == highest
        if request.epoch > highest + EPOCH_LEAP_MAX or host_id.incarnation == 0:
            station.out.append(Reject(asker, "bad-epoch", f"HANDOFF_REQ names attempt {request.epoch}"))
            return HandoffNack(host_id, request.epoch, "bad-claim")
        # Suppose that host H leaves this station, tries station B with epoch 2, gives up, and attaches at C with epoch
        # 3. B's request is delayed until after C's. Without this check, B would open a session that H has abandoned,
        # and the record would name the wrong station as H's next one.
        if request.epoch <= highest and not is_repeated:
            return HandoffNack(host_id, request.epoch, "stale", highest)
        if not request.last_epoch and station.bound_order(host_id) is None:
            return self._new_incarnation(asker, request)
        if (fault := self._fault(record, request)) is not None:
            if asker != station.own:
                station.out.append(Reject(asker, "bad-claim", f"HANDOFF_REQ claims position {request.cursor}"))
            return HandoffNack(host_id, request.epoch, fault)
        # Suppose that a message of host H is still on its way here when H moves. H resends it at the new station. If
        # the old session stayed open, this station would accept the late copy after STATE has left. The new station
        # would not wait for that entry, and would accept the same message again.
        for other in station.stays(host_id):
            self.sessions.end(other)
        if record is None:
            return self._state(asker, request, None)
        if (record.join and not station.may_write) or not self._migration.is_published(record):
            return None
        if not is_repeated:
            self._close(record, asker, request)
        return self._state(asker, request, record)

    def _fault(self, record: Record | None, request: HandoffReq) -> str | None:
        """Return the code of a refusal if the host reports progress that is impossible or older than it was."""
        station = self.station
        stays = station.stays(request.host_id)
        if any(other.confirmed and other.last_epoch > request.last_epoch for other in stays):
            return "reset"
        if record is None or request.last_epoch != record.session_epoch:
            return None
        cursor = request.cursor - record.stream.shift
        sent = station.table.last_position if record.channel is not None else record.stream.last_sent
        if cursor > max(sent, record.stream.acked_cursor):
            return "reset" if self.sessions.doubt_history(record.host_id.number, cursor) else "bad-claim"
        return None if cursor >= record.stream.acked_cursor else "reset"

    def _close(self, record: Record, asker: int, request: HandoffReq) -> None:
        """Apply the host's final cursor to the record, and save it."""
        station = self.station
        stream = record.stream
        cursor = stream.base_cursor
        # A cursor counts only in the session that the request names. Suppose that host H has acknowledged position 5 in
        # one session, and misses the WELCOME of the next, which has a spool at the positions -2 and -1. H's next HELLO
        # still has the cursor 5. Applied to the newer session, it would acknowledge the spool, which H never received.
        if request.last_epoch == record.session_epoch:
            self.sessions.confirm(record)
            cursor = request.cursor - stream.shift
            if cursor > stream.acked_cursor:
                station.log(ACK, *record.host_id, request.last_epoch, request.cursor, *NO_COUNT)
        stream.set_final_cursor(cursor, station.table.vector_at(cursor))
        writes: list[Write] = station.spools.trim(record, cursor)
        if asker != station.own:
            station.log(HANDOFF, *record.host_id, request.epoch, asker)
            if not request.has_token:
                writes += spool_in_flight(station, record, is_cursor_final=True)
        record.move_to(asker, request.epoch, station.now, station.wall)
        # This write precedes STATE. Otherwise a crash after STATE would erase the epoch of this request, and the
        # restarted station would answer a delayed request of an older attempt.
        station.save(record, *writes)

    def _state(self, asker: int, request: HandoffReq, record: Record | None, order: int = 0) -> State:
        """Return the STATE for a closed record. Without a record, it has no position, but may have a join `order`."""
        station = self.station
        is_local = asker == station.own
        # This station knows its own undelivered entries, so a local attempt waits only for the one that binds the host.
        past = () if is_local and station.is_current(request.host_id) else station.past()
        extensions = {} if is_local else self.sessions.live.extensions()
        if record is None:
            return State(
                host_id=request.host_id,
                epoch=request.epoch,
                found=False,
                base=(),
                past=past,
                gap=False,
                order=order,
                hlc=station.hlc,
                parts=0,
                extensions=extensions,
            )
        gap = record.gap or (record.legacy is not None and record.legacy.expired)
        parts = 0 if is_local or request.has_token else len(self._parts(record))
        # Suppose that host H receives a question here and moves to station B, which the question has not reached yet.
        # If B admitted H at once, H's reply would get a timestamp that does not cover the question, and other hosts
        # could receive the reply first. B therefore waits until it has delivered `past`.
        base, past = record.stream.base, merged(past, record.stream.past)
        return State(
            host_id=request.host_id,
            epoch=request.epoch,
            found=True,
            base=base,
            past=past,
            gap=gap,
            order=0,
            hlc=station.hlc,
            parts=parts,
            extensions=extensions,
        )

    # ---- new incarnations ----

    def _new_incarnation(self, asker: int, request: HandoffReq) -> State | HandoffNack | None:
        """Answer an incarnation's first HELLO, as the enrolling station or its substitute.

        The first incarnation of a name is bound at once. A later one gets a join order. The stations' clocks cannot
        decide which of two concurrent joins is newer, but this station can, because every first HELLO reaches it.
        If another station may have stood in for this one, the first incarnation gets an order too.
        """
        station = self.station
        host = request.host_id.number
        if not station.can_order_joins(host):
            return None
        enrolment = station.get(HostId(host, 0), 0)
        is_bound = not station.is_current(HostId(host, 0)) or any(
            row.host == host and row.kind in (Kind.BIND, Kind.JOIN) for row in station.table.waiting()
        )
        is_first = not is_bound and station.view.successor_of(enrolling_slot(host)) == station.own
        if not is_first or self._may_have_rival(host, enrolment):
            if is_first and enrolment is not None and not enrolment.highest_epoch:
                enrolment.note_attempt(request.epoch)
                station.save(enrolment)
            # Suppose that a device joins at a station whose clock is ten minutes ahead, and that its replacement joins
            # at a station which that JOIN has not reached. By those stations' clocks, the replaced device would keep
            # the name. Both get their orders here instead, from one clock.
            return self._state(asker, request, None, self.sessions.next_join_order())
        if not station.may_write or (enrolment is not None and not self._migration.is_published(enrolment)):
            return None
        writes: list[Write] = []
        if enrolment is not None:
            old_key = enrolment.key
            station.bind(enrolment, request.host_id)
            moved = [SpoolMove(old_key, enrolment.key)] if enrolment.spool else []
            writes = [PutRecord(enrolment.image()), *moved, DropRecord(old_key)]
        station.write_row(Kind.BIND, *request.host_id, *writes)
        return self.answer(asker, request)

    def _may_have_rival(self, host: int, enrolment: Record | None) -> bool:
        """Return whether a device of the unbound `host` may have a join order, which would outrank a later BIND."""
        station, fifo = self.station, self.station.fifo
        if station.registry.state(host).stage is not Stage.COMPLETE or (enrolment and enrolment.legacy):
            return False  # only a BIND keeps the backlog from store format 4
        if enrolment is not None and enrolment.highest_epoch:
            return True
        # Suppose that a device attaches elsewhere while this station is down, and is then reinstalled. Its JOIN may be
        # written or arrive late, although all peers answer again. A BIND would then lose to the former device.
        return (
            enrolment is None
            or (enrolment.is_resumed and bool(fifo.peers) and station.may_write)
            or station.was_frozen_since(station.now)
            or any(
                not fifo.is_live(peer, station.now) or fifo.known[peer] > station.table.origins[peer].stored
                for peer in fifo.peers
            )
        )
