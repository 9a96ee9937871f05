"""A delivery that overlaps a gap is unchecked until the next restatement, and all others stay checked."""

from __future__ import annotations

import pytest

from roamcast.analytics.model.days import DAY
from roamcast.analytics.nightly.nights import Night
from roamcast.middleware.model.delivery_log import BEFORE
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import INCARNATION, A, B, C, of_severity, resume
from tests.unit.analytics.auditing import audit, run_night
from tests.unit.analytics.counting_world import CountingWorld
from tests.unit.analytics.night_series import day, delivered, found, nights, summary_of, violations, without
from tests.unit.analytics.restating_world import RestatingWorld
from tests.unit.analytics.topic_world import reinstall

pytestmark = pytest.mark.usefixtures("without_charts")


def findings(world: RestatingWorld, days: int) -> set[tuple[object, ...]]:
    """Return the findings about hosts if the second day of station 2 is missing."""
    report = audit(each for each in world.days(days) if (each.station, each.header["seq"]) != (2, 2))
    rows = of_severity(report, "violation", "undecided")
    return {(row["severity"], row["kind"], row["host"]) for row in rows if row["host"]}


def after_the_gap() -> RestatingWorld:
    world = RestatingWorld((A, B))
    for _ in range(3):
        world.next_day()
    return world


def test_a_gap_hides_no_session_of_a_host_that_is_enrolled_later() -> None:
    world = after_the_gap()
    world.enrol(C)
    world._make(1, Kind.JOIN, C, INCARNATION[C], 1, (0, 0), 0)
    world.replicate()
    world.attach(C, 1)
    assert findings(world, days=4) == {("undecided", "evidence", "bob")}


def test_an_entry_that_is_still_in_transit_does_not_extend_an_old_gap() -> None:
    world = after_the_gap()
    world.attach(A, 2)
    world.send(B)
    world.replicate()
    world.skip(A, 1)
    world.next_day()
    world.send(A)
    assert ("violation", "missing", "ann") in findings(world, days=5)


def test_a_log_that_ends_early_may_explain_the_restatement_of_another_station() -> None:
    world = RestatingWorld((A, B))
    world.next_day()
    world.attach(A, 2)
    [sub] = world.subs[A].values()
    world.ended(A, sub, world.e[A], BEFORE, BEFORE)
    world.subs[A].clear()
    world._make(2, Kind.PROGRESS, 0, 0, 0, (0, 0), 0)
    world.replicate()
    world.next_day((1,))
    report = audit(each for each in world.days(3) if each.station == 1 or each.header["seq"] == 1)
    assert of_severity(report, "violation") == []
    assert "restatement_differs" in {row["kind"] for row in of_severity(report, "undecided")}


def hosts_in_doubt(world: RestatingWorld) -> set[object]:
    """Return the undecided hosts of the third night, which lacks the log of station 2."""
    _, _, night = world.nights(without=[(2, 2)])
    return {row["host"] for row in of_severity(night.report, "undecided")} - {""}


def test_a_gap_does_not_hide_a_session_that_an_earlier_night_has_settled() -> None:
    world = RestatingWorld((A, B))
    world.next_day()
    world.attach(A, 1)
    world.now += DAY - world.now % DAY - 60_000_000
    world.traffic(A, B)  # so that the next night reads the session's segment again
    world.next_day()
    assert hosts_in_doubt(world) == {"bob"}


def test_a_host_at_another_station_stays_checked_during_a_gap() -> None:
    world = CountingWorld()
    world.next_day()
    broadcast, _ = world.traffic(B, C)
    world.ack(A, lambda entries: entries[1:])
    [night] = nights(without(world.days(3), (2, 2)), [1])
    assert violations(night) == {("not_sent", "ann", broadcast)}
    assert summary_of(night)["coverage"]["unchecked_hosts"] == ["bob"]


def test_a_skip_before_a_gap_is_a_violation() -> None:
    world = CountingWorld()
    world.traffic(A, C)
    world.ack(B, lambda entries: [])
    for _ in range(2):
        world.next_day()
    assert ("violation", "not_sent", "bob") in findings(world, days=3)


