"""Reliable FIFO broadcast between stations: the OP protocol of Takamura et al., section 2.

Every station accepts every stream in order, exactly once and without gaps, over links that lose, duplicate, delay and
reorder frames. At each station, an entry passes through three levels:

1. *stored*: it is durable here. An entry that arrives ahead of a gap waits in memory first.
2. *stable*: this station knows that all stations have stored it.
3. *known stable*: this station knows that it is stable at all stations. Nothing waits for this level.

Three frames drive these transitions:

- DATA carries entries within a send window (`forwarding`). It carries no acknowledgements, so any station can resend
  it.
- CLAIMS carries the sender's stored and stable vectors (ACK and PACK in the paper) and its GC watermark (`announcing`).
  The minimum of one level over all stations gives the next level (`claims`).
- NACK requests entries from one station when a gap or a CLAIMS frame shows that they are missing (`repair`).

DATA and full CLAIMS also name the runs of their entries, as Raft's log matching names terms. Two stations that hold
the same number from different runs have found a *fork*: its origin has rolled back, and has used the number again.

With clusters (section 4 of the paper), a station exchanges these frames only with *near* stations, those that share a
cluster with it. Gateways forward entries to the *far* ones and report on their behalf (`layout`, `topology`).

See docs/internals/fifo-broadcast.md and docs/internals/clusters.md.
"""

from __future__ import annotations

from collections.abc import Mapping

from roamcast.middleware.fifo_broadcast.announcing import ClaimsSender
from roamcast.middleware.fifo_broadcast.forwarding import DataSender
from roamcast.middleware.fifo_broadcast.layout import FLAT, Layout
from roamcast.middleware.fifo_broadcast.peer_state import PeerState
from roamcast.middleware.fifo_broadcast.repair import Repair
from roamcast.middleware.fifo_broadcast.timestamps import UNKNOWN_BASE, is_valid_stamp
from roamcast.middleware.model.effects import Effect, Notice, Reject
from roamcast.middleware.model.fitness import Fitness
from roamcast.middleware.model.message_table import MessageTable
from roamcast.middleware.model.rows import CONTROL_KINDS, Kind, Row, Vector
from roamcast.middleware.model.settings import Settings
from roamcast.middleware.model.station_frames import Beyond, Claims, DataBatch, Nack
from roamcast.middleware.model.timeline import Run, RunStarts, run_of
from roamcast.middleware.model.view import View


