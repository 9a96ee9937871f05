"""Messages are pending for the latest incarnation of a host, whichever JOIN entries a night still reads."""

from __future__ import annotations

import pytest

from roamcast.analytics.nightly.carried import Carried
from roamcast.middleware.model.host_frames import JOINED_AT
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import INCARNATION, B, C
from tests.unit.analytics.auditing import run_night
from tests.unit.analytics.test_backlog import day, delivered, found
from tests.unit.analytics.topic_world import DAY, TopicWorld, begun


def replace_device(world: TopicWorld, monkeypatch: pytest.MonkeyPatch, rank: int) -> None:
    """Bob joins with a new incarnation. With `rank` 0 he never gets the WELCOME, so there is no JOIN entry."""
    monkeypatch.setitem(INCARNATION, B, INCARNATION[B] + 1)
    world.e[B], world.acked[B], world.base[B] = 1, JOINED_AT, list(world.vector[2])
    world.log(2, "session", B, INCARNATION[B], 1, JOINED_AT, 0, 0, True, list(world.base[B]), [])
    if rank:
        world.log(2, "ack", B, INCARNATION[B], 1, JOINED_AT)
        world._make(2, Kind.JOIN, B, INCARNATION[B], rank, (1, JOINED_AT), 0)
        world.everybody()


@pytest.mark.parametrize("second_rank", [1, 0], ids=["settled join", "abandoned join"])
def test_the_third_incarnation_gets_the_backlog(second_rank: int, monkeypatch: pytest.MonkeyPatch) -> None:
    world = begun()
    replace_device(world, monkeypatch, second_rank)
    world.now += DAY
    replace_device(world, monkeypatch, second_rank + 1)
    world.send(C, to=B)
    world.everybody()
    world.send(C, to=B)
    world.spread()
    world.now += DAY
    world.ack(B)
    state, pending = Carried(), []
    for number in range(3):
        night = run_night(world.days(3), day(number), state)
        state = night.state
        assert {kind for kind, _, _ in found(night)} <= {"discontinuity"}
        pending.append(night.report.table("pending").num_rows)
    assert (pending, delivered(night)) == ([0, 1, 0], 1)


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
    world = begun()
    old_floor = list(world.vector[2])
    for number in range(len(expected)):
        world.send(C, to=B)
        world.spread()
        if number <= installs:
            world.ack(B)
        if number == installs:
            monkeypatch.setitem(INCARNATION, B, INCARNATION[B] + 1)
            world.e[B], world.acked[B], world.base[B] = 1, JOINED_AT, old_floor if lags else world.had(B)
            world.log(2, "session", B, INCARNATION[B], 1, JOINED_AT, 0, 0, False, list(world.base[B]), [])
            world.log(2, "ack", B, INCARNATION[B], 1, JOINED_AT)
            world._make(2, Kind.JOIN, B, INCARNATION[B], 1, (1, JOINED_AT), 0)
            world.spread()
        if number >= reads:
            world.ack(B)
        world.now += DAY
    state, results = Carried(), []
    for number in range(len(expected)):
        night = run_night(world.days(len(expected)), day(number), state)
        state = night.state
        results.append((found(night), delivered(night)))
    assert (results, state.doubts) == (expected, ())
