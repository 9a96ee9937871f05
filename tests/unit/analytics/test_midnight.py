"""Each log ends at its own midnight. Correct runs stay clean, and the next night finds what this one left open."""

from __future__ import annotations

import pytest

from roamcast.analytics.model.days import DAY, HOUR
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.report.figures import Figures
from roamcast.analytics.report.summary import describe_evidence
from tests.unit.analytics.audit_world import STEP, A, B, C, World, of_severity, resume, story
from tests.unit.analytics.auditing import run_night
from tests.unit.analytics.midnight import DAYS, MIDNIGHT, both_nights, kinds_by_night, nights_with_clocks, redated


def failed_over(*, skips: bool) -> tuple[World, int]:
    """Return a world in which cid reads a broadcast at station 1 and fails over, and the time of the failover."""
    world = story()
    world.send(B)
    world.replicate()
    if not skips:
        world.ack(C)
    resume(world, C, 2, world.vector[2], world.received_vector(C), alone=True)
    world.log_token(C, station=2, given=world.received_vector(C) if not skips else [0, 5, 4])
    return world, world.now + STEP


def test_an_entry_that_its_origin_orders_after_midnight_is_no_finding() -> None:
    world = story()
    slot, n = world.send(A)
    world.replicate()
    world.find(slot, "order", slot=slot, n=n)[0] = world.now + STEP
    assert [night.report.findings.num_rows for night in nights_with_clocks(world, world.now + 1, {})] == [0, 0]


@pytest.mark.parametrize("lead", [8 * STEP, 25 * STEP])
def test_a_host_may_leave_a_station_whose_day_has_ended(lead: int) -> None:
    world, midnight = failed_over(skips=False)
    assert kinds_by_night(nights_with_clocks(world, midnight, {1: lambda _: lead})) == [[], []]


def test_the_next_night_finds_a_loss_at_midnight() -> None:
    world, midnight = failed_over(skips=True)
    assert kinds_by_night(nights_with_clocks(world, midnight, {1: lambda _: 8 * STEP})) == [[], ["missing"]]


def test_a_move_at_midnight_does_not_put_off_an_earlier_loss() -> None:
    world = story()
    world.send(B)
    world.replicate()
    world.base[C] = list(world.vector[1])
    world.attach(C, 1)
    world.now += HOUR
    resume(world, C, 2, world.vector[2], world.vector[2], alone=True)
    assert kinds_by_night(nights_with_clocks(world, world.now + STEP, {})) == [["missing"], []]


def test_a_spool_may_be_delivered_after_the_day_of_its_station_has_ended() -> None:
    world = story()
    spooled = world.send(B)
    world.replicate()
    world.base[C] = list(world.vector[1])
    for _ in range(2):
        world.now += HOUR
        world.attach(C, 1)
        world.change(1, "session", {"host": C, "e": world.e[C]}, at=-2, spool=list(spooled))
        world.change(1, "ack", {"host": C, "e": world.e[C]}, c=-2)
        world.acked[C] = -2
    world.ack(C)
    resume(world, C, 2, world.vector[2], world.vector[2], alone=True)
    assert kinds_by_night(nights_with_clocks(world, world.now + STEP, {1: lambda _: 25 * STEP})) == [[], []]


@pytest.mark.parametrize(("host", "kinds"), [("skips", ["missing"]), ("receives", []), ("is notified", [])])
def test_a_backlog_is_checked_if_its_host_expires_just_before_midnight(host: str, kinds: list[str]) -> None:
    world = story()
    world.send(B)
    world.replicate()
    world.now += HOUR
    world.log_expired(C, station=1)
    midnight = world.now + STEP
    if host != "receives":
        world.base[C] = list(world.vector[1])
    world.attach(C, 1, gap=host == "is notified")
    world.ack(C)
    both = nights_with_clocks(world, midnight, {})
    assert kinds_by_night(both) == [[], kinds]
    discards = [[row for row in of_severity(night.report, "info") if row["kind"] == "discarded"] for night in both]
    assert [[row["count"] for row in rows] for rows in discards] == [[1], []]


@pytest.mark.parametrize("lead", [-12 * STEP, 12 * STEP])
def test_a_journal_may_end_at_another_time(lead: int) -> None:
    world = story()
    assert kinds_by_night(nights_with_clocks(world, world.now - 8 * STEP, {A: lambda _: lead})) == [[], []]


