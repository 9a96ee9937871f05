"""The configuration registry: admission, reported changes, and independence from the order of arrival."""

from __future__ import annotations

import random
from dataclasses import replace
from typing import Any

import pytest

from roamcast.middleware.model.config_records import Entry, Version
from roamcast.middleware.model.settings import DAY, Settings
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.hosts import Fault, HostKnown, HostRevoked, HostShut
from roamcast.mss_station.config.registry import (
    Change,
    ConfigRegistry,
    Directory,
    MembersChanged,
    OwnChanged,
    SettingsChanged,
    StationsChanged,
)
from roamcast.mss_station.config.schema import HostRecord, StationRecord
from roamcast.transport.wire.config_value import encode_map
from tests.unit.mss_station.entries import KEYS, OWN, SIGNING, entry, host, registry_of, revoked, set_to


def station(id: str, slot: int, *keys: str, **changed: Any) -> Entry:
    record = StationRecord(id, slot, slot + 100, f"tcp://{id}:1", f"tcp://{id}:2", keys, (SIGNING,))
    return entry(schema.station_key(id), schema.station_value(replace(record, **changed)))


# ---- hosts ----


def test_hosts_are_known_by_key_and_name() -> None:
    (ann, written), (bob, other) = host("ann", 1, KEYS[1]), host("bob", 2, KEYS[2])
    registry: Directory = registry_of(other, written)
    assert registry.hosts() == [ann, bob]
    assert (registry.host(KEYS[1]), registry.named("bob")) == (ann, bob)
    assert registry.host(KEYS[3]) is None and registry.named("eve") is None and registry.revoked() == []


def test_a_new_host_is_reported_once() -> None:
    ann, written = host("ann", 1, KEYS[1])
    registry = registry_of()
    assert registry.apply(written) == [HostKnown(ann)]
    assert registry.apply(written) == []


def test_a_revoked_host_is_not_admitted() -> None:
    ann, written = host("ann", 1, KEYS[1])
    registry = registry_of(written)
    assert registry.apply(revoked("ann", KEYS[1])) == [HostRevoked(ann)]
    assert (registry.host(KEYS[1]), registry.named("ann"), registry.hosts(), registry.revoked()) == (
        None,
        None,
        [],
        [ann],
    )


def test_a_revocation_that_arrives_before_the_record_applies() -> None:
    ann, written = host("ann", 1, KEYS[1])
    registry = registry_of(revoked("ann", KEYS[1]))
    assert registry.apply(written) == [HostKnown(ann), HostRevoked(ann)]
    assert registry.hosts() == []


def test_a_revoked_key_is_refused_under_every_name() -> None:
    registry = registry_of(revoked("ann", KEYS[1]), host("zoe", 2, KEYS[1])[1])
    assert registry.host(KEYS[1]) is None


def test_a_revocation_does_not_affect_the_name_with_another_key() -> None:
    ann, written = host("ann", 1, KEYS[2])
    assert registry_of(revoked("ann", KEYS[1]), written).host(KEYS[2]) == ann


def test_a_host_with_a_new_key_must_reconnect() -> None:
    (ann, written), (rekeyed, other) = host("ann", 1, KEYS[1]), host("ann", 1, KEYS[2])
    registry = registry_of(written)
    assert registry.apply(other) == [HostShut(ann), HostKnown(rekeyed)]
    assert (registry.host(KEYS[1]), registry.host(KEYS[2])) == (None, rekeyed)


def test_a_second_enrolment_of_a_name_revokes_the_first_number() -> None:
    (first, written), (second, other) = host("ann", 1, KEYS[1]), host("ann", 7, KEYS[2], slot=4)
    registry = registry_of(written)
    assert registry.apply(other) == [HostRevoked(first), HostKnown(second)]


