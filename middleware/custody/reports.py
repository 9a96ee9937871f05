"""Writing arrival reports (docs/internals/arrival-reports.md).

All outcomes come about in the same way. Some part states that a host's messages up to a vector have that outcome. A
*scan* then reads the host's queue, and writes a REPORT entry for the senders that have asked. When it is complete, a
PROGRESS entry behind those reports raises the host's `reported` to that vector (`state.unreported`).

An acknowledgement also covers the messages that the host was never given, so two rules keep `delivered` true. A message
that may have expired gets no report at all. A session that omits messages opens only once these have their reports.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import takewhile

from roamcast.middleware.live.skew import SkewCheck
from roamcast.middleware.model.delivery_log import REPORTED
from roamcast.middleware.model.host_state import HostProgress
from roamcast.middleware.model.reports import Outcome, Report
from roamcast.middleware.model.rows import HostId, Kind, Row, Vector, covers, entry, has_expired, minimum, raised
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import acked_vector

CLOCK_MARGIN = SECOND
"""The time before a message's expiry from which an agent may have skipped it, by the fastest clock of the group."""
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
    position: int | None = None
    """The last log position that has been read, once the scan has begun."""


class Reports:
    """The reports that one station writes."""

    def __init__(self, station: StationState, skew: SkewCheck) -> None:
        self.station = station
        self._skew = skew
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

    # ---- stating outcomes ----

    def acknowledged(self, record: Record) -> None:
        """Report what the record's host has acknowledged. The delay lets many hosts share the entries."""
        if record.host_id.number in self._unreported.newest:
            delay = self.station.settings.handoff_retry
            self.require(record.host_id.number, acked_vector(self.station, record), Outcome.DELIVERED, delay)

    def reported_part(self, host: int, floor: Vector) -> Vector:
        """Return as much of an acknowledged `floor` as may be published. The rest is reported first.

        The other stations can then rely on it that a floor beyond `reported` stems from an expiry.
        """
        if not self.require(host, floor, Outcome.DELIVERED):
            return floor
        return minimum(floor, self._known(host))

    def require(self, host: int, upto: Vector, outcome: Outcome, delay: int = 0) -> bool:
        """Give `outcome` to the host's unreported messages that `upto` covers. Return whether there may be any."""
        station = self.station
        if not self._unreported.may_cover(upto, host, self._written.get(host, ())):
            return False
        if host not in self._scans:
            self._scans[host] = []
            self._turns.append(host)
        scans = self._scans[host]
        if scans and scans[-1].outcome is outcome:
            if covers(scans[-1].upto, upto):
                return True
            if scans[-1].position is None:
                upto = raised(scans.pop().upto, upto)
        # An agent goes by the clock of its station, which may have been another one, or may have been set back since.
        expired_by = max(self._skew.group_clock(), self._skew.recent_clock()) + CLOCK_MARGIN
        scans.append(_Scan(outcome, minimum(upto, station.vector()), expired_by))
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
            if is_due and not has_expired(duplicates.earliest_expiry(row), scan.expired_by):
                # A station that has refused a duplicate of the message leaves it out of the host's stream.
                outcome = Outcome.UNKNOWN if duplicates and duplicates.was_refused(row) else scan.outcome
                report = HostId(row.host, row.incarnation), outcome, row.timestamp
                self._numbers.setdefault(report, []).append(row.number)
            if count == limit:
                break
        return count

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
