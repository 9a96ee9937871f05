"""Other programs that use the files of a running station do not make it lose what it has acknowledged."""

from __future__ import annotations

import fcntl
import os
import shutil
import sqlite3
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from roamcast.middleware.model.writes import PutStart
from roamcast.mss_station import Admin, Station, cli
from roamcast.mss_station.errors import StoreUnusable
from roamcast.mss_station.store import STORE_NAME, StationIdentity, Store
from roamcast.mss_station.testing import LocalGroup, wait_for

BODIES = [b"%d" % number for number in range(50)]
WAL_NAME = STORE_NAME + "-wal"

SELECT = """
import sqlite3, sys
connection = sqlite3.connect(sys.argv[1])
connection.execute("SELECT count(*) FROM sqlite_master").fetchall()
connection.close()
"""
TRY_LOCKS = """
import fcntl, sys
for suffix, start, length in (("", 0x40000002, 510), ("-shm", 128, 1)):
    with open(sys.argv[1] + suffix, "r+b") as file:
        try:
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB, length, start)
            print("free")
        except OSError:
            print("held")
"""
"""Asks for the locks with which SQLite finds out whether it is the last, and the first, user of a database."""


def outside(script: str, directory: Path) -> list[str]:
    command = [sys.executable, "-c", script, str(directory / STORE_NAME)]
    return subprocess.check_output(command, text=True, timeout=60).split()


@contextmanager
def embedded(directory: Path) -> Iterator[None]:
    """Run a station in a thread of this process."""
    with Station(directory) as station:
        thread = threading.Thread(target=station.run)
        thread.start()
        try:
            assert station.ready.wait(60)
            yield
        finally:
            station.stop()
            thread.join()


def store_for_bob(group: LocalGroup) -> None:
    ada = group.agent("ada")
    receipts = [ada.send("bob", body) for body in BODIES]
    assert {receipt.wait(60) for receipt in receipts} == {"stored"}
    ada.close()


def assert_bob_receives_all(group: LocalGroup) -> None:
    group.agent("ada").send("bob", b"end")
    bob = group.agent("bob")
    with bob.reader():
        assert list(iter(lambda: bob.receive(60).body, b"end")) == BODIES


def test_a_select_and_a_crash_lose_nothing() -> None:
    with LocalGroup(hosts=["ada", "bob", "eve"]) as group:
        (station,) = group.stations
        outside(SELECT, station.directory)
        group.admin.hosts.revoke("eve")
        store_for_bob(group)
        station.kill()
        station.start()
        assert_bob_receives_all(group)
        assert group.admin.hosts.get("eve").revoked


@pytest.mark.parametrize("replace", [False, True], ids=["deleted", "replaced"])
def test_a_station_that_loses_its_log_saves_the_content_and_stops(replace: bool) -> None:
    with LocalGroup(hosts=["ada", "bob"]) as group:
        (station,) = group.stations
        store_for_bob(group)
        if replace:
            (station.directory / "empty").touch()
            (station.directory / "empty").replace(station.directory / WAL_NAME)
        else:
            (station.directory / WAL_NAME).unlink()
        wait_for(lambda: not station.running, "the station to stop")
        assert f"{WAL_NAME}: was deleted, moved or replaced" in station.output()
        assert "Its content has been saved" in station.output()
        station.start()
        assert_bob_receives_all(group)


@pytest.mark.parametrize("name", [STORE_NAME, WAL_NAME])
def test_no_commit_returns_once_a_file_is_gone(directory: Path, identity: StationIdentity, name: str) -> None:
    with Store.open(directory, identity) as store:
        store.commit([PutStart(1)])
        (directory / name).rename(directory / "moved")
        for starts in (2, 3):
            with pytest.raises(StoreUnusable, match=f"{name}: was deleted, moved or replaced"):
                store.commit([PutStart(starts)])
    if name == STORE_NAME:
        (directory / "moved").rename(directory / name)
    with Store.open(directory, identity) as store:
        assert store.load().starts == 2


def test_the_work_of_a_station_keeps_the_locks_of_sqlite(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The station's additional locks are off, as on systems that lack them."""
    monkeypatch.setattr("roamcast.mss_station.store.locks.IN_USE_RANGES", {})
    with closing(LocalGroup(hosts=["ada"], directory=tmp_path / "group")) as group:
        directory = group.stations[0].directory
        with embedded(directory):  # the second start has a closed segment to upload
            pass
        config = directory / "station.toml"
        config.write_text(f'{config.read_text()}\n[log]\nupload = "{tmp_path / "uploaded"}"\n')
        admin = Admin(directory)

        def has_uploaded() -> bool:
            wait_for(lambda: list(tmp_path.glob("uploaded/**/*.rclog")), "an uploaded segment")
            return True

        steps = {
            "the start": lambda: True,
            "the station's upload": has_uploaded,
            "an upload": lambda: cli.main(["logs", "upload", str(directory), str(tmp_path / "again")]) == 0,
            "a check of the log": lambda: cli.main(["logs", "verify", str(directory)]) == 0,
            "a backup": lambda: cli.main(["backup", str(directory), str(tmp_path / "backup")]) == 0,
            "a query": admin.hosts.list,
            "a change": lambda: admin.hosts.enrol("bob"),
            "the status": admin.status,
        }
        with embedded(directory):
            for name, step in steps.items():
                assert step(), name
                assert outside(TRY_LOCKS, directory) == ["held", "held"], f"after {name}"


@pytest.mark.skipif(not hasattr(fcntl, "F_OFD_SETLK"), reason="needs Linux, for open file description locks")
def test_a_program_may_copy_the_directory_of_its_station(
    directory: Path, identity: StationIdentity, tmp_path_factory: pytest.TempPathFactory
) -> None:
    with Store.open(directory, identity) as store:
        store.commit([PutStart(1)])
        shutil.copytree(directory, tmp_path_factory.mktemp("copy"), dirs_exist_ok=True)
        assert outside(TRY_LOCKS, directory) == ["held", "held"]
        outside(SELECT, directory)
        store.commit([PutStart(2)])
        with closing(sqlite3.connect(directory / STORE_NAME)) as reader:
            assert reader.execute("SELECT starts FROM self").fetchall() == [(2,)]
    assert WAL_NAME not in os.listdir(directory), "the locks do not keep the station from closing as the last user"
