"""Configuration entries, and the registry of the station hill that holds them."""

from __future__ import annotations

from typing import Any

from roamcast.middleware.model.config_records import Entry, Version
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.registry import (
    ConfigRegistry,
)
from roamcast.mss_station.config.schema import HostRecord
from roamcast.mss_station.system.files import StationInfo
from roamcast.transport.identity.curve import generate
from roamcast.transport.wire.config_value import encode_map

KEYS = [generate().public for _ in range(8)]
SIGNING = "ab" * 32
OWN = StationInfo("hill", 3, "fleet", 9, "tcp://10.0.0.3:1", "tcp://10.0.0.3:2", KEYS[0], SIGNING)


def entry(key: str, value: bytes | None, author: str = "hill") -> Entry:
    return Entry(key, Version(1, 0, author, 7), value)


def host(name: str, number: int, key: str, slot: int = 3) -> tuple[HostRecord, Entry]:
    record = HostRecord(name, slot << 32 | number, key, slot)
    return record, entry(schema.host_key(name), schema.host_value(record))


def revoked(name: str, key: str) -> Entry:
    return entry(schema.revocation_key(name, key), schema.revocation_value())


def set_to(name: str, value: Any) -> Entry:
    return entry(schema.setting_key(name), encode_map({"value": value}))


def registry_of(*entries: Entry) -> ConfigRegistry:
    return ConfigRegistry(OWN, {each.key: each for each in entries})
