"""The audit finds each fault that is planted in a hand-made history, and calls the correct history clean."""

from __future__ import annotations

import pytest

from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.model.options import Options, Sizes
from roamcast.analytics.model.verdict import CLEAN
from tests.unit.analytics.anomalies import (
    CASES,
    DAY,
    EVIDENCE,
    UNDECIDED,
    base_of_second,
    foreign,
)
from tests.unit.analytics.audit_world import A, B, C, not_clean, of_severity, story, swap_positions
from tests.unit.analytics.auditing import audit, deliveries


def test_the_correct_history_is_clean() -> None:
    report = audit(story().segments())
    assert report.findings.to_pylist() == []
    assert report.verdict == CLEAN and not not_clean(report)
    assert deliveries(report) == 3 * 5 + 1  # five broadcasts for three, one mail


def test_the_correct_history_is_clean_by_its_journals() -> None:
    report = audit(story().segments(journals=(A, B, C)))
    assert report.findings.to_pylist() == []
    assert report.verdict == CLEAN and not not_clean(report)


@pytest.mark.quick("causal")
@pytest.mark.parametrize("name", CASES)
def test_one_thing_is_wrong(name: str) -> None:
    case = CASES[name]
    world = story({2: case.left_out})
    case.change(world)
    report = audit(world.segments(journals=case.journals))
    found = of_severity(report, "violation", UNDECIDED)
    print(*(f"{row['kind']}: {row['witness']}" for row in found), sep="\n")
    assert {str(row["kind"]) for row in found} == case.kinds
    assert any(case.witness in str(row["witness"]) for row in found)
    assert report.verdict == case.verdict
    assert not_clean(report) == case.hosts


def test_an_expiry_explains_a_gap() -> None:
    world = story()
    base_of_second(world, [0, 5, 3])
    world.change(2, "session", {"host": A, "e": 2}, gap=True)
    world.log_expired(A, station=1, base=[0, 5, 3])
    report = audit(world.segments())
    assert report.verdict == CLEAN
    (row,) = report.findings.to_pylist()
    assert row["kind"] == "discontinuity" and "2 messages discarded" in row["witness"]


def test_what_only_stamps_order_is_reported_and_no_violation() -> None:
    world = story()
    assert world.send(B) == (2, 5)
    world.replicate()
    assert world.send(C) == (1, 6)  # cid had not been given 2:5, but its station had ordered it
    world.replicate()
    for host in (A, B, C):
        world.ack(host)
    swap_positions(world, 2, (2, 5), (1, 6))
    report = audit(world.segments())
    assert report.verdict == CLEAN
    assert {row["kind"] for row in of_severity(report, "info")} == {"causal_stamp"}
    assert {row["host"] for row in of_severity(report, "info")} == {"", "ann", "bob"}


def test_what_is_not_acknowledged_yet_is_pending() -> None:
    world = story()
    world.send(C)
    world.replicate()
    report = audit(world.segments())
    assert report.verdict == CLEAN
    assert [row["pending"] for row in report.hosts.to_pylist()] == [1, 1, 1]


@pytest.mark.parametrize("name", EVIDENCE)
def test_missing_evidence_is_named_and_never_clean(name: str) -> None:
    change, kinds = EVIDENCE[name]
    report = audit(change(story().segments()))
    found = of_severity(report, "violation", UNDECIDED)
    print(*(f"{row['kind']} {row['severity']}: {row['witness']}" for row in found), sep="\n")
    assert kinds <= {str(row["kind"]) for row in found}
    assert report.verdict == UNDECIDED


@pytest.mark.long
def test_no_missing_segment_of_a_correct_log_causes_a_violation() -> None:
    line = story().segments(size=4)
    for gone in line:
        report = audit([segment for segment in line if segment is not gone])
        assert report.verdict == UNDECIDED, (gone.path, of_severity(report, "violation"))
        assert "stamp_understated" not in report.findings.column("kind").to_pylist(), gone.path


def test_the_same_file_under_two_names_changes_nothing() -> None:
    line = story().segments()
    twice = [*line, Segment(line[0].header, line[0].events, line[0].status, "copy", line[0].end, 0, line[0].count)]
    assert audit(twice).findings.to_pylist() == []
    assert audit(twice).table("orders").equals(audit(line).table("orders"))


def test_the_result_does_not_depend_on_buckets_or_the_order_of_files() -> None:
    world = story()
    swap_positions(world, 1, (1, 3), (2, 2))
    line = world.segments()
    assert audit(line).findings.equals(audit(list(reversed(line)), sizes=Sizes()).findings)


def test_a_message_that_only_just_came_is_not_invented() -> None:
    world = story()
    foreign(world)
    report = audit(world.segments(), Options(grace=10 * DAY))
    assert "origin_log_missing" in {row["kind"] for row in of_severity(report, UNDECIDED)}
