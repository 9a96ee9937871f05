"""Conversion between configuration values and text: 30d for a setting, one JSON object for a map."""

from __future__ import annotations

import difflib
import json
from typing import Any, Final

from roamcast.middleware.model.config_records import Entry, Version
from roamcast.mss_station.config import schema, topic_schema
from roamcast.mss_station.config.settings import SETTINGS, is_void, setting
from roamcast.mss_station.errors import SchemaError
from roamcast.mss_station.system.clock import utc_text
from roamcast.transport.errors import DecodeError
from roamcast.transport.limits import LAN_VALUE_BYTES_MAX
from roamcast.transport.text_files import TextError, parse_json
from roamcast.transport.wire.config_value import decode_map, encode_map

JSON_CHARS_MAX: Final = LAN_VALUE_BYTES_MAX // 4
"""Longest JSON input. Any text of this length encodes to a value within the size limit."""

KEY_FORMS: Final = "settings/<name>, stations/<id>, hosts/<name>, topics/<t>, topics/<t>/send|receive, groups/<g>"

# Fields that `config set` must not change, each with the reason for the error message.
STATION_FIXED_FIELDS: Final = {
    "slot": "it is assigned permanently",
    "generation": "it belongs to the station's directory",
    "hosts": "the station publishes it from its station.toml",
    "stations": "the station publishes it from its station.toml",
    "state": "see `mss-station stations`",
    "heir": "see `mss-station stations`",
    "released": "see `mss-station stations`",
    "keys": "see `mss-station keys`",
    "signing": "see `mss-station keys`",
    "host-key": "see `mss-station keys`",
}
HOST_FIXED_FIELDS: Final = {
    "number": "it is assigned permanently",
    "slot": "it names the station that has enrolled the host",
}
TOPIC_FIXED_FIELDS: Final = {
    "number": "it is chosen at random when the topic is created",
    "lists": "it follows topics/<t>/send and topics/<t>/receive",
}


def read_value(key: str, text: str, before: bytes | None) -> bytes:
    """Parse `text` as the new value of `key`, whose current value is `before`. Raises SchemaError."""
    if key.startswith(schema.SETTINGS):
        return schema.setting_value(setting(key.removeprefix(schema.SETTINGS)).read(text))
    if key.startswith(schema.STATIONS):
        value = _edit_map(key, text, before, STATION_FIXED_FIELDS, "a station gets its entry when it joins")
        schema.read_station(key, value)
        return value
    if key.startswith(schema.HOSTS):
        value = _edit_map(key, text, before, HOST_FIXED_FIELDS, "a host gets its entry by `mss-station hosts enrol`")
        schema.read_host(key, value)
        return value
    if key.startswith(schema.REVOKED):
        raise SchemaError(f"{key!r}: a revocation is created by `mss-station hosts revoke`")
    if key.startswith(schema.ERASED):
        raise SchemaError(f"{key!r}: an erasure is created by `mss-station hosts erase`")
    if key in SETTINGS:
        raise SchemaError(f"{key!r} is not a key; did you mean settings/{key}?")
    raise SchemaError(f"{key!r}: this release has no schema for such a key; {key_hint(key)}")


def value_warning(key: str, text: str) -> str | None:
    """Return a warning if `text` is a valid value of `key` that probably means something else to its author."""
    known = SETTINGS.get(key.removeprefix(schema.SETTINGS)) if key.startswith(schema.SETTINGS) else None
    return None if known is None else known.warning(text)


def key_hint(key: str) -> str:
    """Return the end of an error about the unknown `key`: the setting that it resembles, or the forms of keys."""
    others = (schema.STATIONS, schema.HOSTS, schema.REVOKED, schema.ERASED, topic_schema.TOPICS, topic_schema.GROUPS)
    name = key.rpartition("/")[2].lower().replace("_", "-")
    if not key.startswith(others) and (similar := difflib.get_close_matches(name, SETTINGS, 1, 0.7)):
        return f"did you mean {schema.setting_key(similar[0])}?"
    return f"keys have the form {KEY_FORMS}"


def read_topic_map(key: str, text: str, before: bytes | None) -> bytes:
    """Parse `text` as the new value of `topics/<t>`. Raises SchemaError."""
    value = _edit_map(key, text, before, TOPIC_FIXED_FIELDS, "a topic gets its entry by `mss-station topics add`")
    topic_schema.read_topic(key, value)
    return value


def _edit_map(key: str, text: str, before: bytes | None, fixed: dict[str, str], if_missing: str) -> bytes:
    if before is None:
        raise SchemaError(f"there is no entry {key!r}: {if_missing}")
    if len(text) > JSON_CHARS_MAX:
        raise SchemaError(f"{key}: the value must not be longer than {JSON_CHARS_MAX} characters")
    try:
        new = parse_json(text)
    except TextError as error:
        raise SchemaError(f"{key}: the value must be one JSON object, but it {error}") from None
    if not isinstance(new, dict):
        raise SchemaError(f"{key}: the value must be one JSON object")
    old = schema.read_map(key, before)
    for field, reason in fixed.items():
        if new.get(field) != old.get(field):
            raise SchemaError(f"{key}: {field} cannot be changed by hand: {reason}")
    try:
        value = encode_map(new)
    except UnicodeEncodeError:
        raise SchemaError(f"{key}: a string in the value is not valid UTF-8") from None
    schema.read_map(key, value)
    return value


def plain(entry: Entry) -> Any:
    """Return an entry's value as JSON data, with bytes in hexadecimal, or None for a tombstone."""
    if entry.value is None:
        return None
    try:
        values = decode_map(entry.value)
    except DecodeError:
        return {"undecodable": entry.value.hex()}
    if entry.key.startswith(schema.SETTINGS) and set(values) == {"value"}:
        return _plain(values["value"])
    if entry.key.startswith((topic_schema.TOPICS, topic_schema.GROUPS)) and set(values) == {"who"}:
        return _plain(values["who"])
    return _plain(values)


def _plain(value: Any) -> Any:
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, list):
        return [_plain(element) for element in value]
    return {name: _plain(element) for name, element in value.items()} if isinstance(value, dict) else value


def shown(entry: Entry) -> str:
    """Return an entry's value as one line of printable text."""
    value = plain(entry)
    if value is None:
        return "(deleted)"
    if entry.key.startswith(schema.SETTINGS) and is_void(entry.key.removeprefix(schema.SETTINGS), value):
        return f"{value} (no effect)"
    known = SETTINGS.get(entry.key.removeprefix(schema.SETTINGS))
    if known is not None and isinstance(value, int | str):
        return known.show(value)
    if isinstance(value, list) and all(isinstance(name, str) for name in value):
        return topic_schema.format_names(value)
    text = json.dumps(value, ensure_ascii=False)
    return text if text.isprintable() else json.dumps(value)


def time_of(version: Version) -> str:
    """Return the UTC time of a write: the author's clock, or the previous version's time if that is later."""
    return utc_text(version.written_at)
