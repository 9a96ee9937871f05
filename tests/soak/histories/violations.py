"""The rules that the audit reports the planted fault and no other violation, both night by night and in one run."""

from __future__ import annotations

from collections.abc import Iterator

from roamcast.analytics.model.tables import UNDECIDED, VIOLATION
from roamcast.analytics.model.verdict import verdict
from roamcast.middleware.model.delivery_log import place
from tests.soak.histories.audits import OTHER_HOSTS, Audits, Finding, Objection, Result, objection_to
from tests.soak.histories.faults import IN_FRAMES
from tests.soak.histories.simulation import Entry
from tests.soak.histories.truth import Truth
from tests.soak.histories.undecided import IN_TRANSIT, PLANTED, cause_of

OF_COUNTS = ("not_sent", "sent_other", "sent_extra")


def wrong_verdicts(audits: Audits) -> Iterator[Objection]:
    for result in audits.results:
        if result.verdict != verdict(len(result.of_severity(VIOLATION)), len(result.of_severity(UNDECIDED))):
            yield Objection("wrong verdict", result.day, 0, f"the findings do not make it {result.verdict}")


def false_alarms(audits: Audits) -> Iterator[Objection]:
    """Object to violations about others than the fault's victim. A swap in a station's order can harm any host."""
    harm = audits.truth.harm
    for result in audits.results:
        for row in result.of_severity(VIOLATION):
            is_of_victim = harm is not None and (harm.kind == "swap" or row["number"] == harm.client[0])
            if not is_of_victim and not _is_misled_sender(row, audits.truth):
                yield objection_to(row, result, "false alarm")


def _is_misled_sender(row: Finding, truth: Truth) -> bool:
    """Return whether a finding is about a `delivered` for the very message that the fault has kept from its host."""
    harm = truth.harm
    return (
        harm is not None
        and harm.kind.startswith("skip")
        and row["kind"] == "report_false"
        and truth.message((row["slot"], row["n"])) == truth.message(harm.entry)
    )


def missed_fault(audits: Audits) -> Iterator[Objection]:
    """Require the fault by the night that has its proof, or by the next one if that comes just before midnight.

    If the harm overlaps a gap, that night may call the host undecided instead. If the proof itself is in the gap, it
    need only say that other hosts may be affected.
    """
    truth, harm = audits.truth, audits.truth.harm
    if harm is None:
        return
    count = truth.count_of(harm.client, harm.place) if harm.kind in IN_FRAMES else None
    proof = count or truth.acknowledgement(harm.client, harm.place)
    due = audits.nights_around(proof.wall)
    until_then = [night for night in audits.nights if night.day <= due[-1].day]
    for results, deciding in ((until_then, due), ([audits.whole], [audits.whole])):
        is_named = any((harm.client[0], truth.message(harm.entry)) in _violations(audits, each) for each in results)
        if not is_named and not any(_holds_harm(row, truth) for each in results for row in each.findings):
            excuse = truth.why_not_owed(harm)
            if truth.overlaps_gap(harm.entry, proof.wall):
                is_hidden = proof.file.is_missing or truth.is_hidden(harm.client, harm.place[0])
                excuse = excuse or _doubt(truth, harm.client[0], deciding)
                excuse = excuse or (OTHER_HOSTS if is_hidden and any(each.has_gap for each in results) else None)
            elif IN_TRANSIT in _causes(truth, harm.client[0], deciding):
                excuse = IN_TRANSIT
            yield Objection("missed fault", deciding[-1].day, harm.client[0], str(harm), excuse)


def differing_violations(audits: Audits) -> Iterator[Objection]:
    truth, whole = audits.truth, _violations(audits, audits.whole)
    nightly = {key: (night, row) for night in audits.nights for key, row in _violations(audits, night).items()}
    for key, (night, row) in nightly.items():
        if key not in whole:
            yield objection_to(row, night, "violation only in a night", _doubt(truth, key[0], [audits.whole]))
    for key, row in whole.items():
        if key not in nightly:
            nights = audits.nights_around(row["wall"])
            yield objection_to(row, nights[0], "violation only in one run", _doubt(truth, key[0], nights))


def _holds_harm(row: Finding, truth: Truth) -> bool:
    """Return whether a finding about a count has the harm in its range. That of a repeat may be undecided."""
    harm = truth.harm
    return (
        harm.kind in IN_FRAMES
        and row["kind"] in OF_COUNTS
        and row["number"] == harm.client[0]
        and row["other_place"] <= place(*harm.place) <= row["place"]
        and row["severity"] in ((VIOLATION, UNDECIDED) if harm.kind.startswith("repeat") else (VIOLATION,))
    )


def _doubt(truth: Truth, host: int, results: list[Result]) -> str | None:
    """Return an excuse if one of the runs calls the host undecided, for another cause than the planted fault."""
    return "the host is undecided" if _causes(truth, host, results) - {None, PLANTED} else None


def _causes(truth: Truth, host: int, results: list[Result]) -> set[str | None]:
    rows = ((row, each) for each in results for row in each.of_severity(UNDECIDED) if row["number"] == host)
    return {cause_of(*pair, truth) for pair in rows}


def _violations(audits: Audits, result: Result) -> dict[tuple[int, Entry], Finding]:
    """Return a run's violations by host and message.

    If a session repeats messages that earlier nights have settled, `base_too_low` names only the last of them.
    """
    rows = result.of_severity(VIOLATION)
    rows += [
        repeat
        for row in rows
        for repeat in audits.whole.of_severity(VIOLATION)
        if (row["kind"], repeat["kind"]) == ("base_too_low", "duplicate")
        and (row["number"], row["slot"]) == (repeat["number"], repeat["slot"])
        and repeat["n"] < row["n"]
    ]
    return {(row["number"], audits.truth.message((row["slot"], row["n"]))): row for row in rows}
