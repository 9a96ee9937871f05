"""The topic registry: permissions by host number, independence from the order of arrival, and cost."""

from __future__ import annotations

import random
from dataclasses import replace
from typing import Any

import pytest

from roamcast.middleware.model.config_records import Entry
from roamcast.middleware.model.topics import Topics
from roamcast.mss_station.config import schema, topic_schema
from roamcast.mss_station.config.hosts import Fault
from roamcast.mss_station.config.registry import Change, TopicsChanged
from roamcast.mss_station.config.schema import HostRecord
from roamcast.mss_station.config.topic_schema import (
    PERMISSIONS,
    RECEIVE,
    SEND,
    TopicRecord,
    group_key,
    permission_key,
    topic_key,
)
from roamcast.transport.identity.curve import generate
from roamcast.transport.wire.config_value import encode_map
from tests.tiers import sample_size
from tests.unit.calls import counting_calls
from tests.unit.mss_station.entries import entry, registry_of

KEYS = dict(zip("abcd", (generate().public for _ in range(4)), strict=True))
NUMBER = {name: 3 << 32 | n for n, name in enumerate(KEYS, start=1)}


def host(name: str, key: str = "") -> Entry:
    return entry(schema.host_key(name), schema.host_value(HostRecord(name, NUMBER[name], key or KEYS[name], 3)))


def revoked(name: str) -> Entry:
    return entry(schema.revocation_key(name, KEYS[name]), schema.revocation_value())


def topic(name: str, number: int, *lists: str) -> Entry:
    return entry(topic_key(name), topic_schema.topic_value(TopicRecord(name, number, lists)))


def permission(name: str, which: str, *listed: str) -> Entry:
    return entry(permission_key(name, which), topic_schema.names_value(listed))


def group(name: str, *hosts: str) -> Entry:
    return entry(group_key(name), topic_schema.names_value(hosts))


def deleted(one: Entry) -> Entry:
    return replace(one, value=None)


HOSTS = [host(name) for name in "abc"]


def may(topics: Topics, number: int) -> tuple[str, str]:
    """Return the names of the hosts that may send, and of those that may receive."""
    senders = "".join(name for name in KEYS if topics.may_send(number, NUMBER[name]))
    return senders, "".join(name for name in KEYS if topics.may_receive(number, NUMBER[name]))


def test_a_topic_without_lists_is_open_to_all() -> None:
    topics = registry_of(*HOSTS, topic("t", 7)).topics()
    assert topics.number("t", {}) == 7 and topics.name(7) == "t" and len(topics) == 1
    assert may(topics, 7) == ("abcd", "abcd") and may(topics, 8) == ("", "")


def test_hosts_groups_and_everybody_in_lists() -> None:
    registry = registry_of(
        *HOSTS,
        topic("t", 7, SEND, RECEIVE),
        topic("u", 8, SEND, RECEIVE),
        group("g", "a", "b"),
        permission("t", SEND, "@g"),
        permission("t", RECEIVE, "c", "@g"),
        permission("u", SEND, "*"),
        permission("u", RECEIVE),
    )
    assert may(registry.topics(), 7) == ("ab", "abc") and may(registry.topics(), 8) == ("abcd", "")
    assert registry.faults == []


def test_a_missing_list_allows_no_host() -> None:
    registry = registry_of(*HOSTS, topic("t", 7, RECEIVE))
    assert may(registry.topics(), 7) == ("abcd", "")
    registry.apply(permission("t", RECEIVE, "a"))
    assert may(registry.topics(), 7) == ("abcd", "a")
    registry.apply(deleted(permission("t", RECEIVE)))
    assert may(registry.topics(), 7) == ("abcd", "")
    registry.apply(topic("t", 7))
    assert may(registry.topics(), 7) == ("abcd", "abcd")


