"""Histories in which a loss must not be called clean, and in which the nights must keep what a later one needs."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from roamcast.analytics.model.days import DAY, day_of
from roamcast.analytics.model.verdict import CLEAN
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.nightly.nights import Night
from roamcast.middleware.model.delivery_log import BEFORE
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import INCARNATION, NAMES, NOON, A, B, C, of_severity, resume, story
from tests.unit.analytics.auditing import audit, run_night
from tests.unit.analytics.restating_world import RestatingWorld, received, violations
from tests.unit.analytics.topic_world import OTHER


def expire(world: RestatingWorld, host: int = A) -> None:
    """The host's station decides its expiry, and publishes that in an entry."""
    station = world.at[host]
    world.log_expired(host, station=station)
    world._make(station, Kind.PROGRESS, 0, 0, 0, (0, 0), 0)
    world.replicate()


def come_back(world: RestatingWorld, host: int = A) -> None:
    """The host is notified of a gap, and has no subscriptions."""
    world.base[host] = list(world.vector[world.at[host]])
    world.subs[host].clear()
    world.ended(host, (0, 0), world.e[host] + 1, BEFORE, BEFORE, topic=0)
    world.attach(host, world.at[host], gap=True)


def ann_returns() -> RestatingWorld:
    """Ann expires on the first day. She returns and subscribes again on the second, and stays in that session."""
    world = RestatingWorld((A, B))
    world.traffic(B)
    expire(world)
    world.next_day()
    come_back(world)
    world.subscribe(A)
    world.next_day()
    world.traffic(A, B)
    world.next_day()
    return world


def findings(night: Night) -> list[tuple[Any, ...]]:
    return [(row["kind"], row["host"]) for row in of_severity(night.report, "violation", "undecided")]


def night_after(world: RestatingWorld, states: list[CarriedState]) -> Night:
    def state_before(day: str) -> CarriedState:
        return next((state for state in reversed(states) if state.day < day), CarriedState())

    day = day_of(NOON + len(states) * DAY)
    return run_night(world.days(len(states) + 1), day, states[-1], state_before=state_before)


def without(state: CarriedState, *events: str, host: int = A) -> CarriedState:
    """Return the state without some kinds of a host's events."""
    kept = {
        station: {name: [row for row in rows if name not in events or row[1][0] != host] for name, rows in of.items()}
        for station, of in state.events.items()
    }
    return replace(state, events=kept)


@pytest.fixture(scope="module")
def states() -> list[CarriedState]:
    """The states of the first three days of `ann_returns`."""
    _, _, third, _ = nights = ann_returns().nights()
    assert [findings(night) for night in nights] == [[]] * 4
    assert ("ann", "TOPIC") in received(third)
    return [night.state for night in nights[:3]]


def loses_a_topic_message(world: RestatingWorld) -> RestatingWorld:
    world.send_on(B, Kind.TOPIC)
    world.replicate()
    world.skip(A, 1)
    return world


@pytest.mark.long
def test_a_subscription_that_follows_a_gap_is_checked_in_later_nights(states: list[CarriedState]) -> None:
    assert findings(night_after(loses_a_topic_message(ann_returns()), states)) == [("missing", "ann")]


@pytest.mark.parametrize("damage", ["dropped", "ignored by 0.4.0"])
def test_a_restatement_repairs_a_forgotten_subscription(states: list[CarriedState], damage: str) -> None:
    last = without(states[-1], "subscribed") if damage == "dropped" else replace(states[-1], ignored_later_subs=True)
    world = loses_a_topic_message(ann_returns())
    night = night_after(world, [*states[:-1], last])
    assert violations(night) == [("missing", "ann")]
    [repair] = (row for row in of_severity(night.report, "undecided") if row["kind"] == "state_repaired")
    assert repair["host"] == "ann" and repair["witness"].endswith("--date 2027-01-16..2027-01-18")
    world.next_day()
    world.traffic(A, B)
    after = night_after(world, [*states[:-1], last, night.state])
    assert (after.report.verdict, ("ann", "TOPIC") in received(after)) == (CLEAN, True)


def test_a_restatement_repairs_a_forgotten_host(states: list[CarriedState]) -> None:
    last = without(states[-1], "subscribed", "session", "ack", "member", "ended")
    night = night_after(loses_a_topic_message(ann_returns()), [*states[:-1], replace(last, acknowledged={})])
    assert violations(night) == [("missing", "ann")]
    assert ("state_repaired", "ann") in findings(night)


def test_a_subscription_that_only_one_station_restates_is_not_clean_on_any_night() -> None:
    world = RestatingWorld((A, B))
    for _ in range(2):
        world.next_day((2,))
        world.subs[A][OTHER] = (1, 1)
        world.now -= DAY
        world.next_day((1,))
        del world.subs[A][OTHER]
    _, *nights = world.nights()
    assert [violations(night) for night in nights] == [[("restatement_differs", "ann")]] * 2
    assert "has a subscription of host ann" in of_severity(nights[1].report, "violation")[0]["witness"]


def test_a_host_that_only_a_restatement_has_is_not_clean() -> None:
    world = RestatingWorld((A, B))
    world.base[C] = [0, 0, 0]
    world.next_day((1,))
    [row] = of_severity(audit(world.days(2)), "violation")
    assert row["witness"] == "the restatement of station 1 has host cid, whose enrolment no log shows"


