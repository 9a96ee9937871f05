"""The model of counting_world.py, with direct messages that ask for an arrival report."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from roamcast.analytics.model.days import DAY
from roamcast.analytics.model.evidence import Segment
from roamcast.middleware.model.delivery_log import ENROLLED, EXPIRED
from roamcast.middleware.model.reports import Outcome
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import INCARNATION, NOON, A, B, resume
from tests.unit.analytics.counting_world import CountingWorld

Entry = tuple[int, int]


class ReportingWorld(CountingWorld):
    """Ann, at station 1, asks for reports on her messages to bob, who is at station 2."""

    def __init__(self) -> None:
        self.asked: dict[Entry, int] = {}
        """The expiry of each request, or 0."""
        self.expired: set[int] = set()
        super().__init__()

    def is_meant(self, host: int, position: int, facts: list[Any]) -> bool:
        return facts[9] == host if facts[2] == Kind.REPORT else super().is_meant(host, position, facts)

    def place(self, station: int, message: Entry) -> None:
        super().place(station, message)
        if message in self.asked:
            self._log_request(station, message)

    def _log_request(self, station: int, message: Entry) -> None:
        if self.asked[message]:
            self.log_expiry(message, station=station, expires=self.asked[message])
        self.log(station, "asked", *message)

    def ask(self, ttl: int = 0, *, replicate: bool = True) -> Entry:
        """Ann sends bob a message that asks. `ttl` is in microseconds."""
        message = self.send(A, to=B)
        self.asked[message] = self.now + ttl if ttl else 0
        self._log_request(message[0], message)
        if replicate:
            self.replicate()
        return message

    def report(
        self, *messages: Entry, outcome: Outcome = Outcome.DELIVERED, station: int = 2, replicate: bool = True
    ) -> Entry:
        """The station reports the outcome of ann's messages. Return the report's id."""
        numbers = [self.rows[message][5] for message in messages]
        entry = self.log_reported(numbers, outcome=outcome, station=station)
        self.order_report(station)
        if replicate:
            self.replicate()
        return entry

    def log_reported(self, numbers: Sequence[int], *, outcome: Outcome = Outcome.DELIVERED, station: int = 2) -> Entry:
        entry = station, self.vector[station][station] + 1
        self.log(station, "reported", *entry, A, INCARNATION[A], list(Outcome).index(outcome), list(numbers))
        return entry

    def order_report(self, station: int = 2) -> None:
        self._make(station, Kind.REPORT, 0, 0, 0, (0, 0), A)

    def ack(self, host: int, sent: Any = list) -> None:
        known = len(self.journal[host])
        super().ack(host, sent)
        for _, _, given in self.journal[host][known:]:
            if self.rows[given[2], given[3]][2] == Kind.REPORT:
                given[4:] = given[2:4]

    def expire(self) -> None:
        self.log_expired(B, station=2)
        self.expired.add(B)

    def come_back(self, acked: list[int] | None = None) -> None:
        """Bob returns after his expiry, with a token if `acked` is given, and is notified of the gap."""
        self.expired.discard(B)
        if acked is None:
            self.base[B] = list(self.vector[2])
            self.attach(B, 2, gap=True)
        else:
            resume(self, B, 2, list(self.vector[2]), acked)
            self.log_token(B, station=2, given=acked)
            self.change(2, "session", {"host": B, "e": self.e[B]}, gap=True)
        self.ack(B)

    def log_restated_host(self, host: int, **columns: Any) -> None:
        super().log_restated_host(host, what=EXPIRED if host in self.expired else ENROLLED, **columns)

    def wait(self, days: int) -> None:
        for _ in range(days):
            self.next_day()

    def all_days(self, journals: tuple[int, ...] = ()) -> list[Segment]:
        return self.days(self.now // DAY - NOON // DAY + 1, journals)


def with_every_fault() -> ReportingWorld:
    """Return three days whose last night has each finding about reports, and carries a request."""
    world = ReportingWorld()
    unreported, true, late = world.ask(), world.ask(), world.ask(ttl=1)
    world.ack(B)
    discarded = world.ask()
    world.expire()
    world.wait(2)
    world.come_back(world.received_vector(B))
    world.report(true, late, discarded)
    world.log_reported([world.rows[unreported][5] + 100])
    world.order_report()
    world.ask()
    world.ack(A)
    return world