@pytest.mark.parametrize("value", [b"\xff", encode_map({"who": "a"}), encode_map({"who": [7]}), encode_map({})])
def test_an_undecodable_list_allows_no_host(value: bytes) -> None:
    registry = registry_of(
        *HOSTS, topic("t", 7), permission("t", SEND, "a"), group("g", "b"), permission("t", RECEIVE, "@g", "c")
    )
    changes = registry.apply(entry(permission_key("t", SEND), value))
    assert may(registry.topics(), 7) == ("", "bc") and TopicsChanged() in changes
    (fault,) = [change for change in changes if isinstance(change, Fault)]
    assert "topics/t/send" in fault.text and "the list counts as empty until it is corrected" in fault.text
    registry.apply(entry(group_key("g"), value))
    assert may(registry.topics(), 7) == ("", "c")
    registry.apply(permission("t", SEND, "b"))
    assert may(registry.topics(), 7) == ("b", "c") and len(registry.faults) == 1


def test_an_undecodable_topic_does_not_exist() -> None:
    registry = registry_of(*HOSTS, topic("t", 7))
    registry.apply(entry(topic_key("t"), encode_map({"number": 0})))
    assert registry.topics().number("t", {}) == 0 and not registry.topics().exists(7)


def test_unknown_names_are_reported_and_apply_once_they_exist() -> None:
    registry = registry_of(*HOSTS, topic("t", 7, SEND), permission("t", SEND, "a", "d", "@g"))
    assert may(registry.topics(), 7)[0] == "a"
    assert registry.faults == ["topics/t/send names @g, d: no such host or group yet"]
    assert TopicsChanged() in registry.apply(host("d"))
    assert may(registry.topics(), 7)[0] == "ad"
    registry.apply(group("g", "b", "x"))
    assert may(registry.topics(), 7)[0] == "abd"
    assert registry.faults == ["groups/g names x: no such host or group yet"]
    registry.apply(deleted(group("g")))
    assert may(registry.topics(), 7)[0] == "ad"
    assert registry.faults == ["topics/t/send names @g: no such host or group yet"]


def test_a_revoked_host_has_no_permissions_and_is_not_a_fault() -> None:
    registry = registry_of(
        *HOSTS, topic("t", 7), permission("t", SEND, "a", "b"), group("g", "a"), permission("t", RECEIVE, "@g")
    )
    assert TopicsChanged() in registry.apply(revoked("a"))
    assert may(registry.topics(), 7) == ("b", "") and registry.faults == []


def test_an_unlisted_host_changes_no_topics() -> None:
    registry = registry_of(*HOSTS, topic("t", 7), permission("t", SEND, "a"))
    before = registry.topics()
    assert TopicsChanged() not in registry.apply(host("d")) + registry.apply(revoked("b"))
    assert registry.topics() is before


def test_of_two_topics_with_one_number_the_first_name_wins() -> None:
    for order in (("t", "u"), ("u", "t")):
        registry = registry_of(*HOSTS, *(topic(name, 7) for name in order), permission("u", SEND, "a"))
        assert registry.topics().number("t", {}) == 7 and registry.topics().number("u", {}) == 0
        assert registry.topics().name(7) == "t" and may(registry.topics(), 7)[0] == "abcd"
        (fault,) = registry.faults
        assert fault.startswith("topics/u has the number of topics/t, which keeps it")
        registry.apply(deleted(topic("t", 7)))
        assert registry.topics().number("u", {}) == 7 and may(registry.topics(), 7)[0] == "a" and registry.faults == []


def test_a_removed_topic_keeps_its_name_and_a_recreated_one_is_new() -> None:
    registry = registry_of(*HOSTS, topic("t", 7))
    registry.topics()
    registry.apply(deleted(topic("t", 7)))
    registry.apply(topic("u", 8))
    assert registry.topics().name(7) == "t" and not registry.topics().exists(7)
    registry.apply(topic("t", 9))
    assert registry.topics().number("t", {}) == 9 and registry.topics().name(7) == "t"
    assert registry.topic_registry.numbers == {7, 8, 9}


