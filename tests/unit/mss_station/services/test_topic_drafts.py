"""The topics that are added between `join` and the first start."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.config_records import PutEntry, PutIncomplete
from roamcast.middleware.model.writes import PutStart
from roamcast.mss_station.config.topic_updates import TopicUpdates
from roamcast.mss_station.runtime.bootstrap import open_store
from roamcast.mss_station.services.topic_drafts import set_drafts_aside
from roamcast.mss_station.system.files import read_station
from tests.unit.mss_station.cli.stopped_station import Operator
from tests.unit.mss_station.config.replicating_stations import Station, record


def change(operator, command):
    code, _, warnings = operator.run(command)
    assert code == 0, warnings
    assert "unless the group already has this topic" in warnings


@pytest.fixture
def joined(tmp_path, capsys):
    operator = Operator(tmp_path / "s1", capsys)
    operator.put(PutEntry(record("s2")), PutIncomplete(frozenset({"s1"})))
    change(operator, "topics add news --receive ann")
    return operator


def drafts_after_a_start(operator):
    with open_store(operator.path, read_station(operator.path)) as opened:
        set_drafts_aside(opened)
        return opened.store.load().topic_drafts


def test_no_entry_of_a_topic_remains_that_could_reach_a_peer(joined):
    change(joined, "topics add dropped")
    change(joined, "topics remove dropped")
    written = {key: value for key, value in joined.held().items() if key.startswith("topics/")}
    assert drafts_after_a_start(joined) == written
    with open_store(joined.path, read_station(joined.path)) as opened:
        assert [key for key in opened.image.lan.entries if key.startswith("topics/")] == []
        assert opened.registry.topics().names() == {}


def test_the_drafts_of_a_failed_start_stay(joined):
    drafts_after_a_start(joined)
    change(joined, "topics add later")
    assert list(drafts_after_a_start(joined)) == ["topics/later", "topics/news", "topics/news/receive"]


def test_a_station_that_has_run_may_have_its_peers_topics_and_makes_no_drafts(joined):
    joined.put(PutStart(1))
    assert joined.run("topics grant news receive bob")[0] == 3
    assert drafts_after_a_start(joined) == {}


@pytest.mark.parametrize("is_taken", [False, True])
def test_a_draft_keeps_its_lists_and_a_free_number(joined, is_taken):
    number, station = joined.number("news"), Station("s1")
    updates = TopicUpdates(
        station.directory, lambda: station.port.entries, station.port.put, lambda: [number] * is_taken
    )
    station.tick(lambda port: updates.add_draft("news", drafts_after_a_start(joined)))
    topics = station.directory.topic_registry
    assert [topics.permitted("news", permission) for permission in ("send", "receive")] == [None, ("ann",)]
    assert (topics.record("news").number != number) == is_taken
