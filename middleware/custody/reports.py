"""Writing arrival reports (docs/internals/arrival-reports.md).

All outcomes come about in the same way. Some part states that a host's messages up to a vector have that outcome. A
*scan* then reads the host's queue, and writes a REPORT entry for the senders that have asked. When it is complete, a
PROGRESS entry behind those reports raises the host's `reported` to that vector (`state.unreported`).

An acknowledgement also covers the messages that the host was never given, so two rules keep `delivered` true. A message
that may have expired gets no report at all. A session that omits messages opens only once these have their reports.

An agent skips a message by the clock of the station that has sent it. No other station can know what that clock has
shown, so only the same process marks a message with a lifetime.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import takewhile

from roamcast.middleware.model.delivery_log import REPORTED
from roamcast.middleware.model.host_frames import Hello
from roamcast.middleware.model.host_state import HostProgress
from roamcast.middleware.model.reports import Outcome, Report
from roamcast.middleware.model.rows import (
    CLOCK_MAX,
    HostId,
    Kind,
    Row,
    Vector,
    covers,
    entry,
    has_expired,
    minimum,
    raised,
)
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import acked_vector

CLOCK_MARGIN = SECOND
"""The time before a message's expiry from which an agent may have skipped it."""
CLOCK_JITTER = CLOCK_MARGIN // 10
"""The most by which the clock can fall behind its peak without counting as set back."""
TICK_BUDGET = 1_000
"""The most entries that one tick reads, and so the most messages in one report."""
SCAN_COST = 8
"""The cost of starting to read a queue, in entries."""
TURN = 250
"""The most entries of one host that are read before the other hosts have their turn."""


@dataclass(slots=True)
class _Scan:
    """The work of giving `outcome` to the unreported messages of one host that `upto` covers."""

    outcome: Outcome
    upto: Vector
    expired_by: int
    """The UTC time up to which a lifetime counts as over."""
    unwatched: Vector
    """The entries whose lifetime counts as over in any case."""
    position: int | None = None
    """The last log position that has been read, once the scan has begun."""


