"""Two histories that exercise most of the audit, because each audit on Spark is slow."""

from __future__ import annotations

from roamcast.analytics.model.evidence import Segment
from roamcast.middleware.model.delivery_log import BEFORE, SKIPPED
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import A, B, C, resume, swap_positions
from tests.unit.analytics.live_world import LiveWorld
from tests.unit.analytics.pack_world import PackWorld
from tests.unit.analytics.topic_world import DAY, FAMILY, TopicWorld, attach_with_spool

DAYS = ("2027-01-15", "2027-01-16")


class EventfulWorld(TopicWorld, LiveWorld):
    """Hosts that use topics and live messages."""


def eventful(restated: bool = False) -> list[Segment]:
    """Return a clean day, and one with a failover, a spool, a wildcard, live messages, mail, a journal and faults."""
    world = EventfulWorld()
    for host in (A, C, B):
        world.enrol(host)
    world.replicate()
    for host, station in ((A, 1), (C, 1), (B, 2)):
        world.attach(host, station)
    subscription = world.send_on(A, Kind.SUB)
    for topic in (FAMILY, FAMILY | C):
        world.send_on(B, Kind.SUB, topic)
    world.deliver_all()

    world.now += DAY
    if restated:
        world.log_restating(station=1)
        world.log_restated(station=1, closed=[3, 1, 0])
    first = world.send(C)
    resume(world, C, 2, world.received_vector(C), world.received_vector(C), alone=True)
    world.number[C] -= 1
    second = world.send(C)
    world.replicate()
    for station, entry in ((1, second), (2, first)):
        world.log_duplicate(entry, station=station)
    world.deliver_all()

    for host in (A, C):
        world.send_on(host, Kind.TOPIC, FAMILY | host)
        world.deliver_all()

    cause = world.send(A)
    world.deliver_all()
    world.send(C, to=B)
    world.deliver_all()
    effect = world.send_on(B, Kind.TOPIC)
    world.deliver_all()
    swap_positions(world, 1, cause, effect)

    question = world.live(A)
    world.deliver_live(question, 2, B)
    world.deliver_live(world.live(B), 1, A)
    world.deliver_live(question, 1)
    for number in (1, 2):
        world.log_posted(number, station=1, to=2)
    for position, number in enumerate((2, 1), 1):
        world.log_arrived(number, station=2, sender=1, position=position)

    attach_with_spool(world, C, *effect)
    world.ended(A, subscription, 2, BEFORE, BEFORE)
    skipped = world.send(B)
    world.replicate()
    world.attach(A, 2)
    world.change(2, "session", {"host": A, "e": 2}, base=[0, world.vector[2][1], skipped[1]])
    journal = [segment for segment in world.segments(size=1000, journals=(B,)) if not segment.is_station]
    return world.days(2) + journal


def with_packs() -> list[Segment]:
    """Return a day that leaves a pack in backlogs, and one with faults in sequence numbers and in bob's journal."""
    world = PackWorld()
    waiting = world.send_pack(C, 9)
    world.replicate()
    world.next_day()
    world.log_expired(A, station=1)
    world.give(B, waiting, 2)
    world.attach(B, 1)
    world.ack(B)
    world.rewrite(B, waiting, 2, 3, 5, 4, 7, 8, 9)
    expiring = world.send_pack(C, 3, to=B)
    world.replicate()
    for station in world.logs:
        world.log_expiry(expiring, station=station, expires=world.now)
    world.ack(B)
    world.journal[B].append([world.now, SKIPPED, list(expiring)])
    for skipped in (-2, 3):
        world.number[C] += skipped
        world.send_pack(C, 4, to=C)
    world.replicate()
    return world.days(2, journals=(B,))
