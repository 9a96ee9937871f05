"""The audits of one history: night by night, and in one run."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from typing import Any, NamedTuple

from roamcast.analytics.model.days import WHOLE, span
from roamcast.analytics.model.ids import NEVER, split_id
from roamcast.analytics.model.options import MARGIN
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.nightly.nights import Night, Source, audit_night, audit_whole
from tests.soak.histories.simulation import Client, Entry
from tests.soak.histories.truth import File, Truth
from tests.unit.analytics.auditing import source

Finding = dict[str, Any]
"""A row of the audit's findings, with its host's number as `number`, or 0."""


OTHER_HOSTS = "the report says that a gap may affect other hosts"


class Row(NamedTuple):
    """A delivery according to the audit."""

    client: Client
    entry: Entry
    acknowledged_at: int
    is_expired: bool
    behind: int
    """As in `Receipt`."""


class Objection(NamedTuple):
    """A difference between the audit and the truth. It is a failure unless it has the name of an exception."""

    kind: str
    day: str
    host: int
    """0 if it concerns no host."""
    witness: str
    excuse: str | None = None


@dataclass
class Result:
    """The verdict, findings, deliveries and state of one run of the audit."""

    day: str
    verdict: str
    findings: list[Finding]
    rows: list[Row]
    inferred: Counter[str]
    """The deliveries that no count confirms, by reason."""
    state: CarriedState
    has_gap: bool
    """Whether the report says that missing logs may hold other hosts and deliveries."""
    unchecked: int
    """The number of rows that the report lists as unchecked."""

    @classmethod
    def of(cls, night: Night) -> Result:
        report = night.report
        with closing(report.workspace):
            clients = report.roster.clients
            claims = report.workspace.rows(
                "SELECT client, id, wall, is_expired, later, message_count FROM ${counted_claims}"
            )
            unchecked = sum(row["unchecked"] for row in report.workspace.fetch("unchecked_counts"))
            inferred = Counter({row["reason"]: row["count"] for row in report.workspace.fetch("inferred_counts")})
            findings = report.findings.to_pylist()
        for row in findings:
            row["number"] = clients[row["client"]][0] if row["host"] else 0
        rows = [
            Row(clients[client], split_id(entry), wall, is_expired, behind)
            for client, entry, wall, is_expired, later, count in map(dict.values, claims)
            for behind in range(later, later + count)
        ]
        has_gap = any(doubt.affects_day and not doubt.host for doubt in report.doubts)
        stored = CarriedState.parsed(night.state.files().__getitem__)
        return cls(night.state.day, report.verdict, findings, rows, inferred, stored, has_gap, unchecked)

    @property
    def period(self) -> tuple[int, int]:
        return (0, NEVER) if self.day == WHOLE else span(self.day)

    def essence(self) -> tuple[Any, ...]:
        """Return what must not depend on the engine."""
        findings = [(row["severity"], row["kind"], row["host"], row["slot"], row["n"]) for row in self.findings]
        return self.verdict, findings, sorted(self.rows), self.unchecked, self.inferred, self.state.events

    def of_severity(self, *severities: str) -> list[Finding]:
        return [row for row in self.findings if row["severity"] in severities]


@dataclass
class Audits:
    """A history, and all that the audit says about it."""

    truth: Truth
    nights: list[Result]
    whole: Result

    @classmethod
    def of(cls, truth: Truth, source_of: Callable[..., Source] = source, correct: Audits | None = None) -> Audits:
        """Audit a history. `source_of` turns segments into the audit's input.

        The nights before a fault are taken from the audits of the `correct` history, if they have the same input.
        """
        nights: list[Result] = []

        def state_before(day: str) -> CarriedState:
            return next((night.state for night in reversed(nights) if night.day < day), CarriedState())

        logs = source_of(truth.uploaded, state_before=state_before)
        for number, day in enumerate(truth.days):
            if correct is not None and _input_of(day, correct.truth) == _input_of(day, truth):
                nights.append(correct.nights[number])
            else:
                nights.append(Result.of(audit_night(logs, day, state_before(day))))
        return cls(truth, nights, Result.of(audit_whole(logs)))

    @property
    def results(self) -> list[Result]:
        return [*self.nights, self.whole]

    def night_of(self, wall: int) -> Result:
        """Return the night that audits a time."""
        return next((night for night in self.nights if wall < span(night.day)[1]), self.nights[-1])

    def nights_around(self, wall: int) -> list[Result]:
        """Return the night of a time, and the night that may decide instead if the time is just before midnight."""
        return [self.night_of(wall), self.night_of(wall + MARGIN)]

    def summary(self) -> str:
        truth = self.truth
        missing = sum(file.is_missing for file in truth.files)
        subject = f"seed {truth.seed}" + (f" without {missing} segments" if missing else "")
        subject += f" with a {truth.harm.kind}" if truth.harm else ""
        return f"{subject}: {' '.join(night.verdict for night in self.nights)}, {self.whole.verdict} in one run"


def objection_to(row: Finding, result: Result, kind: str, excuse: str | None = None) -> Objection:
    return Objection(kind, result.day, row["number"], f"{row['kind']}: {row['witness']}", excuse)


def _input_of(day: str, truth: Truth) -> list[File]:
    return [file for file in truth.files if file.header["opened"] < span(day)[1] and not file.is_missing]
