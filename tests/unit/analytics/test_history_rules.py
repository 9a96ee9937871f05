"""The rules for generated histories reject wrong results. The results here are made up, so no audit runs."""

from __future__ import annotations

from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from roamcast.analytics.model.days import DAY, WHOLE, day_of
from roamcast.analytics.model.tables import UNDECIDED, VIOLATION
from roamcast.analytics.model.verdict import CLEAN, VIOLATED
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.middleware.model.delivery_log import ACK, ORDER, RESTATED, SESSION, place
from roamcast.middleware.model.rows import Kind
from tests.soak.histories.audits import Audits, Result, Row
from tests.soak.histories.checker import Outcome
from tests.soak.histories.history import why_invisible
from tests.soak.histories.simulation import Receipt
from tests.soak.histories.truth import File, Harm, Truth
from tests.unit.analytics.audit_world import NOON, A, B, C

STATIONS = {A: 1, B: 2, C: 1}


def correct(has_gap: bool = False, fault: str = "") -> Audits:
    """Return four clean days, on each of which every host receives one broadcast.

    The gap is in the log of station 1, and the fault harms ann. Both are on the second day.
    """
    truth, nights = Truth(0, [day_of(NOON + day * DAY) for day in range(4)], [], []), []
    for n, day in enumerate(truth.days, 1):
        wall = NOON + (n - 1) * DAY
        order = [n, 2, n, Kind.BROADCAST, B, 1, n, wall, 1, 0, 0, 40, []]
        logs = {slot: [(wall, RESTATED, [n, [], []]), (wall, ORDER, order)] for slot in (1, 2)}
        for host, slot in STATIONS.items():
            if n == 1:
                logs[slot].append((wall, SESSION, [host, 1, 1, -1, 0, 0, False, [], []]))
            logs[slot].append((wall, ACK, [host, 1, 1, n, 1, 1, 0]))
            truth.receipts.append(Receipt((host, 1), (2, n), "", (1, n), 0, is_acknowledged=True))
        truth.files.append(File({"slot": 1, "opened": wall // DAY * DAY}, [], is_missing=has_gap and n == 2))
        truth.files += [File({"slot": slot, "opened": wall}, rows) for slot, rows in logs.items()]
        rows = [Row((host, 1), (2, n), wall, is_expired=False, behind=0) for host in STATIONS]
        nights.append(Result(day, CLEAN, [], rows, Counter(), CarriedState(), has_gap=False, unchecked=0))
    truth.harm = Harm(fault, (A, 1), (2, 2), (1, 2)) if fault else None
    rows = [row for night in nights for row in night.rows]
    return Audits(truth, nights, Result(WHOLE, CLEAN, [], rows, Counter(), CarriedState(), has_gap=False, unchecked=0))


def report(audits: Audits, night: int, severity: str, kind: str, host: int, **columns: Any) -> Audits:
    """Add a finding to a night and to the run over all logs."""
    row = {"severity": severity, "kind": kind, "number": host, "slot": 0, "n": 0, "witness": ""}
    for result in (audits.nights[night], audits.whole):
        result.findings.append(row | {"wall": NOON + night * DAY} | columns)
        result.verdict = VIOLATED if severity == VIOLATION else UNDECIDED
    return audits


def failures(audits: Audits) -> set[str]:
    return {text.partition(" (")[0] for text in Outcome().judge(audits).failures}


def test_correct_results_need_no_exception() -> None:
    outcome = Outcome().judge(correct())
    assert (outcome.failures, outcome.tally) == ([], {})


def test_a_verdict_needs_a_finding() -> None:
    audits = correct()
    audits.nights[0].verdict = UNDECIDED
    assert failures(audits) == {"wrong verdict"}


@pytest.mark.parametrize(("has_gap", "night", "host"), [(False, 1, A), (True, 0, A), (True, 3, A), (True, 1, B)])
def test_an_undecided_host_needs_a_cause_of_its_own_on_that_night(has_gap: bool, night: int, host: int) -> None:
    assert failures(report(correct(has_gap), night, UNDECIDED, "evidence", host)) == {"undecided"}


@pytest.mark.parametrize(("station", "expected"), [(1, set()), (2, {"undecided"})])
def test_a_gap_explains_only_findings_about_its_station(station: int, expected: set[str]) -> None:
    assert failures(report(correct(has_gap=True), 1, UNDECIDED, "segment_missing", 0, station=station)) == expected


def test_an_exception_counts_once_per_host_and_run() -> None:
    audits = correct(has_gap=True)
    for host in (A, A, C):
        report(audits, 1, UNDECIDED, "evidence", host)
    assert Outcome().judge(audits).tally == {"excused: undecided, the host is exposed to a gap of that day": 4}


@pytest.mark.parametrize(("night", "host", "is_excused"), [(1, A, True), (0, A, False), (2, A, False), (1, C, False)])
def test_a_doubt_excuses_only_the_rows_of_its_host_and_night(night: int, host: int, is_excused: bool) -> None:
    audits = report(correct(has_gap=True), 1, UNDECIDED, "evidence", A)
    audits.nights[night].rows = [row for row in audits.nights[night].rows if row.client[0] != host]
    assert failures(audits) == (set() if is_excused else {"delivery without a row", "row only in one run"})


@pytest.mark.parametrize(("has_gap", "night", "is_excused"), [(True, 1, True), (True, 2, False), (False, 1, False)])
def test_a_night_may_leave_a_host_unnamed_only_for_what_overlaps_a_gap(has_gap, night, is_excused) -> None:
    audits = correct(has_gap)
    audits.nights[night].has_gap = audits.whole.has_gap = True
    audits.whole.rows.remove(audits.nights[night].rows.pop())
    assert failures(audits) == (set() if is_excused else {"delivery without a row"})


def test_a_fault_after_the_next_restatement_must_be_a_violation() -> None:
    audits = report(correct(has_gap=True), 2, UNDECIDED, "evidence", A)
    audits.truth.harm = Harm("skip", (A, 1), (2, 3), (1, 3))
    assert "missed fault" in failures(audits)


def test_a_doubled_row_fails() -> None:
    audits = correct()
    audits.nights[1].rows.append(audits.nights[0].rows[0])
    assert failures(audits) == {"row without a delivery", "row only in a night"}


@pytest.mark.parametrize(("host", "expected"), [(A, set()), (C, {"missed fault"})])
def test_a_gap_excuses_a_missed_fault_only_if_its_host_is_undecided(host: int, expected: set[str]) -> None:
    assert failures(report(correct(has_gap=True, fault="skip"), 1, UNDECIDED, "evidence", host)) == expected


@pytest.mark.parametrize(
    ("fault", "finding", "positions", "expected"),
    [
        ("skip in a frame", (1, VIOLATION, "not_sent", A), (1, 2), set()),
        ("skip in a frame", (1, VIOLATION, "not_sent", A), (3, 4), {"missed fault"}),
        ("skip in a frame", (2, VIOLATION, "not_sent", A), (1, 2), {"missed fault"}),
        ("skip in a frame", (1, VIOLATION, "not_sent", B), (1, 2), {"missed fault", "false alarm"}),
        ("skip in a frame", (1, UNDECIDED, "not_sent", A), (1, 2), {"missed fault", "undecided"}),
        ("repeat in a frame", (1, UNDECIDED, "sent_extra", A), (1, 2), set()),
        ("repeat in a frame", (1, UNDECIDED, "sent_extra", A), (3, 4), {"missed fault", "undecided"}),
        ("", (1, VIOLATION, "not_sent", A), (1, 2), {"false alarm"}),
    ],
)
def test_a_finding_must_have_the_faults_host_night_and_place(
    fault: str, finding: tuple, positions: tuple[int, int], expected: set[str]
) -> None:
    first, last = (place(1, position) for position in positions)
    assert failures(report(correct(fault=fault), *finding, other_place=first, place=last)) == expected


@pytest.mark.parametrize(("span", "expected"), [(1, None), (-1, "no count covers it")])
def test_the_logs_decide_whether_a_count_covers_a_fault(span: int, expected: str | None) -> None:
    truth = correct(fault="skip in a frame").truth
    truth.count_of((A, 1), (1, 2)).span = span
    assert why_invisible(truth) == expected


def test_a_failed_history_can_be_recorded(tmp_path: Path) -> None:
    audits = correct(has_gap=True, fault="skip")
    outcome = Outcome().judge(audits)
    outcome.failed.save(tmp_path / "history")
    audits.truth = Truth.load(tmp_path / "history")
    again = Outcome().judge(audits)
    assert (again.summaries, again.failures) == (outcome.summaries, outcome.failures)