def test_a_list_without_its_topic_is_reported() -> None:
    registry = registry_of(*HOSTS, permission("t", SEND, "a"))
    assert registry.faults == ["topics/t/send exists without its topic"] and len(registry.topics()) == 0
    registry.apply(topic("t", 7, SEND))
    assert registry.faults == [] and may(registry.topics(), 7)[0] == "a"


def test_presence_is_off_unless_it_is_set() -> None:
    registry = registry_of()
    assert not registry.topics().presence
    changes = registry.apply(entry("settings/presence", encode_map({"value": "on"})))
    assert TopicsChanged() in changes and registry.topics().presence
    assert registry.apply(entry("settings/presence", None)) and not registry.topics().presence


def test_keys_of_an_unknown_form_are_ignored() -> None:
    registry = registry_of()
    for key in ("topics/t/class", "topics/t/send/x", "topics/t/"):
        assert registry.apply(entry(key, b"\xff")) == registry.apply(entry(key, None)) == []
    assert any(isinstance(change, Fault) for change in registry.apply(topic("$presence", 7)))
    assert len(registry.topics()) == 0


# ---- any order of arrival ----


def any_entry(rng: random.Random) -> Entry:
    names, topics, groups = ["a", "b", "c", "d"], ["t", "u", "v"], ["g", "h"]
    match rng.randrange(6):
        case 0:
            one = host(rng.choice(names), KEYS[rng.choice(names)])
        case 1:
            one = revoked(rng.choice(names))
        case 2:
            one = topic(rng.choice(topics), rng.randint(1, 3), *rng.sample(PERMISSIONS, rng.randint(0, 2)))
        case 3 | 4:
            listed = [*names, "@g", "@h", "x", *(("*",) if rng.random() < 0.2 else ())]
            one = permission(
                rng.choice(topics), rng.choice(PERMISSIONS), *sorted(rng.sample(listed, rng.randint(0, 3)))
            )
        case _:
            one = group(rng.choice(groups), *sorted(rng.sample([*names, "x"], rng.randint(0, 3))))
    return replace(one, value=rng.choice([None, b"\xff"])) if rng.random() < 0.25 else one


def reference(entries: dict[str, Entry]) -> dict[str, tuple[int, str, str]]:
    """Return number, senders and receivers by topic, computed from scratch as a reference."""
    hosts = registry_of(*entries.values())  # of hosts only
    live = {name for name in KEYS if hosts.named(name) is not None}

    def lists(key: str) -> set[str] | None:
        value = entries[key].value if key in entries else None
        if value is None:
            return None
        return set() if value == b"\xff" else set(topic_schema.read_names(key, value))

    def members(key: str, lists_there: tuple[str, ...], which: str) -> str:
        listed = lists(key)
        if listed is None:
            return "" if which in lists_there else "".join(KEYS)
        if "*" in listed:
            return "".join(KEYS)
        for name in [name for name in listed if name.startswith("@")]:
            listed |= lists(group_key(name[1:])) or set()
        return "".join(name for name in KEYS if name in listed & live)

    expected: dict[str, tuple[int, str, str]] = {}
    records = {}
    for key in sorted(entries):
        value = entries[key].value
        if key.startswith("topics/") and key.count("/") == 1 and value not in (None, b"\xff"):
            record = topic_schema.read_topic(key, value or b"")
            if record.number not in [other.number for other in records.values()]:
                expected[record.name] = (
                    record.number,
                    *(members(permission_key(record.name, w), record.lists, w) for w in PERMISSIONS),
                )
            records[record.name] = record
    return expected


def actual(topics: Topics) -> dict[str, tuple[int, str, str]]:
    numbers = {name: topics.number(name, {}) for name in "tuv"}
    return {name: (number, *may(topics, number)) for name, number in numbers.items() if number}


