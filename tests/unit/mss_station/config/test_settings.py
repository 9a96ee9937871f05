"""The definitions of the group's settings, and the errors for invalid names and values."""

from __future__ import annotations

import re
from dataclasses import fields
from typing import Any

import pytest

from roamcast.middleware.model.settings import AUTO_COPIES, DAY, SECOND, Settings
from roamcast.mss_station.config.settings import (
    LOG_LEVELS,
    ORDERED_PAIRS,
    SETTINGS,
    Kind,
    check_pairs,
    contradictions,
    core_settings,
    setting,
)
from roamcast.mss_station.errors import SchemaError


def test_defaults_are_valid() -> None:
    for definition in SETTINGS.values():
        assert definition.check(definition.default) == definition.default
        assert definition.read(definition.show(definition.default)) == definition.default
    assert core_settings({}) == Settings()
    assert core_settings({name: definition.default for name, definition in SETTINGS.items()}) == Settings()
    assert contradictions({}) == []


def test_every_core_setting_names_a_field() -> None:
    names = {field.name for field in fields(Settings)}
    assert {definition.field for definition in SETTINGS.values() if definition.field} <= names


def test_every_setting_is_described() -> None:
    for name, definition in SETTINGS.items():
        assert re.fullmatch(r"[a-z]+(-[a-z]+)*", name)
        assert definition.about[0].isupper() and definition.about.endswith(".")
        assert definition.wanted and definition.effect
        assert definition.kind is not Kind.WORD or definition.words
    assert set(LOG_LEVELS) == set(SETTINGS["log-level"].words)


@pytest.mark.parametrize(
    ("name", "text", "value"),
    [
        ("away-max", "14d", 14 * DAY),
        ("away-max", "5000000", 5 * SECOND),
        ("recipient-backlog-max", "1GiB", 1 << 30),
        ("window-entries", "7", 7),
        ("log-level", "debug", "debug"),
        ("spacing-us", "0", 0),
        ("copies", "auto", "auto"),
        ("copies", "2", 2),
        ("copies", " Auto", "auto"),
        ("away-max", "2 Weeks", 14 * DAY),
        ("recipient-backlog-max", "256MB", 256_000_000),
        ("retain-rows", "2_000_000", 2_000_000),
        ("presence", "Yes", "on"),
        ("failover", "true", "on"),
        ("log-level", "INFO ", "info"),
        ("clusters", " Flat", ""),
        ("sender-rate", "Off", 0),
        ("may-broadcast", "bob, @staff  ada bob", "@staff ada bob"),
        ("may-broadcast", "ada *", "*"),
        ("may-broadcast", "None", "nobody"),
    ],
)
def test_a_value_is_read(name: str, text: str, value: Any) -> None:
    assert setting(name).read(text) == value


@pytest.mark.parametrize(
    ("name", "text", "message"),
    [
        ("away-max", "14", "14 without a unit means microseconds"),
        ("away-max", "two weeks", r"a duration from 1s to 366d \(units: us, ms, s, min, h, d\), not 'two weeks'"),
        ("away-max", "400d", "not 400d"),
        ("window-entries", "0", "a whole number from 1 to 65536, not 0"),
        ("window-entries", "7d", "not '7d'"),
        ("message-bytes-max", "1MiB", "from 1B to 256KiB"),
        ("mail-inbox-bytes", "99999999999999", r"a size from 1MiB to 1GiB"),
        ("mail-bytes", "2GiB", "not 2GiB"),
        ("log-level", "loud", "one of debug, info, warning, error, not 'loud'"),
        ("copies", "0", "a whole number from 1 to 2, or auto, not 0"),
        ("copies", "all", "or auto, not 'all'"),
        ("away-max", "1,5h", "a comma is ambiguous"),
        ("may-broadcast", " ", "or nobody, not empty"),
        ("may-broadcast", "ada; bob", "not 'ada;'"),
        pytest.param("quota-exempt", " ".join(map(str, range(5_000))), "put the hosts into a group", id="many"),
        ("durability", "none", "one of power, process"),
    ],
)
def test_an_invalid_value_is_refused_with_the_valid_range(name: str, text: str, message: str) -> None:
    with pytest.raises(SchemaError, match=message):
        setting(name).read(text)


def test_only_a_duration_without_a_unit_gets_a_warning() -> None:
    assert setting("away-max").warning("86400000") == (
        "away-max: 86400000 has no unit and is read as microseconds, which is 86400ms; "
        "if you meant milliseconds, write 1d"
    )
    assert setting("away-max").warning("1d") is None
    assert setting("window-entries").warning("7") is None


@pytest.mark.parametrize("value", [None, "30d", True, 1.5, b"x", [1], -1])
def test_replicated_values_are_validated(value: Any) -> None:
    with pytest.raises(SchemaError):
        setting("away-max").check(value)


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("awaymax", "did you mean away-max"),
        ("away_max", "did you mean away-max"),
        ("window", "did you mean window-bytes, window-entries"),
        ("zebra", "config list DIR --settings"),
    ],
)
def test_an_unknown_name_is_refused_with_suggestions(name: str, message: str) -> None:
    with pytest.raises(SchemaError, match=message):
        setting(name)


@pytest.mark.parametrize(
    ("values", "copies", "heartbeat_s", "down_after_s"),
    [
        ({}, AUTO_COPIES, 1, 3),
        ({"copies": 1, "down-after": 20 * SECOND}, 1, 1, 20),
        ({"heartbeat": SECOND // 10}, AUTO_COPIES, 0.1, 3),
        ({"heartbeat": 2 * SECOND}, AUTO_COPIES, 2, 6),
        ({"heartbeat": 10 * SECOND}, AUTO_COPIES, 10, 15),
        ({"heartbeat": 10 * SECOND, "down-after": SECOND}, AUTO_COPIES, 1, 3),
    ],
)
def test_the_default_of_down_after_follows_the_heartbeat(
    values: dict[str, Any], copies: int, heartbeat_s: float, down_after_s: int
) -> None:
    expected = Settings(copies=copies, heartbeat=round(heartbeat_s * SECOND), down_after=down_after_s * SECOND)
    assert core_settings(values) == expected


@pytest.mark.parametrize("values", [{"heartbeat": 15 * SECOND}, {"heartbeat": 5 * SECOND}, {"down-after": 5 * SECOND}])
def test_a_value_that_was_stored_beside_the_defaults_5s_and_15s_applies(values: dict[str, Any]) -> None:
    ((name, value),) = values.items()
    check_pairs(values, name)
    assert getattr(core_settings(values), name.replace("-", "_")) == value


def test_two_settings_may_not_contradict_each_other() -> None:
    (low, high) = ORDERED_PAIRS[0]
    values = {low: SECOND, high: SECOND // 2}
    for changed in (low, high):
        with pytest.raises(SchemaError, match=f"{low} must not be above {high}"):
            check_pairs(values, changed)
    check_pairs(values, "away-max")
    assert core_settings({**values, "window-entries": 7}) == Settings(window_entries=7), "both have their defaults"
