"""Commands at a station with many hosts."""

from __future__ import annotations

import os
from types import SimpleNamespace

import pytest

from roamcast.middleware.model.settings import MIB, SECOND
from roamcast.mss_station.admin import client
from roamcast.mss_station.cli import main
from roamcast.mss_station.errors import DirectoryInUse
from roamcast.mss_station.log.uploader import Uploader
from roamcast.mss_station.store import STORE_NAME
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.datadir import starting
from roamcast.mss_station.system.files import LogUpload
from roamcast.mss_station.system.metrics import Metrics
from tests.unit.calls import counting_calls


@pytest.mark.parametrize(("mib", "seconds"), [(1, 15), (100, 65), (300, 120)])
def test_a_change_waits_longer_for_the_start_of_a_large_store(admin, tmp_path, monkeypatch, mib, seconds):
    slept = []
    monkeypatch.setattr(client, "time", SimpleNamespace(monotonic=lambda: sum(slept), sleep=slept.append))
    monkeypatch.setattr(client, "PAUSE_MAX_S", 10)
    path = tmp_path / "s1"
    os.truncate(path / STORE_NAME, mib * MIB)
    with starting(path), pytest.raises(DirectoryInUse), client.session(path, "") as station:
        station.request({"command": "hosts revoke", "names": ["ada"]})
    assert sum(slept) == pytest.approx(seconds)


def test_uploads_and_commands_about_stations_do_not_read_the_fleet(admin, tmp_path):
    path = tmp_path / "s1"
    uploader = Uploader(path, LogUpload(str(tmp_path / "uploads"), SECOND), Clock(), Metrics())

    def work() -> int:
        with counting_calls() as calls:
            uploader._upload()
            for command in ("stations list", "logs verify", "logs keys"):
                assert main([*command.split(), str(path)]) == 0
        return calls.count

    work()
    few = work()
    admin.groups.add("users", [f"user-{number}" for number in range(300)])
    assert work() < few + 1_000
