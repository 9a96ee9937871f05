"""A new device inherits its host's subscriptions, unless a station of an older release has logged its join."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.rows import Kind
from tests.unit.analytics import simulated
from tests.unit.analytics.audit_world import INCARNATION, B, C
from tests.unit.analytics.auditing import audit, run_whole
from tests.unit.analytics.night_series import found, nights, violations
from tests.unit.analytics.topic_world import DAY, TOPIC, attached_world, broadcast_at_noon, reinstall, skip_ahead


def inherit(world, monkeypatch, *subs, rank=1, ended=()):
    """Reinstall bob's app at a current station, whose JOIN entry lists the SUBs `subs`."""
    former, delivered = INCARNATION[B], list(world.vector[2])
    reinstall(world, monkeypatch, world.received_vector(B), rank)
    world.log(2, "inherited", B, INCARNATION[B], rank, former, delivered, list(ended))
    for sub in subs:
        world.log_subscribed(B, station=2, topic=TOPIC, entry=sub)


def subscribed():
    world = attached_world()
    sub = world.send_on(B, Kind.SUB)
    world.deliver_all()
    return world, sub


def publish(world):
    message = world.send_on(C, Kind.TOPIC)
    world.replicate()
    return message


@pytest.mark.long("1")
@pytest.mark.parametrize("days_later", [0, 1])
def test_a_waiting_message_is_owed_to_the_new_device(days_later, monkeypatch):
    world, sub = subscribed()
    waiting = publish(world)
    world.now += days_later * DAY
    inherit(world, monkeypatch, sub)
    world.now += days_later * DAY
    skip_ahead(world, B, 2)
    world.deliver_all()
    *earlier, last = nights(world.days(2 * days_later + 1), range(2 * days_later + 1))
    assert not any(map(found, earlier))
    assert ("missing", "bob", waiting) in violations(last)


def test_a_message_before_the_inherited_sub_is_not_owed(monkeypatch):
    world = attached_world()
    publish(world)
    inherit(world, monkeypatch, world.send_on(B, Kind.SUB))
    report = audit(world.segments())
    owed = {(row["host"], row["slot"], row["n"]) for row in report.table("pending").to_pylist()}
    assert report.verdict == "clean" and not owed


def test_a_subscription_that_is_not_inherited_is_a_violation(monkeypatch):
    world, sub = subscribed()
    inherit(world, monkeypatch)
    assert violations(run_whole(world.days(1))) == {("inheritance_differs", "bob", sub)}


def test_a_cancelled_subscription_that_is_inherited_is_a_violation(monkeypatch):
    world, sub = subscribed()
    unsub = world.send_on(B, Kind.UNSUB)
    inherit(world, monkeypatch, sub)
    assert violations(run_whole(world.days(1))) == {("inheritance_differs", "bob", unsub)}


def test_a_subscription_that_ended_while_the_host_was_away_need_not_be_inherited(monkeypatch):
    world, _ = subscribed()
    inherit(world, monkeypatch, ended=[TOPIC])
    assert not found(run_whole(world.days(1)))


def test_a_night_that_spans_the_upgrade_judges_each_join_by_its_own_release(monkeypatch):
    world, _ = subscribed()
    reinstall(world, monkeypatch, world.received_vector(B))
    publish(world)
    skip_ahead(world, B, 2)
    world.number[B] = 0
    sub = world.send_on(B, Kind.SUB)
    world.deliver_all()
    assert not violations(nights(world.days(1), [0])[0])
    inherit(world, monkeypatch, rank=2)
    assert violations(nights(world.days(1), [0])[0]) == {("inheritance_differs", "bob", sub)}


def test_a_segment_that_is_read_again_does_not_revive_an_inherited_subscription(monkeypatch):
    world, sub = subscribed()
    inherit(world, monkeypatch, sub)
    world.number[B] = 0
    world.send_on(B, Kind.UNSUB)
    world.deliver_all()
    world.now += DAY - world.now % DAY - 1_000_000
    world.send(C)  # it stays unsettled, so the next night reads this day's segments again
    world.deliver_all()
    broadcast_at_noon(world, 1, B)
    publish(world)
    skip_ahead(world, B, 2)
    world.deliver_all()
    assert not any(map(found, nights(world.days(2), [0, 1])))


@pytest.mark.full
@pytest.mark.parametrize("seed", [12, 18])
def test_simulated_reinstallations_are_clean(seed):
    simulation, rule = simulated.run("topics", seed, wipes_count=5, topics=3)
    logged = {event.event for node in simulation.stations.values() for _, event in node.log}
    assert not rule and {"inherited", "subscribed"} <= logged
    assert audit(simulated.logs(simulation)).verdict == "clean"
