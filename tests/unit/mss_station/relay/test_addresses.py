"""The addresses at which hosts find relays, and a relay finds stations."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path

import pytest

from roamcast.mss_station import Admin
from roamcast.mss_station.admin.credentials import refresh_credential
from roamcast.mss_station.config.schema import LOST, StationRecord
from roamcast.mss_station.config.settings import SETTINGS
from roamcast.mss_station.errors import SchemaError
from roamcast.mss_station.relay.stations import Stations, endpoints_of
from roamcast.mss_station.setup.development import prepare
from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity.credential import load_credential, read_credential

URL = "wss://example.org/roamcast"


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    with ExitStack() as reservations:
        prepare(tmp_path / "dev", None, reservations)
    return tmp_path / "dev"


def test_the_setting_is_normalised():
    assert SETTINGS["relays"].read(f" WSS{URL[3:]}/, ws://[::1]:8080 {URL}") == f"{URL} ws://[::1]:8080"


@pytest.mark.parametrize(
    "text",
    [
        "",
        "example.org",
        "https://a",
        "wss://",
        "wss://a:0",
        "wss://a:65536",
        "wss://0.0.0.0",
        "wss://u@a",
        "wss://a?b",
        "wss://a/#b",
        "wss://a/\x1b",
        "wss://ü.example",
        "wss://a/" + "b" * 255,
        " ".join(f"ws://a{i}" for i in range(9)),
    ],
)
def test_a_bad_url_is_refused(text):
    with pytest.raises(SchemaError, match="such as wss://"):
        SETTINGS["relays"].read(text)


def test_credentials_follow_the_setting_once_it_is_set(directory):
    admin, file = Admin(directory), directory / "ada.toml"
    admin.hosts.enrol("ada", out=file)
    assert "relays" not in file.read_text()
    with pytest.raises(KeyFileError, match="relays"):
        load_credential(f'relays = "{URL}"\n{file.read_text()}')
    file.write_text(f'relays = ["ws://own"]\n{file.read_text()}')
    assert refresh_credential(directory, file).relays == ("ws://own",)

    admin.settings.set("relays", [URL])
    refresh_credential(directory, file)
    assert read_credential(file).relays == load_credential(admin.hosts.enrol("bob").credential)[0].relays == (URL,)
    admin.settings.set("relays", [])
    assert refresh_credential(directory, file).relays == ()


def test_the_list_needs_no_key_and_survives_an_unreadable_directory(directory, caplog):
    for file in directory.glob("*.key"):
        file.unlink()
    stations = Stations(directory, {"far": "tcp://127.0.0.1:1"})
    found = stations.find("/prefix/dev")
    assert found.startswith("tcp://127.0.0.1:") and stations.find("/far") and not stations.find("/dev/other")
    directory.rename(directory.with_name("moved"))
    stations.refresh()
    stations.refresh()
    assert stations.find("/dev") == found and caplog.text.count("stations_unread") == 1


@pytest.mark.parametrize(
    ("bound", "own"),
    [("", "a:1"), ("tcp://*:2", "127.0.0.1:2"), ("tcp://10.0.0.1:2", "10.0.0.1:2"), ("tcp://eth0:2", "a:1")],
)
def test_a_replaced_station_keeps_its_id_and_the_own_one_is_reached_locally(bound, own):
    def record(id: str, hosts: str, **more: str) -> StationRecord:
        return StationRecord(id, 1, 1, f"tcp://{hosts}", "", (), (), **more)

    records = [record("own", "a:1"), record("old", "b:1", state=LOST), record("new", "b:1")]
    records.append(record("gone", "c:1", state=LOST))
    assert endpoints_of(records, "own", bound) == {"own": f"tcp://{own}", "old": "tcp://b:1", "new": "tcp://b:1"}
