"""The reconciler: topics and clusters reach the core once per tick, and each fault is logged once."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from roamcast.middleware.fifo_broadcast.layout import Layout
from roamcast.middleware.model.catch_up import CatchUpState
from roamcast.middleware.model.config_records import Entry
from roamcast.middleware.model.topics import Topics
from roamcast.mss_station.config import schema, topic_schema
from roamcast.mss_station.config.registry import Change, ConfigRegistry
from roamcast.mss_station.config.topic_schema import TopicRecord, permission_key, topic_key
from roamcast.mss_station.services.reconciler import Reconciler
from roamcast.mss_station.system.metrics import Metrics
from tests.unit.mss_station.entries import OWN, entry


def topic(name: str, number: int) -> Entry:
    return entry(topic_key(name), topic_schema.topic_value(TopicRecord(name, number)))


class Bench:
    """A reconciler with a fake core that records its input."""

    def __init__(self) -> None:
        self.topics: list[Topics] = []
        self.layouts: list[Layout] = []
        self.directory = ConfigRegistry(OWN, {})
        self.metrics = Metrics()
        engine = Mock()
        engine.clock.now.return_value = 1
        engine.core = SimpleNamespace(
            set_topics=lambda topics, is_local: self.topics.append(topics), set_layout=self.layouts.append
        )
        self.reconciler = Reconciler(
            own=OWN,
            registry=self.directory,
            engine=engine,
            dialer=Mock(),
            membership=Mock(),
            mail=Mock(),
            own_record=Mock(),
            metrics=self.metrics,
            sets_log_level=False,
        )

    def tick(self, *entries: Entry, rolled_back: bool = False) -> None:
        """Apply all entries in one tick."""
        changes: list[Change] = []
        for each in entries:
            changes += self.directory.apply(each)
        self.reconciler.apply(changes, rolled_back)

    def faults(self) -> int:
        return self.metrics.counters.get("notice.configuration_fault", 0)


@pytest.fixture
def bench() -> Bench:
    return Bench()


def test_the_core_gets_changed_topics_once_per_tick(bench: Bench) -> None:
    bench.tick(*(topic(f"t{i}", i + 1) for i in range(200)))
    assert [len(topics) for topics in bench.topics] == [200]
    bench.tick()
    bench.tick(topic("t0", 1))
    assert len(bench.topics) == 1, "nothing has changed"
    bench.tick(entry("topics/t0", None), entry("settings/presence", topic_schema.encode_map({"value": "on"})))
    assert len(bench.topics) == 2 and len(bench.topics[1]) == 199 and bench.topics[1].presence


def clusters(text: str) -> Entry:
    return entry(schema.setting_key("clusters"), schema.setting_value(text))


def test_the_core_gets_the_layout_when_it_changes(bench: Bench) -> None:
    bench.tick(clusters("north: hill / south: hill"))
    bench.tick(clusters("north: hill / south: hill"))
    assert bench.layouts == [Layout(((3,), (3,)))]
    bench.tick(clusters(""))
    assert bench.layouts[1:] == [Layout()]
    bench.tick(clusters("north: hill / south: hill"), rolled_back=True)
    assert len(bench.layouts) == 2 and bench.directory.layout().clusters


def test_clusters_that_arrive_before_their_stations_are_not_reported_at_once(bench: Bench) -> None:
    bench.tick(clusters("north: hill / south: hill mast"))
    assert bench.faults() == 0
    bench.reconciler.report_faults()
    assert bench.faults() == 1
    bench.tick(clusters("flat"))
    bench.reconciler.report_faults()
    assert bench.faults() == 1


def test_changes_of_a_rollback_skip_the_core(bench: Bench) -> None:
    bench.tick(topic("t", 1), rolled_back=True)
    assert bench.topics == [] and len(bench.directory.topics()) == 1


def test_a_list_that_arrives_before_its_hosts_is_not_reported_at_once(bench: Bench) -> None:
    """Entries arrive in any order, so only a fault that lasts until the next timer is logged."""
    early = entry(permission_key("t", "send"), topic_schema.names_value(["ann"]))
    bench.tick(early)
    bench.tick(topic("t", 1))
    assert bench.faults() == 0
    bench.reconciler.report_faults()
    assert bench.faults() == 1
    bench.reconciler.report_faults()
    bench.tick(topic("u", 2))
    bench.reconciler.report_faults()
    assert bench.faults() == 1
    bench.tick(entry(permission_key("u", "send"), topic_schema.names_value(["bob"])))
    bench.reconciler.report_faults()
    assert bench.faults() == 2


def test_a_new_station_looks_for_faults_only_when_it_has_the_whole_configuration(bench: Bench) -> None:
    bench.directory.catch_up = CatchUpState(is_incomplete=True)
    bench.tick(entry(topic_schema.member_key("users", "ada"), topic_schema.member_value()))
    bench.reconciler.report_faults()
    assert bench.faults() == 0
    bench.directory.catch_up = CatchUpState()
    bench.reconciler.report_faults()
    assert bench.faults() == 1
