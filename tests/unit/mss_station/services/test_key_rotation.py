"""Key rotation in a running station: the order of its steps, restarts, and a full disk."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from roamcast.middleware.model.config_records import Entry, Version
from roamcast.mss_station.config import keys as rotation
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.own_record import wanted_record
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.services.key_rotation import KeyRotation
from roamcast.mss_station.system.files import StationConfig, create_station, read_station
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.errors import KeyFileError


class Probes:
    """Fake probes. The test controls which peers accept the key."""

    def __init__(self) -> None:
        self.missing = ["dale", "glen"]
        self.polls = 0
        self.closed = False

    def poll(self, peers: object, now: int) -> list[str]:
        self.polls += 1
        return list(self.missing)

    def close(self) -> None:
        self.closed = True


class Rotating:
    """The station hill with its rotation."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.config: StationConfig = create_station(
            path, id="hill", slot=3, group="g", hosts="tcp://10.0.0.3:1", stations="tcp://10.0.0.3:2"
        )
        self.directory = ConfigRegistry(self.config.info, {})
        self.due = False
        self.installed = 0
        self.metrics = Metrics()
        self.start()

    def start(self) -> None:
        self.probes = Probes()
        self.rotation = KeyRotation(
            path=self.path,
            registry=self.directory,
            make_probes=lambda keys: self.probes,
            addresses=lambda: {"glen": ("tcp://g:2", "k"), "dale": ("tcp://d:2", "k")},
            announce=self.announce,
            install=self.install,
            metrics=self.metrics,
        )

    def announce(self) -> None:
        self.due = True

    def install(self) -> None:
        self.installed += 1
        self.config = read_station(self.path)

    def publish(self) -> None:
        """Commit the record that OwnRecord would write."""
        record = wanted_record(self.path, self.config.info, self.directory.own_record())
        key = schema.station_key("hill")
        self.directory.apply(Entry(key, Version(1, 0, "hill", 1), schema.station_value(record)))
        self.due = False

    def known(self) -> tuple[str, ...]:
        return self.directory.keys("hill")


@pytest.fixture
def rotating(tmp_path: Path) -> Rotating:
    return Rotating(tmp_path / "hill")


def test_peers_are_probed_after_the_announcement_and_the_switch_waits_for_all(rotating: Rotating) -> None:
    with pytest.raises(UsageError):
        rotating.rotation.begin()
    rotating.publish()
    old = rotating.config.info.key
    assert rotating.rotation.waits_for() is None
    rotating.rotation.begin()
    assert rotating.due and rotating.rotation.waits_for() == ["dale", "glen"]
    rotating.rotation.poll(0)
    assert rotating.probes.polls == 0, "the record is not durable yet"
    rotating.publish()
    assert rotating.known()[1] == old
    rotating.rotation.poll(1)
    rotating.probes.missing = ["glen"]
    rotating.rotation.poll(2)
    assert rotating.rotation.waits_for() == ["glen"] and rotating.installed == 0
    rotating.probes.missing = []
    rotating.rotation.poll(3)
    assert rotating.installed == 1 and rotating.due and rotating.probes.closed
    assert rotating.rotation.waits_for() is None and rotating.config.info.key == rotating.known()[0] != old
    rotating.publish()
    assert rotating.known() == (rotating.config.info.key,)
    rotating.rotation.poll(4)
    assert rotating.installed == 1


def test_a_restart_resumes_the_rotation(rotating: Rotating) -> None:
    rotating.publish()
    rotating.rotation.begin()
    rotating.publish()
    rotating.start()
    assert rotating.rotation.waits_for() == ["dale", "glen"]
    rotating.probes.missing = []
    rotating.rotation.poll(0)
    assert rotating.installed == 1


def test_a_switch_that_fails_on_disk_is_retried(rotating: Rotating, monkeypatch: pytest.MonkeyPatch) -> None:
    rotating.publish()
    rotating.rotation.begin()
    rotating.publish()
    rotating.probes.missing = []

    def full(path: Path, text: str, mode: int = 0) -> None:
        raise KeyFileError(f"{path} cannot be written")

    with monkeypatch.context() as patch:
        patch.setattr(rotation, "replace_file", full)
        rotating.rotation.poll(0)
    assert rotating.installed == 0 and rotating.metrics.counters["notice.keys_not_switched"] == 1
    assert rotating.rotation.waits_for() == []
    rotating.rotation.poll(1)
    assert rotating.installed == 1 and rotation.pending(rotating.path) is None


def test_a_record_without_the_new_key_is_no_announcement(rotating: Rotating) -> None:
    rotating.publish()
    rotating.rotation.begin()
    rotating.publish()
    record = rotating.directory.own_record()
    assert record is not None
    back = replace(record, keys=record.keys[1:])
    rotating.directory.apply(Entry("stations/hill", Version(2, 0, "dale", 1), schema.station_value(back)))
    rotating.probes.missing = []
    rotating.rotation.poll(0)
    assert rotating.installed == 0 and rotating.probes.polls == 0
