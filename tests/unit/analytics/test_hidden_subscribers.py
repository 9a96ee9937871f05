"""A host has subscribed in its only session, which no log or restatement shows, and then sleeps for days."""

from __future__ import annotations

import pytest

from roamcast.analytics.nightly.nights import Night
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import A, B, C
from tests.unit.analytics.restating_world import RestatingWorld, received, violations
from tests.unit.analytics.topic_world import OTHER, TOPIC

WITHOUT_THE_SESSION = [(1, 0)]


def cid_subscribes() -> RestatingWorld:
    """Ann does not acknowledge the first message on the topic, so that the nights carry it for her."""
    world = RestatingWorld()
    world.traffic(B, C)
    world.subscribe(C)
    return world


def sleep(world: RestatingWorld, days: int) -> list[tuple[int, int]]:
    """Let bob publish on cid's topic and on another each day, and return the former messages."""
    published = []
    for _ in range(days):
        world.next_day()
        world.omit(1, "restated_session", host=C)
        for station in (1, 2):
            world.change(station, "restated_host", {"host": C, "e": 1}, e=0)
        world.send_on(B, Kind.TOPIC, OTHER)
        published.append(world.traffic(B)[1])
    return published


def topic_messages_of_cid(night: Night) -> int:
    return received(night).count(("cid", "TOPIC"))


def carried_topics(night: Night) -> list[int]:
    rows = night.report.workspace.rows(
        "SELECT b.client, x.addressee FROM ${next_backlog} b JOIN ${all_entries} x USING (id)"
        f" WHERE x.kind = {int(Kind.TOPIC)}"
    )
    return [row["addressee"] for row in rows if night.report.roster.names[row["client"]] == "cid"]


@pytest.mark.long
def test_the_messages_after_the_subscription_are_counted_when_the_host_returns() -> None:
    world = cid_subscribes()
    published = sleep(world, days=3)
    world.attach(C, 2)
    world.ack(C)
    world.ack(A)
    *_, asleep, returned = made = world.nights(without=WITHOUT_THE_SESSION)
    assert carried_topics(asleep) == [TOPIC] * 2
    assert topic_messages_of_cid(returned) == len(published)
    assert not any(map(violations, made))


def test_no_message_is_carried_after_the_host_has_unsubscribed() -> None:
    world = cid_subscribes()
    world.send_on(C, Kind.UNSUB)
    del world.subs[C][TOPIC]
    world.replicate()
    world.ack(C)
    sleep(world, days=2)
    assert carried_topics(world.nights(without=WITHOUT_THE_SESSION)[-1]) == []


@pytest.mark.long
def test_a_lost_welcome_does_not_drop_the_carried_messages() -> None:
    world = cid_subscribes()
    published = sleep(world, days=2)
    cursor, base = world.acked[C], world.received_vector(C)
    world.log_session(C, station=2, epoch=2, last_epoch=1, cursor=cursor, base=list(base))
    published += sleep(world, days=1)
    world.base[C], world.e[C], world.at[C], world.acked[C] = base, 3, 2, -1
    world.log_session(C, station=2, epoch=3, last_epoch=1, cursor=cursor, base=list(base))
    world.ack(C)
    made = world.nights(without=WITHOUT_THE_SESSION)
    assert topic_messages_of_cid(made[-1]) == len(published)
    assert not any(map(violations, made))


@pytest.mark.long
def test_a_message_that_was_resent_across_the_cutoff_is_not_reported_as_missing() -> None:
    world = cid_subscribes()
    published = sleep(world, days=2)
    world.ack(A)
    first = world.resend_across_the_cutoff()
    world.ack(A)
    world.ack(B)
    published += [first, *sleep(world, days=1)]
    world.attach(C, 1)
    world.ack(C)
    made = world.nights(without=WITHOUT_THE_SESSION)
    assert not any(map(violations, made))
    assert topic_messages_of_cid(made[-1]) == len(published)
