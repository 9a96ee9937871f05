"""Doubts over many nights cause no false violation, hide no later loss, and are never called clean."""

from __future__ import annotations

from typing import Any

import pytest

from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.nightly.nights import Night
from roamcast.analytics.report import plain
from roamcast.analytics.report.page import page
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import INCARNATION, NOON, A, B, C
from tests.unit.analytics.counting_world import CountingTopicWorld, CountingWorld, attached_counting_world
from tests.unit.analytics.night_series import day, delivered, found, nights, summary_of, violations, without
from tests.unit.analytics.restating_world import RestatingWorld
from tests.unit.analytics.states import as_of_0_3
from tests.unit.analytics.topic_world import (
    DAY,
    FAMILY,
    TOPIC,
    TopicWorld,
    attached_world,
    broadcast_at_noon,
    skip_ahead,
)

pytestmark = pytest.mark.usefixtures("without_charts")


def listed(report: dict[str, Any]) -> list[tuple[str, str, str, int]]:
    return [(row["host"], row["cause"], row["since"], row["deliveries"]) for row in report["coverage"]["doubts"]]


# ---- a lost station ----

AFTER_LOSS, TOPIC_AFTER_LOSS = (1, 4), (1, 5)


def station_is_lost() -> TopicWorld:
    """On day 1 ann joins bob at station 2. Both acknowledge a message and sleep, and the station is lost."""
    world = attached_world()
    world.send_on(B, Kind.SUB)
    world.deliver_all()
    world.now += DAY
    world.attach(A, 2)
    broadcast_at_noon(world, 1, A, B, C)
    world.log_closed(2, station=1)
    assert (broadcast_at_noon(world, 2, C), world.send_on(C, Kind.TOPIC)) == (AFTER_LOSS, TOPIC_AFTER_LOSS)
    world.now = NOON + 11 * DAY
    return world


def survivors(world: TopicWorld) -> list[Segment]:
    return [segment for segment in world.days(13) if segment.station == 1 or segment.header["seq"] == 1]


@pytest.fixture(scope="module")
def after_loss() -> CarriedState:
    loss, next_night = nights(survivors(station_is_lost()), (1, 2))
    assert (loss.report.verdict, found(next_night), next_night.state.provisional) == ("undecided", [], False)
    return next_night.state


@pytest.mark.long
def test_sleepers_of_a_lost_station_leave_only_the_night_of_their_return_undecided(after_loss: CarriedState) -> None:
    world = station_is_lost()
    for host in (A, B):
        world.attach(host, 1)
        world.ack(host)
    back, later = map(summary_of, nights(survivors(world), (11, 12), after_loss))

    assert (back["verdict"], back["counts"]["deliveries"]) == ("undecided", 3)
    assert listed(back) == [(host, "log_lost", day(1), count) for host, count in (("", 0), ("ann", 1), ("bob", 1))]
    assert (later["verdict"], later["counts"]["stations"], listed(later)[0]) == ("clean", 1, listed(back)[0])
    for text in (plain.text(later), page(later)):
        assert "The logs show no deliveries. 3 hosts were checked." in text
        assert f"was lost, and may have logged more after segment 1 (since {day(1)}; outside this verdict)" in text


@pytest.mark.full("same day")
@pytest.mark.long
@pytest.mark.parametrize("days", [0, 2], ids=["same day", "after a restatement"])
def test_a_lost_station_may_have_ended_only_the_subscriptions_of_its_own_hosts(days: int) -> None:
    world = RestatingWorld()
    world.subscribe(B)
    world.next_day()
    world.ended(B, world.subs[B].pop(TOPIC), 1, world.acked[B], world.acked[B])
    closed = world.log_closed(2, station=1)[2]
    world.attach(B, 1)
    world.announce_presence(B)
    for _ in range(days):
        world.next_day([1])
        world.logs[1][-1][2][-1] = closed
    world.now += DAY // 2
    message = world.send_on(C, Kind.TOPIC)
    for host in (A, B):
        world.skip(host, 1)
    assert violations(nights(survivors(world), range(1, days + 2))[-1]) == {("missing", "ann", message)}


