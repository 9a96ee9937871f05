"""An expired host returns to a station whose log of that day is missing, sends a message there, and moves on."""

from __future__ import annotations

from tests.unit.analytics.audit_world import A, B
from tests.unit.analytics.night_series import nights, violations, without
from tests.unit.analytics.restating_world import RestatingWorld


def test_the_doubt_about_it_ends_with_its_next_logged_session() -> None:
    world = RestatingWorld()
    world.next_day()
    world.log_expired(B, station=2)
    world.base[B], world.acked[B], world.at[B] = list(world.vector[1]), -1, 1
    world.attach(B, 1, gap=True)
    world.send(B)
    world.replicate()
    world.ack(B)
    world.attach(B, 2)
    world.ack(B)
    world.next_day()
    world.next_day()
    dropped = world.send(A)
    world.send(A)
    world.replicate()
    world.ack(B)
    world.journal[B] = [row for row in world.journal[B] if (row[1], tuple(row[2][2:4])) != ("given", dropped)]
    last = nights(without(world.days(4, journals=(B,)), (1, 2)), range(4))[-1]
    assert ("claim_not_given", "bob", dropped) in violations(last)
