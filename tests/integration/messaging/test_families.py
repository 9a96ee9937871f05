"""A wildcard at real stations with real agents: retained messages across restarts, and the stored backlog."""

from __future__ import annotations

from roamcast.mh_agent import Subscription
from roamcast.mss_station.testing import LocalGroup
from tests.integration.outcomes import drained
from tests.support.waiting import until

COURIERS = [f"c{number}" for number in range(6)]


def test_a_dispatcher_follows_the_fleet_across_restarts_and_stations() -> None:
    with LocalGroup(2, topics=["pos.<host>"], settings={"spool-grace": "100ms"}, proxies=False) as group:
        couriers = [group.agent(name, "s1") for name in COURIERS]
        for courier in couriers:
            receipt = courier.broadcast("start", topic=f"pos.{courier.name}", retain=True, headers={"unit": "deg"})
            assert receipt.wait(60) == "stored"
        refused = couriers[0].broadcast("forged", topic="pos.c1")
        assert refused.wait(60) == "refused" and "only on its own topic" in refused.reason

        with group.agent("desk", "s1") as desk:
            desk.subscribe("pos.*")
            subscription, first = desk.receive(timeout=60), desk.receive(timeout=60)
            assert isinstance(subscription, Subscription) and subscription.state == "subscribed"
            assert (first.topic, first.retained, first.headers) == ("pos.c0", True, {"unit": "deg"})
            desk.ack([subscription, first])
        for courier in couriers:
            assert courier.broadcast("moved", topic=f"pos.{courier.name}").wait(60) == "stored"
        (activity,) = group.admin.topics.activity().values()
        assert activity.retained_at is not None

        second = group.station("s2")
        until(lambda: second.status()["backlog"]["entries"] >= len(COURIERS), "the messages are in the backlog")
        second.stop()
        second.start()
        desk = group.agent("desk", "s2")
        assert [(message.topic, message.body, message.retained) for message in drained(desk)] == [
            *((f"pos.{name}", b"start", True) for name in COURIERS[1:]),
            *((f"pos.{name}", b"moved", False) for name in COURIERS),
        ]
