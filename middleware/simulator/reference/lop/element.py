"""An element of one cluster: flat FIFO broadcast with two levels of claims and a changing membership.

The rules are those of `fifo_broadcast.core`. DATA frames carry no claims; at most one CLAIMS frame per tick carries
those that have changed; losses are detected from gaps and from `sent`, and repaired point to point. A station treats
gateways like any other element. Gateways withhold their claims until they also hold in the other clusters
(`gateway.py`), so levels 2 and 3 at a station cover the whole composite cluster.

docs/internals/clusters.md lists the differences from Takamura et al.
"""

from __future__ import annotations

from collections.abc import Iterable

from roamcast.middleware.simulator.reference.lop.closing import Closings
from roamcast.middleware.simulator.reference.lop.frames import (
    Claims,
    Counts,
    Data,
    Effect,
    Ended,
    Frame,
    Item,
    Nack,
    Refused,
    ToAll,
    ToOne,
)
from roamcast.middleware.simulator.reference.lop.levels import Levels
from roamcast.middleware.simulator.reference.lop.matrix import Matrix
from roamcast.middleware.simulator.reference.lop.repair import Repair
from roamcast.middleware.simulator.reference.lop.settings import ClusterSettings
from roamcast.middleware.simulator.reference.lop.table import Roster, StreamTable

Received = list[tuple[int, int, Item]]
"""(stream, number, entry) of accepted entries, in order."""


