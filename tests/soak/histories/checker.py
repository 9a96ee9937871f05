"""Audit a history night by night and in one run, and compare both with each other and with the applications."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

from roamcast.analytics.engines.interface import Engine
from roamcast.analytics.ingest import keys
from roamcast.analytics.ingest.folders import LogFolder
from roamcast.analytics.model.days import DAY, day_of, span
from roamcast.analytics.model.options import MARGIN, Sizes
from roamcast.analytics.model.verdict import CLEAN
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.nightly.nights import Night, Source, audit_night, audit_whole
from roamcast.middleware.model.delivery_log import ENDED, EXPIRED, EXPIRY, MEMBER, ORDER, SESSION
from roamcast.middleware.model.host_frames import JOINED_AT
from roamcast.middleware.model.rows import PRESENCE_KINDS, STATION_KINDS, Kind, wildcard_of
from roamcast.middleware.model.rows import entry as component
from tests.soak.histories.history import History, generate, with_fault
from tests.soak.histories.simulation import Client, Entry, Receipt
from tests.soak.histories.uploads import upload
from tests.unit.analytics.auditing import source

Message = Entry
"""(slot, n) of an entry. That of a resent message is the lowest of all its entries."""
Delivery = tuple[Client, Message]

SENT_KINDS = set(Kind) - STATION_KINDS - {Kind.REFUSED}


@dataclass
class Result:
    """The verdict, findings, deliveries and state of one run of the audit."""

    day: str
    verdict: str
    findings: list[dict[str, Any]]
    """Each has its host's number as `number`, or 0."""
    deliveries: list[tuple[Client, Entry]]
    times: list[tuple[int, int]]
    """The times at which each delivery was sent and acknowledged."""
    state: CarriedState

    @classmethod
    def of(cls, night: Night) -> Result:
        report = night.report
        with closing(report.workspace):
            clients = report.roster.clients
            rows = report.workspace.rows("SELECT client, id, sent_at, wall FROM ${counted_claims}")
            findings = report.findings.to_pylist()
        for row in findings:
            row["number"] = clients[row["client"]][0] if row["host"] else 0
        deliveries = [(clients[row["client"]], divmod(row["id"], 1 << 44)) for row in rows]
        times = [(row["sent_at"], row["wall"]) for row in rows]
        stored = CarriedState.parsed(night.state.files().__getitem__)
        return cls(night.state.day, report.verdict, findings, deliveries, times, stored)

    def essence(self) -> tuple[Any, ...]:
        """Return what must not depend on the engine."""
        findings = [(row["severity"], row["kind"], row["host"], row["slot"], row["n"]) for row in self.findings]
        return self.verdict, findings, sorted(self.deliveries), self.state.events

    def of_severity(self, severity: str) -> list[dict[str, Any]]:
        return [row for row in self.findings if row["severity"] == severity]


