"""An erasure in the registry, in every order of arrival."""

from __future__ import annotations

from itertools import permutations

import pytest

from roamcast.mss_station.config import schema
from roamcast.mss_station.config.hosts import HostRevoked
from roamcast.mss_station.config.registry import HostErased
from tests.unit.mss_station.config.test_registry import KEYS, entry, host, registry_of, revoked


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
