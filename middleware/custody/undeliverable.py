"""The outcomes of messages whose recipient has expired, has left or was revoked (docs/internals/arrival-reports.md).

Any station can tell them. To avoid duplicates, the one on duty with the lowest slot acts in the first *round* after it
has learned of them, and the others only if the reports are still missing some rounds later.
"""

from __future__ import annotations

from collections import deque

from roamcast.middleware.custody.reports import Reports
from roamcast.middleware.model.reports import Outcome
from roamcast.middleware.model.rows import Row, Vector, covers
from roamcast.middleware.state.station import StationState

ROUND = 4
"""The length of a round, in `handoff_retry`. It lets the report of a last acknowledgement come first."""
ROUNDS_FOR_LOWEST = 5
HOSTS_PER_TICK = 500


class Undeliverable:
    """The hosts whose unreported messages may never be acknowledged, at one station."""

    def __init__(self, station: StationState, reports: Reports) -> None:
        self.station = station
        self._reports = reports
        self._unreported = station.unreported
        self._rounds: dict[int, int] = {}
        """By host, the number of rounds for which it has waited."""
        self._queue: deque[tuple[int, int]] = deque()
        """(end of the round in monotonic time, host) for each of them."""

    def start(self) -> None:
        """Review all hosts, in the first tick."""
        for host in self._unreported.newest:
            self.review(host)

    def placed(self, row: Row) -> None:
        """Note a delivered entry that asks for a report."""
        station, host = self.station, row.addressee
        self._unreported.add(row)
        if station.registry.state(host).has_expired or station.has_left(host):
            self.review(host)

    def review(self, host: int) -> None:
        """Note that the host's floor, expiry or membership may have changed."""
        if host in self._unreported.newest and host not in self._rounds and self._verdict(host) is not None:
            self._wait(host, 0)

    def _wait(self, host: int, rounds: int) -> None:
        self._rounds[host] = rounds
        self._queue.append((self.station.now + ROUND * self.station.settings.handoff_retry, host))

    def _verdict(self, host: int) -> tuple[Vector, Outcome] | None:
        """Return the entries that the host will not acknowledge and their outcome, if any of them lacks a report."""
        station = self.station
        state = station.registry.state(host)
        is_gone = station.has_left(host) or station.is_forgotten(host)
        # Suppose that an expired host returns, and goes away again before WELCOME. It does not count as expired any
        # more, and nothing waits for it. Only its floor shows that its messages were discarded.
        upto = station.vector() if is_gone or state.has_expired else state.floor
        outcome = Outcome.GONE if is_gone else Outcome.DISCARDED
        return (upto, outcome) if self._unreported.may_cover(upto, host) else None

    def next_deadline(self) -> int | None:
        """Return the monotonic time at which `run_timers` has work, or None."""
        return self._queue[0][0] if self._queue else None

    def run_timers(self) -> None:
        """End the rounds that are over, within one tick's budget."""
        station, fifo = self.station, self.station.fifo
        for _ in range(HOSTS_PER_TICK):
            if not self._queue or station.now < self._queue[0][0]:
                return
            _, host = self._queue.popleft()
            rounds = self._rounds.pop(host)
            if (verdict := self._verdict(host)) is None:
                continue
            has_lower = any(peer < station.own and fifo.is_on_duty(peer, station.now) for peer in fifo.holders)
            if self._may_be_enrolled(host):
                self._wait(host, 0)
            elif has_lower and rounds < ROUNDS_FOR_LOWEST:
                self._wait(host, rounds + 1)
            else:
                self._reports.require(host, *verdict)

    def _may_be_enrolled(self, host: int) -> bool:
        """Return whether the host only seems to have expired, because its ENROL entry may still be on its way."""
        station = self.station
        if host in station.registry.states or station.has_left(host):
            return False
        return not covers(station.table.vector("settled"), self._unreported.newest[host])
