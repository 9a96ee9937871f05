"""Permissions that only a mixture of old and new entries may give."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from roamcast.middleware.model.rows import Kind
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.provisional import ProvisionalPermissions
from roamcast.mss_station.config.updates import Updates
from tests.unit.mss_station.config.replicating_stations import ANN, Station


@pytest.fixture(scope="module")
def registry():
    station = Station("s1")
    updates = Updates(station.directory, lambda: station.port.entries, station.port.put, tuple)
    station.tick(lambda port: port.put("hosts/ann", schema.host_value(ANN)))
    station.tick(lambda port: [updates.groups.add(group, ["ann"]) for group in ("old", "new")])
    station.tick(lambda port: port.put("settings/may-broadcast", schema.setting_value("@old")))
    lists = {"one": ["@old"], "both": ["@old", "@new"], "named": ["ann"], "default": None}
    add = updates.topics.commands["topics add"]
    station.tick(lambda port: [add({"name": name, "send": who, "receive": who}) for name, who in lists.items()])
    return station.directory


@pytest.mark.parametrize(
    ("kind", "topic", "partial", "is_provisional"),
    [
        (Kind.SUB, "one", {"topics/one/receive"}, True),
        (Kind.SUB, "one", {"groups/old/ann"}, True),
        (Kind.SUB, "one", {"topics/one/send", "groups/new/ann", "hosts/ann"}, False),
        (Kind.TOPIC, "one", {"topics/one/send"}, True),
        (Kind.UNSUB, "one", {"topics/one/receive"}, False),
        (Kind.SUB, "both", {"groups/new/ann"}, False),
        (Kind.SUB, "named", {"topics/named/receive"}, True),
        (Kind.SUB, "named", {"topics/named"}, True),
        (Kind.SUB, "named", {"groups/old/ann"}, False),
        (Kind.SUB, "default", {"settings/topic-default"}, True),
        (Kind.SUB, "default", {"topics/default"}, True),
        (Kind.SUB, "default", {"groups/old/ann"}, False),
        (Kind.BROADCAST, "one", {"groups/old/ann"}, True),
        (Kind.MAIL, "one", {"groups/old/ann"}, False),
        (Kind.SUB, "one", None, True),
        (Kind.TOPIC, "one", None, False),
    ],
)
def test_a_permission_is_provisional_if_it_combines_a_partial_entry_with_another(
    registry, kind, topic, partial, is_provisional
):
    """`partial` is None after a restart."""
    known = SimpleNamespace(is_provisional=lambda key, if_unknown: if_unknown if partial is None else key in partial)
    number = registry.topic_registry.record(topic).number
    assert ProvisionalPermissions(registry, known)(kind, ANN.number, number) == is_provisional
