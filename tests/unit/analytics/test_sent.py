"""The comparison of what stations have sent with what they owed, without any journal."""

from __future__ import annotations

import pytest

from roamcast.analytics.model.days import DAY, HOUR
from roamcast.analytics.report.summary import summary
from roamcast.middleware.model.delivery_log import NO_COUNT, place
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import A, B, C
from tests.unit.analytics.auditing import audit
from tests.unit.analytics.counting_world import CountingWorld, three_messages
from tests.unit.analytics.night_series import delivered, found, nights
from tests.unit.analytics.reports import about
from tests.unit.analytics.restating_world import RestatingWorld
from tests.unit.analytics.topic_world import TOPIC, reinstall


def inferred(report):
    return {row["reason"]: row["count"] for row in report.workspace.fetch("inferred_counts")}


def swapped(entries):
    (first, *one), (second, *other), third = entries
    return [(first, *other), (second, *one), third]


def test_correct_stations_have_every_delivery_counted_once() -> None:
    world = CountingWorld()
    world.traffic(A, B)
    world.now += DAY - world.now % DAY - 60_000_000  # the next night reads this segment again
    world.traffic(A, B)
    world.next_day()
    world.attach(C, 2)
    world.traffic(A, B, C)
    assert [(found(each), delivered(each), inferred(each.report)) for each in world.nights()] == [
        ([], 7, {}),
        ([], 6, {}),
    ]


@pytest.mark.parametrize("index", range(3))
def test_one_omitted_message_is_named_and_is_no_delivery(index) -> None:
    world = CountingWorld()
    messages = three_messages(world)
    world.ack(A, lambda entries: entries[:index] + entries[index + 1 :])
    [night] = world.nights()
    assert (night.report.verdict, found(night)) == ("violated", [("not_sent", "ann", messages[index])])
    assert (delivered(night), inferred(night.report)) == (3, {"mismatch": 2})
    assert summary(night, about())["coverage"]["sentence"].startswith("1 message was owed and never sent.")


def test_a_backlog_of_an_earlier_day_that_was_not_sent_at_all_is_listed() -> None:
    world = CountingWorld()
    messages = three_messages(world)
    world.next_day()
    world.attach(A, 2)
    world.ack(A, lambda entries: [])
    night = world.nights()[1]
    assert (found(night), delivered(night)) == ([("not_sent", "ann", each) for each in messages], 0)


@pytest.mark.parametrize(
    ("sent", "expected"),
    [
        (lambda entries: entries[:1], ("not_sent", "violation", 2)),
        (swapped, ("sent_other", "violation", 1)),
        (lambda entries: [*entries[:2], (7, 1, 4)], ("sent_other", "violation", 1)),
        (lambda entries: [*entries, entries[0]], ("sent_extra", "undecided", 1)),
    ],
    ids=["two omitted", "swapped", "replaced", "repeated"],
)
def test_another_difference_is_reported_with_its_range(sent, expected) -> None:
    world = CountingWorld()
    three_messages(world)
    world.ack(A, sent)
    [row] = audit(world.segments()).findings.to_pylist()
    assert (row["kind"], row["severity"], row["count"]) == expected
    assert (row["host"], row["other_place"], row["place"]) == ("ann", place(1, 5), place(1, 7))
    assert "positions 5 to 7 in session 1" in row["witness"]


def test_the_same_fault_on_two_days_is_reported_by_both_nights_and_no_later_one() -> None:
    world = CountingWorld()
    for _ in range(2):
        three_messages(world)
        world.ack(A, lambda entries: entries[:1])
        world.next_day()
    assert [each.report.verdict for each in world.nights()] == ["violated", "violated", "clean"]


def test_the_stretches_of_a_skipped_night_are_compared_by_the_next() -> None:
    world = CountingWorld()
    world.next_day()
    messages = three_messages(world)
    world.ack(A, lambda entries: entries[1:])
    world.next_day()
    assert found(nights(world.days(3), (0, 2))[1]) == [("not_sent", "ann", messages[0])]


def test_the_deliveries_of_an_older_station_are_inferred() -> None:
    world = RestatingWorld()
    world.traffic(A)
    report = audit(world.segments())
    assert (report.verdict, inferred(report)) == ("clean", {"older_station": 3})


def test_what_a_restarted_station_learns_from_the_next_hello_is_inferred() -> None:
    world = CountingWorld()
    world.traffic(A)
    world.logs[1][-1][2][4:] = NO_COUNT
    world.attach(A, 1)
    world.traffic(A)
    report = audit(world.segments())
    assert (report.verdict, inferred(report)) == ("clean", {"no_count": 2})


