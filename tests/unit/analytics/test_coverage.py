"""The report tells counted deliveries from inferred and optional ones, and claims no more than was checked."""

from __future__ import annotations

from pathlib import Path

import pytest

from roamcast.analytics.model.days import WHOLE
from roamcast.analytics.report.coverage import unchecked_lines
from roamcast.analytics.report.summary import summary
from roamcast.middleware.model.delivery_log import DIGEST_MODULUS, entry_hash
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import NOON, STEP, A, B, C, resume, story
from tests.unit.analytics.auditing import run_whole
from tests.unit.analytics.night_series import nights
from tests.unit.analytics.reports import about
from tests.unit.analytics.restating_world import RestatingWorld
from tests.unit.analytics.topic_world import DAY, FAMILY, OTHER, TOPIC, attach_with_spool
from tests.unit.analytics.uploads import DAYS, audit, report, rows, upload

pytestmark = pytest.mark.usefixtures("without_charts", "days_are_over")

BEFORE_MIDNIGHT = NOON + DAY // 2 - 25 * STEP
"""A time whose entries the first night leaves unsettled, so that the second one reads them again."""


def test_only_counted_deliveries_are_said_not_to_be_lost(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    world = story()
    hashes = [entry_hash(*values[1:4]) for _, _, values in world.journal[C]]
    _, _, ack = world.find(1, "ack", host=C, c=world.acked[C])
    ack += [world.acked[C] + 1, len(hashes), sum(hashes) % DIGEST_MODULUS]
    upload(world, tmp_path / "logs")
    assert audit(tmp_path, DAYS[0]) == 0
    made, [daily] = report(tmp_path, DAYS[0]), rows(tmp_path, "daily")
    assert "out of order in 5 checked deliveries, but 11 are unchecked" in made["sentence"]
    assert made["coverage"]["sentence"] == (
        "The logs show 16 deliveries, and the stations counted 5 of them as sent. The rest are only inferred from "
        "acknowledgements: 11 from a station before version 0.6.0. 11 deliveries are unchecked."
    )
    assert [daily[name] for name in ("counted", "inferred", "inferred_older_station")] == [5, 11, 11]
    assert made["coverage"]["deliveries"] == {"checked": 5, "unchecked": 11}
    assert made["coverage"]["unchecked_delivery_hosts"] == 2
    listed = made["coverage"]["unchecked_deliveries"]
    assert [(each["deliveries"], each["reason"]) for each in listed] == [(6, "older_station"), (5, "older_station")]
    assert {each["host"] for each in listed} == {"ann", "bob"}
    for shown in (capsys.readouterr().out, (tmp_path / "out" / DAYS[0] / "report.html").read_text()):
        assert f"host {listed[0]['host']}: 6 deliveries from a station before version 0.6.0" in shown
    assert unchecked_lines(made["coverage"], 1)[1:] == ["and 5 more, to 2 hosts in all"]


def test_a_journal_confirms_the_deliveries_that_no_count_covers() -> None:
    [night] = nights(story().segments(journals=(A, B, C)), range(1))
    coverage = summary(night, about())["coverage"]
    assert (coverage["counted"], coverage["deliveries"]) == (0, {"checked": 16, "unchecked": 0})
    assert coverage["unchecked_deliveries"] == []
    assert "Journals confirm 16 of those." in coverage["sentence"]


def optional_by_night(world: RestatingWorld, reason: str) -> list[int]:
    reports = [summary(night, about()) for night in world.nights()]
    assert {each["verdict"] for each in reports} == {"clean"}
    return [each["coverage"]["optional"][reason] for each in reports]


def skip_after_a_resent_subscription(world: RestatingWorld, answer: Kind) -> None:
    """Station 1 accepts ann's SUB, and station 2 gives `answer`. Back at station 1, she skips a message of bob."""
    first = world.send_on(A, Kind.SUB, OTHER)
    resume(world, A, 2, world.received_vector(A), world.received_vector(A), alone=True)
    world.number[A] -= 1
    second = world.send_on(A, answer, OTHER)
    world.replicate()
    for station, entry in ((1, second), (2, first)):
        world.log_duplicate(entry, station=station)
    world.subs[A][OTHER] = first
    world.attach(A, 1)
    world.ack(A)
    world.send_on(B, Kind.TOPIC, OTHER)
    world.replicate()
    world.skip(A, 1)


def test_a_skip_on_a_contested_subscription_is_reported(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    world = RestatingWorld()
    skip_after_a_resent_subscription(world, Kind.NOSUB)
    upload(world, tmp_path / "logs")
    for day in (DAYS[0], "all"):
        assert audit(tmp_path, day) == 0
        made = report(tmp_path, day)
        assert made["coverage"]["optional"] == {"subscription_ended": 0, "subscription_contested": 1}
        assert made["sentence"].endswith("1 optional delivery was not checked.")
        for shown in (capsys.readouterr().out, (tmp_path / "out" / day / "report.html").read_text()):
            assert "1 on a subscription that one station accepted and another refused" in shown
    assert [row["optional_subscription_contested"] for row in rows(tmp_path, "daily")] == [1]


@pytest.mark.long
def test_the_same_skip_is_a_loss_if_both_stations_accept() -> None:
    world = RestatingWorld()
    skip_after_a_resent_subscription(world, Kind.SUB)
    made = summary(world.nights()[0], about())
    assert made["counts"]["findings"]["violation"] == {"missing": 1}
    assert not any(made["coverage"]["optional"].values())


@pytest.mark.long
def test_a_message_on_a_contested_subscription_counts_in_one_night() -> None:
    world = RestatingWorld()
    world.now = BEFORE_MIDNIGHT
    skip_after_a_resent_subscription(world, Kind.NOSUB)
    world.next_day()
    world.send_on(B, Kind.TOPIC, OTHER)
    world.deliver_all()
    assert optional_by_night(world, "subscription_contested") == [1, 1]


def end_subscription(world: RestatingWorld, topic: int = TOPIC) -> None:
    world.ended(A, world.subs[A].pop(topic), world.e[A], world.acked[A], len(world.order[1]), topic)


@pytest.mark.long
@pytest.mark.full("unsettled")
@pytest.mark.parametrize(
    ("case", "expected"),
    [("unsettled", [2, 0]), ("backlog", [0, 2, 0]), ("moved", [2, 0])],
    ids=["unsettled", "backlog", "moved"],
)
def test_messages_in_flight_count_on_the_day_of_the_end(case: str, expected: list[int]) -> None:
    world = RestatingWorld()
    world.traffic(A)
    if case == "unsettled":
        world.now = BEFORE_MIDNIGHT
    world.traffic()
    world.traffic()
    if case == "backlog":
        world.next_day()
    end_subscription(world)
    if case == "moved":
        world.attach(A, 2)
    world.traffic(A)
    world.next_day()
    world.traffic(A)
    assert optional_by_night(world, "subscription_ended") == expected


@pytest.mark.long
def test_the_rest_of_a_spool_is_in_flight() -> None:
    world = RestatingWorld()
    message = world.send_on(B, Kind.TOPIC)
    world.replicate()
    world.base[A] = list(world.vector[1])
    attach_with_spool(world, A, *message)
    world.ended(A, world.subs[A][TOPIC], world.e[A], -2, len(world.order[1]))
    world.ack(A)
    assert optional_by_night(world, "subscription_ended") == [1]


@pytest.mark.long
def test_a_message_that_another_subscription_requires_is_not_optional() -> None:
    world = RestatingWorld()
    world.subscribe(A, FAMILY)
    world.subscribe(A, FAMILY | B)
    for sender in (A, B):
        world.send_on(sender, Kind.TOPIC, FAMILY | sender)
    world.replicate()
    end_subscription(world, FAMILY)
    world.ack(A)
    assert optional_by_night(world, "subscription_ended") == [1]


def test_a_log_that_ends_early_in_a_run_over_all_logs_leaves_its_deliveries_unchecked() -> None:
    world = RestatingWorld((A, B))
    uploaded, before = len(world.logs[1]), list(world.vector[1])
    world.send(A)
    world.replicate()
    world.ack(A)
    resume(world, A, 2, world.vector[2], before, alone=True)
    world.ack(A)
    del world.logs[1][uploaded:]
    covered = summary(run_whole(world.days(1)), about(WHOLE))["coverage"]
    assert {"host": "ann", "deliveries": 1, "reason": "gap"} in covered["unchecked_deliveries"]
    assert [(each["host"], each["affects_day"]) for each in covered["doubts"] if each["host"]] == [("ann", True)]