class FifoEntity(PeerState):
    """One station's end of the broadcast. It performs no I/O; times are monotonic microseconds.

    The caller passes in frames, makes the accepted entries durable, and then performs the effects of `pump` and `tick`.
    `PeerState` documents the inherited attributes and queries.

    Args:
        own: this station's slot.
        view: its view of the group.
        settings: the limits and timers.
        table: the message table, shared with the caller. Accepted entries are appended to it.
        layout: the clusters.
    """

    def __init__(
        self,
        own: int,
        view: View,
        settings: Settings,
        table: MessageTable,
        layout: Layout = FLAT,
    ) -> None:
        super().__init__(own, view, settings, table, layout)
        self.new_runs: list[Run] = []
        """The runs that `receive_data` has found. The caller persists them with its entries, and empties the list."""
        self.forks: dict[int, int] = {}
        """By origin, the id of a run that only one side of a fork has. The caller reports and removes them."""
        self._early: dict[int, dict[int, tuple[Row, RunStarts]]] = {}
        """The entries that have arrived ahead of a gap, by origin and number. Every known stream has a key."""
        self._repair = Repair(self)
        self._forwarding = DataSender(self)
        self._claims_sender = ClaimsSender(self)
        self.follow(view)

    # ---- membership and layout ----

    def follow(self, view: View) -> None:
        """Apply a new view of the group."""
        self._follow(view, self.layout)

    def set_layout(self, layout: Layout) -> None:
        """Apply a new cluster layout."""
        if layout != self.layout:
            self._follow(self.view_exchange.view, layout)

    def _follow(self, view: View, layout: Layout) -> None:
        before = self.place.mark
        self.settle_in(view, layout)
        if self.place.mark != before:
            self._claims_sender.restart()
        self._early = {slot: self._early.get(slot, {}) for slot in self.origins}
        for slot in self.origins:
            self.claim(self.own, slot, self.table.origins[slot].stored)
            self.stable_claims.merge(self.own, slot, self.accepted.minima[slot])
        for slot in view.closed:
            self._early[slot].clear()
            claims = (row[slot] for i, row in self.accepted.claims.items() if i not in view.closed)
            self.known[slot] = view.final[slot].cut if slot in view.final else max(claims)
            self._repair.update(slot, self.progress)

    @property
    def sent(self) -> int:
        """The highest number of this station's stream that has been transmitted."""
        return self._forwarding.sent

    def has_two_copies(self, n: int) -> bool:
        """Return whether this station has committed its entry `n` in an earlier tick, and a peer has stored it too."""
        return self.copies > 1 and bool(self.peers) and n <= min(self.sent, self.second_copy)

    # ---- log entries ----

    def accept_own(self, row: Row, now: int) -> None:
        """Store the next entry of this station's stream. `pump` transmits it."""
        self.table.append(row)
        self.known[self.own] = row.n
        self._stored(self.own, now)

    def _stored(self, origin: int, now: int) -> None:
        self.claim(self.own, origin, self.table.origins[origin].stored)
        self.dirty = True
        self.moved(now)

    def receive_data(self, sender: int, batch: DataBatch, now: int) -> tuple[list[Row], list[Effect]]:
        """Process a DATA frame from the station `sender`.

        Returns:
            The newly accepted entries in order, which the caller must make durable, and the effects that report faults.
        """
        origin = batch.origin
        if origin == self.own or origin not in self._early:
            # This station stores its entries before it sends them. If a peer has a later one, the store has been rolled
            # back, and the station would give the same numbers to other messages.
            if origin == self.own and batch.rows and batch.rows[-1].n > self.table.origins[origin].stored:
                return [], [self._rollback_alarm(sender, origin, batch.rows[-1].n)]
            return [], [Reject(sender, "bad-origin", f"DATA of stream {origin}")]
        if origin != sender and not (self._repair.was_asked(sender, origin) or self.place.may_forward(sender, origin)):
            if all(row.n <= self.table.origins[origin].stored for row in batch.rows):
                return [], []  # a late answer to a request that has been met since
            return [], [Reject(sender, "bad-origin", f"station {sender} sent rows of {origin} unasked")]
        rows = self.table.origins[origin]
        early = self._early[origin]
        accepted: list[Row] = []
        faults: list[Effect] = []
        undecodable = False
        latest = self.table.timeline.latest
        for row in batch.rows:
            if (fault := self._fault(row, origin)) is not None:
                faults.append(Reject(sender, "bad-row", fault))
                break
            if row.n > self.known[origin]:
                # The stations agree on the end of a closed stream from what each has reported. If a delayed entry were
                # accepted beyond that, this station could deliver a message that the others never get.
                if origin in self.view_exchange.view.closed:
                    continue
                self.known[origin] = row.n
            if not 0 < row.n - rows.stored <= self.settings.out_of_order_max:
                continue
            # A retransmission has absolute values, and must not be replaced by a delayed copy with deltas (`steps`),
            # whose base may be unknown here.
            if row.steps is None or row.n not in early:
                early[row.n] = row, batch.runs
            # Deltas are resolved in the order of the stream, not on arrival. Suppose that the entries 1, 2 and 3 have
            # the values 5, 6 and 9 in one component, and that 3 arrives before 2. Its delta of 3 would be added to 5,
            # giving 8.
            while (waiting := early.pop(rows.stored + 1, None)) is not None:
                head, runs = waiting
                is_same_run = origin in latest and runs == latest[origin]
                # Suppose that this station alone has the entries 11 and 12 of a station that goes back to 10 and writes
                # 11 to 13 again. If it accepted 13, its hosts would miss two messages, and nobody would notice. Once
                # the origin has been removed, the fork has been reported, and the stream must be completed to its cut.
                is_forked = not is_same_run and self._is_forked(origin, head.n - 1, run_of(runs, head.n - 1))
                if is_forked and origin not in self.view_exchange.view.closed:
                    break
                if (problem := self.stamps.resolve(head)) is not None:
                    undecodable = True
                    # An unknown base is no fault of the sender, because a restart here can lose it. The entry counts as
                    # lost, and is requested at once below.
                    if problem != UNKNOWN_BASE:
                        faults.append(Reject(sender, "bad-row", f"row {head.id}: {problem}"))
                    break
                if not is_same_run and (run := run_of(runs, head.n)) != self.table.timeline.run_of(origin, head.n):
                    self.new_runs.append(self.table.timeline.add(Run(origin, run, head.n - 1)))
                self.stamps.stored(head)
                self.table.append(head)
                accepted.append(head)
        if accepted:
            self._stored(origin, now)
            self._trust_storing()
            # A gateway that joins or retires forwards entries, but holds no second copy of them.
            is_second_copy = origin == sender or (sender not in self.holders and origin in self.peers)
            if is_second_copy and self.copies_wanted > 1:
                self._claims_sender.confirm_copy(origin)
        self._repair.update(origin, now, sender if accepted else None)
        if undecodable:
            self._repair.hurry(origin, now)
        return accepted, faults

    def _fault(self, row: Row, origin: int) -> str | None:
        """Return which part of a received entry is malformed, or None."""
        if row.slot != origin or row.n < 1 or row.position is not None:
            return f"row ({row.slot}, {row.n}) in a batch of {origin}"
        is_empty = row.kind in CONTROL_KINDS and row.kind is not Kind.PROGRESS
        is_optional = row.kind in (Kind.ENROL, Kind.BIND, Kind.JOIN)
        if (is_empty == bool(row.size) and not is_optional) or (row.lean and row.kind is not Kind.MAIL):
            return f"item of row ({row.slot}, {row.n})"
        return None if is_valid_stamp(row, self._early) else f"stamp of row ({row.slot}, {row.n})"

    def _is_forked(self, origin: int, n: int, run: int) -> bool:
        """Return whether the stored entry (origin, n) is from another run than `run`, and if so note the fork."""
        stored = self.table.timeline.run_of(origin, n)
        if stored != run:
            self.forks[origin] = max(stored, run)
        return stored != run

    def _rollback_alarm(self, peer: int, origin: int, number: int) -> Effect:
        stored = self.table.origins[origin].stored
        return Notice("alarm", "store-went-back", {"peer": peer, "peer_knows": number, "stored": stored})

    # ---- acknowledgements ----

    def acknowledged_by(self, peer: int) -> Mapping[int, int]:
        """Return, by slot, the last entry of each stream that `peer` has reported as stored in this run."""
        return self.stored_by.get(peer, {})

    def stored_of_open_streams(self) -> tuple[tuple[int, int], ...]:
        """Return (slot, n) of the last stored entry of each stream that is not being ended."""
        closed = self.view_exchange.view.closed
        return tuple((slot, self.table.origins[slot].stored) for slot in sorted(self._early) if slot not in closed)

    def receive_claims(self, sender: int, claims: Claims, now: int) -> list[Effect]:
        """Merge a peer's CLAIMS, schedule requests for missing entries, and return effects that report faults."""
        own_stored = self.table.origins[self.own].stored
        beyond = claims.beyond
        if claims.view is not None:
            self.note_view(sender, claims.view)
        gateway_vectors = () if beyond is None else (beyond.stored, beyond.stable, beyond.reduce)
        # The vectors are merged by maximum, which cannot be undone, so all are checked first. A peer that knows of more
        # of this station's stream than the store has shows that the store has been rolled back.
        for vector in (claims.stored, claims.stable, claims.reduce, *gateway_vectors):
            for slot, value in vector:
                if slot not in self._early:
                    return [Reject(sender, "bad-slot", f"CLAIMS name slot {slot}")]
                if slot == self.own and value > own_stored:
                    return [self._rollback_alarm(sender, slot, value)]
        if claims.runs and (n := self._compare_runs(claims)):
            return [self._rollback_alarm(sender, self.own, n)]
        # Every station has delivered a settled entry, so the lack of one shows a rollback in any stream.
        for slot, value in claims.settled:
            if slot in self._early and value > self.table.origins[slot].stored:
                return [self._rollback_alarm(sender, slot, value)]
        # A far station's vectors do not enter the minima directly, because a gateway reports for it. They still show
        # below which entries exist, and which of this station's have a second copy.
        if near := sender in self.accepted.claims:
            self._merge(sender, claims, now)
        self.stored_by.setdefault(sender, {}).update(claims.stored)
        for slot, value in claims.stored:
            if slot == self.own and value > self.copies_at.setdefault(sender, 0):
                self.copies_at[sender] = value
                self.audible_at[sender] = now
            ended = slot in self.view_exchange.view.final
            if slot != sender and not ended:  # the sender's window may still hold back entries of its own stream
                self.known[slot] = max(self.known[slot], value)
        self.known[sender] = max(self.known[sender], claims.sent)
        if claims.view is not None:
            self._note_storing(sender, claims)
            self.reports[sender] = now, claims.fitness
        if claims.full or beyond is not None:
            self.silent_at[sender] = () if beyond is None else beyond.down
            (self.inaudible_at if self.own in self.silent_at[sender] else self.audible_at)[sender] = now
        if near and beyond is not None and sender in self.accepted.beyond:
            self._merge_beyond(sender, beyond)
        elif beyond is not None and sender in self.place.far:
            self.deaf[sender] = now, beyond.down
        if self.own in claims.want:
            self._claims_sender.wanted_by(sender)
            if claims.full:  # the sender has probably restarted and forgotten the base of the deltas
                self.stamps.reset_sent()
        for slot in (sender, *(slot for slot, _ in claims.stored)):
            self._repair.update(slot, now)
        return []

    def _compare_runs(self, claims: Claims) -> int:
        """Note the forks that a peer's last entries show. Return the number of this station's forked entry, or 0."""
        runs = dict(claims.runs)
        for slot, n in claims.stored:
            stream = self.table.origins[slot]
            if slot == self.own:
                if slot in runs and runs[slot] != self.table.timeline.run_of(slot, n):
                    return n
            elif slot in runs and stream.settled <= n <= stream.stored:  # a snapshot has no runs of earlier entries
                self._is_forked(slot, n, runs[slot])
        return 0

    def _note_storing(self, sender: int, claims: Claims) -> None:
        if claims.can_store:
            self.unable_to_store.discard(sender)
        else:
            self.unable_to_store.add(sender)
        if self.known[sender] <= self.table.origins[sender].stored:
            self._trust_storing()

    def _merge(self, sender: int, claims: Claims, now: int) -> None:
        """Merge the vectors that a near station reports for itself. They are valid in any layout."""
        for slot, value in claims.stored:
            if value > self.accepted.claims[sender][slot]:
                self.moved(now)
            self.claim(sender, slot, value)
        for level, vector in ((self.stable_claims, claims.stable), (self.reduce, claims.reduce)):
            for slot, value in vector:
                if level.merge(sender, slot, value) and self.place.is_gateway:
                    self.dirty = True

    def _merge_beyond(self, sender: int, beyond: Beyond) -> None:
        """Merge a gateway's minima, provided that it has the same layout and members as this station."""
        self.down[sender] = beyond.down
        # Suppose that a change of the layout has reached the gateway but not this station. Here the gateway still seems
        # to report for station S, which has left its clusters. If its minima counted, an entry that S lacks would
        # become stable.
        if beyond.mark != self.place.mark:
            return
        for slot, value in beyond.stored:
            if self.accepted.merge_beyond(sender, slot, value):
                self.stable_rose(slot)
        for slot, value in beyond.stable:
            self.stable_claims.merge_beyond(sender, slot, value)
        for slot, value in beyond.reduce:
            self.reduce.merge_beyond(sender, slot, value)

    def announce_reduce(self, vector: Vector) -> None:
        """Raise this station's GC watermark to `vector`. The next CLAIMS frame carries it."""
        for slot in self.origins:
            if self.reduce.claims[self.own][slot] < vector[slot]:
                self.reduce.merge(self.own, slot, vector[slot])
                self.dirty = True

    def receive_nack(self, sender: int, nack: Nack) -> list[Effect]:
        """Return the answer to a NACK: one DATA frame, limited by `nack_rows_max` and `nack_bytes_max`."""
        return self._repair.answer(sender, nack)

    # ---- output ----

    def pump(self, now: int) -> list[Effect]:
        """Return the first transmissions that the windows allow: this station's entries, and those it forwards."""
        return self._forwarding.pump(now)

    def tick(self, now: int, hlc: int) -> list[Effect]:
        """Return the pending notices, and the NACK and CLAIMS frames that are due. `hlc` is the hybrid clock."""
        out, self.notices = self.notices, []
        if self._repair.is_asking:
            out += self._repair.ask(now, self._early)
        return out + self._claims_sender.tick(now, hlc, self.sent)

    def full_claims(self, hlc: int) -> Claims:
        """Return full CLAIMS for a single station that is not a member here. The regular CLAIMS are unaffected."""
        return self._claims_sender.full(hlc, self.sent)

    def changed(self) -> None:
        """Schedule a CLAIMS frame, because some of its content has changed."""
        self.dirty = True

    def set_can_store(self, can_store: bool) -> None:
        """Set whether the entries of peers can be stored here, which CLAIMS report to them."""
        if can_store != self.has_room:
            self.has_room = can_store
            self.owe_full()

    def set_fitness(self, fitness: Fitness) -> None:
        """Set this station's report about itself. A change of more than the sync time is announced at once."""
        before, self.fitness = self.fitness, fitness
        if (fitness.ailment, fitness.is_aside) != (before.ailment, before.is_aside):
            self.owe_full()

    def doubt_storing(self) -> None:
        """Report that entries cannot be stored here, until that is disproved."""
        # Suppose that small commits succeed here, and that each one with the peer's next entry fails. This station then
        # keeps coming back. If it looked healthy each time, the peer would wait for the second copy for ever.
        self.has_failed = True

    def _trust_storing(self) -> None:
        """End that doubt. The CLAIMS that say so leave only if this tick is committed."""
        if self.has_failed:
            self.has_failed = False
            self.owe_full()

    def owe_full(self) -> None:
        """Make the next CLAIMS frame a full one."""
        self._claims_sender.full_pending = True

    def next_deadline(self, now: int) -> int | None:
        """Return when `tick` must be called next; None without peers."""
        if not self.peers:
            return None
        due = self._claims_sender.next_deadline(now)
        return min(due, *self._repair.deadlines()) if self._repair.is_asking else due
