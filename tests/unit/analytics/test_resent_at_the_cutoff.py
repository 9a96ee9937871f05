"""A message is resent as the night's cutoff passes, so one of its entries is before the cutoff and one is after it."""

from __future__ import annotations

import pytest

from tests.unit.analytics.audit_world import A, B
from tests.unit.analytics.counting_world import CountingWorld
from tests.unit.analytics.night_series import found
from tests.unit.analytics.restating_world import RestatingWorld, received, violations


def receive_once(world: RestatingWorld, suppressed: tuple[int, int]) -> None:
    """Ann receives and acknowledges all entries except the one that her station has marked as a duplicate."""
    if isinstance(world, CountingWorld):
        world.ack(A, lambda entries: [entry for entry in entries if entry[1:] != suppressed])
    else:
        world.ack(A)


@pytest.mark.long("True-CountingWorld", "True-RestatingWorld")
@pytest.mark.parametrize("kind", [RestatingWorld, CountingWorld])
@pytest.mark.parametrize("is_next_day", [False, True])
def test_its_delivery_counts_once_and_raises_no_alarm(kind, is_next_day: bool) -> None:
    world = kind((A, B))
    first = world.resend_across_the_cutoff()
    world.ack(B)
    if is_next_day:
        world.next_day()
    receive_once(world, first)
    world.next_day()
    made = world.nights()
    assert not any(map(found, made))
    assert [each for night in made for each in received(night)] == [("ann", "SUB"), ("ann", "TOPIC")]


@pytest.mark.long("2-base_too_low-RestatingWorld", "2-base_too_low-CountingWorld")
@pytest.mark.parametrize("kind", [RestatingWorld, CountingWorld])
@pytest.mark.parametrize(("days", "finding"), [(1, "duplicate"), (2, "base_too_low")])
def test_its_repeat_on_a_later_day_is_a_violation(kind, days: int, finding: str) -> None:
    world = kind((A, B))
    base = world.received_vector(A)
    first = world.resend_across_the_cutoff()
    receive_once(world, first)
    world.ack(B)
    for _ in range(days):
        world.next_day()
    world.attach(A, 1)
    world.change(1, "session", {"host": A, "e": 2}, base=base)
    world.base[A] = base
    receive_once(world, first)
    *earlier, last = world.nights()
    assert not any(map(found, earlier))
    assert violations(last) == [(finding, "ann")]
