"""Messages are pending for the latest incarnation of a host, whichever JOIN entries a night still reads."""

from __future__ import annotations

import pytest

from roamcast.analytics.nightly.carried import CarriedState
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import A, B, C
from tests.unit.analytics.auditing import run_night
from tests.unit.analytics.night_series import day, delivered, found, nights, violations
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


UNCHECKED = [("below_window", "bob", (0, 0))]


@pytest.mark.full("begins in settled messages", "sleeps before its repeats")
@pytest.mark.long
@pytest.mark.parametrize(
    ("lags", "installs", "reads", "expected"),
    [
        pytest.param(True, 1, 1, [([], 1), (UNCHECKED, 2), ([], 1)], id="begins in settled messages"),
        pytest.param(True, 0, 1, [([], 1), (UNCHECKED, 1), ([], 1)], id="sleeps before its repeats"),
        pytest.param(True, 1, 2, [([], 1), ([], 1), (UNCHECKED, 1), ([], 1)], id="begins there and sleeps"),
        pytest.param(True, 0, 0, [([], 2), ([], 1)], id="repeats on the same day"),
        pytest.param(False, 1, 1, [([], 1), ([], 1), ([], 1)], id="repeats nothing"),
        pytest.param(False, 0, 1, [([], 1), ([], 1)], id="repeats nothing and sleeps"),
    ],
)
def test_what_a_new_device_receives_again_is_counted_or_in_doubt(lags, installs, reads, expected, monkeypatch) -> None:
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
@pytest.mark.parametrize("sleeper", [A, B], ids=["another host's", "its own"])
def test_an_older_backlog_does_not_end_the_doubt_about_repeats(sleeper: int, monkeypatch) -> None:
    """At station 2, a message from a backlog precedes two repeats. The new device takes one repeat a day."""
    world = attached_world()
    world.attach(B, 1)
    world.attach(A, 2)
    floor = world.received_vector(B)
    world.send(A, to=sleeper)
    first = len(world.order[2])
    world.send(C, to=B)
    world.send(C, to=B)
    world.ack(B)
    world.replicate()
    reinstall(world, monkeypatch, floor)
    for cursor in (first + 1, first + 2):
        world.now += DAY
        world.log_ack(B, station=2, epoch=1, cursor=cursor)
    for _ in range(2):
        world.send(C, to=B)
        world.replicate()
        world.ack(B)
        world.now += DAY
    assert findings_by_night(world, 0, 1, 2, 3) == [[], UNCHECKED, UNCHECKED, []]


def sleeps_before_a_repeat(monkeypatch: pytest.MonkeyPatch) -> TopicWorld:
    world = attached_world()
    floor = world.received_vector(B)
    broadcast_at_noon(world, 0, A, B, C)
    reinstall(world, monkeypatch, floor)
    world.now += DAY
    return world


@pytest.mark.long
@pytest.mark.parametrize("event", ["quiet day", "skipped night", "handoff", "second reinstall"])
def test_repeats_make_exactly_one_night_undecided(event: str, monkeypatch) -> None:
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
    assert findings_by_night(world, *numbers) == [[], UNCHECKED, []]


@pytest.mark.long
def test_the_doubt_about_repeats_excuses_no_other_message(monkeypatch) -> None:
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
