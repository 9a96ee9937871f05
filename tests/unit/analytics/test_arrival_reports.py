"""Every report of a delivery must be true, and a request whose fate is decided must get a report."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from roamcast.analytics.model.days import DAY, HOUR, WHOLE
from roamcast.analytics.model.options import MARGIN
from roamcast.analytics.nightly.carried import REQUESTS_FILE
from roamcast.analytics.nightly.nights import Night
from roamcast.analytics.nightly.settling import GIVE_UP_DAYS
from roamcast.analytics.report.summary import summary
from roamcast.middleware.model.reports import Outcome
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import INCARNATION, STEP, A, B, of_severity, resume
from tests.unit.analytics.auditing import run_whole
from tests.unit.analytics.night_series import nights, without
from tests.unit.analytics.reporting_world import Entry, ReportingWorld, with_every_fault
from tests.unit.analytics.reports import about


def faults(night: Night, severities: tuple[str, ...] = ("violation", "undecided")) -> list[tuple[object, ...]]:
    return [(row["kind"], row["host"], (row["slot"], row["n"])) for row in of_severity(night.report, *severities)]


def of_reports(night: Night) -> list[tuple[object, object]]:
    rows = night.report.findings.to_pylist()
    return [(row["kind"], row["severity"]) for row in rows if row["kind"].startswith("report_")]


def audited(world: ReportingWorld, *missing: tuple[int, int]) -> list[Night]:
    """Audit each day, without the segments of some (station, day from 1)."""
    segments = world.all_days()
    return nights(without(segments, *missing), range(len(segments) // 2))


def check(world: ReportingWorld, expected: list[list[tuple[object, ...]]]) -> list[Night]:
    """Assert that each night has these faults, and that one run over all days has the same."""
    made = audited(world)
    assert list(map(faults, made)) == expected
    assert faults(run_whole(world.all_days())) == sorted(fault for night in expected for fault in night)
    return made


def carried(night: Night) -> int:
    return night.state.requests.file.metadata.num_rows if night.state.requests else 0


def go_to_midnight(world: ReportingWorld, before: int) -> None:
    world.now += DAY - world.now % DAY - before


def resend(world: ReportingWorld, first: Entry) -> Entry:
    """Ann fails over to station 2, which lacks her message, and sends it again."""
    resume(world, A, 2, world.received_vector(A), world.received_vector(A), alone=True)
    world.number[A] -= 1
    second = world.ask()
    world.log_duplicate(second, station=1)
    world.log_duplicate(first, station=2)
    return second


# ---- true reports ----


def test_a_message_its_acknowledgement_and_its_report_on_three_days() -> None:
    world = ReportingWorld()
    message = world.ask(ttl=2 * DAY)
    world.wait(1)
    go_to_midnight(world, 2 * STEP)
    world.ack(B)
    world.wait(1)
    world.report(message)
    world.ack(A)
    assert list(map(faults, audited(world))) == [[], [], []]


@pytest.mark.long
def test_a_request_is_carried_until_its_report_is_settled_and_may_be_reported_again() -> None:
    world = ReportingWorld()
    message = world.ask()
    world.wait(1)
    world.ack(B)
    go_to_midnight(world, MARGIN // 2)
    world.report(message)
    world.wait(2)
    world.report(message, station=1)
    assert list(map(carried, check(world, [[]] * 4))) == [1, 1, 0, 0]


@pytest.mark.long
def test_a_night_without_requests_runs_none_of_their_steps() -> None:
    world = ReportingWorld()
    world.send(A, to=B)
    world.deliver_all()
    [night] = audited(world)
    assert REQUESTS_FILE not in night.state.files()
    assert not [name for name in night.report.workspace._relations if "request" in name or "reported" in name]


@pytest.mark.long
@pytest.mark.parametrize("named", [0, 1])
def test_either_entry_of_a_resent_message_counts(named: int) -> None:
    world = ReportingWorld()
    first = world.ask(replicate=False)
    entries = first, resend(world, first)
    world.ack(B, lambda owed: owed[:1])
    world.report(entries[named])
    world.wait(2)
    check(world, [[]] * 3)


@pytest.mark.long
def test_only_the_token_shows_an_acknowledgement() -> None:
    world = ReportingWorld()
    message = world.ask(ttl=HOUR)
    resume(world, B, 1, list(world.vector[2]), list(world.vector[2]), alone=True)
    world.report(message, station=1)
    check(world, [[]])


@pytest.mark.long
def test_an_expired_host_returns_with_its_last_acknowledgement() -> None:
    world = ReportingWorld()
    received = world.ask()
    acked = list(world.vector[2])
    discarded = world.ask()
    world.expire()
    world.report(received, discarded, outcome=Outcome.DISCARDED)
    world.wait(2)
    world.come_back(acked)
    world.report(received, discarded)
    check(world, [[], [], [("report_false", "ann", discarded)]])


@pytest.mark.long
def test_a_report_may_name_thousands_of_messages() -> None:
    world = ReportingWorld()
    message = world.ask()
    world.ack(B)
    world.report(*[message] * 5_000)
    check(world, [[]])


# ---- false reports ----


def never_acknowledged(world: ReportingWorld) -> Entry:
    return world.ask()


def acknowledged_too_late(world: ReportingWorld) -> Entry:
    message = world.ask(ttl=HOUR)
    world.now += HOUR
    world.ack(B)
    return message


def discarded(world: ReportingWorld) -> Entry:
    message = world.ask()
    world.expire()
    world.report(message, outcome=Outcome.DISCARDED)
    world.come_back(world.received_vector(B))
    resume(world, B, 2, world.received_vector(B), world.received_vector(B))  # this token covers the message
    return message


@pytest.mark.long
@pytest.mark.parametrize("days_later", [0, 2])
@pytest.mark.parametrize(
    ("fate", "reason"),
    [
        (never_acknowledged, "had not acknowledged it"),
        (acknowledged_too_late, "acknowledged it only after its expiry"),
        (discarded, "went past it without receiving it"),
    ],
)
def test_a_false_report_is_found_once(fate: Callable[[ReportingWorld], Entry], reason: str, days_later: int) -> None:
    world = ReportingWorld()
    message = fate(world)
    world.wait(days_later)
    world.report(message)
    world.wait(1)
    made = check(world, [*[[]] * days_later, [("report_false", "ann", message)], []])
    assert of_severity(made[days_later].report, "violation")[0]["witness"].endswith(f"but host bob {reason}")


def test_the_report_explains_each_fault() -> None:
    content = summary(run_whole(with_every_fault().all_days()), about(WHOLE))
    false, missing = (group for group in content["findings"] if group["severity"] == "violation")
    assert (false["kind"], missing["kind"]) == ("report_false", "report_missing")
    assert "send the message again" in false["remedy"] and "The sender still waits" in missing["remedy"]
    assert sorted(example["witness"].partition(", but ")[2] for example in false["examples"]) == [
        "host bob acknowledged it only after its expiry",
        "host bob went past it without receiving it",
        "no such message has asked for a report",
    ]
    for example in false["examples"]:
        assert example["lead"].lower().startswith("a report told host ann on 2027-01-17")
        assert f"the report {example['other']} is written" in [row["what"] for row in example["log"]]
    [example] = missing["examples"]
    assert example["witness"].endswith("although host bob has acknowledged it") and example["log"]


@pytest.mark.long
def test_a_later_acknowledgement_does_not_make_a_report_true() -> None:
    world = ReportingWorld()
    message = world.ask()
    world.report(message)
    world.now += 2 * MARGIN
    world.ack(B)
    check(world, [[("report_false", "ann", message)]])


@pytest.mark.long
@pytest.mark.parametrize("is_true", [True, False])
def test_the_next_night_judges_a_report_just_before_midnight(is_true: bool) -> None:
    """The clock of station 2 is ahead, so its log has the acknowledgement on the next day."""
    world = ReportingWorld()
    message = world.ask()
    go_to_midnight(world, MARGIN // 4)
    world.report(message, station=1)
    go_to_midnight(world, 0)
    if is_true:
        world.ack(B)
    check(world, [[], [("report_false", "ann", message)] * (not is_true)])


@pytest.mark.long
def test_a_message_that_was_left_out_of_the_frames_was_not_delivered() -> None:
    world = ReportingWorld()
    message = world.ask()
    world.ack(B, lambda entries: [])
    world.report(message)
    check(world, [[("not_sent", "bob", message), ("report_false", "ann", message)]])


@pytest.mark.long
def test_a_journal_shows_that_the_agent_skipped_a_message() -> None:
    world = ReportingWorld()
    message = world.ask(ttl=HOUR)
    world.ack(B)
    world.journal[B].append([world.now + HOUR, "skipped", list(message)])
    world.report(message)
    assert of_reports(run_whole(world.all_days())) == []
    assert of_reports(run_whole(world.all_days(journals=(B,)))) == [("report_false", "violation")]


@pytest.mark.long
def test_a_message_that_has_not_asked_gets_no_report() -> None:
    world = ReportingWorld()
    world.report(world.send(A, to=B))
    check(world, [[("report_false", "ann", (0, 0))]])


@pytest.mark.long
def test_an_unacknowledged_request_is_not_carried_for_ever() -> None:
    world = ReportingWorld()
    discarded(world)
    world.wait(GIVE_UP_DAYS)
    assert list(map(carried, audited(world))) == [*[1] * GIVE_UP_DAYS, 0]


# ---- missing reports ----


@pytest.mark.long
@pytest.mark.parametrize(("fate", "day"), [("acknowledged", 1), ("left", 1), ("expired", 2)])
def test_a_missing_report_is_found_once(fate: str, day: int) -> None:
    world = ReportingWorld()
    message = world.ask()
    if fate == "left":
        world.log_left(B, station=2)
        del world.base[B]
    else:
        world.ack(B) if fate == "acknowledged" else world.expire()
    world.wait(3)
    check(world, [[("report_missing", "ann", message)] * (number == day) for number in range(4)])


@pytest.mark.long
@pytest.mark.parametrize("reason", ["pending", "unpublished", "ttl", "refused", "sender left", "unknown"])
def test_no_report_is_missed_that_is_not_owed(reason: str) -> None:
    world = ReportingWorld()
    before = world.received_vector(B)
    message = world.ask(ttl=HOUR if reason == "ttl" else 0, replicate=reason != "refused")
    if reason == "refused":
        resume(world, A, 2, world.received_vector(A), world.received_vector(A), alone=True)
        world._make(2, Kind.REFUSED, A, INCARNATION[A], world.number[A], (0, 0), A)
        refusal = next(reversed(world.rows))
        world.replicate()
        world.log_duplicate(refusal, station=1)
        world.log_duplicate(message, station=2)
    if reason != "pending":
        world.ack(B, lambda owed: [] if reason == "refused" else owed)
    if reason == "sender left":
        world.log_left(A, station=1)
        del world.base[A]
    if reason == "unknown":
        world.report(message, outcome=Outcome.UNKNOWN)
    world.wait(2)
    if reason == "unpublished":  # its station was killed just after the acknowledgement, and bob sleeps
        for _, event, values in (row for log in world.logs.values() for row in log):
            if event == "restated_host" and values[0] == B:
                values[-1] = before
    check(world, [[]] * 3)


@pytest.mark.long
def test_a_report_that_is_ordered_on_a_later_day_is_not_missing() -> None:
    world = ReportingWorld()
    message = world.ask()
    world.ack(B)
    world.log_reported([world.rows[message][5]])
    world.wait(1)
    world.order_report()
    world.replicate()
    world.wait(1)
    assert list(map(carried, check(world, [[]] * 3))) == [1, 0, 0]


@pytest.mark.long
@pytest.mark.parametrize("is_written_again", [True, False])
def test_a_report_that_is_lost_with_its_station_must_be_written_again(is_written_again: bool) -> None:
    world = ReportingWorld()
    message = world.ask()
    world.ack(B)
    world.left_out[1] = world.report(message, replicate=False)
    world.next_day()
    world.log_closed(2, station=1)
    if is_written_again:
        world.report(message, station=1, replicate=False)
    world.next_day(stations=(1,))
    assert [each for night in audited(world) for each in of_reports(night)] == [("report_missing", "violation")] * (
        not is_written_again
    )


# ---- incomplete logs ----


@pytest.mark.long
@pytest.mark.parametrize("day", [1, 2, 3])
@pytest.mark.parametrize("station", [1, 2])
def test_a_missing_segment_causes_no_accusation(station: int, day: int) -> None:
    world = ReportingWorld()
    message = world.ask()
    world.wait(1)
    world.ack(B)
    world.wait(1)
    world.report(message)
    world.wait(2)
    segments = without(world.all_days(), (station, day))
    for night in (*audited(world, (station, day)), run_whole(segments)):
        assert faults(night, ("violation",)) == []


@pytest.mark.long
def test_a_night_is_only_undecided_if_a_gap_may_hide_the_acknowledgement() -> None:
    world = ReportingWorld()
    message = world.ask()
    world.wait(1)
    world.report(message, station=1)
    world.wait(1)
    assert of_reports(audited(world)[1]) == [("report_false", "violation")]
    night = audited(world, (2, 2))[1]
    assert night.report.verdict == "undecided" and of_reports(night) == []


@pytest.mark.long
@pytest.mark.parametrize("gap", ["earlier", "later"])
def test_a_gap_excuses_only_what_it_can_hide(gap: str) -> None:
    world = ReportingWorld()
    world.wait(2)
    world.report(world.ask())
    world.wait(2)
    segments = without(world.all_days(), (2, 2 if gap == "earlier" else 4))
    assert of_reports(run_whole(segments)) == [("report_false", "violation")]
