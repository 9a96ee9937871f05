"""Keys and values of the configuration are decoded strictly, and unknown fields are preserved."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Any

import pytest
from zmq.utils import z85

from roamcast.middleware.model.config_records import Version
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.schema import HostRecord, StationRecord
from roamcast.mss_station.errors import SchemaError
from roamcast.transport.wire.config_value import decode_map, encode_map
from tests.unit.mss_station.entries import SIGNING, entry

KEY, OTHER = (z85.encode(bytes([n]) * 32).decode() for n in (1, 2))
RECORD = StationRecord("s1", 1, 77, "tcp://10.0.0.1:1", "tcp://10.0.0.1:2", (KEY, OTHER), (SIGNING,))
HOST = HostRecord("ann", 1 << 32 | 5, KEY, 1)


def test_values_round_trip() -> None:
    assert schema.read_station("stations/s1", schema.station_value(RECORD)) == RECORD
    full = replace(RECORD, state="retired", heir="s2", host_key=OTHER)
    assert schema.read_station("stations/s1", schema.station_value(full)) == full
    assert schema.read_host("hosts/ann", schema.host_value(HOST)) == HOST
    assert schema.read_setting("settings/window-entries", schema.setting_value(7)) == 7
    assert decode_map(schema.revocation_value()) == {}


def test_the_key_for_hosts_is_the_newest_unless_there_is_another() -> None:
    assert RECORD.key_for_hosts == KEY
    assert replace(RECORD, host_key=OTHER).key_for_hosts == OTHER


def test_unknown_fields_are_preserved() -> None:
    before = encode_map(decode_map(schema.station_value(replace(RECORD, heir="s2"))) | {"clusters": [1, 2]})
    after = decode_map(schema.station_value(replace(RECORD, slot=1, hosts="tcp://10.0.0.9:1"), before))
    assert after["clusters"] == [1, 2] and after["hosts"] == "tcp://10.0.0.9:1" and "heir" not in after


@pytest.mark.parametrize(
    "wrong",
    [
        {"slot": 1024},
        {"slot": "1"},
        {"slot": True},
        {"generation": 0},
        {"hosts": "10.0.0.1:1"},
        {"stations": None},
        {"keys": []},
        {"keys": "x"},
        {"keys": ["short"]},
        {"keys": [KEY] * 17},
        {"signing": []},
        {"signing": ["zz" * 32]},
        {"signing": [SIGNING.upper()]},
        {"state": "gone"},
        {"state": None},
        {"heir": "a/b"},
        {"host-key": "short"},
    ],
    ids=str,
)
def test_a_wrong_field_of_a_station_is_named(wrong: dict[str, Any]) -> None:
    value = encode_map(decode_map(schema.station_value(RECORD)) | wrong)
    with pytest.raises(SchemaError, match=f"stations/s1.*{next(iter(wrong))} must be"):
        schema.read_station("stations/s1", value)


@pytest.mark.parametrize(
    "wrong", [{"number": 5}, {"number": 1 << 32}, {"number": -1}, {"slot": 2}, {"key": None}, {"key": "x"}], ids=str
)
def test_a_wrong_field_of_a_host_is_named(wrong: dict[str, Any]) -> None:
    value = encode_map(decode_map(schema.host_value(HOST)) | wrong)
    with pytest.raises(SchemaError, match="hosts/ann"):
        schema.read_host("hosts/ann", value)


@pytest.mark.parametrize("key", ["stations/", "stations/a/b", "stations/.x", "stations/" + "x" * 65])
def test_an_invalid_station_id_is_refused(key: str) -> None:
    with pytest.raises(SchemaError):
        schema.read_station(key, schema.station_value(RECORD))


@pytest.mark.parametrize("value", [b"", b"\xff", b"\x80", b"\xa1\x01\x01", b"\xbf\xff", encode_map({}) + b"\0"])
def test_bytes_that_are_not_a_map_are_refused(value: bytes) -> None:
    with pytest.raises(SchemaError, match="not a map"):
        schema.read_map("stations/s1", value)


def test_a_revocation_names_host_and_key() -> None:
    key = schema.revocation_key("ann", KEY)
    assert schema.revocation(key) == ("ann", schema.key_hash(KEY)) and schema.key_hash(KEY) != schema.key_hash(OTHER)
    for wrong in ("revoked/ann", "revoked/ann/xyz", "revoked//" + "0" * 16, key + "/more"):
        with pytest.raises(SchemaError):
            schema.revocation(wrong)


def test_an_undecodable_record_does_not_end_membership() -> None:
    def role(**changed: Any) -> Any:
        return schema.role("stations/s1", schema.station_value(replace(RECORD, **changed)))

    assert role() == ("s1", True)
    assert role(state="retired") == role(state="lost") == ("s1", False)
    assert schema.role("stations/s1", b"\xff") == ("s1", True)
    assert schema.role("stations/s1", None) == ("s1", False)
    assert schema.role("hosts/ann", schema.host_value(HOST)) is None
    assert schema.role("stationsX/s1", None) is None


def test_an_author_is_known_by_its_record_and_a_new_one_by_its_own() -> None:
    signing = (bytes.fromhex(SIGNING),)
    record = entry("stations/s1", schema.station_value(RECORD), "s2")
    host = entry("hosts/ann", schema.host_value(HOST), "s1")
    assert schema.author_keys(host, {record.key: record}) == signing
    assert schema.author_keys(host, {}) == ()
    own = replace(record, version=Version(2, 0, "s1", 8))
    assert schema.author_keys(own, {}) == signing
    other = StationRecord("s1", 1, 77, "tcp://a:1", "tcp://a:2", (KEY,), ("cd" * 32,))
    forged = entry("stations/s1", schema.station_value(other), "s1")
    assert schema.author_keys(forged, {record.key: record}) == signing, "a known station cannot vouch for itself"
    assert schema.author_keys(host, {record.key: entry("stations/s1", b"\xff", "s2")}) == ()
    assert schema.author_keys(entry("stations/s1", None, "s1"), {}) == ()


def test_the_shortcut_for_usual_hosts_agrees_with_the_decoder(monkeypatch: pytest.MonkeyPatch) -> None:
    def read(value: bytes) -> object:
        try:
            return schema.read_host("hosts/ann", value)
        except SchemaError as error:
            return str(error)

    usual = schema.host_value(schema.HostRecord("ann", 3 << 32 | 1, HOST.key, 3))
    assert schema.USUAL_HOST.fullmatch(usual)
    values = [usual, usual + b"\n", usual[:-1]]
    values += [
        usual[:at] + bytes([old ^ 1 << bit]) + usual[at + 1 :] for at, old in enumerate(usual) for bit in range(8)
    ]
    results = list(map(read, values))
    monkeypatch.setattr(schema, "USUAL_HOST", re.compile(b""))
    assert list(map(read, values)) == results
