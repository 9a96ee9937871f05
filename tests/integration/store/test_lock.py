"""The lock of a station's directory between processes."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from roamcast.mss_station.errors import DirectoryInUse
from roamcast.mss_station.system.datadir import DirectoryLock
from roamcast.mss_station.system.markers import LOCK_NAME

CHILD = """
import sys
from pathlib import Path
from roamcast.mss_station.system.datadir import DirectoryLock
lock = DirectoryLock(Path(sys.argv[1]))
print("locked", flush=True)
sys.stdin.readline()
"""


def start(directory: Path) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [sys.executable, "-c", CHILD, str(directory)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def test_a_second_process_fails_at_once_and_the_first_continues(tmp_path: Path) -> None:
    first = start(tmp_path)
    assert first.stdout and first.stdout.readline() == "locked\n"
    _, text = start(tmp_path).communicate(timeout=30)
    assert f"DirectoryInUse: {tmp_path} is in use by process {first.pid}; stop that process first" in text
    with pytest.raises(DirectoryInUse):
        DirectoryLock(tmp_path)
    assert first.poll() is None
    first.communicate("\n", timeout=30)
    DirectoryLock(tmp_path).release()


def test_the_lock_file_of_a_killed_process_blocks_nothing(tmp_path: Path) -> None:
    first = start(tmp_path)
    assert first.stdout and first.stdout.readline() == "locked\n"
    first.kill()
    first.communicate(timeout=30)
    assert (tmp_path / LOCK_NAME).read_text().split() == [str(first.pid), "command"]
    with DirectoryLock(tmp_path):
        assert (tmp_path / LOCK_NAME).read_text().split() == [str(os.getpid()), "command"]
        with pytest.raises(DirectoryInUse, match=str(os.getpid())):
            DirectoryLock(tmp_path)
