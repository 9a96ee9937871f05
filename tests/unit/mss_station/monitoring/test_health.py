"""The verdict on a snapshot, and its form on the control socket."""

from __future__ import annotations

import pytest

from roamcast.mss_station.monitoring.health import STUCK_AFTER, Health, ProblemKind, Reason, assess
from roamcast.mss_station.monitoring.snapshot import Faults, Intake
from tests.unit.mss_station.monitoring.snapshots import SOUTH, SOUTH_DOWN, snapshot


@pytest.mark.parametrize(
    ("intake", "reason"),
    [
        (Intake(), None),
        (Intake(copies=2), None),
        (Intake(is_stopping=True), Reason.STOPPING),
        (Intake(store_failure="locked", backpressure="locked", awaits_peer=True), Reason.STORE_FAILED),
        (Intake(is_joining=True, backpressure="joining", is_confirmed=False), Reason.JOINING),
        (Intake(awaits_configuration=True), Reason.JOINING),
        (Intake(catching_up="24 of 6084 entries"), Reason.CATCHING_UP),
        (Intake(is_retiring=True, backpressure="retiring"), Reason.RETIRING),
        (Intake(awaits_peer=True, backpressure="no peer"), Reason.AWAITING_PEER),
        (Intake(is_log_stalled=True, is_disk_low=True, backpressure="log"), Reason.LOG_STALLED),
        (Intake(is_disk_low=True, backpressure="disk"), Reason.DISK_LOW),
        (Intake(backpressure="the log is full"), Reason.BACKPRESSURE),
        (Intake(wrong_clock_lead=-(10**9), awaits_peer=True), Reason.CLOCK_WRONG),
        (Intake(is_confirmed=False), Reason.UNCONFIRMED),
        (Intake(older_peers="south runs an older release", awaits_peer=True), Reason.AWAITING_UPGRADE),
        (Intake(is_isolated=True, copies=2, is_aside=True), Reason.NO_SECOND_COPY),
        (Intake(is_aside=True), Reason.STANDS_ASIDE),
    ],
)
def test_the_reason_is_the_cause_and_not_its_consequence(intake: Intake, reason: Reason | None) -> None:
    health = assess(snapshot(intake=intake), 0)
    assert (health.reason, health.ready) == (reason, reason is None)


@pytest.mark.parametrize(
    ("copies", "peers", "ready"),
    [(1, (SOUTH_DOWN,), True), (2, (SOUTH_DOWN,), False), (2, (SOUTH_DOWN, SOUTH), True), (2, (), True)],
)
def test_a_peer_is_needed_only_for_a_second_copy(copies, peers, ready) -> None:
    assert assess(snapshot(intake=Intake(copies=copies), peers=peers), 0).ready is ready


def test_no_snapshot_means_starting_and_an_old_one_stuck() -> None:
    assert assess(None, 100 * STUCK_AFTER).reason is Reason.STARTING
    assert assess(snapshot(), STUCK_AFTER - 1).ready
    assert assess(snapshot(), STUCK_AFTER).reason is Reason.STUCK


@pytest.mark.parametrize("sync_s", [10, 1_000])
def test_a_loop_that_waits_for_a_slow_disk_is_stuck_only_after_a_minute(sync_s: float) -> None:
    slow = snapshot(faults=Faults(slow_sync_s=sync_s))
    assert assess(slow, 6 * STUCK_AFTER - 1).ready
    assert assess(slow, 6 * STUCK_AFTER).reason is Reason.STUCK


def test_a_pair_stays_ready_without_its_peer_and_reports_one_copy() -> None:
    about_to = assess(snapshot(intake=Intake(copies=2, may_keep_one_copy=True), peers=(SOUTH_DOWN,)), 0)
    assert about_to.ready and [problem.kind for problem in about_to.problems] == [ProblemKind.PEER_DOWN]
    health = assess(snapshot(intake=Intake(may_keep_one_copy=True, has_one_copy=True), peers=(SOUTH,)), 0)
    (problem,) = health.problems
    assert health.ready and problem.kind is ProblemKind.ONE_COPY and "start south" in problem.text


def test_every_kind_of_problem_leaves_the_station_ready() -> None:
    faults = Faults(True, "no space", "denied", "HTTP status 503", "skew", (("hill", "coast"),), 3, (2,), "a part", 0.3)
    health = assess(snapshot(intake=Intake(has_one_copy=True), faults=faults, peers=(SOUTH_DOWN,)), 0)
    assert health.ready and [problem.kind for problem in health.problems] == list(ProblemKind)


@pytest.mark.parametrize(("is_for_disk", "text"), [(True, "much slower"), (False, "recovered")])
def test_a_slow_disk_is_blamed_only_if_the_station_stands_aside_for_it(is_for_disk: bool, text: str) -> None:
    intake = Intake(is_aside=True, is_aside_for_disk=is_for_disk)
    assert text in assess(snapshot(intake=intake, faults=Faults(slow_sync_s=1.5)), 0).text


def test_the_line_of_text_cannot_forge_another() -> None:
    assert str(Health(Reason.STORE_FAILED, "a\nREADY=1")) == "not ready (store_failed): a\\nREADY=1"