@pytest.mark.parametrize("same", ["number", "key"])
@pytest.mark.parametrize("first", ["ann", "bob"])
def test_of_two_hosts_with_one_number_or_key_the_first_name_wins(same: str, first: str) -> None:
    ann, written = host("ann", 1, KEYS[1])
    bob, other = host("bob", *((1, KEYS[2]) if same == "number" else (2, KEYS[1])))
    registry = registry_of()
    for each in (written, other) if first == "ann" else (other, written):
        changes = registry.apply(each)
    assert registry.hosts() == [ann] and registry.named("bob") is None
    (fault,) = registry.faults
    assert "hosts/bob claims the number or the key of hosts/ann" in fault and Fault(fault) in changes
    assert (HostShut(bob) in changes) == (first == "bob")
    assert registry.apply(replace(written, value=None)) == [HostShut(ann), HostKnown(bob)]
    assert registry.faults == [] and registry.hosts() == [bob]


def test_an_undecodable_record_shuts_its_host_out_without_revoking_it() -> None:
    ann, written = host("ann", 1, KEYS[1])
    registry = registry_of(written)
    changes = registry.apply(replace(written, value=b"\xff"))
    assert changes[1:] == [HostShut(ann)] and isinstance(changes[0], Fault) and "hosts/ann" in changes[0].text
    assert registry.apply(replace(written, value=encode_map({"number": 5})))[1:] == []
    assert registry.apply(written) == [HostKnown(ann)] and registry.faults == []


# ---- stations ----


def test_active_peers_are_known_by_any_of_their_keys_in_the_order_of_their_slots() -> None:
    registry = registry_of(
        station("dale", 5, KEYS[1], KEYS[2]), station("creek", 4, KEYS[3]), station("hill", 3, KEYS[0])
    )
    assert [record.id for record in registry.stations()] == ["creek", "dale"]
    for key in KEYS[1:3]:
        record = registry.station(key)
        assert record is not None and (record.id, record.key, record.group, record.slot) == (
            "dale",
            KEYS[1],
            "fleet",
            5,
        )
    assert registry.station(KEYS[0]) is None, "a station is not its own peer"
    assert registry.peer("dale") == registry.station(KEYS[1]) and registry.peer("hill") is None
    assert registry.keys("dale") == (KEYS[1], KEYS[2]) and registry.keys("nobody") == ()
    assert [record.id for record in registry.members()] == ["hill", "creek", "dale"]


def test_added_moved_and_removed_peers_are_reported() -> None:
    registry = registry_of()
    _, came = registry.apply(station("dale", 5, KEYS[1]))
    assert isinstance(came, StationsChanged) and came.before == () and came.after == tuple(registry.stations())
    _, moved = registry.apply(station("dale", 5, KEYS[1], hosts="tcp://new:1", stations="tcp://new:2"))
    assert isinstance(moved, StationsChanged) and moved.after[0].stations == "tcp://new:2"
    _, gone = registry.apply(station("dale", 5, KEYS[1], state="retired"))
    assert isinstance(gone, StationsChanged) and gone.after == ()
    former = registry.former(KEYS[1])
    assert former is not None and (former.id, former.state) == ("dale", "retired")
    assert registry.station(KEYS[1]) is None and registry.members() == registry.ended() == [former]


def test_a_retiring_station_is_still_a_peer() -> None:
    registry = registry_of(station("dale", 5, KEYS[1]))
    assert registry.apply(station("dale", 5, KEYS[1], state="retiring", heir="hill")) == [MembersChanged()]
    assert registry.station(KEYS[1]) is not None and registry.ended() == []
    registry.apply(station("dale", 5, KEYS[1], state="retired", heir="hill"))
    assert [(record.id, record.heir) for record in registry.ended()] == [("dale", "hill")]


def test_releasing_a_lost_station_is_reported() -> None:
    registry = registry_of(station("dale", 5, KEYS[1], state="lost"))
    assert registry.apply(station("dale", 5, KEYS[1], state="lost", released=True)) == [MembersChanged()]
    assert [record.released for record in registry.ended()] == [True]


def test_a_shadowed_lost_record_does_not_remove_the_slots_owner() -> None:
    registry = registry_of(station("creek", 5, KEYS[2]), station("dale", 5, KEYS[1], state="lost"))
    assert registry.ended() == [] and [record.id for record in registry.stations()] == ["creek"]


