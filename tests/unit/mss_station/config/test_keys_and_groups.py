"""Replaced keys and member entries give the same result in every order of arrival."""

from __future__ import annotations

from itertools import permutations

from roamcast.mss_station.config import schema, topic_schema
from roamcast.mss_station.config.hosts import HostRevoked, HostShut
from roamcast.mss_station.config.schema import HostRecord
from roamcast.transport.identity.curve import generate
from tests.unit.mss_station.entries import entry, registry_of

ANN = HostRecord("ann", 3 << 32 | 1, generate().public, 3)
REKEYED = HostRecord("ann", ANN.number, generate().public, 3, 1)


ENROLMENT, REKEY = (entry("hosts/ann", schema.host_value(record)) for record in (ANN, REKEYED))
REPLACEMENT = entry(schema.replacement_key("ann", ANN.key), schema.revocation_value())
REVOCATION = entry(schema.revocation_key("ann", ANN.key), schema.revocation_value())
MEMBER = entry("groups/crew/ann", topic_schema.member_value())
TOPIC = entry("topics/orders", topic_schema.topic_value(topic_schema.TopicRecord("orders", 7, ("receive",))))
PERMISSION = entry("topics/orders/receive", topic_schema.names_value(["@crew"]))


def test_a_new_key_shuts_the_old_one_out_at_once_and_never_ends_a_permission() -> None:
    for order in permutations((REKEY, REPLACEMENT)):
        registry = registry_of(ENROLMENT, MEMBER, TOPIC, PERMISSION)
        changes = []
        for each in order:
            changes += registry.apply(each)
            assert registry.host(ANN.key) is None and HostShut(ANN) in changes
            assert registry.topics().may_receive(7, ANN.number)
        assert registry.host(REKEYED.key) == REKEYED and not any(isinstance(c, HostRevoked) for c in changes)
        registry.apply(ENROLMENT)
        assert registry.host(ANN.key) is None, "a write of the old record must not revive its key"


def test_a_revocation_wins_against_a_concurrent_new_key() -> None:
    for order in permutations((REKEY, REPLACEMENT, REVOCATION)):
        registry = registry_of(ENROLMENT)
        for each in order:
            registry.apply(each)
        assert registry.is_revoked("ann") and registry.host(REKEYED.key) is None


def test_a_member_entry_grants_in_any_order_and_its_deletion_is_reported() -> None:
    for order in permutations(
        (ENROLMENT, MEMBER, TOPIC, PERMISSION, entry("groups/crew", topic_schema.names_value([])))
    ):
        registry = registry_of()
        crew = registry.host_set(["@crew"])
        for each in order:
            registry.apply(each)
            before = registry.topics()
        assert before.may_receive(7, ANN.number) and ANN.number in crew
        registry.apply(entry(MEMBER.key, None))
        after = registry.topics()
        assert after.departed_since(before) == {ANN.number} and not after.changed(before)
        assert not after.may_receive(7, ANN.number) and ANN.number not in crew


def test_a_host_stays_a_member_while_the_list_or_an_entry_names_it() -> None:
    listed = entry("groups/crew", topic_schema.names_value(["ann"]))
    for first, second in permutations((listed, MEMBER)):
        registry = registry_of(ENROLMENT, listed, MEMBER, TOPIC, PERMISSION)
        registry.drop(first.key)
        assert registry.topics().may_receive(7, ANN.number)
        registry.drop(second.key)
        assert not registry.topics().may_receive(7, ANN.number) and registry.topic_registry.groups() == {}