def test_a_subscription_that_the_application_makes_before_it_returns_is_checked() -> None:
    world = RestatingWorld((A, B))
    expire(world)
    place = world.e[A], world.acked[A]
    come_back(world)
    slot, n = world.send_on(A, Kind.SUB)
    world.rows[slot, n][7:9] = place
    world.change(1, "order", {"slot": slot, "n": n}, taken_e=place[0], taken_c=place[1])
    world.ack(A)
    report = audit(loses_a_topic_message(world).segments())
    assert [(row["kind"], row["host"]) for row in of_severity(report, "violation")] == [("missing", "ann")]


def test_a_later_expiry_excuses_no_loss() -> None:
    world = loses_a_topic_message(RestatingWorld((A, B)))
    world.traffic(B)
    expire(world)
    come_back(world)
    assert [row["kind"] for row in of_severity(audit(world.segments()), "violation")] == ["missing"]


def test_an_expiry_explains_only_one_gap(states: list[CarriedState]) -> None:
    world = ann_returns()
    world.traffic(B)
    come_back(world)
    assert findings(night_after(world, states)) == [("gap_unexplained", "ann")]


@pytest.mark.parametrize("kind", [Kind.MAIL, Kind.REFUSED])
def test_a_message_is_carried_until_a_station_has_its_acknowledgement(kind: Kind) -> None:
    """The journal has the direct message already, and never has a refusal."""
    world = RestatingWorld((A, B))
    world.number[B] += 1
    world._make(2, kind, B, INCARNATION[B], world.number[B], (1, -1), A)
    world.replicate()
    world.ack(A)
    ack = world.logs[1].pop()
    world.next_day(())
    world.log_copy(ack, station=1)
    journal = [segment for segment in world.segments(size=100, journals=(A,)) if not segment.is_station]
    first = run_night(world.days(2) + journal, day_of(NOON), CarriedState())
    second = run_night(world.days(2) + journal, day_of(NOON + DAY), first.state)
    assert (findings(first), findings(second), received(second)) == ([], [], [("ann", kind.name)])


def test_a_session_that_only_a_send_has_confirmed_keeps_its_backlog() -> None:
    world = RestatingWorld((A, B))
    world.logs[1] = [row for row in world.logs[1] if row[1] != "ack"]
    world.acked[A] = -1
    for _ in range(2):
        world.next_day(())
    world.skip(A, 1)
    assert violations(world.nights()[-1]) == [("missing", "ann")]


def test_a_journal_stays_with_its_host_when_the_name_is_used_again() -> None:
    world, successor = story(), 2 << 32 | 9
    world.log_left(B, station=2)
    world.log_host(successor, station=2, name=NAMES[B])
    world.log_enrolled(successor, station=2)
    assert of_severity(audit(world.segments(journals=(B,))), "violation", "undecided") == []


def test_one_run_is_undecided_if_a_lost_station_has_taken_its_last_segment_with_it() -> None:
    world = story()
    world.log_closed(2, station=1)
    segments = world.segments()
    assert audit(segments).verdict == CLEAN
    segments[-1].closed = world.logs[2][-1][0]
    found = {(row["kind"], row["host"]) for row in of_severity(audit(segments), "undecided")}
    assert found == {("log_lost", ""), ("evidence", "ann"), ("evidence", "bob")}


def test_a_brief_session_does_not_renew_an_old_expiry() -> None:
    world = RestatingWorld((A, B))
    expire(world)
    come_back(world)
    world.traffic(A, B)
    world.attach(A, 1)
    world.traffic(B)
    come_back(world)
    assert [row["kind"] for row in of_severity(audit(world.segments()), "violation")] == ["gap_unexplained"]


def test_a_first_session_that_begins_at_an_expiry_needs_a_notice() -> None:
    world = RestatingWorld((A, B))
    world.enrol(C)
    world.replicate()
    world.send(B, to=C)
    world.replicate()
    world.base[C] = list(world.vector[1])
    world.log_expired(C, station=1, incarnation=0, base=world.base[C])
    for _ in range(2):
        world.attach(C, 1)
    assert [(row["kind"], row["host"]) for row in of_severity(audit(world.segments()), "violation")] == [
        ("missing", "cid")
    ]


def test_what_waits_in_a_spool_at_an_expiry_is_discarded_and_not_lost() -> None:
    world = RestatingWorld((A, B))
    message = world.send(B, to=A)
    world.replicate()
    world.attach(A, 2)
    world.change(2, "session", {"host": A, "e": 2}, at=-2, spool=list(message), base=list(world.vector[2]))
    world.change(2, "ack", {"host": A, "e": 2}, c=-2)
    world.acked[A] = -2
    expire(world)
    come_back(world)
    assert audit(world.segments()).findings.column("kind").to_pylist() == ["discarded", "discontinuity"]


def test_a_repeat_of_what_only_the_resume_token_acknowledges_is_a_duplicate() -> None:
    world = story()
    before = world.received_vector(A)
    world.send(B)
    world.replicate()
    resume(world, A, 1, before, acked=world.vector[2])
    world.log_token(A, station=1, given=list(world.vector[2]))
    world.ack(A)
    assert [row["kind"] for row in of_severity(audit(world.segments()), "violation")] == ["duplicate"]


@pytest.mark.long("2")
@pytest.mark.parametrize("days", [0, 2])
def test_a_repeat_of_what_the_token_covers_is_found_on_the_day_of_its_acknowledgement(days: int) -> None:
    world = RestatingWorld()
    world.send(B, to=A)
    world.replicate()
    acked = world.received_vector(A)
    resume(world, A, 2, acked, acked, alone=True)
    world.log_token(A, station=2, given=list(world.vector[1]))
    for _ in range(days):
        world.next_day()
    world.ack(A)
    assert [violations(night) for night in world.nights()] == [[]] * days + [[("duplicate", "ann")]]
