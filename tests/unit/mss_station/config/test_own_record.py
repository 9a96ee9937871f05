"""This station's record: up to date after every start, and never revived after its membership ends."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from roamcast.middleware.lan_update.errors import LanRefused
from roamcast.middleware.model.config_records import Version
from roamcast.middleware.model.view import View
from roamcast.mss_station.config import keys, schema
from roamcast.mss_station.config.own_record import OwnRecord, check_membership, wanted_record
from roamcast.mss_station.config.schema import StationRecord
from roamcast.mss_station.errors import StationRetired
from roamcast.mss_station.system.files import StationConfig, create_station
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.wire.config_value import decode_map, encode_map

HOSTS, STATIONS = "tcp://10.0.0.3:1", "tcp://10.0.0.3:2"


class Home:
    """A station's directory, and the group's record of it."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.config: StationConfig = create_station(path, id="hill", slot=3, group="g", hosts=HOSTS, stations=STATIONS)
        self.value: bytes | None = None
        self.refuses = False
        self.puts = 0
        self.metrics = Metrics()
        self.own = OwnRecord(
            path=path, own=lambda: self.config.info, read=self.read, put=self.put, metrics=self.metrics
        )

    def read(self) -> tuple[bytes | None, StationRecord | None]:
        return self.value, None if self.value is None else schema.read_station("stations/hill", self.value)

    def put(self, key: str, value: bytes) -> Version:
        assert key == "stations/hill"
        if self.refuses:
            raise LanRefused("away too long")
        self.puts += 1
        self.value = value
        return Version(1, 0, "hill", 1)

    def record(self) -> StationRecord:
        record = self.read()[1]
        assert record is not None
        return record


@pytest.fixture
def home(tmp_path: Path) -> Home:
    return Home(tmp_path / "hill")


def test_the_first_record_matches_the_files(home: Home) -> None:
    home.own.publish()
    record, info = home.record(), home.config.info
    assert (record.id, record.slot, record.generation, record.state) == ("hill", 3, info.generation, "active")
    assert (record.hosts, record.stations) == (HOSTS, STATIONS)
    assert (record.keys, record.signing, record.host_key) == ((info.key,), (info.signing_key,), info.key)


def test_a_current_record_is_not_rewritten(home: Home) -> None:
    home.own.publish()
    home.own.invalidate()
    home.own.publish()
    home.own.publish()
    assert home.puts == 1


def test_a_new_address_is_published_and_other_fields_are_kept(home: Home) -> None:
    home.own.publish()
    assert home.value is not None
    moved = decode_map(home.value) | {"stations": "tcp://old:2", "clusters": [1], "heir": None}
    home.value = encode_map(moved)
    home.own.invalidate()
    home.own.publish()
    assert home.record().stations == STATIONS and decode_map(home.value)["clusters"] == [1]


def test_a_refused_put_is_tried_again(home: Home) -> None:
    home.refuses = True
    home.own.publish()
    assert home.value is None and home.metrics.counters["notice.own_record_not_published"] == 1
    home.refuses = False
    home.own.publish()
    assert home.value is not None


def test_the_keys_of_a_rotation_are_announced_newest_first(home: Home) -> None:
    home.own.publish()
    coming = keys.begin(home.path, home.record())
    wanted = wanted_record(home.path, home.config.info, home.record())
    assert wanted.keys == (coming.curve.public, home.config.info.key)
    assert wanted.signing == (coming.signing_key, home.config.info.signing_key)
    assert wanted.key_for_hosts == home.config.info.key, "hosts keep the key that they know"


@pytest.mark.parametrize(
    ("changed", "message"),
    [
        ({"state": "retired"}, "it is retired"),
        ({"state": "lost"}, "it is lost"),
        ({"generation": 77}, "two stations have joined under one id"),
        ({"slot": 9}, "slot 9 with a different generation"),
    ],
    ids=str,
)
def test_a_station_whose_membership_is_over_must_not_run(home: Home, changed: dict[str, str], message: str) -> None:
    home.own.publish()
    check_membership(home.config.info, home.record())
    check_membership(home.config.info, None)
    check_membership(home.config.info, replace(home.record(), state="retiring", heir="dale"))
    with pytest.raises(StationRetired, match=message):
        check_membership(home.config.info, replace(home.record(), **changed))  # type: ignore[arg-type]


def test_a_station_that_has_handed_over_runs_until_a_peer_confirms(home: Home) -> None:
    home.own.publish()
    info, record = home.config.info, replace(home.record(), state="retired", heir="dale")
    handed = View((3, 4), retiring=4, handing_over=True)
    check_membership(info, record, handed)
    with pytest.raises(StationRetired, match="it is retired"):
        check_membership(info, record, View((3, 4)))
    with pytest.raises(StationRetired, match="it is lost"):
        check_membership(info, replace(record, state="lost"), handed)


@pytest.mark.parametrize(("state", "message"), [("retired", "it is retired"), ("active", "it is no longer a member")])
def test_a_station_that_has_stored_its_end_must_not_run(home: Home, state: str, message: str) -> None:
    home.own.publish()
    view = View((3, 4), {3: (4, ())}, retiring=4, handing_over=True)
    with pytest.raises(StationRetired, match=message):
        check_membership(home.config.info, replace(home.record(), state=state), view)
