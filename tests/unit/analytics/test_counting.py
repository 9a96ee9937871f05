"""Consecutive nights count each message and delivery once, whatever the stations' clocks do around midnight."""

from __future__ import annotations

import random
from collections.abc import Iterable, Mapping

import pytest

from roamcast.analytics.engines.workspace import ref
from roamcast.analytics.model.days import DAY
from roamcast.analytics.model.ids import split_id
from roamcast.analytics.nightly.nights import Night
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import NAMES, STEP, A, B, C, World, resume, story
from tests.unit.analytics.midnight import Clock, both_nights, kinds_by_night, nights_with_clocks, redated


def busy() -> tuple[World, int]:
    """Return a world in which cid roams under traffic, and a time in the middle of that."""
    world = story()
    begin = world.now
    for turn in range(8):
        world.send((A, B, C)[turn % 3])
        world.replicate()
        for host in NAMES:
            world.ack(host)
        world.attach(C, 2 - turn % 2)
    return world, (begin + world.now) // 2


def stepping(begin: int, seconds: int, length: int = 1_000) -> Clock:
    """Return a clock that leads by `seconds` from `begin` seconds after midnight on, for `length` seconds."""
    return lambda time: seconds * STEP * (begin * STEP <= time < (begin + length) * STEP)


def check_counted_once(world: World, audited: Iterable[Night]) -> None:
    messages, deliveries = [], []
    for night in audited:
        rows, names = night.report.workspace.rows, night.report.roster.names
        messages += [split_id(row["message"]) for row in rows(f"SELECT * FROM {ref('counted_messages')}")]
        deliveries += [
            (names[row["client"]], *split_id(row["id"])) for row in rows(f"SELECT * FROM {ref('counted_claims')}")
        ]
    assert sorted(messages) == sorted(key for key, facts in world.rows.items() if facts[2] != Kind.ENROL)
    given = {(NAMES[host], *row[2][2:4]) for host in NAMES for row in world.journal[host] if row[1] == "given"}
    assert sorted(deliveries) == sorted(given)


CLOCKS = {
    "back": {1: stepping(8, -20)},
    "back-a-day": {2: stepping(3, -DAY // STEP, 15)},
    "ahead-and-back": {2: stepping(-25, 3_600, 12)},
    "apart": {1: stepping(-500, 20), 2: stepping(-500, -20)},
}


@pytest.mark.full("back")
@pytest.mark.long
@pytest.mark.parametrize("clocks", CLOCKS.values(), ids=CLOCKS)
def test_a_wrong_clock(clocks: Mapping[int, Clock]) -> None:
    world, midnight = busy()
    both = nights_with_clocks(world, midnight, clocks)
    assert kinds_by_night(both) == [[], []]
    check_counted_once(world, both)


@pytest.mark.full("25")
@pytest.mark.long
@pytest.mark.parametrize("size", [25, 1_000])
def test_a_clock_that_returns_before_a_segment_is_opened_on_the_next_day(size: int) -> None:
    world, midnight = busy()
    segments = redated(world.logs[2], midnight, lambda _: 0, slot=2, id="station2")
    segments += redated(world.logs[1], midnight, stepping(-32, 3_600, 12), lag=size, slot=1, id="station1")
    both = both_nights(segments)
    assert kinds_by_night(both) == [[], []]
    check_counted_once(world, both)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(10))
def test_clocks_that_step_within_segments(seed: int) -> None:
    """A busy station closes its segment only some events after the date has changed."""
    draw = random.Random(seed)
    world, midnight = busy()
    segments = []
    for slot, rows in world.logs.items():
        clock = stepping(draw.randint(-20, 12), draw.choice([-20, -8, 25, 3_600]), draw.randint(3, 20))
        segments += redated(rows, midnight, clock, lag=draw.randint(1, 8), slot=slot, id=f"station{slot}")
    both = both_nights(segments)
    assert kinds_by_night(both) == [[], []]
    check_counted_once(world, both)


def test_a_message_that_a_token_reported_and_that_is_delivered_again_after_midnight() -> None:
    world = story()
    world.send(B)
    world.replicate()
    acknowledged = world.received_vector(C)
    resume(world, C, 2, world.vector[2], acknowledged)
    midnight = world.now + 1
    resume(world, C, 2, acknowledged, acknowledged)
    world.ack(C)
    both = nights_with_clocks(world, midnight, {})
    assert kinds_by_night(both) == [[], []]
    check_counted_once(world, both)
