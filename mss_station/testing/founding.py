"""Found a group with several stations at once, which is faster than inviting and joining them one by one."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from roamcast.mss_station.runtime.bootstrap import open_store
from roamcast.mss_station.setup.init import entry_writes
from roamcast.mss_station.store import read_lan
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.datadir import DirectoryLock
from roamcast.mss_station.system.files import read_station


def found_group(directories: Sequence[Path]) -> None:
    """Copy each station's configuration, which includes its record, to all others. None of them has run yet."""
    entries = [entry for directory in directories for entry in read_lan(directory).entries.values()]
    for directory in directories:
        with DirectoryLock(directory), open_store(directory, read_station(directory)) as opened:
            missing = tuple(entry for entry in entries if entry.key not in opened.image.lan.entries)
            opened.store.commit(entry_writes(missing, Clock().wall()))
