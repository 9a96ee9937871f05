"""Fetching the bodies of header-only log entries (docs/internals/causal-broadcast.md, "Header-only entries").

No station makes such entries, but a store can hold them (`Row.lean`): direct messages whose body only other stations
have. A station that needs the body for a host pulls it. That host's stream waits meanwhile, but the log does not.

Every station keeps an entry until its addressee's floor covers it, so the stations with the body still have it. If the
origin is lost, all remaining stations are asked. A body that none of them has is declared lost: the operator
gets an alarm, and the hosts are notified of a gap.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from itertools import islice

from roamcast.middleware.delivery.places import Places
from roamcast.middleware.model.backlog import PutBody
from roamcast.middleware.model.delivery_log import BODY_LOST
from roamcast.middleware.model.effects import Reject
from roamcast.middleware.model.rows import Kind, MessageId, Row, SpoolItem
from roamcast.middleware.model.settings import MIB, SECOND
from roamcast.middleware.model.station_frames import Body, BodyFrame, Keep, Kept, Pull
from roamcast.middleware.model.writes import Write
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import pending_entries

PREFETCH_MAX = 64
"""The number of bodies that are requested at once for one host."""
LOOK_AHEAD = 512
"""The number of a host's pending entries that are searched for them."""
WANTED_MAX = 1_024
"""The limit on outstanding bodies. The first missing body of each stream is requested even beyond it."""
ROUND_BYTES = 4 * MIB
"""The total size of the bodies that are requested from one station in one round."""
PULL_BYTES = MIB
"""The total size of the bodies that one PULL requests."""
NUMBERS_MAX = 1_024
"""The limit on the sequence numbers in one PULL or KEEP."""
LEASE = 10 * SECOND
"""The lifetime of a request for a body that no host waits for. The retiring station renews it."""


@dataclass(slots=True)
class _BodyRequest:
    """An outstanding request for a body."""

    row: Row
    due: int
    """The monotonic time of the next PULL."""
    delay: int
    """The current retransmission interval."""
    records: list[Record] = field(default_factory=list)
    """The records whose streams wait for the body."""
    until: int = 0
    """The end of the lease: until then the body is needed even if no record waits for it."""
    tries: int = 0
    """The number of PULLs sent for the body since the membership last changed."""
    lacking: set[int] = field(default_factory=set)
    """The remaining stations that have reported that they lack the body. Used only after the origin's removal."""