class Reports:
    """The reports that one station writes."""

    def __init__(self, station: StationState) -> None:
        self.station = station
        self.clock_base = -CLOCK_MAX
        """The highest value of the UTC clock minus the monotonic clock, since the former was last set back."""
        self._unreported = station.unreported
        self._written: dict[int, Vector] = {}
        """By host, the `reported` in this station's own entries, which may still wait for their second copy."""
        self._scans: dict[int, list[_Scan]] = {}
        """By host, the scans in the order in which they run."""
        self._turns: deque[int] = deque()
        """The keys of `_scans`."""
        self._due: int | None = None
        self._numbers: dict[tuple[HostId, Outcome, int], list[int]] = {}
        """The sequence numbers for this tick's reports, by sender, outcome and tag."""

    # ---- the clocks that agents follow ----

    def clock_changed(self, base: int) -> None:
        """Note that the UTC clock minus the monotonic clock is above `clock_base`, or `CLOCK_JITTER` below it."""
        if base < self.clock_base:
            for record in self.station.all_records():
                record.clock_base = max(record.clock_base, self.clock_base)
        self.clock_base = base

    def welcomed(self, record: Record, hello: Hello, reading: int) -> None:
        """Note that a session opens, whose WELCOME gives the agent the time `reading`."""
        # Suppose that the clock of station A jumps past a message's expiry, so that its host skips the message. A fails
        # before any peer has measured the jump, and the host's acknowledgement arrives here. By every clock that this
        # station knows, the message is still fresh. A itself knows no better once it has restarted.
        if record.unwatched is None or record.clock_base > self.clock_base + CLOCK_JITTER:
            is_base_exact = hello.token is not None or not (hello.last_epoch or record.spool)
            record.unwatched = record.stream.base if is_base_exact else self.station.vector()
        record.clock_base = reading - self.station.now

    # ---- stating outcomes ----

    def acknowledged(self, record: Record) -> None:
        """Report what the record's host has acknowledged. The delay lets many hosts share the entries."""
        if record.host_id.number in self._unreported.newest:
            self._mark(record, acked_vector(self.station, record), self.station.settings.handoff_retry)

    def reported_part(self, record: Record, floor: Vector) -> Vector:
        """Return as much of the record's acknowledged `floor` as may be published. The rest is reported first.

        The other stations can then rely on it that a floor beyond `reported` stems from an expiry.
        """
        host = record.host_id.number
        if host not in self._unreported.newest or not self._mark(record, floor, 0):
            return floor
        return minimum(floor, self._known(host))

    def _mark(self, record: Record, acked: Vector, delay: int) -> bool:
        if record.unwatched is None:
            base, unwatched = self.clock_base, acked
        else:
            base, unwatched = max(self.clock_base, record.clock_base), record.unwatched
        scan = _Scan(Outcome.DELIVERED, acked, self.station.now + base + CLOCK_MARGIN, unwatched)
        return self._schedule(record.host_id.number, scan, delay)

    def require(self, host: int, upto: Vector, outcome: Outcome) -> None:
        """Give an `outcome` other than `DELIVERED` to the host's unreported messages that `upto` covers."""
        self._schedule(host, _Scan(outcome, upto, self.station.wall + CLOCK_MARGIN, ()), 0)

    def _schedule(self, host: int, scan: _Scan, delay: int) -> bool:
        """Queue a scan if it may find an unreported message of the host, and return whether it may."""
        station = self.station
        if not self._unreported.may_cover(scan.upto, host, self._written.get(host, ())):
            return False
        if host not in self._scans:
            self._scans[host] = []
            self._turns.append(host)
        scans = self._scans[host]
        if scans and (last := scans[-1]).outcome is scan.outcome:
            if covers(last.upto, scan.upto):
                return True
            if last.position is None and last.unwatched == scan.unwatched:
                scan.upto, scan.expired_by = raised(last.upto, scan.upto), max(last.expired_by, scan.expired_by)
                scans.pop()
        scan.upto = minimum(scan.upto, station.vector())
        scans.append(scan)
        if self._due is None or station.now + delay < self._due:
            self._due = station.now + delay
        return True

    def progressed(self, host: int, reported: Vector) -> None:
        """Note that a delivered entry has raised the host's `reported`."""
        self._unreported.release(host, reported)
        if covers(reported, self._written.get(host, ())):
            self._written.pop(host, None)

    def _known(self, host: int) -> Vector:
        return raised(self.station.registry.state(host).reported, self._written.get(host, ()))

    # ---- scans ----

    def hurry(self) -> None:
        """Run the scans without further delay, because the station is about to stop."""
        if self._due is not None:
            self._due = self.station.now

    @property
    def owes_marks(self) -> bool:
        """Whether an acknowledgement has yet to be reported. No other station knows of it, and no record stores it."""
        marks = (scan for scans in self._scans.values() for scan in scans if scan.outcome is Outcome.DELIVERED)
        return self.station.may_write and any(marks)

    def next_deadline(self) -> int | None:
        """Return the monotonic time at which `run_timers` has work, or None."""
        return self._due if self._due is not None and self.station.may_write else None

    def run_timers(self) -> None:
        """Continue the scans within one tick's budget, and append their entries."""
        station = self.station
        if self._due is None or station.now < self._due or not station.may_write:
            return
        budget = TICK_BUDGET
        complete: dict[int, None] = {}
        while self._turns and budget > SCAN_COST:
            host = self._turns.popleft()
            scans = self._scans[host]
            limit = min(TURN, budget - SCAN_COST)
            count = self._read(host, scans[0], limit)
            budget -= SCAN_COST + count
            if count < limit:
                self._written[host] = raised(self._written.get(host, ()), scans.pop(0).upto)
                complete[host] = None
            if scans:
                self._turns.append(host)
            else:
                del self._scans[host]
        self._due = station.now if self._turns else None
        self._write_reports()
        if complete:
            station.publish([HostProgress(host, 0, reported=self._written[host]) for host in complete])

    def _read(self, host: int, scan: _Scan, limit: int) -> int:
        """Note the outcomes of the scan's next entries. Return their number, which is below `limit` at its end."""
        duplicates, known = self.station.duplicates, self._known(host)
        count = 0
        for count, row in enumerate(self._entries(host, scan, known), 1):
            scan.position = row.position
            is_due = row.asks and duplicates.covers(scan.upto, row) and not duplicates.covers(known, row)
            # An agent acknowledges an expired message without showing it. A report of that would also let a sender
            # probe for a host's presence unnoticed.
            if is_due and not (row.expires and self._may_be_skipped(row, scan)):
                # A station that has refused a duplicate of the message leaves it out of the host's stream.
                outcome = Outcome.UNKNOWN if duplicates and duplicates.was_refused(row) else scan.outcome
                report = HostId(row.host, row.incarnation), outcome, row.timestamp
                self._numbers.setdefault(report, []).append(row.number)
            if count == limit:
                break
        return count

    def _may_be_skipped(self, row: Row, scan: _Scan) -> bool:
        """Return whether a message with a lifetime may have expired at the agent, perhaps as another entry."""
        return has_expired(row.expires, scan.expired_by) or self.station.duplicates.covers(scan.unwatched, row)

    def _entries(self, host: int, scan: _Scan, known: Vector) -> Iterator[Row]:
        """Yield the rest of the scan's part of the host's queue: from the end of `known` to the end of `upto`."""
        table, queues = self.station.table, self.station.queues
        beyond = tuple(n if n > entry(known, slot) else 0 for slot, n in enumerate(scan.upto))
        after = scan.position or 0
        if (queue := queues.queues.get(-host)) is not None:
            if not after and queue.head.row.n <= entry(known, queue.head.row.slot):
                first = queues.first_position_beyond(known, tuple(table.vector("floor")))
                after = (first or table.first_logged) - 1
            for stored in takewhile(lambda stored: stored.position < table.first_logged, queues.read(-host, after)):
                yield stored.row
                if covers(stored.cut, beyond):
                    return
        ends = (table.origins[slot].get(n) for slot, n in enumerate(beyond) if n)
        last = max((row.position or 0 for row in ends if row is not None), default=0)
        logged = table.to_host(host, max(after, table.first_position_beyond(known) - 1))
        yield from (row for _, row in takewhile(lambda placed: placed[0] <= last, logged))

    def _write_reports(self) -> None:
        station = self.station
        reports, self._numbers = self._numbers, {}
        for (sender, outcome, tag), numbers in reports.items():
            if sender.number in station.hosts and not station.has_left(sender.number):
                n = station.table.origins[station.own].stored + 1
                station.log(REPORTED, station.own, n, *sender, list(Outcome).index(outcome), numbers)
                body = Report(outcome, sender.incarnation & 0xFFFFFFFF, tuple(numbers), tag).pack()
                station.write_row(Kind.REPORT, 0, 0, addressee=sender.number, body=body)