@pytest.mark.long
def test_a_sleeper_of_a_lost_station_may_return_as_a_new_incarnation(after_loss: CarriedState) -> None:
    world = station_is_lost()
    world.log_session(A, station=1, incarnation=INCARNATION[A] - 1, epoch=1, base=world.received_vector(A))
    world.log_ack(A, station=1, incarnation=INCARNATION[A] - 1, epoch=1, cursor=len(world.order[1]))
    [night] = nights(survivors(world), [11], after_loss)
    assert (set(found(night)), delivered(night)) == ({("evidence", "ann", (0, 0)), ("unverified", "ann", (1, 3))}, 1)


@pytest.mark.parametrize(("host", "severity"), [(C, "violation"), (B, "info")], ids=["sent since", "silent since"])
def test_a_lost_station_excuses_no_send_that_follows_a_later_one(
    after_loss: CarriedState, host: int, severity: str
) -> None:
    world = station_is_lost()
    world.attach(host, 1)
    world.number[host] += 1
    world.send(host)
    [night] = nights(survivors(world), [11], after_loss)
    assert [row["severity"] for row in night.report.findings.to_pylist() if row["kind"] == "send_lost"] == [severity]


def test_a_station_that_was_declared_lost_may_still_have_accepted_a_send(after_loss: CarriedState) -> None:
    world = station_is_lost()
    world.attach(C, 2)
    world.send(C)
    world.attach(C, 1)
    world.send(C)
    [night] = nights(survivors(world), [11], after_loss)
    assert [(row["kind"], row["severity"]) for row in night.report.findings.to_pylist()] == [("send_lost", "info")]


def test_a_state_of_an_older_version_gets_its_doubts(after_loss: CarriedState) -> None:
    state = as_of_0_3(after_loss, mail_unsure=[1])
    world = station_is_lost()
    world.attach(B, 1)
    [night] = nights(survivors(world), [11], state)
    assert set(found(night)) == {("evidence", "bob", (0, 0)), ("unverified", "bob", (1, 3))}
    assert [(gap.station, gap.cause) for gap in night.state.doubts[:2]] == [(1, "logs_given_up"), (2, "log_lost")]


def test_the_first_night_after_an_unaudited_loss_names_the_lost_log() -> None:
    world = station_is_lost()
    world.attach(B, 1)
    report = summary_of(*nights(survivors(world), [11]))
    assert report["verdict"] == "undecided" and "station station2 was lost" in report["sentence"]
    assert not any("report the fault" in group["remedy"] for group in report["findings"])


@pytest.mark.long
def test_the_backlog_of_a_host_that_was_enrolled_in_a_lost_segment_is_not_called_clean() -> None:
    world = CountingTopicWorld()
    world.enrol(C)
    world.attach(C, 1)
    world.now += DAY
    world.enrol(B)
    world.replicate()
    world.log_closed(2, station=1, cut=1)
    broadcast_at_noon(world, 2, C)
    world.now += DAY
    world.attach(B, 1)
    world.ack(B)
    broadcast_at_noon(world, 4, B, C)
    *_, back, later = nights(survivors(world), (1, 2, 3, 4))
    assert (found(back), found(later), delivered(later)) == ([("sent_extra", "bob", (0, 0))], [], 2)


# ---- logs with restatements ----


def test_nights_after_a_restatement_are_clean_while_the_gap_is_awaited() -> None:
    world = RestatingWorld()
    for _ in range(3):
        world.next_day()
        world.traffic(A, B, C)
    world.next_day()
    broadcast, _ = world.traffic(A, C)
    world.skip(B, 2)
    gap, passing, after, planted = nights(without(world.days(5), (2, 2)), (1, 2, 3, 4))

    report = summary_of(after)
    assert summary_of(passing)["coverage"]["unchecked_hosts"] == ["bob"]  # the first log that shows him past the gap
    assert (gap.report.verdict, report["verdict"], report["provisional"]) == ("undecided", "clean", True)
    assert (report["missing"]["stations"], listed(report)[0]) == ([2], ("", "segment_missing", day(1), 0))
    assert violations(planted) == set(found(planted)) == {("missing", "bob", broadcast)}
    [arrived] = nights(world.days(5), [2], gap.state)
    assert (found(arrived), arrived.state.provisional, arrived.state.doubts) == ([], False, ())


