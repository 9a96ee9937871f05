"""A resent SUB has an entry at each of two stations, and a station that ends the subscription names its own."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import A, B, resume
from tests.unit.analytics.restating_world import RestatingWorld
from tests.unit.analytics.topic_world import TOPIC

OTHER = TOPIC + 1


def resend_subscription(world: RestatingWorld, answer: Kind) -> tuple[int, int]:
    """Ann subscribes at station 2 and fails over to station 1, which gives `answer`. Return the first entry."""
    world.attach(A, 2)
    first = world.send_on(A, Kind.SUB, OTHER)
    resume(world, A, 1, world.received_vector(A), world.received_vector(A), alone=True)
    world.number[A] -= 1
    second = world.send_on(A, answer, OTHER)
    world.replicate()
    for station, entry in ((2, second), (1, first)):
        world.log_duplicate(entry, station=station)
    world.subs[A][OTHER] = first
    world.attach(A, 2)
    world.ack(A)
    return first


@pytest.mark.long("revoked later")
@pytest.mark.parametrize(("answer", "days"), [(Kind.NOSUB, 0), (Kind.SUB, 3)], ids=["contested", "revoked later"])
def test_the_end_of_a_resent_subscription_holds_under_either_id(answer: Kind, days: int) -> None:
    world = RestatingWorld()
    entry = resend_subscription(world, answer)
    for _ in range(days):
        world.next_day()
    del world.subs[A][OTHER]
    world.ended(A, entry, world.e[A], world.acked[A], len(world.order[2]), OTHER)
    for _ in range(3):
        world.next_day()
    world.send_on(B, Kind.TOPIC, OTHER)
    world.replicate()
    world.skip(A, 2)
    assert [night.report.verdict for night in world.nights()] == ["clean"] * (days + 4)
