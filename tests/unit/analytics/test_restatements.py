"""Restatements let the audit start on any day and recover from a gap, and never hide a loss."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest
from cbor2 import dumps

from roamcast.analytics.model.days import DAY, HOUR, day_of
from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.model.verdict import CLEAN
from roamcast.analytics.nightly import settling
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.middleware.model.delivery_log import EXPIRED, LEFT
from roamcast.middleware.model.rows import Kind
from roamcast.transport.segment import writer
from roamcast.transport.segment.format import SegmentHeader
from tests.support import synthetic_logs
from tests.unit.analytics.audit_world import NOON, A, B, C, of_severity
from tests.unit.analytics.auditing import audit, run_night
from tests.unit.analytics.restating_world import RestatingWorld, received, violations
from tests.unit.analytics.topic_world import OTHER, TOPIC

EVERYBODY = [("ann", "BROADCAST"), ("ann", "TOPIC"), ("bob", "BROADCAST"), ("cid", "BROADCAST")]


def test_a_late_start_checks_old_sessions_subscriptions_and_sleepers() -> None:
    world = RestatingWorld()
    world.traffic(A, B, C)
    world.next_day()
    world.traffic(B, C)
    world.next_day()
    world.attach(A, 2)
    world.traffic(A, B, C)
    first, second = world.nights(1)
    assert (first.report.verdict, second.report.verdict) == (CLEAN, CLEAN)
    assert received(first) == EVERYBODY[2:]
    assert received(second) == sorted(EVERYBODY + EVERYBODY[:2])
    assert not second.state.provisional and {doubt.station for doubt in second.report.doubts} == {1, 2}


def test_a_loss_on_the_first_day_of_a_late_start_is_found() -> None:
    world = RestatingWorld((A, B))
    world.enrol(C)
    world.replicate()
    world.next_day()
    world.traffic(B)
    world.skip(A, 2)
    world.skip(C, 1)
    (night,) = world.nights(1)
    assert violations(night) == [("missing", "ann"), ("missing", "ann"), ("missing", "cid")]


@pytest.mark.long("0-expected0")
@pytest.mark.parametrize(("vanished", "expected"), [(0, []), (1, [("send_lost", "violation")])])
def test_a_late_start_calls_no_send_lost_that_a_lagging_station_has_not_restated(vanished: int, expected: list) -> None:
    """Station 1 lacks two of bob's messages when the logs begin, so the first night settles too low a number."""
    world = RestatingWorld()
    world.send(B)
    world.deliver_all()
    for _ in range(2):
        world.send(B, to=B)
    world.ack(B)
    world.next_day()
    world.change(1, "restated_host", {"host": B}, number=1)

    world.next_day(())
    logged = len(world.logs[1])
    world.replicate()
    del world.logs[1][logged:]  # so that no log has the two messages
    for station in (2, 1):  # once these entries are settled, no later restatement is a repair
        world._make(station, Kind.PROGRESS, 0, 0, 0, (0, 0), 0)
    world.replicate()

    world.next_day()
    world.number[B] += vanished
    world.send(B)
    world.replicate()
    found = [[(row["kind"], row["severity"]) for row in night.report.findings.to_pylist()] for night in world.nights(1)]
    assert found == [[], [], expected]


@pytest.mark.long
def test_what_happened_in_a_lost_segment_is_taken_from_the_next_restatement() -> None:
    world = RestatingWorld((A, B))
    world.next_day()
    world.enrol(C)
    world.attach(C, 1)
    world.subscribe(C)
    world.ended(A, world.subs[A].pop(TOPIC), 1, world.acked[A], world.acked[A])
    world.next_day()
    world.traffic(A, B, C)
    world.next_day()
    _, gap, after, last = world.nights(without=[(1, 1)])
    assert (gap.report.verdict, violations(after), last.report.verdict) == ("undecided", [], CLEAN)
    assert received(after) == [("ann", "BROADCAST"), ("bob", "BROADCAST"), ("cid", "BROADCAST"), ("cid", "TOPIC")]


