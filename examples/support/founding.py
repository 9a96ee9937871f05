"""Found a group with several stations at once, which is faster than inviting and joining them one by one.

This is a shortcut for examples and tests. It writes to the stores through internal modules; operators use
``mss-station invite`` and ``mss-station join``.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from pathlib import Path

from roamcast.middleware.model.config_records import PutEntry, PutHistory
from roamcast.mss_station.config.schema import STATIONS
from roamcast.mss_station.runtime.bootstrap import open_store
from roamcast.mss_station.store import read_lan
from roamcast.mss_station.system.datadir import DirectoryLock
from roamcast.mss_station.system.files import read_station


def found_group(directories: Sequence[Path]) -> None:
    """Copy each station's record into the stores of all others. The stations are initialised and not running."""
    wall = time.time_ns() // 1_000
    records = [read_lan(directory).entries[STATIONS + read_station(directory).info.id] for directory in directories]
    for directory in directories:
        with DirectoryLock(directory), open_store(directory, read_station(directory)) as opened:
            missing = [entry for entry in records if entry.key not in opened.image.lan.entries]
            opened.store.commit([write for entry in missing for write in (PutEntry(entry), PutHistory(entry, wall))])
