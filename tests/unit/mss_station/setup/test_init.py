"""The initial store of a group's first station and of a joining station."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from roamcast.middleware.model.view import View
from roamcast.mss_station.errors import StoreExists, StoreIdentity
from roamcast.mss_station.runtime.bootstrap import open_store
from roamcast.mss_station.setup.init import create_first_store, fill, own_entry
from roamcast.mss_station.store import read_history, read_lan
from roamcast.mss_station.system.datadir import DirectoryLock
from roamcast.mss_station.system.files import StationConfig, create_station

WALL = 1_764_300_000_000_000


def station(path: Path, id: str, slot: int) -> StationConfig:
    return create_station(path, id=id, slot=slot, group="g", hosts=f"tcp://{id}:1", stations=f"tcp://{id}:2")


def test_a_first_station_knows_only_itself(tmp_path: Path) -> None:
    config = station(tmp_path, "s1", 1)
    create_first_store(tmp_path, WALL)
    assert [key for key in read_lan(tmp_path).entries if not key.startswith(("settings/", "groups/"))] == [
        "stations/s1"
    ]
    with DirectoryLock(tmp_path), open_store(tmp_path, config) as opened:
        assert opened.image.view is None and opened.registry.own_record() is not None
    with pytest.raises(StoreExists):
        create_first_store(tmp_path, WALL)


def test_a_joining_station_stores_all_records_and_resumes(tmp_path: Path) -> None:
    config = station(tmp_path / "s4", "s4", 4)
    station(tmp_path / "s7", "s7", 7)
    entries = tuple(own_entry(tmp_path / name, WALL) for name in ("s4", "s7"))
    for received in (entries[:1], entries):
        fill(tmp_path / "s4", config.info, 7, received, WALL)
    assert read_lan(tmp_path / "s4").entries == {entry.key: entry for entry in entries}
    assert len(read_history(tmp_path / "s4", "stations/s7")) == 1
    with DirectoryLock(tmp_path / "s4"), open_store(tmp_path / "s4", config) as opened:
        assert opened.image.view == View((4, 7), serving=False, sponsor=7)
    with pytest.raises(StoreIdentity):
        fill(tmp_path / "s4", replace(config.info, generation=config.info.generation ^ 1), 7, entries, WALL)
