"""Keys and values of topics, permissions and groups are decoded strictly, and unknown fields are preserved."""

from __future__ import annotations

from typing import Any

import pytest

from roamcast.mss_station.config import topic_schema as schema
from roamcast.mss_station.config.topic_schema import TopicRecord
from roamcast.mss_station.errors import SchemaError
from roamcast.transport.limits import LAN_KEY_BYTES_MAX, LAN_VALUE_BYTES_MAX, TOPIC_BYTES_MAX
from roamcast.transport.wire.config_value import decode_map, encode_map

TOPIC = TopicRecord("weather", (1 << 32) - 1, ("send", "receive"))


def test_values_round_trip() -> None:
    for record in (TOPIC, TopicRecord("t", 1), TopicRecord("t", 1, ("receive",))):
        assert schema.read_topic(schema.topic_key(record.name), schema.topic_value(record)) == record
    for key in ("topics/t/send", "groups/crew"):
        for members in ((), ("ann",), ("ann", "bob.2")):
            assert schema.read_names(key, schema.names_value(members)) == members


def test_unknown_fields_are_preserved() -> None:
    before = encode_map(decode_map(schema.topic_value(TopicRecord("weather", 7))) | {"class": "live"})
    assert decode_map(schema.topic_value(TOPIC, before)) == {
        "number": TOPIC.number,
        "lists": [*TOPIC.lists],
        "class": "live",
    }


@pytest.mark.parametrize(
    "wrong",
    [
        {"number": 0},
        {"number": 1 << 32},
        {"number": -1},
        {"number": "7"},
        {"number": True},
        {"number": None},
        {"lists": "send"},
        {"lists": ["see"]},
        {"lists": [7]},
        {"lists": None},
    ],
    ids=str,
)
def test_a_wrong_field_of_a_topic_is_named(wrong: dict[str, Any]) -> None:
    with pytest.raises(SchemaError, match=f"topics/weather: {next(iter(wrong))} (must be|may only contain)"):
        schema.read_topic("topics/weather", encode_map(decode_map(schema.topic_value(TOPIC)) | wrong))


@pytest.mark.parametrize("name", ["", "a/b", "$presence", "$x", "x" * 65, "a b", "sch\u00f6n", "-a", ".a", "a\n"])
def test_invalid_topic_and_group_names(name: str) -> None:
    with pytest.raises(SchemaError):
        schema.read_topic(schema.topic_key(name), schema.topic_value(TOPIC))
    with pytest.raises(SchemaError, match="not a valid topic name"):
        schema.check_topic(name)
    with pytest.raises(SchemaError, match="not a valid group name"):
        schema.check_group(name)


@pytest.mark.parametrize("name", ["a", "A.b_c-9", "9", "x" * 64, "send", "receive", "a.send"])
def test_valid_topic_names_and_their_keys(name: str) -> None:
    schema.check_topic(name)
    assert schema.split_topic(schema.topic_key(name)) == (name, "")
    for permission in schema.PERMISSIONS:
        key = schema.permission_key(name, permission)
        assert schema.split_topic(key) == (name, permission) and schema.topic_of(key) == name
        assert len(key) <= LAN_KEY_BYTES_MAX and len(name) <= TOPIC_BYTES_MAX


@pytest.mark.parametrize("key", ["topics/t/see", "topics/t/send/x", "topics/t/", "topics//send"])
def test_invalid_topic_keys(key: str) -> None:
    with pytest.raises(SchemaError):
        schema.split_topic(key)


@pytest.mark.parametrize("key", ["topics/t/send", "groups/crew"])
@pytest.mark.parametrize(
    "members", ["ann", None, [7], [b"ann"], [""], ["a b"], ["a/b"], ["@"], ["@a/b"], ["@*"], [["ann"]]]
)
def test_a_list_of_anything_else_than_names_is_refused(key: str, members: Any) -> None:
    with pytest.raises(SchemaError, match=key):
        schema.read_names(key, encode_map({"who": members}))


def test_groups_and_the_wildcard_are_valid_only_in_permission_lists() -> None:
    assert schema.check_names("topics/t/send", ["bob", "@crew", "bob"]) == ("@crew", "bob")
    assert schema.check_names("topics/t/send", ["bob", "*"]) == ("*",)
    for name in ("@crew", "*"):
        with pytest.raises(SchemaError, match="is not a host name"):
            schema.check_names("groups/all", ["ann", name])


def test_the_longest_list_fits_an_entry_and_a_longer_one_is_refused_with_its_length() -> None:
    for length in (1, 5, 22, 23, 24, 64):
        count = schema.LIST_BYTES_MAX // (length + 2)
        names = [format(i, "x").rjust(length, "0") for i in range(min(count, 16**length))]
        value = schema.names_value(schema.check_names("groups/g", names))
        assert len(value) <= LAN_VALUE_BYTES_MAX
    with pytest.raises(SchemaError, match="names are too many for one list"):
        schema.check_names("groups/g", [f"host{i:04}" for i in range(2_000)])


def test_lists_are_parsed_and_formatted() -> None:
    assert schema.split_names(" ann,@crew ,, bob ") == ["ann", "@crew", "bob"] and schema.split_names("") == []
    assert [schema.format_names(members) for members in (None, (), ("*",), ("@crew", "ann"))] == [
        "*",
        "nobody",
        "*",
        "@crew, ann",
    ]