def ann_sleeps_through_a_gap(*, broadcasts: bool = True) -> RestatingWorld:
    """Station 1's segment of day 1 will be missing. Ann, who is there, last acknowledged on day 0. It is day 2."""
    world = RestatingWorld()
    world.subscribe(A, FAMILY)
    world.next_day()
    world.send_on(B, Kind.TOPIC, FAMILY | B)
    if broadcasts:
        world.send(B)
    world.replicate()
    world.ack(B)
    world.next_day()
    return world


@pytest.fixture(scope="module")
def awaiting() -> CarriedState:
    return nights(without(ann_sleeps_through_a_gap().days(2), (1, 2)), [1])[0].state


def after_gap(world: RestatingWorld, state: CarriedState, *numbers: int) -> list[Night]:
    return nights(without(world.days(4), (1, 2)), numbers, state)


def test_a_skip_of_what_overlaps_a_gap_is_undecided_on_its_day(awaiting: CarriedState) -> None:
    world = ann_sleeps_through_a_gap()
    world.skip(A, 2)
    [night] = after_gap(world, awaiting, 2)
    assert (violations(night), night.report.verdict) == (set(), "undecided")
    assert summary_of(night)["coverage"]["unchecked_deliveries"] == [{"host": "ann", "deliveries": 2, "reason": "gap"}]


def test_a_topic_message_from_the_missing_part_of_an_order_is_undecided_on_its_day(awaiting: CarriedState) -> None:
    world = ann_sleeps_through_a_gap(broadcasts=False)
    world.attach(A, 1)
    world.ack(A)
    back, later = after_gap(world, awaiting, 2, 3)
    assert (summary_of(back)["coverage"]["unchecked_hosts"], found(later)) == (["ann"], [])


@pytest.mark.parametrize(("is_notified", "kind"), [(False, "evidence"), (True, "gap_unexplained")])
def test_the_doubts_of_a_skipped_night_fall_to_the_next(awaiting: CarriedState, is_notified: bool, kind: str) -> None:
    world = ann_sleeps_through_a_gap()
    if is_notified:
        world.base[A] = list(world.vector[1])
    world.attach(A, 1, gap=is_notified)
    world.ack(A)
    [night] = after_gap(world, awaiting, 3)
    assert (night.report.verdict, found(night)[-1]) == ("undecided", (kind, "ann", (0, 0)))


# ---- logs without restatements ----


@pytest.mark.long
def test_hosts_whose_sessions_began_before_the_logs_are_not_called_clean() -> None:
    world = attached_counting_world()
    broadcast_at_noon(world, 0, A, B, C)
    broadcast_at_noon(world, 1, A, B, C)
    world.attach(C, 1)
    for number in (8, 9, 9):
        broadcast_at_noon(world, number, A, B, C)
    for host in (A, B):
        world.log_host(host, station=1, name={A: "ann", B: "bob"}[host])
    world.now = NOON + 10 * DAY
    for host in (A, B):
        world.attach(host, 1)
    broadcast_at_noon(world, 10, A, B, C)
    *_, blind, seeing = nights(without(world.days(11), (1, 1), (2, 1)), (1, 8, 9, 10))

    coverage = summary_of(blind)["coverage"]
    assert (blind.report.verdict, coverage["unchecked_hosts"]) == ("undecided", ["ann", "bob"])
    assert (coverage["hosts"], coverage["deliveries"]) == (
        {"checked": 1, "unchecked": 2},
        {"checked": 2, "unchecked": 4},
    )
    assert (found(seeing), delivered(seeing)) == ([], 3)