def test_an_additional_older_key_needs_no_new_connection() -> None:
    registry = registry_of(station("dale", 5, KEYS[1]))
    assert registry.apply(station("dale", 5, KEYS[1], KEYS[2])) == [MembersChanged()]
    assert registry.keys("dale") == (KEYS[1], KEYS[2])


def test_a_change_of_the_own_record_is_reported_with_its_author() -> None:
    registry = registry_of()
    written = replace(station("hill", 3, KEYS[0], state="lost"), version=Version(2, 0, "dale", 1))
    _, change = registry.apply(written)
    assert isinstance(change, OwnChanged) and change.by == "dale" and change.record.state == "lost"
    assert registry.own_value() == (written.value, change.record)


@pytest.mark.parametrize("first", [0, 1])
def test_of_two_stations_with_one_slot_the_lower_id_keeps_it(first: int) -> None:
    written = [station("dale", 5, KEYS[1]), station("creek", 5, KEYS[2])]
    registry = registry_of()
    changes = registry.apply(written[first]) + registry.apply(written[1 - first])
    assert [record.id for record in registry.stations()] == ["creek"] and registry.station(KEYS[1]) is None
    (fault,) = registry.faults
    assert fault.startswith("stations/dale claims the slot or a key of creek") and Fault(fault) in changes


def test_a_conflict_with_this_stations_slot_or_key_is_a_fault() -> None:
    registry = registry_of(station("iris", 3, KEYS[1]), station("jane", 6, KEYS[0]))
    assert registry.stations() == [] and len(registry.faults) == 2
    registry = registry_of(station("abel", 3, KEYS[1]))
    assert any(text.startswith("stations/hill claims") for text in registry.faults), "this one would be the second"


# ---- settings ----


def test_settings_apply_and_reset() -> None:
    registry = registry_of(set_to("away-max", 14 * DAY))
    assert registry.settings() == Settings(away_max=14 * DAY) and registry.value("away-max") == 14 * DAY
    assert registry.apply(set_to("window-entries", 7)) == [
        SettingsChanged(Settings(away_max=14 * DAY, window_entries=7), "window-entries")
    ]
    assert registry.apply(replace(set_to("away-max", 1), value=None)) == [
        SettingsChanged(Settings(window_entries=7), "away-max")
    ]
    assert registry.value("away-max") is None


def test_a_setting_outside_the_cores_is_reported() -> None:
    assert registry_of().apply(set_to("log-level", "debug")) == [SettingsChanged(Settings(), "log-level")]


def test_an_invalid_setting_counts_as_unset_and_is_reported_once() -> None:
    registry = registry_of()
    (fault,) = registry.apply(set_to("away-max", -1))
    assert isinstance(fault, Fault) and "away-max must be" in fault.text
    assert registry.apply(set_to("away-max", -1)) == [] and registry.settings() == Settings()
    assert registry.apply(set_to("away-max", 14 * DAY)) == [SettingsChanged(Settings(away_max=14 * DAY), "away-max")]
    assert registry.faults == []


def test_settings_that_contradict_each_other_have_their_defaults() -> None:
    registry = registry_of(set_to("away-max", 60_000_000), set_to("window-entries", 7))
    changes = registry.apply(set_to("ephemeral-away-max", 120_000_000))
    assert SettingsChanged(Settings(window_entries=7), "ephemeral-away-max") in changes
    assert any(isinstance(each, Fault) for each in changes)
    registry.apply(set_to("away-max", 14 * DAY))
    assert registry.settings().ephemeral_away_max == 120_000_000 and registry.faults == []


@pytest.mark.parametrize("key", ["settings/of-tomorrow", "logs/s1", "topics/news/class", "x", "hosts", "stationsx/a"])
def test_entries_of_another_release_change_nothing(key: str) -> None:
    registry = registry_of()
    assert (
        registry.apply(entry(key, b"\xff")) == [] and registry.apply(entry(key, None)) == [] and registry.faults == []
    )


# ---- the same at every station ----