class Element:
    """One element. `roster` and `table` are its durable state, which the driver keeps across restarts."""

    def __init__(self, roster: Roster, settings: ClusterSettings, table: StreamTable) -> None:
        self.roster = roster
        self.own = roster.own
        self.settings = settings
        self.table = table
        self.levels = Levels(table)
        self.closings = Closings(roster, table)
        floors = {j: stream.floor for j, stream in table.streams.items()}
        self.accepted = Matrix(roster.living, floors)
        self.stable_claims = Matrix(roster.living, floors)
        self.stable = dict(floors)
        """PRE, by stream: the prefix that all elements have."""
        self.known = {j: stream.stored for j, stream in table.streams.items()}
        self.room: dict[int, int] = dict.fromkeys(roster.gateways, 0)
        """By gateway: the prefix of this element's stream that it has passed on."""
        self.sent = self.known[self.own]
        self.last_seen: dict[int, int] = {}
        self.received: Received = []
        """Entries accepted since the driver last emptied this list."""
        self._early: dict[int, dict[int, Item]] = {j: {} for j in table.streams}
        self._repair = Repair(self.own, table, settings)
        self._changed: set[int] = set()
        self._reported_rooms: dict[int, int] = {}
        self._dirty = True
        self._full_requested = True
        self._want_all = True
        self._answers: set[int] = set()
        self._claims_at = 0
        self._full_at = 0
        self._progress = 0
        self._poll_delay = settings.poll_timeout
        for stream, number, item in sorted(table.kept(), key=lambda kept: kept[:2]):
            self._on_reloaded(stream, number, item)
        self._reclaim(table.streams)
        self._moved(0, table.streams)

    # ---- hooks for gateways ----

    def ack(self, stream: int) -> int:
        """Return the prefix of `stream` that this element claims to have (ACK)."""
        return self.table.streams[stream].stored

    def pack(self, stream: int) -> int:
        """Return the prefix of `stream` that this element claims to be stable (PACK)."""
        return self.stable[stream]

    def rooms(self) -> Counts:
        """Return the prefixes that a gateway has passed on. A station has none."""
        return ()

    def _on_reloaded(self, stream: int, number: int, item: Item) -> None:
        """Handle an entry that is found in the table at a start."""

    def _on_stored(self, stream: int, number: int, item: Item) -> None:
        """Handle the next entry of a stream, which has just been stored."""
        self.received.append((stream, number, item))

    # ---- membership ----

    def mark_alive(self, element: int, now: int) -> None:
        """Record that a frame from `element` has arrived."""
        self.last_seen[element] = now

    def is_live(self, element: int, now: int) -> bool:
        """Return whether a frame from `element` has arrived within `down_after`."""
        seen = self.last_seen.get(element)
        return seen is not None and now - seen < self.settings.down_after

    def close(self, element: int, now: int) -> None:
        """Exclude a removed or suspected element permanently."""
        if element in self.roster.closed or element not in self.roster.members or element == self.own:
            return
        self.roster.closed.add(element)
        self._early[element].clear()
        self.last_seen.pop(element, None)
        self._repair.forget(element)
        self.accepted.drop(element)
        self.stable_claims.drop(element)
        self._recount(now)
        self._moved(now, self.table.streams)
        self._progress = now
        self._poll_delay = self.settings.poll_timeout
        self._dirty = True

    def _recount(self, now: int) -> None:
        """Recompute the ends of closed streams, which can rise or fall, and discard early entries beyond them."""
        for element in self.roster.closed:
            self.known[element] = end = self.closings.end_of(element)
            for number in [number for number in self._early[element] if number > end]:
                del self._early[element][number]
            self._repair.update(element, end, now, False)

    def add(self, element: int, is_gateway: bool, base: Counts, now: int) -> None:
        """Add an element, whose claims start at `base`."""
        if element in self.roster.members:
            return
        self.roster.add(element, is_gateway, base)
        self.table.add(element)
        self.levels.add(element)
        self._early[element] = {}
        self.stable[element] = 0
        self.known[element] = 0
        if is_gateway:
            self.room[element] = 0
        for matrix in (self.accepted, self.stable_claims):
            matrix.add(element, dict(base))
        self._progress = now
        self._poll_delay = self.settings.poll_timeout
        self._dirty = True

    # ---- entries ----

    def accept_own(self, item: Item, now: int) -> None:
        """Store a new entry of this element's own stream. `pump` sends it."""
        self._append(self.own, item)
        self.known[self.own] = self.table.streams[self.own].stored
        self._stored(self.own, now)

    def _append(self, stream: int, item: Item) -> None:
        number = self.table.append(stream, item)
        self.levels.store(stream, item)
        self._on_stored(stream, number, item)

    def _stored(self, stream: int, now: int) -> None:
        if stream in self.roster.closed:
            self._dirty = True
        self._progress = now
        self._poll_delay = self.settings.poll_timeout
        self._reclaim([stream])
        self._moved(now, [stream])

    def _reclaim(self, streams: Iterable[int]) -> None:
        """Raise this element's own claims for `streams`, where possible."""
        for stream in streams:
            value = self.ack(stream)
            if value > self.accepted.rows[self.own][stream]:
                self.accepted.merge(self.own, stream, value)
                self._changed.add(stream)
                self._dirty = True

    def _moved(self, now: int, streams: Iterable[int]) -> None:
        """Advance the levels and delete entries after the column minima of `streams` may have risen."""
        for stream in streams:
            stored = self.accepted.minima[stream]
            rise = stored - self.stable[stream]
            if rise > 0:
                self.stable[stream] = stored
                self.levels.stabilise(stream, rise)
                self._progress = now
                self._poll_delay = self.settings.poll_timeout
            pack = self.pack(stream)
            if pack > self.stable_claims.rows[self.own][stream]:
                self.stable_claims.merge(self.own, stream, pack)
                self._changed.add(stream)
                self._dirty = True
            end = self.stable_claims.minima[stream]
            floor = self.table.streams[stream].floor
            if end > floor:
                self.levels.settle(stream, end - floor)
                self.table.collect(stream, end)
                self._progress = now
                self._poll_delay = self.settings.poll_timeout

    def receive(self, sender: int, frame: Frame, now: int) -> list[Effect]:
        """Process a frame from another element of the cluster. Accepted entries are appended to `received`."""
        if sender not in self.roster.members:
            return [Refused(self.roster.cluster, sender, "not of this cluster")]
        if sender in self.roster.closed:
            self._answers.add(sender)
            return []
        self.mark_alive(sender, now)
        if isinstance(frame, Data):
            return self.receive_data(sender, frame, now)
        if isinstance(frame, Nack):
            return self.receive_nack(sender, frame)
        return self.receive_claims(sender, frame, now)

    def receive_data(self, sender: int, data: Data, now: int) -> list[Effect]:
        """Process entries of one stream, from its origin or from the element that was asked for them."""
        j = data.stream
        if j == self.own or j not in self.table.streams or data.first < 1:
            return [Refused(self.roster.cluster, sender, f"DATA of stream {j} from {data.first}")]
        if sender != j and self._repair.asked(j) != sender:
            return []  # a late answer to a request that has since been served or sent elsewhere
        stream = self.table.streams[j]
        early = self._early[j]
        before = self.table.streams[j].stored
        for number, item in enumerate(data.items, data.first):
            if number > self.known[j]:
                if j in self.roster.closed:
                    break
                self.known[j] = number
            if number == stream.stored + 1:
                self._append(j, item)
                while (after := early.pop(stream.stored + 1, None)) is not None:
                    self._append(j, after)
            elif stream.stored < number <= stream.stored + self.settings.out_of_order_max:
                early[number] = item
        is_progress = stream.stored > before
        if is_progress:
            for number in [number for number in early if number <= stream.stored]:
                del early[number]
            self._stored(j, now)
        self._repair.update(j, self.known[j], now, is_progress)
        return []

    # ---- claims ----

    def receive_claims(self, sender: int, claims: Claims, now: int) -> list[Effect]:
        """Process a peer's claims: membership changes, then its prefixes, then its request for full claims."""
        if any(element == self.own for element, _ in claims.closed):
            return [Ended(self.roster.cluster)]
        for added in claims.added:
            self.add(added.element, added.is_gateway, added.base, now)
        for element, _ in claims.closed:
            self.close(element, now)
        if sender in self.roster.closed:
            return []
        if why := self._why_invalid(sender, claims):
            return [Refused(self.roster.cluster, sender, why)]
        self.closings.merge(sender, claims)
        for j, value in claims.stored:
            if self.accepted.rows[sender][j] < value:
                self._progress = now
                self._poll_delay = self.settings.poll_timeout
                self.accepted.merge(sender, j, value)
            if j != sender and j not in self.roster.closed:
                self.known[j] = max(self.known[j], value)
        for j, value in claims.stable:
            self.stable_claims.merge(sender, j, value)
        for j, value in claims.room:
            if j == self.own:
                self.room[sender] = max(self.room.get(sender, 0), value)
        self.known[sender] = max(self.known[sender], claims.sent)
        if self.own in claims.want:
            self._full_requested = True
        self._recount(now)
        touched = {j: None for j, _ in (*claims.stored, *claims.stable)}
        self._moved(now, touched)
        for j in (*touched, sender):
            self._repair.update(j, self.known[j], now, False)
        return []

    def _why_invalid(self, sender: int, claims: Claims) -> str:
        """Return why the claims are impossible, or an empty string if they are plausible."""
        streams = self.table.streams
        own = self.table.streams[self.own].stored
        for vector in (claims.stored, claims.stable, claims.room, claims.closed):
            for j, value in vector:
                if j not in streams:
                    return f"CLAIMS name element {j}"
                if j == self.own and value > own:
                    return f"CLAIMS of number {value} of this element, which has sent {own}"
        return ""

    # ---- repair ----

    def receive_nack(self, sender: int, nack: Nack) -> list[Effect]:
        """Answer a retransmission request from the table."""
        if nack.stream not in self.table.streams or not 1 <= nack.first <= nack.last:
            return [Refused(self.roster.cluster, sender, f"NACK {nack.stream} {nack.first}..{nack.last}")]
        last = min(nack.last, nack.first + self.settings.rows_max - 1)
        items = self.table.span(nack.stream, nack.first, last)
        return [ToOne(self.roster.cluster, sender, Data(nack.stream, nack.first, items))] if items else []

    def _ask(self, stream: int, now: int) -> list[Effect]:
        """Request missing entries from the origin or, after two failures or its removal, from any peer with them."""
        first = self.table.streams[stream].stored + 1
        if stream in self.roster.closed:
            targets = self.closings.holders(stream, first)
        else:
            targets = [stream]
            if self._repair.tries(stream) >= 2:
                peers = (i for i in self.roster.peers if i != stream and self.is_live(i, now))
                targets += [i for i in peers if self.accepted.rows[i][stream] >= first]
        last = self.known[stream]
        if self._early[stream]:
            last = min(last, max(first, min(self._early[stream]) - 1))
        asked = self._repair.ask(stream, last, targets, now)
        return [] if asked is None else [ToOne(self.roster.cluster, *asked)]

    # ---- output ----

    def pump(self, now: int) -> list[Effect]:
        """Send new own entries, up to `send_window` beyond the prefix that all reachable peers have."""
        stored = self.table.streams[self.own].stored
        if self.sent >= stored:
            return []
        live = [i for i in self.roster.peers if self.is_live(i, now)]
        least = (self.room[i] if i in self.room else self.accepted.rows[i][self.own] for i in live)
        return self._send(min(stored, min(least, default=stored) + self.settings.send_window))

    def _send(self, last: int) -> list[Effect]:
        out: list[Effect] = []
        while self.sent < last:
            first = self.sent + 1
            self.sent = min(last, self.sent + self.settings.rows_max)
            if items := self.table.span(self.own, first, self.sent):
                out.append(ToAll(self.roster.cluster, Data(self.own, first, items)))
            self._dirty = True
        return out

    def tick(self, now: int) -> list[Effect]:
        """Return the NACK and CLAIMS frames that are due at `now`."""
        out = [effect for stream in self._repair.due(now) for effect in self._ask(stream, now)]
        want = self._poll(now)
        is_wanted = self._dirty or self._full_requested or self._answers or want
        is_full_due = now >= self._full_at + self.settings.heartbeat
        if is_full_due or (is_wanted and now >= self.next_claims()):
            is_full = is_full_due or self._full_requested
            out.append(ToAll(self.roster.cluster, self._claims(now, is_full, want)))
            ended = sorted(self._answers)
            self._answers.clear()
            out += [ToOne(self.roster.cluster, element, self._build_claims(True, ())) for element in ended]
        return out

    def _poll(self, now: int) -> tuple[int, ...]:
        """Return the peers to ask for their full claims: all after a start, or lagging ones after a stall."""
        if self._want_all:
            return tuple(self.roster.peers)
        if now < self._progress + self._poll_delay:
            return ()
        self._progress = now
        self._poll_delay = min(2 * self._poll_delay, self.settings.heartbeat)
        return tuple(i for i in self.roster.peers if self.is_live(i, now) and self._lags(i))

    def _lags(self, peer: int) -> bool:
        accepted = self.accepted.rows[peer]
        stable = self.stable_claims.rows[peer]
        return self.closings.misses(peer) or any(
            min(accepted[j], stable[j]) < stream.stored for j, stream in self.table.streams.items() if stream.items
        )

    def _claims(self, now: int, is_full: bool, want: tuple[int, ...]) -> Claims:
        frame = self._build_claims(is_full, want)
        self._dirty = False
        self._full_requested = False
        self._want_all = False
        self._changed.clear()
        self._claims_at = now
        if is_full:
            self._full_at = now
        return frame

    def _build_claims(self, is_full: bool, want: tuple[int, ...]) -> Claims:
        accepted = self.accepted.rows[self.own]
        stable = self.stable_claims.rows[self.own]
        streams = sorted(self.table.streams if is_full else self._changed)
        rooms = tuple((s, room) for s, room in self.rooms() if is_full or self._reported_rooms.get(s) != room)
        self._reported_rooms.update(rooms)
        return Claims(
            full=is_full,
            stored=tuple((j, accepted[j]) for j in streams),
            stable=tuple((j, stable[j]) for j in streams),
            room=rooms,
            sent=self.sent,
            want=want,
            closed=self.closings.report(),
            elements=tuple(sorted(self.roster.added)),
            added=self.closings.unconfirmed(),
        )

    def next_claims(self) -> int:
        """Return the earliest time for the next CLAIMS frame."""
        return self._claims_at + self.settings.claims_tick

    def next_deadline(self) -> int:
        """Return the time at which `tick` must be called next."""
        due = [self._full_at + self.settings.heartbeat, *self._repair.deadlines()]
        if self._dirty or self._full_requested or self._want_all or self._answers:
            due.append(self.next_claims())
        if not self.is_drained():
            due.append(self._progress + self._poll_delay)
        return min(due)

    def is_drained(self) -> bool:
        """Return whether all entries are known to be stable and all closed streams have ended."""
        return self.closings.is_complete() and not any(stream.items for stream in self.table.streams.values())