@pytest.mark.long
@pytest.mark.parametrize("stations", [(), (1, 2)], ids=["not restated", "restated"])
def test_a_backlog_from_before_the_logs_is_undecided_on_each_day_of_its_delivery(stations: tuple[int, ...]) -> None:
    world = CountingWorld()
    world.send(C)
    world.send(C)
    world.replicate()
    world.ack(A)
    world.ack(C)
    world.next_day(stations)
    for host in (A, C):
        world.attach(host, 1)
    broadcast_at_noon(world, 1, A, C)
    world.now += 8 * DAY
    world.attach(B, 2)
    world.acked[B] = len(world.order[2]) - 2
    world.log_ack(B, station=2, epoch=2, cursor=world.acked[B])
    for number in (10, 11):
        broadcast_at_noon(world, number, A, B, C)
    *_, begins, finishes, later = nights(without(world.days(12), (1, 1), (2, 1)), (1, 8, 9, 10, 11))
    assert (found(begins), found(later)) == ([("below_window", "bob", (0, 0))], [])
    assert found(finishes) == [("sent_extra", "bob", (0, 0))]


@pytest.mark.long
def test_subscriptions_from_before_the_logs_are_not_called_clean() -> None:
    world = attached_counting_world()
    world.send_on(B, Kind.SUB)
    broadcast_at_noon(world, 0, A, B, C)
    broadcast_at_noon(world, 1, A, B, C)
    for host in (A, B, C):
        world.attach(host, 1)
    world.send_on(A, Kind.SUB)
    world.deliver_all()
    world.now = NOON + 9 * DAY
    world.send_on(C, Kind.TOPIC)
    world.deliver_all()
    night = nights(without(world.days(10), (1, 1), (2, 1)), (1, 8, 9))[-1]
    assert summary_of(night)["coverage"]["unchecked_hosts"] == ["bob"]


def segment_goes_missing() -> TopicWorld:
    """Station 2's segment of day 1 has a message that bob acknowledges there, and that ann sleeps through."""
    world = attached_world()
    broadcast_at_noon(world, 0, A, B, C)
    broadcast_at_noon(world, 1, B, C)
    broadcast_at_noon(world, 2, C)
    world.now = NOON + 9 * DAY
    return world


@pytest.fixture(scope="module")
def given_up() -> CarriedState:
    return nights(without(segment_goes_missing().days(9), (2, 2)), (1, 8))[-1].state


@pytest.mark.long
def test_a_log_that_was_given_up_may_have_held_the_end_of_a_subscription() -> None:
    world = attached_world()
    subscription = world.send_on(B, Kind.SUB)
    world.deliver_all()
    world.now += DAY
    world.ended(B, subscription, 1, world.acked[B], world.acked[B])
    world.now += 8 * DAY
    world.send_on(C, Kind.TOPIC)
    world.replicate()
    skip_ahead(world, B, 1)
    night = nights(without(world.days(10), (2, 2)), (1, 8, 9))[-1]
    assert (night.report.verdict, summary_of(night)["coverage"]["unchecked_hosts"]) == ("undecided", ["bob"])


def test_a_delivery_from_the_missing_part_of_an_order_is_undecided_on_its_day(given_up: CarriedState) -> None:
    world = segment_goes_missing()
    world.attach(A, 2)
    world.ack(A)
    [night] = nights(without(world.days(10), (2, 2)), [9], given_up)
    coverage = summary_of(night)["coverage"]
    assert (night.report.verdict, coverage["unchecked_hosts"]) == ("undecided", ["ann"])
    assert {"host": "ann", "deliveries": 1, "reason": "gap"} in coverage["unchecked_deliveries"]
    assert "1 of 3 hosts could not be checked in full" in coverage["sentence"]


@pytest.mark.long
def test_station_mail_in_a_log_that_was_given_up_is_excused_and_later_mail_is_not() -> None:
    world = attached_world()
    for number, (days, position) in enumerate([(0, 1), (1, 2), (9, 3), (10, 0), (10, 4)], 1):
        world.now = max(world.now, NOON + days * DAY)
        world.log_posted(number, station=1, to=2)
        if position:
            world.log_arrived(number, station=2, sender=1, position=position)
    *_, after, planted = nights(without(world.days(11), (2, 2)), (1, 8, 9, 10))
    assert (found(after), violations(planted)) == ([], {("mail_lost", "", (1, 4))})
