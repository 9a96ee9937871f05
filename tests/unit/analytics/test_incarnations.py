"""Messages are pending for the latest incarnation of a host, whichever JOIN entries a night still reads."""

from __future__ import annotations

import pytest

from roamcast.analytics.nightly.carried import CarriedState
from roamcast.middleware.model.delivery_log import DIGEST_MODULUS, entry_hash
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import A, B, C
from tests.unit.analytics.auditing import run_night
from tests.unit.analytics.counting_world import attached_counting_world
from tests.unit.analytics.night_series import day, delivered, found, nights, violations, without
from tests.unit.analytics.topic_world import (
    DAY,
    TopicWorld,
    attached_world,
    broadcast_at_noon,
    reinstall,
    replace_device,
    skip_ahead,
)


@pytest.mark.long("abandoned join")
@pytest.mark.parametrize("second_rank", [1, 0], ids=["settled join", "abandoned join"])
def test_the_third_incarnation_gets_the_backlog(second_rank: int, monkeypatch: pytest.MonkeyPatch) -> None:
    world = attached_world()
    replace_device(world, monkeypatch, second_rank)
    world.now += DAY
    replace_device(world, monkeypatch, second_rank + 1)
    world.send(C, to=B)
    world.deliver_all()
    world.send(C, to=B)
    world.replicate()
    world.now += DAY
    world.ack(B)
    state, pending = CarriedState(), []
    for number in range(3):
        night = run_night(world.days(3), day(number), state)
        state = night.state
        assert {kind for kind, _, _ in found(night)} <= {"discontinuity"}
        pending.append(night.report.table("pending").num_rows)
    assert (pending, delivered(night)) == ([0, 1, 0], 1)


def findings_by_night(world: TopicWorld, *numbers: int) -> list[list[tuple[str, str, tuple[int, int]]]]:
    """Audit those days. No doubt may be left at the end."""
    audited = nights(world.days(numbers[-1] + 1), numbers)
    assert not audited[-1].state.doubts
    return [found(night) for night in audited]


@pytest.mark.full("begins in settled messages", "sleeps before its repeats")
@pytest.mark.long
@pytest.mark.parametrize(
    ("lags", "installs", "reads", "expected"),
    [
        pytest.param(True, 1, 1, [([], 1), ([], 3), ([], 1)], id="begins in settled messages"),
        pytest.param(True, 0, 1, [([], 1), ([], 2), ([], 1)], id="sleeps before its repeats"),
        pytest.param(True, 1, 2, [([], 1), ([], 1), ([], 3), ([], 1)], id="begins there and sleeps"),
        pytest.param(True, 0, 0, [([], 2), ([], 1)], id="repeats on the same day"),
        pytest.param(False, 1, 1, [([], 1), ([], 1), ([], 1)], id="repeats nothing"),
        pytest.param(False, 0, 1, [([], 1), ([], 1)], id="repeats nothing and sleeps"),
    ],
)
def test_what_a_new_device_receives_again_is_counted(lags, installs, reads, expected, monkeypatch) -> None:
    """Bob gets one message a day. His floor `lags` behind all of them, or is up to date."""
    world = attached_world()
    old_floor = list(world.vector[2])
    for number in range(len(expected)):
        world.send(C, to=B)
        world.replicate()
        if number <= installs:
            world.ack(B)
        if number == installs:
            reinstall(world, monkeypatch, old_floor if lags else world.received_vector(B))
        if number >= reads:
            world.ack(B)
        world.now += DAY
    audited = nights(world.days(len(expected)), range(len(expected)))
    results = [(found(night), delivered(night)) for night in audited]
    assert (results, audited[-1].state.doubts) == (expected, ())


@pytest.mark.long
@pytest.mark.parametrize("has_logs", [True, False], ids=["with the old logs", "without them"])
def test_a_new_device_takes_one_repeat_a_day(has_logs: bool, monkeypatch) -> None:
    world = attached_counting_world()
    floor = world.received_vector(B)
    repeats = [world.send(C, to=B) for _ in range(2)]
    world.replicate()
    world.ack(B)
    reinstall(world, monkeypatch, floor)
    world.now += DAY
    for entry in repeats:
        world.now += DAY
        position = world.order[2].index(entry) + 1
        world.log_ack(B, station=2, epoch=1, cursor=position)
        world.logs[2][-1][2] += [1, 1, entry_hash(position, *entry) % DIGEST_MODULUS]
    segments = world.days(4)
    state = nights(segments, (0, 1))[-1].state
    later = nights(segments if has_logs else without(segments, (1, 1), (2, 1)), (2, 3), state)
    unchecked = [("below_window", "bob", (0, 0)), ("sent_extra", "bob", (0, 0))]
    assert [(found(night), delivered(night)) for night in later] == [([], 1) if has_logs else (unchecked, 0)] * 2


def sleeps_before_a_repeat(monkeypatch: pytest.MonkeyPatch) -> TopicWorld:
    world = attached_world()
    floor = world.received_vector(B)
    broadcast_at_noon(world, 0, A, B, C)
    reinstall(world, monkeypatch, floor)
    world.now += DAY
    return world


@pytest.mark.long
@pytest.mark.parametrize("event", ["quiet day", "skipped night", "handoff", "second reinstall"])
def test_repeats_leave_no_night_undecided(event: str, monkeypatch) -> None:
    world = sleeps_before_a_repeat(monkeypatch)
    if event == "second reinstall":
        reinstall(world, monkeypatch, world.received_vector(B), rank=2)
    world.ack(B)
    world.now += DAY
    if event == "handoff":
        world.attach(B, 1)
    for number in (2, 3):
        broadcast_at_noon(world, number, A, B, C)
    numbers = (0, 2, 3) if event == "skipped night" else (0, 1, 2)
    assert findings_by_night(world, *numbers) == [[], [], []]


@pytest.mark.long
def test_repeats_excuse_no_other_message(monkeypatch) -> None:
    world = sleeps_before_a_repeat(monkeypatch)
    waiting = broadcast_at_noon(world, 1, A, C)
    world.now += DAY
    skip_ahead(world, B, 2)
    *_, night = nights(world.days(3), range(3))
    assert ("missing", "bob", waiting) in violations(night)


@pytest.mark.long
@pytest.mark.parametrize("is_notified", [False, True], ids=["inherits", "gap notice"])
def test_a_sleeping_subscriber_is_reinstalled_without_a_doubt(is_notified: bool, monkeypatch) -> None:
    world = attached_world()
    world.send_on(B, Kind.SUB)
    world.deliver_all()
    world.send_on(C, Kind.TOPIC)
    broadcast_at_noon(world, 0, A, C)
    world.now += DAY
    if is_notified:
        replace_device(world, monkeypatch, 1)
    else:
        reinstall(world, monkeypatch, world.received_vector(B))
    broadcast_at_noon(world, 2, A, B, C)
    assert {kind for night in findings_by_night(world, 0, 1, 2) for kind, _, _ in night} <= {"discontinuity"}