@pytest.mark.parametrize(("begin", "step"), [(2 * STEP, -90 * STEP), (2 * STEP, -DAY), (-12 * STEP, DAY)])
def test_a_clock_may_step_across_midnight_and_return(begin: int, step: int) -> None:
    world = story()
    for sender in (A, B, A):
        world.send(sender)
        world.replicate()
        world.ack(C)
    midnight = world.find(1, "order", slot=2, n=3)[0]
    assert kinds_by_night(
        nights_with_clocks(world, midnight, {1: lambda time: step * (begin <= time < begin + 4 * STEP)})
    ) == [[], []]


@pytest.mark.parametrize(("begin", "step"), [(2 * STEP, -90 * STEP), (-18 * STEP, DAY), (-18 * STEP, -9_000 * DAY)])
def test_a_journal_stays_whole_if_its_clock_steps_to_another_day_and_returns(begin: int, step: int) -> None:
    world = story()
    for _ in range(12):
        world.send(A)
        world.replicate()
        world.ack(C)
    midnight = world.now - 20 * STEP
    both = nights_with_clocks(world, midnight, {C: lambda time: step * (begin <= time < begin + 6 * STEP)})
    assert kinds_by_night(both) == [[], []]
    assert [describe_evidence(night.report)["journals"] for night in both] == [1, 1]


@pytest.mark.parametrize("delay", [1, DAY + 1])
def test_events_belong_to_their_day_although_their_segment_is_opened_later(delay: int) -> None:
    world = story()
    segments = [
        segment
        for slot, rows in world.logs.items()
        for segment in redated(rows, world.now + 1, lambda _: 0, slot=slot, id=f"station{slot}")
    ]
    segments[0].header["opened"] = MIDNIGHT + delay  # type: ignore[index]
    both = both_nights(segments)
    assert kinds_by_night(both) == [[], []]
    given = sum(event == "given" for journal in world.journal.values() for _, event, _ in journal)
    assert [Figures(night.report).latency()["deliveries"] for night in both] == [given, 0]


def test_a_segment_that_is_opened_while_the_clock_is_ahead_keeps_its_earlier_events() -> None:
    world = story()
    midnight = world.now + DAY // 3
    for _ in range(3):
        world.send(A)
        world.replicate()
    segments = redated(world.logs[2], midnight, lambda _: 0, slot=2, id="station2")
    rows = world.logs[1]
    for seq, part in enumerate((rows[:-3], rows[-3:], []), 1):
        segment = redated(part, midnight, lambda _: 0, slot=1, id="station1", seq=seq)[0]
        opened = {2: MIDNIGHT + 30 * STEP, 3: MIDNIGHT - 200 * STEP}.get(seq, segment.header["opened"])
        segment.header.update(opened=opened, prev=segments[-1].end if seq > 1 else b"")
        segments.append(segment)
    report = run_night(segments, DAYS[0], CarriedState()).report
    assert report.verdict == "clean"
    assert report.table("orders")["station"].to_pylist().count(1) == sum(event == "order" for _, event, _ in rows)


def test_the_day_ends_once_although_the_clock_steps_back_within_the_next_segment() -> None:
    world = story()
    midnight = world.now + 1
    for _ in range(3):
        world.send(A)
        world.replicate()
    segments = [
        segment
        for slot, rows in world.logs.items()
        for segment in redated(rows, midnight, lambda _: 0, slot=slot, id=f"station{slot}")
    ]
    segments[1].events["order"]["wall"][-1] = MIDNIGHT - 1
    assert kinds_by_night(both_nights(segments)) == [[], []]


def test_an_unsettled_segment_that_disappears_overnight_is_missing_evidence() -> None:
    world = story()
    world.send(B)
    world.replicate()
    world.ack(A)
    segments = [
        segment
        for slot, rows in world.logs.items()
        for segment in redated(rows, world.now - STEP, lambda _: 0, slot=slot, id=f"station{slot}")
    ]
    first = run_night(segments, DAYS[0], CarriedState())
    second = run_night(segments[1:], DAYS[1], first.state)
    assert second.report.verdict == "undecided" and second.state.provisional
    assert "segment 1 of station 1 is missing" in second.report.findings.column("witness").to_pylist()