def test_a_count_that_a_fast_clock_logs_after_midnight_is_no_surplus() -> None:
    world = CountingWorld()
    world.traffic()
    world.now += DAY - world.now % DAY - 60_000_000
    world.ack(A)
    world.attach(A, 2)
    for row in world.logs[1][-2:]:
        row[0] += 120_000_000
    world.now += 120_000_000
    assert [(found(each), inferred(each.report)) for each in world.nights()] == [([], {"no_count": 2}), ([], {})]


@pytest.mark.parametrize(
    ("kept", "verdict", "reasons"),
    [((0, 1, 2), "clean", {"subscription_ended": 2}), ((0, 2), "clean", {}), ((0, 1), "violated", {"mismatch": 2})],
)
def test_the_end_of_a_subscription_excuses_only_additional_messages(kept, verdict, reasons) -> None:
    world = CountingWorld()
    three_messages(world)
    world.ended(A, world.subs[A][TOPIC], 1, world.acked[A], len(world.order[1]))
    world.ack(A, lambda entries: [entries[index] for index in kept])
    report = audit(world.segments())
    assert (report.verdict, inferred(report)) == (verdict, reasons)


def test_a_message_that_follows_the_end_of_its_subscription_is_a_surplus() -> None:
    world = CountingWorld()
    world.ended(A, world.subs[A][TOPIC], 1, world.acked[A], len(world.order[1]))
    world.send_on(B, Kind.TOPIC)
    world.deliver_all()
    assert found(world.nights()[0]) == [("sent_extra", "ann", (0, 0))]


@pytest.mark.long("0-True-True-violated", "2-True-True-clean")
@pytest.mark.parametrize(
    ("index", "is_logged", "is_next_day", "verdict"),
    [
        (2, True, False, "clean"),
        (2, False, False, "violated"),
        (2, True, True, "clean"),
        (0, True, True, "violated"),
    ],
)
def test_only_a_direct_message_may_have_lost_its_body_with_its_station(index, is_logged, is_next_day, verdict) -> None:
    world = CountingWorld()
    messages = three_messages(world)
    world.log_closed(2, station=1)
    if is_logged:
        world.log_body_lost(messages[2], station=1)
    world.attach(A, 1, gap=True)
    if is_next_day:
        world.next_day(stations=(1,))
        world.logs[1][-1][2][2] = [2, 0, world.vector[1][2]]
        world.next_day(stations=())
    world.ack(A, lambda entries: entries[:index] + entries[index + 1 :])
    night = world.nights()[-1]
    assert night.report.verdict == verdict
    assert [kind for kind, _, _ in found(night) if kind != "discontinuity"] == ["not_sent"] * (verdict != "clean")
    assert delivered(night) == 2 + (not is_next_day)


@pytest.mark.parametrize("values", [(1 << 62, 0, 0), (1, 1 << 62, 0), (1, 0, -(1 << 63)), (1 << 40, 7, 7)])
def test_an_absurd_count_does_not_stop_the_audit(values) -> None:
    world = CountingWorld()
    world.log_ack(A, station=1, epoch=1, cursor=world.acked[A], counts=values)
    assert audit(world.segments()).verdict == "undecided"


@pytest.mark.parametrize(("kept", "verdict"), [((2, 3), "clean"), ((0, 3), "undecided"), ((0, 1, 2), "violated")])
def test_a_new_device_need_not_get_what_the_old_one_has_acknowledged(monkeypatch, kept, verdict) -> None:
    world = CountingWorld()
    floor = list(world.vector[2])
    for _ in range(3):
        world.send(C)
    world.deliver_all()
    reinstall(world, monkeypatch, floor)
    world.send(C)
    world.replicate()
    world.ack(B, lambda entries: [entries[index] for index in kept])
    assert audit(world.segments()).verdict == verdict


def test_a_shortfall_that_a_missing_segment_may_explain_is_no_reason_to_resend() -> None:
    world = CountingWorld()
    world.attach(A, 2)
    world.attach(A, 1)
    world.traffic()
    world.ack(A, lambda entries: entries[:1])
    [night] = world.nights(without=[(2, 0)])
    [group] = (each for each in summary(night, about())["findings"] if each["kind"] == "not_sent")
    assert group["severity"] == "undecided"
    assert group["remedy"].startswith("Fix the root cause first")
    assert group["examples"][0]["lead"].startswith("host ann may have missed")


@pytest.mark.long
def test_the_settled_messages_that_a_new_device_gets_again_are_no_surplus(monkeypatch) -> None:
    world = CountingWorld()
    floor = list(world.vector[2])
    world.traffic(A, B, C)
    world.next_day()
    reinstall(world, monkeypatch, floor)
    world.traffic(B)
    assert found(world.nights()[1]) == []

    world.now += HOUR
    world.traffic()
    world.ack(B, lambda entries: [*entries, *entries])
    assert {kind for kind, _, _ in found(world.nights()[1])} == {"sent_extra"}
