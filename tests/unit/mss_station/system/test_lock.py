"""The lock of a station's directory, and the detection of network file systems."""

from __future__ import annotations

import errno
import os
from pathlib import Path

import pytest

from roamcast.mss_station.errors import DirectoryInUse, StoreUnwritable
from roamcast.mss_station.system.datadir import DirectoryLock, network_filesystem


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
