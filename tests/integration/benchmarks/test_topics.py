"""The topic and direct-message benchmarks at small sizes."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from types import MappingProxyType

import pytest

from benchmarks.rig.core_world import CoreWorld
from benchmarks.rig.group import StationGroup, place_hosts
from benchmarks.rig.plan import quick_plan
from benchmarks.topics import costs as topic_costs
from benchmarks.topics import direct_messages
from benchmarks.topics import tables as topic_tables
from benchmarks.topics.fan_out import Case, cases
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.topics import Topics

pytestmark = pytest.mark.long


PLAN = quick_plan((2,))


def test_a_header_is_equal_at_one_topic_and_at_ten_thousand(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(topic_costs, "WARM_UP", 40)
    single, many = topic_costs.headers(tmp_path, PLAN)
    assert (single["topics"], many["topics"]) == topic_costs.HEADERS_AT
    for key in ("item", "row", "frame_to_host", "frame_to_station"):
        assert single[key] == many[key], key
    assert "10,000 topics" in topic_tables.headers([single, many])


def test_a_header_that_grows_with_the_topics_is_an_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    results = iter([dict.fromkeys(("item", "row", "frame_to_host", "frame_to_station"), size) for size in (20, 30)])
    monkeypatch.setattr(topic_costs, "_headers", lambda workdir, count: next(results))
    with pytest.raises(topic_costs.HeadersDiffer, match="10000: 30"):
        topic_costs.headers(tmp_path, PLAN)


def test_a_subscription_is_one_log_entry_with_or_without_a_retained_message(tmp_path: Path) -> None:
    costs = [topic_costs._subscribing(tmp_path / str(value), 3, value, hosts=4) for value in (False, True)]
    assert [cost["rows"] for cost in costs] == [1, 1]
    assert costs[0]["bytes"] == costs[1]["bytes"] > 50
    assert "3 existing, retained message" in topic_tables.subscribing(costs)


def test_a_fleet_attaches_that_takes_many_ticks_to_admit(tmp_path):
    with CoreWorld(tmp_path / "world", 1) as world:
        hosts = world.enrol([f"host{index}" for index in range(1_000)], 1)
        world.attach(hosts, lambda index: 1)
        assert len(world.stations[1].core.attached_channels) == 1_000


def test_prepared_subscriptions_hold_at_every_core(tmp_path: Path) -> None:
    (topic,) = topic_costs.topics_of(1)
    with CoreWorld(tmp_path / "world", 2) as world:
        world.set_topics(Topics([topic]))
        hosts = [*world.enrol(["here", "there"], 1, [topic.number]), *world.enrol(["other"], 1)]
        world.attach(hosts, lambda i: 1 + i % 2)
        hosts[2].publish(Kind.TOPIC, topic.name, b"body")
        world.settle()
        assert [host.delivered for host in hosts] == [1, 1, 0]


def test_prepared_subscriptions_hold_at_every_process(tmp_path: Path) -> None:
    hosts = place_hosts(3, 2)
    group = StationGroup(tmp_path / "group", 2, hosts, subscribed={"news": [host.name for host in hosts[:2]]})
    with closing(group), closing(group.fleet()) as fleet:
        fleet.ask("attach")
        result = fleet.ask("round", seconds=60, body_bytes=16, rate=0, in_flight=1, count=3, audiences=[("news", 2)])
    assert result["deliveries"] == 6


def test_attaching_and_revoking(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    few, many = (topic_costs._attaching(tmp_path / f"attach{held}", held, hosts=3) for held in (0, 10))
    assert few["again"]["rows"] == many["again"]["rows"] == 0
    assert many["moved"]["bytes"] == few["moved"]["bytes"] > 0  # every station has the subscriptions already
    monkeypatch.setattr(topic_costs, "SUBSCRIBED", (2,))
    assert "2 subscriptions" in topic_tables.revoking(topic_costs.revoking(tmp_path, PLAN, hosts=4))


def test_presence_logs_each_attach_and_each_expired_grace_period(tmp_path: Path) -> None:
    off, on = (topic_costs._presence(tmp_path / str(on), on, hosts=3) for on in (False, True))
    names = ("first", "again", "moved", "away", "back")
    assert [off[name]["rows"] for name in names] == [1, 0, 0, 0, 0]
    assert [on[name]["rows"] for name in names] == [2, 1, 1, 1, 1]
    assert "presence on" in topic_tables.presence([off, on])


def test_a_direct_message_reaches_every_other_station_once(tmp_path: Path) -> None:
    result = direct_messages.cores(tmp_path / "group", 4, ticks=3)
    assert 3 * direct_messages.BODY_BYTES < result["bytes"] < 4 * direct_messages.BODY_BYTES
    assert "4 stations" in topic_tables.mail({"cores": [{"stations": 4, **result}], "processes": []})


def test_each_topic_has_its_share_of_the_hosts_drawn_or_the_same() -> None:
    hosts = [f"h{i}" for i in range(50)]
    drawn, same = (Case(10, 0.1, is_same).subscribed(hosts) for is_same in (False, True))
    assert {len(set(names)) for names in [*drawn.values(), *same.values()]} == {5}
    assert len({tuple(names) for names in drawn.values()}) > 5
    assert len({tuple(names) for names in same.values()}) == 1
    assert Case(1, 0.1, True) not in cases(PLAN)


def test_the_table_of_messages() -> None:
    result = MappingProxyType(
        dict.fromkeys(
            (
                "us_per_message",
                "us_per_delivery",
                "messages",
                "deliveries",
                "messages_per_tick",
                "messages_per_frame",
                "header_bytes",
            ),
            2.0,
        )
    )
    best = {f"{name} {mode}": result for name in ("topic", "broadcast", "bare") for mode in ("saturated", "paced")}
    entry = {"topics": 10, "subscribers": 100, "same": True, "hosts": 1_000, "per_host": 1.0, "best": best}
    assert "10 x 100, the same, saturated" in topic_tables.fan([entry])
