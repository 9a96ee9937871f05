"""The lock of a station's directory, and the detection of network file systems."""

from __future__ import annotations

import errno
import fcntl
import os
from pathlib import Path

import pytest

from roamcast.mss_station.errors import DirectoryInUse, StoreUnwritable
from roamcast.mss_station.system import datadir
from roamcast.mss_station.system.datadir import (
    COMMAND_WAIT_S,
    LOCK_NAME,
    LOCK_WAIT_S,
    DirectoryLock,
    check_not_starting,
    lock_for_station,
    network_filesystem,
)
from roamcast.mss_station.system.files import STATION_FILE


class Time:
    """A clock that only `sleep` advances. `steps` has (time, function) of what other processes do meanwhile."""

    def __init__(self):
        self.now, self.steps = 0.0, []

    def monotonic(self):
        return self.now

    def sleep(self, seconds):
        self.now += seconds
        while self.steps and self.steps[0][0] <= self.now:
            self.steps.pop(0)[1]()


@pytest.fixture
def time(monkeypatch):
    monkeypatch.setattr(datadir, "time", clock := Time())
    return clock


def test_a_station_waits_for_a_slow_command(tmp_path, time, caplog):
    time.steps = [(90, DirectoryLock(tmp_path).release)]
    lock_for_station(tmp_path).release()
    assert time.now == pytest.approx(90, abs=0.1)
    assert caplog.text.count("awaiting_command") == 1


def test_a_station_gives_up_on_a_stuck_command(tmp_path, time):
    with DirectoryLock(tmp_path), pytest.raises(DirectoryInUse, match=f"in use by process {os.getpid()}, a command"):
        lock_for_station(tmp_path)
    assert time.now == pytest.approx(COMMAND_WAIT_S, abs=0.1)


@pytest.mark.parametrize("text", [None, "", "123                 \n"], ids=["station", "full disk", "older release"])
def test_a_second_station_fails_promptly(tmp_path, time, text):
    DirectoryLock(tmp_path).release()  # the mark of an earlier command must not remain
    with lock_for_station(tmp_path), pytest.raises(DirectoryInUse, match="stop that process first"):
        if text is not None:
            (tmp_path / LOCK_NAME).write_text(text)
        lock_for_station(tmp_path)
    assert time.now == pytest.approx(LOCK_WAIT_S, abs=0.1)


def test_of_two_stations_that_wait_for_a_command_the_second_fails_promptly(tmp_path, time):
    command, first = DirectoryLock(tmp_path), []
    time.steps = [(30, command.release), (30, lambda: first.append(lock_for_station(tmp_path)))]
    with pytest.raises(DirectoryInUse, match="stop that process first"):
        lock_for_station(tmp_path)
    first[0].release()
    assert time.now == pytest.approx(30 + LOCK_WAIT_S, abs=0.2)


def test_a_waiting_station_keeps_out_further_commands_even_if_one_was_just_looking_for_it(tmp_path, time):
    def is_kept_out():
        with pytest.raises(DirectoryInUse, match="a station is starting"):
            check_not_starting(tmp_path)

    with (tmp_path / STATION_FILE).open("w") as looking:
        fcntl.flock(looking, fcntl.LOCK_EX)
        time.steps = [(0.1, looking.close), (1, is_kept_out), (1.5, DirectoryLock(tmp_path).release)]
        lock_for_station(tmp_path).release()
    assert not time.steps
    check_not_starting(tmp_path)


def test_release_twice(tmp_path: Path) -> None:
    lock = DirectoryLock(tmp_path)
    lock.release()
    other = DirectoryLock(tmp_path)
    lock.release()
    with pytest.raises(DirectoryInUse):
        DirectoryLock(tmp_path)
    other.release()


def test_no_directory(tmp_path: Path) -> None:
    with pytest.raises(StoreUnwritable, match=os.strerror(errno.ENOENT)):
        DirectoryLock(tmp_path / "missing")


def test_network_mounts_are_named(tmp_path: Path) -> None:
    mounts = tmp_path / "mounts"
    mounts.write_text(
        f"/dev/vda / ext4 rw 0 0\nserver:/x {tmp_path}/far\\040away nfs4 rw 0 0\nnone {tmp_path}/ram tmpfs 0 0\n"
    )
    assert network_filesystem(tmp_path / "far away" / "station", mounts) == "nfs4"
    assert network_filesystem(tmp_path / "far away", mounts) == "nfs4"
    assert network_filesystem(tmp_path / "far", mounts) is None
    assert network_filesystem(tmp_path / "ram", mounts) is None
    assert network_filesystem(tmp_path, tmp_path / "no such file") is None