class Checker:
    """The audits of one history. `source_of` turns segments into the audit's input.

    The nights before a fault are taken from the checker of the `correct` history, if they have the same input.
    """

    def __init__(
        self,
        history: History,
        source_of: Callable[..., Source] = source,
        correct: Checker | None = None,
    ) -> None:
        self.history = history
        self.nights: list[Result] = []
        logs = source_of(history.segments, state_before=self._state_before)
        for number, day in enumerate(history.calendar.days):
            if correct is not None and _input_of(day, correct.history) == _input_of(day, history):
                self.nights.append(correct.nights[number])
            else:
                self.nights.append(Result.of(audit_night(logs, day, self._state_before(day))))
        self.whole = Result.of(audit_whole(logs))
        events = [row for rows in history.events.values() for row in rows]
        self._entries = {tuple(values[1:3]): values for _, event, values in events if event == ORDER}
        sent = {entry: tuple(values[4:7]) for entry, values in self._entries.items() if values[3] in SENT_KINDS}
        lowest = {key: entry for entry, key in sorted(sent.items(), reverse=True)}
        self._messages = {entry: lowest[key] for entry, key in sent.items()}
        self._expiring = {tuple(values[:2]) for _, event, values in events if event == EXPIRY}

    def _state_before(self, day: str) -> CarriedState:
        return next((night.state for night in reversed(self.nights) if night.day < day), CarriedState())

    def summary(self) -> str:
        history = self.history
        lack = f" without {len(history.missing)} segments" if history.missing else ""
        subject = f"with a {history.fault.kind}" if history.harm else f"seed {history.seed}{lack}"
        return f"{subject}: {' '.join(night.verdict for night in self.nights)}, {self.whole.verdict} in one run"

    def failures(self) -> list[str]:
        """Describe all that is wrong."""
        checks = (self._false_alarms, self._missed_fault, self._findings_differ, self._rows_differ, self._wrong_rows)
        return [text for check in checks for text in check()]

    def _message(self, entry: Entry) -> Message:
        return self._messages.get(entry, entry)

    # ---- findings ----

    def _false_alarms(self) -> Iterator[str]:
        if self.history.harm is None:
            for result in (*self.nights, self.whole):
                yield from _some(f"false alarms of {result.day}", map(_text, result.of_severity("violation")))
        repairs = (row for night in self.nights for row in night.findings if row["kind"] == "state_repaired")
        yield from _some("the state has lost something", map(_text, repairs))

    def _missed_fault(self) -> Iterator[str]:
        history, harm = self.history, self.history.harm
        if harm is None:
            return
        due = day_of(history.acknowledged_at(harm.client, harm.place) + MARGIN)
        wanted = harm.client[0], self._message(harm.entry)
        for name, results in (("the nights", [each for each in self.nights if each.day <= due]), ("all", [self.whole])):
            is_undecided = bool(history.missing) and any(each.verdict != CLEAN for each in results[-2:])
            is_undecided |= wanted[0] in self._in_doubt_after_loss(results[-2:])
            if wanted not in self._affected(results) and not is_undecided:
                verdicts = [each.verdict for each in results]
                yield f"{history.fault.kind} is not reported by {name}: {harm} is due on {due}, {verdicts}"

    def _in_doubt_after_loss(self, results: Iterable[Result]) -> set[int]:
        """Return the hosts that are undecided because nothing proves that a lost station's log is complete."""
        rows = (row for result in results for row in result.of_severity("undecided") if row["kind"] == "evidence")
        return {row["number"] for row in rows if self.history.run.group.lost}

    def _affected(self, results: Iterable[Result]) -> set[tuple[int, Message]]:
        """Return the host and the message of each violation.

        If a session repeats messages that earlier nights have settled, `base_too_low` names only the last of them.
        """
        rows = [row for result in results for row in result.of_severity("violation")]
        rows += [
            repeat
            for row in rows
            for repeat in self.whole.of_severity("violation")
            if (row["kind"], repeat["kind"]) == ("base_too_low", "duplicate")
            and (row["number"], row["slot"]) == (repeat["number"], repeat["slot"])
            and repeat["n"] < row["n"]
        ]
        return {(row["number"], self._message((row["slot"], row["n"]))) for row in rows}

    def _findings_differ(self) -> Iterator[str]:
        if not self.history.missing:
            nightly, whole = self._affected(self.nights), self._affected([self.whole])
            yield from _some("violations that only the nights find", nightly - whole)
            in_doubt = self._in_doubt_after_loss(self.nights)
            unnoticed = (each for each in whole - nightly if each[0] not in in_doubt)
            yield from _some("violations that only one run finds", unnoticed)

    # ---- deliveries ----

    def _rows(self, results: Iterable[Result]) -> Counter[Delivery]:
        return Counter((client, self._message(entry)) for result in results for client, entry in result.deliveries)

    def _in_doubt(self, results: Iterable[Result]) -> set[int]:
        """Return the hosts that some run has not called clean."""
        return {row["number"] for result in results for row in result.findings if row["severity"] != "info"}

    @cached_property
    def _reported_late(self) -> set[Delivery]:
        """The rows that a host has reported only on a later day than that of its expiry, when nothing was carried."""
        events = (row for rows in self.history.events.values() for row in rows)
        expiries = [(values[0], wall) for wall, event, values in events if event == MEMBER and values[2] == EXPIRED]
        return {
            (client, self._message(entry))
            for (client, entry), (sent, reported) in zip(self.whole.deliveries, self.whole.times, strict=True)
            if any(host == client[0] and sent <= wall and wall // DAY < reported // DAY for host, wall in expiries)
        }

    def _rows_differ(self) -> Iterator[str]:
        nightly, whole = self._rows(self.nights), self._rows([self.whole])
        in_doubt = self._in_doubt([self.whole])
        yield from _some(
            "rows that only the nights have", (row for row in nightly - whole if row[0][0] not in in_doubt)
        )
        in_doubt = self._in_doubt(self.nights)
        lacking = (row for row in whole - nightly if row[0][0] not in in_doubt and row not in self._reported_late)
        yield from _some("rows that only one run has", lacking)

    def _wrong_rows(self) -> Iterator[str]:
        if self.history.harm is not None:
            return
        receipts = self.history.run.applications.receipts
        received = Counter((each.client, self._message(each.entry)) for each in receipts if each.is_acknowledged)
        for name, results in (("the nights", self.nights), ("one run", [self.whole])):
            rows = {*self._rows(results), *(self._reported_late if results is self.nights else ())}
            seen = self._rows_for_applications(results)
            in_doubt = self._in_doubt(results)
            surplus = (row for row in seen - received if not (self.history.missing and row[0][0] in in_doubt))
            yield from _some(f"rows of {name} that no application acknowledged", set(surplus) - self._inherited)
            verdicts = {night.day: (night if results is self.nights else self.whole).verdict for night in self.nights}
            undecided = {day for day, verdict in verdicts.items() if verdict != CLEAN}
            lacking = (
                each
                for each, day in self._provable
                if each not in rows and each[0][0] not in in_doubt and day not in undecided
            )
            yield from _some(f"deliveries without a row in {name}", lacking)

    @cached_property
    def _inherited(self) -> set[Delivery]:
        """For each new device, the messages that the old one acknowledged and that its first session's base lacks."""
        sessions = (values for rows in self.history.events.values() for _, event, values in rows if event == SESSION)
        return {
            ((host, incarnation), self._message(each.entry))
            for host, incarnation, _, opening, _, _, _, base, *_ in sessions
            if opening == JOINED_AT
            for each in self.history.run.applications.receipts
            if each.is_acknowledged and each.client[0] == host and each.client[1] != incarnation
            if each.entry[1] > component(base, each.entry[0])
        }

    def _rows_for_applications(self, results: Iterable[Result]) -> Counter[Delivery]:
        """Return the rows without those that an agent may keep from its application."""
        return Counter(
            (client, self._message(entry))
            for result in results
            for client, entry in result.deliveries
            if self._entries[entry][3] not in (*PRESENCE_KINDS, Kind.REFUSED) and entry not in self._expiring
        )

    @cached_property
    def _provable(self) -> list[tuple[Delivery, str | None]]:
        """The deliveries of which a station has learned, and whose subscription was certain to be in force.

        If the first acknowledgement is in a missing segment, the delivery comes with that day.
        """
        history = self.history
        ends = [values for rows in history.events.values() for _, event, values in rows if event == ENDED]

        def was_in_flight(receipt: Receipt) -> bool:
            topic, (epoch, position) = self._entries[receipt.entry][10], receipt.place
            return any(
                tuple(end[:2]) == receipt.client and end[2] in (topic, wildcard_of(topic)) and end[5] == epoch
                for end in ends
                if end[6] < position <= end[7]
            )

        subs, refusals = (
            {self._message(entry) for entry, values in self._entries.items() if values[3] == kind}
            for kind in (Kind.SUB, Kind.NOSUB)
        )
        contested = subs & refusals

        def is_contested(receipt: Receipt) -> bool:
            topic = self._entries[receipt.entry][10]
            return self._message(receipt.entry) in contested or any(
                tuple(end[:2]) == receipt.client and end[2] in (topic, wildcard_of(topic))
                for end in ends
                if self._message((end[3], end[4])) in contested and receipt.place <= (end[5], end[7])
            )

        return [
            ((each.client, self._message(each.entry)), day_of(wall) if history.lacks_ack_at(wall) else None)
            for each in history.run.applications.receipts
            if each.is_acknowledged and not was_in_flight(each) and not is_contested(each)
            if (wall := history.acknowledged_at(each.client, each.place))
        ]


@dataclass
class Outcome:
    """The result of checking one seed."""

    summary: str
    failures: list[str]


def check_locally(seed: int) -> Outcome:
    """Audit a seed's history without a fault and with one."""
    correct = Checker(generate(seed))
    failures = correct.failures()
    if (history := with_fault(correct.history)) is None:
        return Outcome(correct.summary(), failures)
    faulty = Checker(history, correct=correct)
    return Outcome(
        f"{correct.summary()}; {faulty.summary()}", failures + [f"with the fault, {text}" for text in faulty.failures()]
    )


def check_on(engine: Engine, seed: int, logs: Path) -> Outcome:
    """Audit the signed files of a seed's history with a fault, and also compare the results with the local engine's."""
    correct = generate(seed)
    history = with_fault(correct) or correct
    upload(history, logs)
    trusted, key_findings = keys.load(LogFolder(engine, str(logs)), None)
    checker = Checker(
        history,
        lambda _, **more: source(logs, engine=engine, keys=trusted, key_findings=key_findings, sizes=Sizes(), **more),
    )
    local = Checker(history)
    pairs = zip([*checker.nights, checker.whole], [*local.nights, local.whole], strict=True)
    differing = [f"the engines differ on {one.day}" for one, other in pairs if one.essence() != other.essence()]
    return Outcome(checker.summary(), checker.failures() + differing)


def _input_of(day: str, history: History) -> list[tuple[Any, ...]]:
    """Return what identifies the segments up to the end of a day."""
    segments = (each for each in history.segments if each.header["opened"] < span(day)[1])
    return [(each.path, each.status, each.count, each.end) for each in segments]


def _text(finding: dict[str, Any]) -> str:
    return f"{finding['kind']}: {finding['witness']}"


def _some(what: str, cases: Iterable[object]) -> Iterator[str]:
    if found := sorted(cases):
        yield f"{what}: {len(found)}, such as {found[0]}"