def bob_sleeps_through_a_loss() -> CountingWorld:
    """Station 2 is lost on day 1 with its segment of that day. A message waits for bob, who was there. It is day 3."""
    world = CountingWorld()
    world.next_day()
    world.send(C, to=B)
    closed = world.log_closed(2, station=1)[2]
    for _ in range(2):
        world.next_day([1])
        world.logs[1][-1][2][-1] = closed
    return world


def after_the_loss(world: CountingWorld, days: int) -> list[Night]:
    segments = [each for each in world.days(days) if each.station == 1 or each.header["seq"] == 1]
    return nights(segments, range(1, days))[1:]


def test_only_the_night_that_acknowledges_what_overlaps_a_loss_is_undecided() -> None:
    world = bob_sleeps_through_a_loss()
    world.attach(B, 1)
    for _ in range(2):
        world.now += DAY
        world.send(C, to=B)
        world.ack(B)
    away, back, reading, later = map(summary_of, after_the_loss(world, days=6))
    assert [each["verdict"] for each in (away, back, reading, later)] == ["clean", "clean", "undecided", "clean"]
    assert reading["coverage"]["unchecked_deliveries"] == [{"host": "bob", "deliveries": 1, "reason": "gap"}]
    assert (reading["coverage"]["deliveries"]["checked"], later["coverage"]["doubt_count"]) == (1, 1)


def test_a_loss_excuses_no_message_that_was_sent_after_the_next_restatement() -> None:
    world = bob_sleeps_through_a_loss()
    message = world.send(C, to=B)
    world.skip(B, 1)
    *_, night = after_the_loss(world, days=4)
    assert violations(night) == {("missing", "bob", message)}
    assert [kind for kind, *_ in found(night)].count("unverified") == 1


@pytest.mark.long
def test_a_late_start_of_the_audit_leaves_no_doubt_about_hosts_that_have_caught_up(monkeypatch) -> None:
    world = RestatingWorld()
    for _ in range(3):
        world.traffic(A, B, C)
        world.next_day()
    floor = world.received_vector(B)
    world.send(C, to=B)
    world.replicate()
    world.ack(B)
    world.now += DAY
    reinstall(world, monkeypatch, floor)
    world.ack(B)
    segments = without(world.days(5), (1, 1), (2, 1))
    *earlier, before = nights(segments, (1, 2, 3))
    states = {day(3): earlier[-1].state, day(2): earlier[0].state}
    repeating = run_night(segments, day(4), before.state, state_before=states.get)
    assert [doubt for doubt in before.report.doubts if doubt.host] == []
    assert (found(repeating), delivered(repeating)) == ([], 1)


@pytest.mark.parametrize("report", ["within the log", "by its position", "by its token"])
def test_an_entry_in_transit_excuses_a_loss_only_if_the_host_reports_more_than_the_log_has(report: str) -> None:
    world = RestatingWorld((A, B))
    uploaded, before = len(world.logs[1]), list(world.vector[1])
    message = world.send(A)
    world.replicate()
    if report == "by its position":
        world.ack(A)
    resume(world, A, 2, world.vector[2], before, alone=True)
    world.log_token(A, station=2, epoch=2, given=list(world.vector[2] if report == "by its token" else before))
    world.change(2, "resumed", {"host": A}, acked=list(world.vector[2]))
    del world.logs[1][uploaded:]
    made = audit(world.days(1))
    assert "origin_log_missing" in {row["kind"] for row in of_severity(made, "undecided")}
    lost = [(row["kind"], row["slot"], row["n"]) for row in of_severity(made, "violation")]
    assert lost == ([("missing", *message)] if report == "within the log" else [])


def test_an_entry_that_its_origin_orders_on_the_next_day_leaves_the_night_clean() -> None:
    world = RestatingWorld((A, B))
    uploaded = len(world.logs[1])
    world.send(A)
    world.replicate()
    world.logs[1][uploaded:] = [(wall + DAY, *event) for wall, *event in world.logs[1][uploaded:]]
    assert [night.report.verdict for night in nights(world.days(2), (0, 1))] == ["clean", "clean"]
