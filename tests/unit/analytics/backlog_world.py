"""A history in which bob is away for weeks while messages wait for him."""

from __future__ import annotations

from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import A, B, C
from tests.unit.analytics.topic_world import DAY, TopicWorld, attached_world

AWAY = 20
"""The day on which bob returns, counted from 0."""

SUB, MAIL, CAUSE, EFFECT, ON_TOPIC = (2, 2), (1, 3), (1, 4), (2, 3), (1, 5)


def bob_sleeps() -> TopicWorld:
    """Bob subscribes and falls asleep. Cid writes to him and broadcasts, ann replies, and cid publishes."""
    world = attached_world()
    world.attach(A, 2)
    assert world.send_on(B, Kind.SUB) == SUB
    world.deliver_all()
    assert (world.send(C, to=B), world.send(C)) == (MAIL, CAUSE)
    world.replicate()
    world.ack(A)
    assert (world.send(A), world.send_on(C, Kind.TOPIC)) == (EFFECT, ON_TOPIC)
    world.replicate()
    for host in (A, C):
        world.ack(host)
    world.now += AWAY * DAY
    return world


def replay(world: TopicWorld, *messages: tuple[int, int]) -> None:
    """Bob attaches, and his session replays a spool."""
    world.attach(B, 1)
    world.base[B] = list(world.vector[1])
    spool = [number for message in messages for number in message]
    world.change(1, "session", {"host": B}, base=world.base[B], spool=spool, at=-1 - len(messages))