@pytest.mark.long
def test_the_audit_recovers_from_a_day_that_no_log_has(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(settling, "GIVE_UP_DAYS", 2)
    world = RestatingWorld()
    world.subscribe(C)
    world.traffic(A, B, C)
    world.next_day()
    for host in (A, C):
        world.send_on(host, Kind.UNSUB)
        world.subs[host].clear()
    world.subscribe(A)
    world.traffic(A, B, C)
    world.next_day()
    for _ in range(2):
        world.next_day()
        world.traffic(A, B, C)
    world.send(C, to=A)
    world.replicate()
    *_, giving_up, last = world.nights(without=[(1, 1), (2, 1)])
    assert of_severity(giving_up.report, "violation") == []
    assert (of_severity(last.report, "violation", "undecided"), received(last)) == ([], EVERYBODY)


def test_a_message_from_before_the_logs_may_be_sent_again() -> None:
    world = RestatingWorld()
    world.send(C)
    world.deliver_all()
    world.next_day()
    world.number[C] -= 1
    again = world.send(C)
    world.replicate()
    for station in (1, 2):
        world.log_duplicate(again, station=station)
    world.send(C)
    world.deliver_all()
    (night,) = world.nights(1)
    assert night.report.verdict == CLEAN


@pytest.mark.long
def test_what_a_station_has_yet_to_order_after_its_restatement_is_not_settled() -> None:
    world = RestatingWorld()
    world.next_day()
    world.now -= HOUR
    world.traffic(A, B, C)
    world.send_on(B, Kind.TOPIC)
    world.next_day(())
    world.deliver_all()
    assert received(world.nights(1)[-1]) == [("ann", "TOPIC")]


@pytest.mark.long
def test_a_station_with_a_gap_cannot_end_a_subscription_at_another() -> None:
    world = RestatingWorld()
    world.next_day(())
    world.next_day()
    world.omit(2, "restated_sub")
    world.send_on(C, Kind.TOPIC)
    world.replicate()
    world.skip(A, 1)
    assert ("missing", "ann") in violations(world.nights(without=[(2, 1)])[-1])


def test_a_gap_cannot_hide_the_end_of_a_subscription_at_an_intact_station() -> None:
    world = RestatingWorld()
    world.next_day()
    world.subs[A].clear()
    world.next_day()
    world.send_on(C, Kind.TOPIC)
    world.replicate()
    world.skip(A, 1)
    assert violations(world.nights(without=[(2, 1)])[-1]) == [("missing", "ann")]


@pytest.mark.long
def test_nothing_is_kept_for_a_host_that_has_expired_again_in_a_gap() -> None:
    world = RestatingWorld()
    world.log_expired(C, station=1)
    world.attach(C, 1, gap=True)
    world.next_day(())
    world.next_day()
    for station in (1, 2):
        world.change(station, "restated_host", {"host": C}, what=EXPIRED, life=3)
    world.traffic(A, B)
    report = world.nights(without=[(1, 1)])[-1].report
    assert (report.verdict, report.table("pending").to_pylist()) == (CLEAN, [])


@pytest.mark.long
def test_a_gap_cannot_hide_an_expiry_at_an_intact_station() -> None:
    world = RestatingWorld()
    world.next_day(())
    world.next_day()
    world.change(2, "restated_host", {"host": C}, what=EXPIRED, life=1)
    world.traffic(A, B)
    world.base[C] = list(world.vector[1])
    world.attach(C, 1, gap=True)
    assert violations(world.nights(without=[(2, 1)])[-1]) == [("gap_unexplained", "cid")]


@pytest.mark.long
@pytest.mark.parametrize("what", [EXPIRED, LEFT])
def test_a_repair_that_wrongly_ends_a_membership_hides_no_loss(what: int) -> None:
    world = RestatingWorld()
    world.next_day()
    world.change(1, "restated_host", {"host": C}, what=what)
    world.traffic(A, B)
    world.next_day()
    world.skip(C, 1)
    found = of_severity(world.nights(1)[-1].report, "violation", "undecided")
    assert {(row["kind"], row["host"]) for row in found} == {("below_window", "cid")}


def test_an_unfinished_restatement_repairs_nothing() -> None:
    world = RestatingWorld()
    world.next_day()
    world.omit(1, "restated")
    world.traffic(A, B, C)
    (night,) = world.nights(1)
    assert night.report.verdict == "undecided"


def test_a_restatement_may_span_segments_but_not_a_missing_one() -> None:
    def restating(segments: list[Segment]) -> list[int]:
        return [each.station for each in audit(segments).roster.restatements]

    world = RestatingWorld()
    world.next_day()
    segments = world.segments(size=3)
    assert restating(segments) == [1, 2]
    del segments[-2]
    assert restating(segments) == [1]


def replace_incarnation(world: RestatingWorld) -> None:
    for event in ("restated_host", "restated_sub", "restated_session"):
        world.change(1, event, {"host": A}, incarnation=99)


FALSE_RESTATEMENTS: dict[str, Callable[[RestatingWorld], None]] = {
    "at position 6": lambda world: world.change(1, "restated_session", {"host": A}, c=6),
    "session 5": lambda world: world.change(1, "restated_session", {"host": A}, e=5),
    "past a message": lambda world: world.change(1, "restated_host", {"host": A}, passed=list(world.vector[1])),
    "omits host ann": lambda world: world.omit(1, "restated_host", host=A),
    "omits a subscription": lambda world: world.change(1, "restated_sub", {"host": A}, topic=OTHER),
    "has expired": lambda world: world.change(1, "restated_host", {"host": A}, what=EXPIRED, life=1),
    "an incarnation": replace_incarnation,
}


def ann_sleeps() -> RestatingWorld:
    world = RestatingWorld()
    world.traffic(B, C)
    return world


@pytest.fixture(scope="module")
def carried() -> CarriedState:
    return ann_sleeps().nights()[0].state


@pytest.mark.full("past a message", "omits host ann", "omits a subscription", "an incarnation", "at position 6")
@pytest.mark.long
@pytest.mark.parametrize("lie", FALSE_RESTATEMENTS)
def test_a_false_restatement_is_a_violation_and_hides_no_loss(lie: str, carried: CarriedState) -> None:
    world = ann_sleeps()
    world.next_day()
    FALSE_RESTATEMENTS[lie](world)
    world.next_day(())
    world.skip(A, 1)
    lied = run_night(world.days(3), day_of(NOON + DAY), carried)
    lost = run_night(world.days(3), day_of(NOON + 2 * DAY), lied.state)
    assert set(violations(lied)) == {("restatement_differs", "ann")}
    assert any(lie in str(row["witness"]) for row in of_severity(lied.report, "violation"))
    assert violations(lost) == [("missing", "ann")] * 2


def test_events_of_a_later_release_do_not_keep_a_segment_unsettled(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def renamed(events: dict[str, object]) -> bytes:
        return dumps({"novel" if name == "restating" else name: each for name, each in events.items()}, canonical=True)

    monkeypatch.setattr(writer, "dumps", renamed)
    monkeypatch.setattr(synthetic_logs, "SegmentHeader", partial(SegmentHeader, software="roamcast 99.0.0"))
    synthetic_logs.write(synthetic_logs.Shape(20, stations=1, hosts=2, moves=0, days=1), tmp_path)
    night = run_night(tmp_path, synthetic_logs.FIRST_DAY, CarriedState())
    assert "unknown_skipped" in night.report.findings["kind"].to_pylist()
    assert night.state.read_from == {(1, 1): 24}