class Bodies:
    """Both sides of PULL, BODY, KEEP and KEPT at one station."""

    def __init__(self, station: StationState, places: Places) -> None:
        self.station = station
        self._places = places
        self._wanted: dict[MessageId, _BodyRequest] = {}
        self._due = 0
        """The monotonic time of the next PULL."""
        self._living = station.view.living
        self._since = 0
        """The time at which the current set of stations was first asked. PULL carries it and BODY echoes it."""

    def __len__(self) -> int:
        return len(self._wanted)

    # ---- missing bodies ----

    def fetch(self, record: Record, after: int) -> None:
        """Request the first missing bodies after position `after` in the stream of an attached host."""
        pending = islice(pending_entries(self.station, record, after), LOOK_AHEAD)
        missing = (holder for _, holder in pending if isinstance(holder, Row) and holder.lean)
        for count, row in enumerate(islice(missing, PREFETCH_MAX)):
            if count and len(self._wanted) >= WANTED_MAX:
                break
            wanted = self._want(row)
            if record not in wanted.records:
                wanted.records.append(record)

    def _want(self, row: Row) -> _BodyRequest:
        wanted = self._wanted.get(row.id)
        if wanted is None:
            now = self.station.now
            wanted = self._wanted[row.id] = _BodyRequest(row, now, self.station.settings.pull_retry)
            self._due = now
        return wanted

    def _is_missing(self, row: Row) -> bool:
        stored = self.station.table.find(row.slot, row.n)
        return stored is not None and stored.lean

    def _is_needed(self, wanted: _BodyRequest) -> bool:
        is_awaited = wanted.until > self.station.now or any(record.channel is not None for record in wanted.records)
        return is_awaited and self._is_missing(wanted.row)

    # ---- requests ----

    def next_deadline(self) -> int | None:
        """Return the monotonic time at which `run_timers` must run, or None."""
        return self._due if self._wanted else None

    def run_timers(self, *, declare_lost: bool = True) -> bool:
        """Send the PULLs that are due, and declare the bodies that no station has as lost.

        A loss changes the hosts' streams, so the caller passes `declare_lost=False` while it emits their frames.

        Returns:
            Whether a body was declared lost. The caller must then report a gap before any stream continues.
        """
        station = self.station
        now = station.now
        if not self._wanted or now < self._due:
            return False
        lost_before = len(station.lost_bodies)
        if station.view.living != self._living or not self._since:
            self._restart_requests()
        rounds: dict[tuple[int, int], list[Row]] = {}
        sizes: dict[int, int] = {}
        for ident, wanted in list(self._wanted.items()):
            if wanted.due > now:
                continue
            if not self._is_needed(wanted):
                del self._wanted[ident]
                station.next_tick.append(partial(self._resume, wanted.records))
                continue
            target = self._target(wanted)
            if target is None and self._is_lost(wanted):
                if declare_lost:
                    self._declare_lost(wanted)
                continue
            requested = sizes.get(target or 0, 0)
            if target is not None and requested < ROUND_BYTES:
                sizes[target] = requested + wanted.row.size
                rounds.setdefault((target, ident[0]), []).append(wanted.row)
                wanted.tries += 1
                wanted.due = now + wanted.delay + station.fifo.timing.allowance(target)
                wanted.delay = min(2 * wanted.delay, station.settings.pull_retry_max)
            else:
                wanted.due = now + station.settings.pull_retry
        for (target, origin), rows in rounds.items():
            self._pull(target, origin, rows)
        self._due = min((wanted.due for wanted in self._wanted.values()), default=now)
        return len(station.lost_bodies) > lost_before

    def _restart_requests(self) -> None:
        """Start all requests again after a change of membership, and invalidate earlier answers."""
        self._living, self._since = self.station.view.living, self.station.now
        for wanted in self._wanted.values():
            wanted.lacking.clear()
            wanted.due, wanted.tries, wanted.delay = self.station.now, 0, self.station.settings.pull_retry

    def _target(self, wanted: _BodyRequest) -> int | None:
        """Return the station to ask next, or None if none is left.

        The origin is asked first. After two tries the reachable stations take turns, since any may have the body.
        """
        fifo = self.station.fifo
        origin = wanted.row.slot
        if origin in fifo.peers:
            if fifo.timing.is_transferring(origin, self.station.now):
                return origin
            others = [i for i in fifo.peers if i != origin and fifo.is_live(i, self.station.now)]
            ring = [origin, *others] if wanted.tries >= 2 else [origin]
        else:
            left = [i for i in fifo.peers if i not in wanted.lacking]
            ring = [i for i in left if fifo.is_live(i, self.station.now)] or left
        return ring[wanted.tries % len(ring)] if ring else None

    def _pull(self, target: int, origin: int, rows: list[Row]) -> None:
        numbers: list[int] = []
        size = 0
        for row in sorted(rows, key=lambda row: row.n):
            if numbers and (size + row.size > PULL_BYTES or len(numbers) >= NUMBERS_MAX):
                self.station.send_to_peer(target, Pull(origin, self._since, tuple(numbers)))
                numbers, size = [], 0
            numbers.append(row.n)
            size += row.size
        self.station.send_to_peer(target, Pull(origin, self._since, tuple(numbers)))

    # ---- received frames ----

    def receive(self, peer: int, frame: BodyFrame, on_kept: Callable[[int, Kept], None]) -> None:
        """Handle a PULL, BODY or KEEP from `peer`. A valid KEPT is passed to `on_kept`, with `peer`."""
        station = self.station
        if frame.origin not in station.fifo.origins:
            station.out.append(Reject(peer, "bad-origin", f"bodies of stream {frame.origin}"))
            return
        match frame:
            case Pull():
                self._pulled(peer, frame)
            case Body():
                self._body(peer, frame)
            case Keep():
                self._keep(peer, frame)
            case Kept():
                on_kept(peer, frame)

    def _pulled(self, peer: int, frame: Pull) -> None:
        """Answer PULL with the stored bodies. For a removed origin also list the missing ones, which cannot arrive."""
        station = self.station
        rows = station.table.origins[frame.origin]
        ended = frame.origin not in station.view.living
        bodies: list[SpoolItem] = []
        lacking: list[int] = []
        size = 0
        for n in frame.numbers:
            row = station.table.find(frame.origin, n)
            if row is not None and row.kind is Kind.MAIL and not row.lean:  # a direct message with its body
                if bodies and size + row.size > station.settings.nack_bytes_max:
                    break
                item = station.table.with_payload(row).item if n <= rows.floor else row.item
                bodies.append(SpoolItem(row.slot, n, item, row.size))
                size += row.size
            elif ended and n <= rows.stored:
                lacking.append(n)
        if bodies or lacking:
            station.send_to_peer(peer, Body(frame.origin, frame.since, tuple(bodies), tuple(lacking)))

    def _body(self, peer: int, frame: Body) -> None:
        """Store the received bodies, resume the streams that waited for them, and note which bodies `peer` lacks."""
        station = self.station
        writes: list[Write] = []
        waiting: list[Record] = []
        for item in frame.bodies:
            wanted = self._wanted.get((frame.origin, item.n))
            if wanted is None or not self._is_missing(wanted.row):
                continue  # a late duplicate
            if item.item is None or item.size != wanted.row.size:
                station.out.append(Reject(peer, "bad-body", f"{item.size} bytes for row {wanted.row.id}"))
                continue
            del self._wanted[wanted.row.id]
            if (row := station.table.origins[frame.origin].get(item.n)) is not None:
                station.table.fill(row, item.item)
            writes.append(station.queues.track(PutBody(wanted.row, item.item)))
            waiting += [record for record in wanted.records if record not in waiting]
        if writes:
            station.persist(*writes)
            self._resume(waiting)
            station.next_tick.append(partial(self._resume, waiting))  # the backlog shows the bodies after the commit
        # One station's answer proves nothing about the others. Suppose that the origin had sent the body to station B,
        # the recipient's station at that time, and is then lost. C reports that it lacks the body, but B still has it.
        for n in frame.lacking if frame.since == self._since and frame.origin not in station.view.living else ():
            wanted = self._wanted.get((frame.origin, n))
            if wanted is not None:
                wanted.lacking |= {peer}
                wanted.due = self._due = station.now

    def _resume(self, records: list[Record]) -> None:
        """Resume the hosts' streams, and request the next bodies."""
        self._wake(records)
        for wanted in self._wanted.values():
            if not wanted.tries:
                wanted.due = self._due = self.station.now

    def _wake(self, records: list[Record]) -> None:
        for record in records:
            if record.channel is not None:
                self._places.wake(record.channel)

    # ---- lost bodies and retirement ----

    def _is_lost(self, wanted: _BodyRequest) -> bool:
        """Return whether a body that all peers lack is lost: its origin is removed, and all removals are final."""
        view = self.station.view
        return wanted.row.slot not in view.living and view.closed.keys() == view.final.keys()

    def _declare_lost(self, wanted: _BodyRequest) -> None:
        """Raise an alarm for a lost body, and let the streams skip its entry."""
        station = self.station
        row = wanted.row
        del self._wanted[row.id]
        station.lost_bodies.add(row.id)
        station.log(BODY_LOST, *row.id)
        station.notice(
            "alarm",
            "body-lost",
            message=row.id,
            sender=station.name_of(row.host),
            host=station.name_of(row.addressee),
            bytes=row.size,
        )
        self._wake(wanted.records)

    def prune_lost(self) -> None:
        """Forget the lost bodies whose entries have been garbage-collected."""
        station = self.station
        station.lost_bodies = {lost for lost in station.lost_bodies if station.table.find(*lost) is not None}

    def _keep(self, peer: int, frame: Keep) -> None:
        """Answer a retiring station's KEEP: pull the bodies that are missing here, and confirm the others."""
        station = self.station
        rows = station.table.origins[frame.origin]
        have: list[int] = []
        for n in frame.numbers:
            row = station.table.find(frame.origin, n)
            if row is not None and row.lean:
                self._want(row).until = station.now + LEASE
            elif n <= rows.stored:
                have.append(n)
        if have and not station.view.retiring:
            station.send_to_peer(peer, Kept(frame.origin, tuple(have)))