@pytest.mark.parametrize("_", range(sample_size(full=10, long=40)))
def test_topics_match_the_reference_in_any_order(_: int, seed: int) -> None:
    rng = random.Random(seed)
    registry, held = registry_of(), dict[str, Entry]()
    for _step in range(60):
        one = any_entry(rng)
        held[one.key] = one
        before = actual(registry.topics())
        changes: list[Change] = registry.apply(one)
        after = actual(registry.topics())
        assert after == reference(held)
        assert before == after or TopicsChanged() in changes, "the change was not reported"
    again = registry_of(*rng.sample(list(held.values()), min(5, len(held))))
    again.reload(dict(rng.sample(list(held.items()), len(held))))
    assert actual(again.topics()) == actual(registry.topics()) and again.faults == registry.faults


# ---- cost ----


@pytest.mark.long
def test_ten_thousand_topics_are_resolved_incrementally() -> None:
    count = 10_000
    entries: list[Entry] = [*HOSTS, group("g", "a", "b")]
    for i in range(count):
        entries += [topic(f"t{i}", i + 1, RECEIVE), permission(f"t{i}", RECEIVE, "@g", "c")]
    registry = registry_of()
    with counting_calls() as for_all:
        for one in entries:
            registry.apply(one)
        topics = registry.topics()
    assert for_all.count < 500 * count
    assert len(topics) == count and may(topics, count)[1] == "abc"
    with counting_calls() as for_one:
        registry.apply(permission("t5", RECEIVE, "a"))
        assert may(registry.topics(), 6)[1] == "a"
    assert for_one.count < 500


def test_lists_that_share_a_group_share_its_hosts() -> None:
    registry: Any = registry_of(*HOSTS, group("g", "a", "b"))
    for i in range(3):
        registry.apply(topic(f"t{i}", i + 1, SEND))
        registry.apply(permission(f"t{i}", SEND, "@g", *(["c"] if i else [])))
    first, *others = [one.send for one in sorted(registry.topic_registry.topics(), key=lambda one: one.name)]
    assert all(any(part is first for part in other.parts) for other in others)


def test_a_family_has_a_member_for_each_host_with_the_permissions_of_the_family() -> None:
    pos = 9 << 42
    lists = permission("pos.<host>", SEND, "a", "b"), permission("pos.<host>", RECEIVE, "c")
    topics = registry_of(*HOSTS, topic("pos.<host>", pos, *PERMISSIONS), *lists).topics()
    numbers = [topics.number(name, NUMBER) for name in ("pos.a", "pos.c", "pos.*", "pos.e", "pos.<host>", "pos.")]
    assert numbers == [pos | NUMBER["a"], pos | NUMBER["c"], pos, 0, 0, 0]
    assert [may(topics, number) for number in numbers[:3]] == [("a", "c"), ("", "c"), ("", "c")]
    assert [topics.name(number, {NUMBER["a"]: "a"}.__getitem__) for number in (numbers[0], pos)] == ["pos.a", "pos.*"]


def test_an_ordinary_topic_precedes_a_member_and_a_longer_prefix_a_shorter_one() -> None:
    short, long = 1 << 42, 2 << 42
    registry = registry_of(*HOSTS, topic("p.<host>", short), topic("p.q.<host>", long), topic("p.a", 7))
    hosts = NUMBER | {"q.b": 5 << 32 | 1, "q.z": 5 << 32 | 2}
    numbers = [registry.topics().number(name, hosts) for name in ("p.a", "p.q.b", "p.q.z", "p.q.*")]
    assert numbers == [7, long | NUMBER["b"], short | hosts["q.z"], long]
    assert list(registry.topic_registry.faults()) == ["topics/p.a is an ordinary topic, so it is not part of p.*"]


@pytest.mark.parametrize(("name", "number"), [("p.<host>", 7), ("p.<host>", 1 << 62), ("p", 1 << 42)])
def test_a_number_of_the_wrong_kind_is_a_fault(name: str, number: int) -> None:
    registry = registry_of()
    assert any(isinstance(change, Fault) for change in registry.apply(topic(name, number)))
    assert len(registry.topics()) == 0
