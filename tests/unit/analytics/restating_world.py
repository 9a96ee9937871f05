"""A small group whose stations restate their hosts, sessions and subscriptions at each midnight."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from roamcast.analytics.model.days import DAY, HOUR, day_of
from roamcast.analytics.model.options import Options
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.nightly.nights import Night
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import INCARNATION, NOON, STEP, A, B, C, of_severity, resume
from tests.unit.analytics.auditing import run_night
from tests.unit.analytics.topic_world import TOPIC, TopicWorld


class RestatingWorld(TopicWorld):
    """Ann is at station 1 and subscribed, bob at station 2, and cid, if enrolled, at station 1."""

    def __init__(self, hosts: Sequence[int] = (A, B, C)) -> None:
        super().__init__()
        self.subs: dict[int, dict[int, tuple[int, int]]] = {A: {}, B: {}, C: {}}
        for host in hosts:
            self.enrol(host)
            self.replicate()
            self.attach(host, host >> 32)
        self.subscribe(A)

    def subscribe(self, host: int, topic: int = TOPIC) -> None:
        self.subs[host][topic] = self.send_on(host, Kind.SUB, topic)
        self.replicate()
        self.ack(host)

    def traffic(self, *readers: int) -> list[tuple[int, int]]:
        """Bob broadcasts and publishes."""
        sent = [self.send(B), self.send_on(B, Kind.TOPIC)]
        self.replicate()
        for host in readers:
            self.ack(host)
        return sent

    def resend_across_the_cutoff(self) -> tuple[int, int]:
        """Bob publishes just before the night's cutoff, and resends at station 1 after it. Return the first entry."""
        self.now += DAY - self.now % DAY - Options().margin - 3 * STEP
        first = self.send_on(B, Kind.TOPIC)
        resume(self, B, 1, self.received_vector(B), self.received_vector(B), alone=True)
        self.number[B] -= 1
        second = self.send_on(B, Kind.TOPIC)
        self.replicate()
        self.log_duplicate(first, station=1)
        self.log_duplicate(second, station=2)
        return first

    def next_day(self, stations: Sequence[int] = (1, 2)) -> None:
        self.now += DAY - self.now % DAY
        for station in stations:
            position = len(self.order[station])
            self.log_restating(station=station)
            for host in self.base:
                self._restate(station, host, position)
            self.log_restated(station=station)
        self.now += HOUR

    def _restate(self, station: int, host: int, position: int) -> None:
        e, home = self.e[host], self.at.get(host, host >> 32)
        incarnation, passed = (INCARNATION[host], self.received_vector(host)) if e else (0, self.base[host])
        self.log_host(host, station=station)
        self.log_restated_host(
            host,
            station=station,
            incarnation=incarnation,
            position=position,
            epoch=e,
            home=home,
            number=self.number[host],
            passed=passed,
        )
        for topic, sub in self.subs[host].items():
            ended = 0
            self.log(station, "restated_sub", host, incarnation, position, topic, *sub, ended)
        if e and home == station:
            confirmed, tokens = 1, 0
            self.log(station, "restated_session", host, incarnation, e, self.acked[host], confirmed, tokens, passed, [])

    def skip(self, host: int, station: int) -> None:
        """The host's next session begins after everything that was pending."""
        self.base[host] = list(self.vector[station])
        self.attach(host, station)
        self.ack(host)

    def omit(self, station: int, event: str, **wanted: Any) -> None:
        self.logs[station].remove(self.find(station, event, **wanted))

    def nights(self, first: int = 0, without: Sequence[tuple[int, int]] = ()) -> list[Night]:
        """Audit the days from `first` on, without older segments and without those of some (station, day)."""
        count = self.now // DAY - NOON // DAY + 1
        kept = [
            s for s in self.days(count) if s.header["seq"] > first and (s.station, s.header["seq"] - 1) not in without
        ]
        made: list[Night] = []
        for day in range(first, count):
            made.append(run_night(kept, day_of(NOON + day * DAY), made[-1].state if made else CarriedState()))
        return made


def received(night: Night) -> list[tuple[str, str]]:
    """Return the recipient and the topic or kind of each delivery that the night has counted."""
    rows = night.report.workspace.rows("SELECT d.client, x.kind FROM ${new_claims} d JOIN ${all_entries} x USING (id)")
    return sorted((night.report.roster.names[row["client"]], Kind(row["kind"]).name) for row in rows)


def violations(night: Night) -> list[tuple[object, object]]:
    return [(row["kind"], row["host"]) for row in of_severity(night.report, "violation")]
