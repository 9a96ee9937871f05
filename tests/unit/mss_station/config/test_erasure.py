"""An erasure in the registry, in every order of arrival."""

from __future__ import annotations

from itertools import permutations

import pytest

from roamcast.mss_station.config import schema
from roamcast.mss_station.config.hosts import HostRevoked
from roamcast.mss_station.config.registry import HostErased, HostForgotten
from roamcast.mss_station.config.updates import Updates
from tests.unit.mss_station.entries import KEYS, entry, host, registry_of, revoked, set_to


@pytest.mark.parametrize("number", [1, 2], ids=["rekeyed", "enrolled again"])
def test_no_key_of_an_erased_name_is_ever_admitted(number):
    records, written = zip(host("ann", 1, KEYS[1]), host("ann", number, KEYS[2]), strict=True)
    erasure = entry(schema.erasure_key("ann"), schema.revocation_value())
    for order in permutations([*written, erasure, revoked("ann", KEYS[1])]):
        registry, ended = registry_of(), set()
        for index, arriving in enumerate(order):
            changes = registry.apply(arriving)
            ended |= {change.card.number for change in changes if isinstance(change, HostRevoked)}
            if index >= order.index(erasure):
                assert registry.is_revoked("ann") and not any(map(registry.host, KEYS))
                assert HostErased("ann") in changes or arriving.key.startswith(schema.REVOKED)
        assert ended == {record.number for record in records}


def test_a_forgotten_name_stays_barred_when_its_tombstones_are_purged():
    record, written = host("ann", 1, KEYS[1])
    registry = registry_of(written, mark := revoked("ann", KEYS[1]))
    assert registry.apply(entry(written.key, None)) == [HostForgotten(record.number)]
    assert registry.apply(entry(mark.key, None)) == registry.drop(written.key) == registry.drop(mark.key) == []
    assert registry.is_revoked("ann") and registry.revoked() == []
    registry.reload({}, purged=[mark.key])
    assert registry.is_revoked("ann")
    anew, written = host("ann", 2, KEYS[1])  # by a station that has dropped its history sooner
    registry.apply(written)
    assert not registry.is_revoked("ann") and registry.host(KEYS[1]) == anew


def test_a_name_is_removed_from_the_setting_that_has_arrived_in_the_same_tick():
    registry = registry_of(set_to("may-broadcast", "ann bob"), set_to("quota-exempt", "ann"))
    arrived = [set_to("may-broadcast", "ann cy"), entry("settings/quota-exempt", None), set_to("topic-default", "ann")]
    written = {}
    Updates(registry, lambda: {each.key: each for each in arrived}, written.setdefault, tuple).unlist_in_settings(
        ["ann"]
    )
    values = {key: schema.read_setting(key, value) for key, value in written.items()}
    assert values == {"settings/may-broadcast": "cy", "settings/topic-default": "nobody"}


def test_a_record_that_is_only_set_aside_is_not_forgotten():
    record, written = host("ann", 1, KEYS[1])
    assert HostForgotten(record.number) not in registry_of(written).drop(written.key)


def test_a_revocation_that_also_bars_another_name_is_shared():
    registry = registry_of(host("ann", 1, KEYS[1])[1], revoked("ann", KEYS[1]))
    assert not registry.shares_identity("ann", [schema.key_hash(KEYS[1])])
    registry.apply(host("bob", 2, KEYS[1])[1])
    assert registry.shares_identity("ann", [])