def world(rng: random.Random) -> list[Entry]:
    """Return random entries over so few names, keys, numbers and slots that they conflict."""
    entries = [station("hill", 3, KEYS[0])]
    for name in ("ann", "bob", "cat", "dan"):
        entries.append(host(name, rng.randint(1, 3), rng.choice(KEYS[1:4]))[1])
    for id in ("abel", "iris", "jane"):
        state = rng.choice(["active", "active", "retired"])
        entries.append(station(id, rng.randint(3, 6), rng.choice(KEYS), state=state))
    entries += [revoked(rng.choice(["ann", "bob"]), rng.choice(KEYS[1:4])) for _ in range(2)]
    entries.append(set_to("away-max", rng.choice([60_000_000, 14 * DAY, -1])))
    entries.append(set_to("ephemeral-away-max", rng.choice([1_000_000, 120_000_000])))
    broken = [replace(each, value=rng.choice([b"\xff", None, each.value])) for each in rng.sample(entries, 3)]
    return [*entries, *broken]


def answers(registry: ConfigRegistry) -> tuple[Any, ...]:
    return (
        registry.hosts(),
        registry.revoked(),
        registry.stations(),
        registry.members(),
        registry.settings(),
        registry.faults,
        registry.topic_registry.groups(),
        registry.group_names.starting_with(""),
        registry.erased,
        [registry.host(key) for key in KEYS],
        [registry.station(key) for key in KEYS],
        [registry.former(key) for key in KEYS],
    )


def follow(live: set[HostRecord], changes: list[Change]) -> None:
    """Track the admitted hosts from the reported changes alone, as a station does."""
    for change in changes:
        match change:
            case HostKnown(record):
                live.add(record)
            case HostShut(record) | HostRevoked(record):
                live.discard(record)


@pytest.mark.parametrize("_", range(50))
def test_the_order_of_arrival_does_not_matter(_: int, seed: int) -> None:
    rng = random.Random(seed)
    arriving = world(rng)
    held = {each.key: each for each in arriving}
    expected = answers(ConfigRegistry(OWN, held))
    registry, live = registry_of(), set[HostRecord]()
    for each in arriving:
        follow(live, registry.apply(each))
    assert answers(registry) == expected
    assert live == set(registry.hosts())
    again = registry_of(*rng.sample(arriving, 5))
    live = set(again.hosts())
    follow(live, again.reload(dict(rng.sample(list(held.items()), len(held)))))
    assert answers(again) == expected
    assert live == set(again.hosts())


@pytest.mark.parametrize("_", range(50))
def test_a_start_builds_the_same_registry_as_single_updates(_: int, seed: int) -> None:
    rng = random.Random(seed)
    names = ("ann", "bob", "cat", "dan", "eve")
    keys = [schema.erasure_key(rng.choice(names)), schema.replacement_key(rng.choice(names), rng.choice(KEYS))]
    keys += [f"groups/{rng.choice('xy')}/{name}" for name in (*names, "ann", "no name")]
    arriving = [*world(rng), *(entry(key, encode_map({})) for key in keys), entry(rng.choice(keys), None)]
    rng.shuffle(arriving)
    registry = registry_of()
    topics = registry.topic_registry
    for each in arriving:
        before = {name: set(topics.host_groups.numbers(name) or ()) for name in "xy"}
        registry.apply(each)
        departed = topics.host_groups.take_departed()
        for name, numbers in before.items():
            members = {record.number for record in map(registry.named, topics.host_groups.members(name)) if record}
            assert (topics.host_groups.numbers(name) or set()) == members and numbers - members <= departed
        unknown = {f"groups/{name}": tuple(filter(topics.is_unknown, hosts)) for name, hosts in topics.groups().items()}
        assert topics.unknown_names() == {key: hosts for key, hosts in unknown.items() if hosts}
    assert answers(registry) == answers(registry_of(*arriving))


def test_two_members_at_one_address_are_a_fault() -> None:
    registry = registry_of(station("dale", 4, KEYS[1]), station("glen", 5, KEYS[2], hosts="tcp://dale:1"))
    (fault,) = registry.faults
    assert fault.startswith("dale and glen share the address tcp://dale:1, but each station needs its own")
    registry.apply(station("dale", 4, KEYS[1], state=schema.LOST))
    assert registry.faults == []
